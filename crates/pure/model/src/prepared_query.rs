//! Prepared queries: what to look for when somebody asks for a name, and where else if there is
//! nothing. The JSON of a whole query is made by whoever knows that its token may be seen.

mod limits;
mod template;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::lazy_pattern::LazyPattern;

pub use limits::InvalidQuery;
pub use template::TemplateError;

use crate::{
    Secret, Str,
    acl::REDACTED,
    shape,
    tenancy::{DEFAULT, default_name},
};

/// In place of a node's name: the agent that is asked.
pub const NEAR_AGENT: &str = "_agent";

/// In place of a node's name: the node that has the client's address.
pub const NEAR_ADDRESS: &str = "_ip";

/// One prepared query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PreparedQuery {
    /// A UUID.
    #[serde(rename = "ID")]
    pub id: Str,
    /// Its name in DNS, or that of a template; may be empty.
    #[serde(default)]
    pub name: Str,
    /// The session with which it ends; empty for none.
    #[serde(default)]
    pub session: Str,
    /// Whose rights an execution has; empty for those of whoever asks.
    #[serde(default)]
    pub token: Secret<String>,
    /// Whether it stands for many names.
    #[serde(default)]
    pub template: QueryTemplate,
    /// What is looked for.
    pub service: WantedService,
    /// How DNS answers it.
    #[serde(rename = "DNS", default)]
    pub dns: QueryDns,
    /// Its partition; printed when not `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// JSON names of the lists and maps of `service` that were written empty instead of absent. The
    /// API prints these as `[]` or `{}`, and the others as `null`; they have no other effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub empty_fields: Vec<Str>,
    /// Index of its creation.
    #[serde(default)]
    pub create_index: u64,
    /// Index of its last change.
    #[serde(default)]
    pub modify_index: u64,
}

/// What makes a query answer all names that begin with its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct QueryTemplate {
    /// `name_prefix_match`, or empty for a query that is no template.
    #[serde(rename = "Type")]
    pub kind: Str,
    /// Takes the name apart, for `${match(N)}`.
    pub regexp: LazyPattern,
    /// Whether tags that turn out empty are left out.
    pub remove_empty_tags: bool,
}

/// The instances that are looked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct WantedService {
    /// The service's name.
    pub service: Str,
    /// Not supported; kept as it comes from official archives.
    pub sameness_group: Str,
    /// Where to look if there is none here.
    pub failover: Failover,
    /// Whether instances with a warning are left out, too.
    pub only_passing: bool,
    /// Checks that do not count.
    #[serde(rename = "IgnoreCheckIDs", with = "shape::null_when_empty_list")]
    pub ignore_check_ids: Vec<Str>,
    /// The node to which the nearest instances come first; see [`NEAR_AGENT`] and [`NEAR_ADDRESS`].
    pub near: Str,
    /// Tags that instances must have, or after `!` must not have.
    #[serde(with = "shape::null_when_empty_list")]
    pub tags: Vec<Str>,
    /// Pairs that nodes must have.
    #[serde(with = "shape::null_when_empty")]
    pub node_meta: BTreeMap<Str, Str>,
    /// Pairs that instances must have.
    #[serde(with = "shape::null_when_empty")]
    pub service_meta: BTreeMap<Str, Str>,
    /// Whether instances are meant that accept calls through the mesh for the service.
    pub connect: bool,
    /// The peer from which the service was imported; empty for our own.
    pub peer: Str,
    /// The service's namespace; `""` means `default`.
    #[serde(skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// The service's partition; `""` means that of the query.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
}

/// Where else to look.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Failover {
    /// Number of other datacenters to try, the nearest first.
    pub nearest_n: i64,
    /// Other datacenters, in this order.
    #[serde(with = "shape::null_when_empty_list")]
    pub datacenters: Vec<Str>,
    /// Peers and other datacenters, in this order.
    #[serde(with = "shape::null_when_empty_list")]
    pub targets: Vec<FailoverTarget>,
}

/// One place to look.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverTarget {
    /// Our name for a peer.
    pub peer: Str,
    /// Another datacenter.
    pub datacenter: Str,
    /// The partition there; `""` means that of the query.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// The namespace there; `""` means `default`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Str,
}

/// How DNS answers a query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryDns {
    /// How long the records may be kept, as a Go duration; empty: as long as those of the service.
    #[serde(rename = "TTL", default)]
    pub ttl: Str,
}

impl PreparedQuery {
    /// Whether it answers all names that begin with its own.
    pub fn is_template(&self) -> bool {
        !self.template.kind.is_empty()
    }

    /// Whether rules of access control speak about it: they do by name.
    pub fn is_named(&self) -> bool {
        !self.name.is_empty() || self.is_template()
    }

    /// The same for those who may not see its token.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let token = match self.token.expose().is_empty() {
            true => self.token.clone(),
            false => Secret::new(REDACTED.to_owned()),
        };
        Self { token, ..self.clone() }
    }
}

impl WantedService {
    /// The namespace in which the service is looked up.
    pub fn namespace(&self) -> Str {
        or_default(&self.namespace)
    }
}

impl FailoverTarget {
    /// The namespace in which the service is looked up there.
    pub fn namespace(&self) -> Str {
        or_default(&self.namespace)
    }
}

fn or_default(namespace: &Str) -> Str {
    if namespace.is_empty() { DEFAULT.into() } else { namespace.clone() }
}

#[cfg(test)]
mod tests;
