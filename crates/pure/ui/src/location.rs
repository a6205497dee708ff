//! The datacenter, partition, namespace and peer that a page refers to.

use model::{
    PeerName, Scope, ServiceName, Str, Tenancy,
    tenancy::{DEFAULT, QualifiedName},
};
use serde::{Deserialize, Serialize};
use syntax::shell::quoted;
use troubleshoot::topology::ServiceRef;

use crate::url;

/// The leading segments of a page's path, as in Consul's UI:
/// `[_PARTITION/][~NAMESPACE/][:PEER/]DATACENTER/`.
///
/// In a page's path, an omitted name means `default` on every agent. In an API request or a command
/// it depends on the agent, the token and the environment, so those always state their names.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PageLocation {
    /// Name of the datacenter. The HTTP handler rejects any datacenter other than the local one.
    pub datacenter: Str,
    pub tenancy: Tenancy,
    /// The peer whose imported data is shown; empty for local data.
    pub peer: PeerName,
}

impl PageLocation {
    /// Returns the service of this name in the page's tenancy and cluster.
    pub(crate) fn service(&self, name: &ServiceName) -> ServiceRef {
        ServiceRef::new(&self.peer, &self.tenancy.partition, &self.tenancy.namespace, name)
    }

    pub(crate) fn in_namespace(&self, namespace: &str) -> Self {
        let mut location = self.clone();
        location.tenancy.namespace = namespace.into();
        location
    }

    /// Parses the location from the leading path segments and removes those segments from `parts`.
    /// Returns `None` if there is no datacenter segment.
    pub(crate) fn take_from_segments(parts: &mut Vec<String>) -> Option<Self> {
        let mut location =
            Self { datacenter: "".into(), tenancy: Tenancy::default(), peer: "".into() };
        while !parts.is_empty() {
            let part = parts.remove(0);
            match (part.get(..1), part.get(1..)) {
                (Some("_"), Some(name)) => location.tenancy.partition = name.into(),
                (Some("~"), Some(name)) => location.tenancy.namespace = name.into(),
                (Some(":"), Some(name)) => location.peer = name.into(),
                (Some(_), _) => {
                    location.datacenter = part.into();
                    return Some(location);
                }
                _ => return None,
            }
        }
        None
    }

    /// Returns the catalog scope to read from.
    pub(crate) fn scope(&self) -> Scope {
        match &*self.peer {
            "" => Scope::local(&self.tenancy.partition),
            peer => Scope::peer(&self.tenancy.partition, peer),
        }
    }

    /// Returns the path prefix of pages in this location. If `peer` is not empty, the prefix
    /// selects the data imported from that peer.
    pub(crate) fn prefix(&self, peer: &str) -> String {
        let mut path = String::new();
        for (sigil, name) in [
            ('_', non_default_name(&self.tenancy.partition)),
            ('~', non_default_name(&self.tenancy.namespace)),
            (':', peer),
        ] {
            if !name.is_empty() {
                path.push(sigil);
                path.push_str(&url::encode_segment(name));
                path.push('/');
            }
        }
        path + &url::encode_segment(&self.datacenter) + "/"
    }

    /// Returns API query parameters such as `partition=lab` and `ns=team`.
    pub(crate) fn query_parameters(&self, level: TenancyLevel) -> Vec<String> {
        let format_pair =
            |(key, name): (&str, &str)| format!("{key}={}", url::encode_segment(name));
        self.names(level, ["partition", "ns"]).map(format_pair).collect()
    }

    /// Returns CLI flags such as ` -partition lab`.
    pub(crate) fn flags(&self, level: TenancyLevel) -> String {
        let format_pair = |(flag, name): (&str, &str)| format!(" -{flag} {}", quoted(name));
        self.names(level, ["partition", "namespace"]).map(format_pair).collect()
    }

    fn names<'s>(
        &'s self,
        level: TenancyLevel,
        keys: [&'static str; 2],
    ) -> impl Iterator<Item = (&'static str, &'s str)> {
        let Tenancy { partition, namespace } = &self.tenancy;
        let namespace = (level == TenancyLevel::Namespace).then_some(&**namespace);
        keys.into_iter().zip([&**partition].into_iter().chain(namespace))
    }
}

/// The tenancy level that an API request or a command addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TenancyLevel {
    /// Partition level, for an object that is partition-wide or whose name already includes its
    /// namespace.
    Partition,
    /// Namespace level, for an object that belongs to one namespace.
    Namespace,
}

/// Formats a service's name as `web`, or as `team/web` outside the default namespace.
pub(crate) fn full_name(namespace: &str, name: &str) -> String {
    QualifiedName { namespace: namespace.into(), name: name.into() }.to_string()
}

fn non_default_name(name: &str) -> &str {
    if name == DEFAULT { "" } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_prefix_round_trips() {
        let mut parts = ["_lab", "~team", ":east", "dc1", "services"].map(str::to_owned).to_vec();
        let location = PageLocation::take_from_segments(&mut parts).unwrap();
        assert_eq!(location.scope(), Scope::peer("lab", "east"));
        assert_eq!(location.prefix("east"), "_lab/~team/:east/dc1/");
        assert_eq!(location.flags(TenancyLevel::Namespace), " -partition lab -namespace team");
        assert_eq!(location.query_parameters(TenancyLevel::Partition), ["partition=lab"]);
        assert_eq!(parts, ["services"]);
        let mut parts = vec!["dc1".to_owned()];
        assert_eq!(PageLocation::take_from_segments(&mut parts).unwrap().prefix(""), "dc1/");
        assert_eq!(PageLocation::take_from_segments(&mut parts), None);
    }
}
