//! Prepared queries: named service lookups with filters and failover. A query cannot be serialized
//! as JSON directly, because the caller must first decide whether to expose or redact the query's
//! ACL token.

mod template;
mod validation;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::lazy_pattern::LazyPattern;

pub use template::TemplateError;
pub use validation::InvalidQuery;

use crate::{
    PeerName, Secret, ServiceName, Str,
    acl::REDACTED,
    shape,
    tenancy::{DEFAULT, default_name},
};

/// `Near` value that selects the queried agent's node.
pub const NEAR_AGENT: &str = "_agent";

/// `Near` value that selects the node with the client's IP address.
pub const NEAR_IP: &str = "_ip";

/// A prepared query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PreparedQuery {
    #[serde(rename = "ID")]
    pub id: Str,
    /// Name used in DNS, or the name prefix of a template. May be empty.
    #[serde(default)]
    pub name: Str,
    /// ID of the session whose invalidation deletes the query. Empty if there is none.
    #[serde(default)]
    pub session: Str,
    /// ACL token used for execution. If empty, the caller's token is used.
    #[serde(default)]
    pub token: Secret<String>,
    #[serde(default)]
    pub template: QueryTemplate,
    pub service: PreparedQueryService,
    #[serde(rename = "DNS", default)]
    pub dns: QueryDns,
    /// Partition of the query. Omitted from JSON if it is `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// JSON names of the lists and maps in `service` that the client explicitly set to empty. Used
    /// only to serialize those fields as `[]` or `{}` instead of `null`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub empty_fields: Vec<Str>,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

/// Template settings. A template matches every requested name that has the query's name as a
/// prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct QueryTemplate {
    /// Template type: `name_prefix_match`, or empty if the query is not a template.
    #[serde(rename = "Type")]
    pub kind: Str,
    /// Regular expression that is matched against the requested name. The template can refer to its
    /// capture groups as `${match(N)}`.
    pub regexp: LazyPattern,
    /// Drops tags that are empty after interpolation.
    pub remove_empty_tags: bool,
}

/// Criteria that select the service instances returned by a prepared query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PreparedQueryService {
    pub service: ServiceName,
    /// Sameness group whose members are queried in order.
    pub sameness_group: Str,
    /// Failover policy, used when there are no healthy local instances.
    pub failover: Failover,
    /// Excludes instances with a `warning` check, in addition to instances with a `critical` check.
    pub only_passing: bool,
    /// Checks to ignore when filtering by health.
    #[serde(rename = "IgnoreCheckIDs", with = "shape::null_when_empty_list")]
    pub ignore_check_ids: Vec<Str>,
    /// Sorts results by distance from this node. See [`NEAR_AGENT`] and [`NEAR_IP`].
    pub near: Str,
    /// Required tags. A `!` prefix excludes a tag instead.
    #[serde(with = "shape::null_when_empty_list")]
    pub tags: Vec<Str>,
    /// Required node metadata.
    #[serde(with = "shape::null_when_empty")]
    pub node_meta: BTreeMap<Str, Str>,
    /// Required service metadata.
    #[serde(with = "shape::null_when_empty")]
    pub service_meta: BTreeMap<Str, Str>,
    /// Selects the service's mesh-capable instances: proxies and Connect-native instances.
    pub connect: bool,
    /// Peer that the service is imported from. Empty for a local service.
    pub peer: PeerName,
    /// The service's namespace; `""` means `default`.
    #[serde(skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// Partition of the service. An empty string means the partition of the query.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
}

/// Failover policy of a prepared query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Failover {
    /// Number of nearest remote datacenters to try, in order of distance.
    pub nearest_n: i64,
    /// Datacenters to try, in order.
    #[serde(with = "shape::null_when_empty_list")]
    pub datacenters: Vec<Str>,
    /// Peers and datacenters to try, in order.
    #[serde(with = "shape::null_when_empty_list")]
    pub targets: Vec<FailoverTarget>,
}

/// A peer or datacenter to fail over to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverTarget {
    /// Local name of a peer.
    pub peer: PeerName,
    pub datacenter: Str,
    /// Partition to query. An empty string means the partition of the prepared query.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// Namespace to query. An empty string means `default`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Str,
}

/// DNS settings of a prepared query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryDns {
    /// Record TTL, as a Go duration. If empty, the service's TTL applies.
    #[serde(rename = "TTL", default)]
    pub ttl: Str,
}

impl PreparedQuery {
    pub fn is_template(&self) -> bool {
        !self.template.kind.is_empty()
    }

    /// Returns `true` if the query has a name or is a template. ACL `query` rules apply only to
    /// such queries.
    pub fn is_named(&self) -> bool {
        !self.name.is_empty() || self.is_template()
    }

    /// Returns a copy with the token redacted.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let token = if self.token.expose().is_empty() {
            self.token.clone()
        } else {
            Secret::new(REDACTED.to_owned())
        };
        Self { token, ..self.clone() }
    }
}

impl PreparedQueryService {
    /// Returns the namespace in which the service is looked up.
    pub fn namespace(&self) -> Str {
        namespace_or_default(&self.namespace)
    }
}

impl FailoverTarget {
    /// Returns the namespace in which the service is looked up at the target.
    pub fn namespace(&self) -> Str {
        namespace_or_default(&self.namespace)
    }
}

fn namespace_or_default(namespace: &Str) -> Str {
    if namespace.is_empty() { DEFAULT.into() } else { namespace.clone() }
}

#[cfg(test)]
mod tests;
