//! The list of removed hosts in a trust bundle (docs/internals/peering-protocol.md, "Removals").

use model::join::{DeniedHost, HostId, MAX_REMOVALS, ServiceHash};
use wire::peering::{Removals, RemovedHost};

pub(crate) fn to_wire(hosts: &[DeniedHost]) -> Removals {
    let convert = |host: &DeniedHost| RemovedHost {
        id: host.host.0,
        services: host.services.iter().map(|service| service.0).collect(),
        keeps_connections: !host.drains,
    };
    Removals { hosts: hosts.iter().map(convert).collect() }
}

/// Converts a peer's list. Returns `None` if it is too long, or not strictly ordered by host ID.
pub(crate) fn from_wire(removals: &Removals) -> Option<Vec<DeniedHost>> {
    let convert = |host: &RemovedHost| {
        let is_listed = host.services.len() <= DeniedHost::MAX_SERVICES;
        let services = host.services.iter().filter(|_| is_listed);
        DeniedHost {
            host: HostId(host.id),
            services: services.copied().map(ServiceHash).collect(),
            drains: !host.keeps_connections,
        }
    };
    let hosts = &removals.hosts;
    let is_valid = hosts.len() <= MAX_REMOVALS && hosts.is_sorted_by(|a, b| a.id < b.id);
    is_valid.then(|| hosts.iter().map(convert).collect())
}

#[cfg(test)]
mod tests {
    use state::{Command, MAX_IMPORT_BYTES};
    use wire::Message;

    use super::*;

    /// Returns hosts with the largest possible encoding.
    fn largest(count: usize) -> Vec<DeniedHost> {
        let services = vec![ServiceHash(u32::MAX); DeniedHost::MAX_SERVICES];
        let host = |number: u64| DeniedHost {
            host: HostId((1 << 63) + number),
            services: services.clone(),
            drains: false,
        };
        (0..).take(count).map(host).collect()
    }

    #[test]
    fn largest_lists_stay_within_their_limits() {
        assert!(to_wire(&largest(3_000)).encoded_len() <= 135_000);
        let hosts = largest(MAX_REMOVALS);
        let message = to_wire(&hosts);
        assert!(message.encoded_len() + (64 << 10) <= MAX_IMPORT_BYTES);
        assert_eq!(from_wire(&message).as_ref(), Some(&hosts));
        let command = Command::PeerRemovalsPut { id: "id".into(), epoch: 1, hosts };
        assert!(rmp_serde::to_vec_named(&command).unwrap().len() <= MAX_IMPORT_BYTES);
    }

    #[test]
    fn import_is_bounded_and_never_denies_less() {
        assert_eq!(from_wire(&to_wire(&largest(MAX_REMOVALS + 1))), None);
        assert_eq!(from_wire(&to_wire(&[largest(1), largest(1)].concat())), None);
        let mut message = to_wire(&largest(1));
        message.hosts[0].services.push(1);
        assert!(from_wire(&message).unwrap()[0].covers("default", "web"));
    }
}
