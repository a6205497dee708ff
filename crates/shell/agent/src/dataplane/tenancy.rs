//! The partition and namespace of a call.

use model::{
    Tenancy,
    acl::{RequestTenancy, Subject},
};
use server::{Identity, Server};
use tonic::Status;

const MAX_NAME_BYTES: usize = 64;

/// Validates the names, and resolves empty ones. `identity` is the caller of a request for a
/// service, and `None` for a call that can succeed without a permission.
pub(super) fn parse(
    server: &Server,
    identity: Option<&Identity>,
    partition: &str,
    namespace: &str,
) -> Result<Tenancy, Status> {
    let partition = parse_name("partition", partition)?;
    let namespace = parse_name("namespace", namespace)?;
    let request = RequestTenancy {
        subject: Subject::SERVICES,
        partition: partition.as_deref(),
        namespace: namespace.as_deref(),
        agent_partition: &server.options().partition,
    };
    Ok(identity.map_or_else(|| request.fallback(), |it| it.tenancy_of(&request)))
}

fn parse_name(label: &str, name: &str) -> Result<Option<String>, Status> {
    // The allowed characters exclude the wildcard `*`, which would make a query span namespaces.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_allowed) {
        return Err(Status::invalid_argument(format!(
            "invalid {label}; use at most {MAX_NAME_BYTES} letters, digits and hyphens"
        )));
    }
    Ok((!name.is_empty()).then(|| name.to_ascii_lowercase()))
}
