//! The compact form of a [`Denial`] that proxies and peers receive.

use serde::{Deserialize, Serialize};

use super::removal::Denial;
use crate::{ServiceName, host_id::HostId};

/// A hash of a service's namespace and name, which keeps lists short and names from peers. A
/// collision only sends a denial to a proxy that does not need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServiceHash(pub u32);

impl ServiceHash {
    /// Returns the 32-bit FNV-1a hash of `NAMESPACE/NAME` in lowercase.
    pub fn of(namespace: &str, service: &str) -> Self {
        let text = format!("{}/{}", namespace.to_ascii_lowercase(), ServiceName::of(service).key());
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        Self(text.bytes().fold(0x811c_9dc5, step))
    }
}

/// A host whose certificates must be refused. Host IDs are never reused, so it needs no end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "Fields", into = "Fields")]
pub struct DeniedHost {
    pub host: HostId,
    /// The services whose certificates the host may have. Empty for all services and gateways.
    pub services: Vec<ServiceHash>,
    /// See [`Denial::drains`].
    pub drains: bool,
}

/// The encoding has no field names, so that the longest list fits in one log entry.
type Fields = (HostId, Vec<ServiceHash>, bool);

impl From<Fields> for DeniedHost {
    fn from((host, services, drains): Fields) -> Self {
        Self { host, services, drains }
    }
}

impl From<DeniedHost> for Fields {
    fn from(denied: DeniedHost) -> Self {
        (denied.host, denied.services, denied.drains)
    }
}

impl DeniedHost {
    /// Maximum number of listed services. A host with more is denied for all.
    pub const MAX_SERVICES: usize = 7;

    /// Returns `None` for a host that has never had the certificate of a service or gateway.
    pub fn of(denial: &Denial) -> Option<Self> {
        let Denial { host, services, drains, .. } = denial;
        if services.is_empty() {
            return None;
        }
        let is_listed = !services.any && services.names.len() <= Self::MAX_SERVICES;
        let names = services.iter().filter(|_| is_listed);
        let services = names.map(|(namespace, name)| ServiceHash::of(namespace, name)).collect();
        Some(Self { host: *host, services, drains: *drains })
    }

    pub fn covers(&self, namespace: &str, service: &str) -> bool {
        self.has(ServiceHash::of(namespace, service))
    }

    /// Acts like [`Self::covers`], for a caller that tests many hosts.
    pub fn has(&self, service: ServiceHash) -> bool {
        self.services.is_empty() || self.services.contains(&service)
    }
}

/// The progress of one denial towards one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerDelivery {
    /// The peer's servers have stored it. That does not prove that its proxies enforce it.
    Stored,
    Pending,
    Disconnected,
    /// The peer is Consul, an earlier release, or in the middle of its upgrade.
    Unsupported,
    /// The peer rejected the trust bundle that carries it.
    Rejected,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Timestamp, host_id::HostId, join::CertifiedServices};

    fn denied(names: &[&str], any: bool) -> Option<DeniedHost> {
        DeniedHost::of(&Denial {
            host: HostId(1),
            partition: "default".into(),
            services: CertifiedServices {
                names: names.iter().map(|it| (*it).into()).collect(),
                any,
            },
            drains: true,
            until: Timestamp(0),
            index: 3,
        })
    }

    #[test]
    fn covers_at_least_the_services_of_the_host() {
        let host = denied(&["web", "team/api"], false).unwrap();
        assert!(host.covers("default", "Web") && host.covers("team", "api"));
        assert!(!host.covers("default", "api"));
        assert!(denied(&["web"], true).unwrap().covers("default", "api"));
        assert!(denied(&["a", "b", "c", "d", "e", "f", "g", "h"], false).unwrap().covers("x", "y"));
        assert_eq!(denied(&[], false), None);
    }

    /// Peers of other releases compute the same value.
    #[test]
    fn hash_never_changes() {
        assert_eq!(ServiceHash::of("default", "web"), ServiceHash(0x41d6_89bb));
    }
}
