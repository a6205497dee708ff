//! The removed hosts whose certificates a proxy refuses, in this cluster and at its peers.
//!
//! A certificate names its host in its subject. A cluster's list applies only to the certificates
//! of that cluster, so a peer cannot lock out the hosts of another.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    PeerName, Str,
    connect::SpiffeId,
    join::{DeniedHost, HostId},
};
use serde::{Deserialize, Serialize};
use state::query::DomainDenials;

use crate::trust::Trust;

/// The reason with which a removed host's certificate is refused.
pub const HOST_WAS_REMOVED: &str = "the certificate's host was removed from its cluster";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemovedHosts {
    /// The Raft index up to which the lists are complete.
    pub index: u64,
    /// Each cluster's hosts, sorted by ID. The empty name is the local cluster.
    pub by_peer: BTreeMap<PeerName, Arc<Vec<DeniedHost>>>,
}

/// A cluster whose certificates a filter chain accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer<'t> {
    /// Empty for the local cluster.
    pub peer: PeerName,
    pub trust_domain: &'t str,
    /// Set for a peer that shares its trust domain with another cluster.
    pub datacenter: Option<&'t Str>,
}

impl RemovedHosts {
    pub fn new(index: u64, clusters: Vec<DomainDenials>) -> Self {
        Self { index, by_peer: clusters.into_iter().map(|it| (it.peer, it.denials)).collect() }
    }

    /// Returns the hosts of a peer or, for the empty name, of the local cluster.
    pub fn of(&self, peer: &PeerName) -> &[DeniedHost] {
        let found = self.by_peer.iter().find(|(name, _)| name.matches(peer));
        found.map_or(&[], |(_, hosts)| hosts.as_slice())
    }

    /// Returns the removal of a certificate's `host`, given the clusters that may have issued it.
    pub fn find(&self, issuers: &[PeerName], host: HostId) -> Option<&DeniedHost> {
        let removals = issuers.iter().filter_map(|peer| {
            let hosts = self.of(peer);
            hosts.get(hosts.binary_search_by_key(&host, |it| it.host).ok()?)
        });
        removals.max_by_key(|removal| removal.drains)
    }
}

impl Trust {
    /// Returns the local cluster, and the peers whose services may connect.
    ///
    /// The local list covers the whole trust domain, because a peer that was restored from this
    /// cluster's snapshot also has the tokens of its hosts.
    pub fn issuers(&self) -> Vec<Issuer<'_>> {
        let trust_domain = &*self.local.trust_domain;
        let local = Issuer { peer: PeerName::local(), trust_domain, datacenter: None };
        let peers = self.callers.iter().filter_map(|peer| {
            let trust_domain = &*self.upstream_bundle(peer)?.trust_domain;
            Some(Issuer {
                peer: peer.clone(),
                trust_domain,
                datacenter: self.datacenters.get(peer),
            })
        });
        [local].into_iter().chain(peers).collect()
    }

    /// Returns the clusters whose removals apply to a caller's certificate with the ID `uri`.
    pub fn issuers_of(&self, uri: &str) -> Vec<PeerName> {
        let (trust_domain, datacenter) = match SpiffeId::parse(uri) {
            Some(SpiffeId::Service(id)) => (id.host, id.datacenter),
            Some(SpiffeId::MeshGateway(id)) => (id.host, id.datacenter),
            Some(SpiffeId::Other) | None => return Vec::new(),
        };
        let matching = self.issuers().into_iter().filter(|issuer| {
            issuer.trust_domain.eq_ignore_ascii_case(&trust_domain)
                && issuer.datacenter.is_none_or(|own| own.eq_ignore_ascii_case(&datacenter))
        });
        matching.map(|issuer| issuer.peer).collect()
    }
}

#[cfg(test)]
mod tests {
    use model::peering::TrustBundle;

    use super::*;

    fn bundle(peer: &str, trust_domain: &str) -> Arc<TrustBundle> {
        let peer_name = peer.into();
        let trust_domain = trust_domain.into();
        Arc::new(TrustBundle { peer_name, trust_domain, ..TrustBundle::default() })
    }

    #[test]
    fn list_of_a_peer_applies_only_to_its_own_certificates() {
        let peers = [("east", "e.consul"), ("clone", "h.consul"), ("liar", "h.consul")];
        let trust = Trust {
            local: bundle("", "h.consul"),
            peers: peers.map(|(name, domain)| (name.into(), bundle(name, domain))).into(),
            callers: peers.map(|(name, _)| name.into()).into(),
            datacenters: [("".into(), "dc1".into()), ("clone".into(), "dc2".into())].into(),
            ..Trust::default()
        };
        for (uri, expected) in [
            ("spiffe://H.consul/ns/default/dc/dc1/svc/web", &[""][..]),
            ("spiffe://h.consul/gateway/mesh/dc/dc1", &[""]),
            ("spiffe://h.consul/ns/default/dc/DC2/svc/web", &["", "clone"]),
            ("spiffe://e.consul/ns/default/dc/dc1/svc/web", &["east"]),
            ("spiffe://other.consul/ns/default/dc/dc1/svc/web", &[]),
        ] {
            let expected: Vec<PeerName> = expected.iter().map(|name| (*name).into()).collect();
            assert_eq!(trust.issuers_of(uri), expected, "{uri}");
        }
    }
}
