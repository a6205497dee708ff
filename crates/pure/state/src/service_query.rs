//! Query for the instances of a service.

use model::{NodeService, Scope, ServiceName, Str};
use serde::{Deserialize, Serialize};

use crate::{
    Reader,
    feed::InstanceGroup,
    keys::{name_prefix, service_key_from_name_index},
};

/// Query for the instances of a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceQuery {
    /// The local catalog, or one imported from a peer.
    pub scope: Scope,
    pub namespace: Str,
    pub name: ServiceName,
    /// If `true`, selects the proxies and Connect-native instances that accept mesh traffic for
    /// `name`, instead of the instances named `name`.
    #[serde(default)]
    pub connect: bool,
    /// Tags that every selected instance must have, compared case-insensitively as in Consul.
    /// Ignored if `connect` is set.
    #[serde(default)]
    pub tags: Vec<Str>,
}

impl ServiceQuery {
    pub(crate) fn group(&self) -> InstanceGroup {
        if self.connect {
            InstanceGroup::mesh(&self.scope, &self.namespace, &self.name)
        } else {
            InstanceGroup::named(&self.scope, &self.namespace, &self.name)
        }
    }

    pub(crate) fn matches_tags(&self, service: &NodeService) -> bool {
        let has = |wanted: &Str| service.tags.iter().any(|tag| tag.eq_ignore_ascii_case(wanted));
        // Tags are ignored for mesh lookups, because a proxy need not have the tags of its service.
        self.connect || self.tags.iter().all(has)
    }
}

/// Returns `true` if a local service has an instance that is not a proxy, a gateway or
/// Connect-native.
pub(crate) fn has_plain_instance(
    reader: &Reader<'_>,
    partition: &str,
    namespace: &str,
    name: &str,
) -> bool {
    let prefix = name_prefix(&Scope::local(partition), namespace, name);
    reader.watch(&reader.store.services_by_name, &prefix);
    let keys = reader.store.services_by_name.range(&prefix);
    keys.filter_map(|(key, _)| {
        reader.get(&reader.store.services, &service_key_from_name_index(key)?)
    })
    .any(|service| service.kind.is_typical() && !service.connect.native)
}
