//! The permissions of [`model::Caller::PartitionReader`].

use std::sync::Arc;

use model::acl::{Authorizer, DefaultPolicy, Rules};

use crate::{RpcError, acl::identity::Identity};

/// A trace reads the plan of the source's proxy, which requires `service:write`.
const RULES: &str = r#"
mesh = "read"
peering = "read"
query_prefix "" { policy = "read" }
namespace_prefix "" {
  node_prefix "" { policy = "read" }
  service_prefix "" { policy = "write" }
}
"#;

pub(super) fn identity(partition: &str) -> Result<Arc<Identity>, RpcError> {
    let rules = Rules::parse(&format!("partition {partition:?} {{{RULES}}}"))
        .map_err(|error| RpcError::Internal(error.to_string()))?;
    let authorizer = Arc::new(Authorizer::new(rules, DefaultPolicy::Deny));
    Ok(Arc::new(Identity::with_authorizer(&authorizer)))
}

#[test]
fn reads_every_namespace_of_only_its_partition() {
    use model::{NodeName, Scope, ServiceName, Str};

    let name = Str::from("billing");
    for own in ["default", "finance"] {
        let reader = identity(own).unwrap();
        for partition in ["default", "finance"] {
            for scope in [Scope::local(partition), Scope::peer(partition, "east")] {
                let service = reader.can_read_service(&scope, &name, &ServiceName::from(&name));
                let node = reader.can_read_node(&scope, &NodeName::from(&name));
                assert_eq!([service, node], [partition == own; 2], "{own} in {partition}");
            }
        }
    }
}
