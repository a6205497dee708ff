//! Maps certificates to the clusters that issued them. A caller belongs to the cluster whose CA
//! roots verify its certificate; a matching trust domain alone is not sufficient.
//!
//! Among clusters that share a CA, the datacenter in the SPIFFE ID selects the cluster. A peer in
//! the local trust domain is verified with the local roots only.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    PeerName, Str, Tenancy,
    connect::{ServiceId, SpiffeId},
    intention::{Caller, Service},
    peering::TrustBundle,
    tenancy::{DEFAULT, default_name},
};
use serde::{Deserialize, Serialize};

/// The CA roots that a proxy may need: the local cluster's roots, and the roots of each peer that
/// the proxy calls or accepts calls from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Trust {
    /// The local bundle. Its `PeerName` is empty.
    #[serde(rename = "Own")]
    pub local: Arc<TrustBundle>,
    /// Peer bundles by local peer name.
    pub peers: BTreeMap<PeerName, Arc<TrustBundle>>,
    /// Peers whose services may connect to the proxy. These are the peers that the proxy's service
    /// is exported to.
    pub callers: BTreeSet<PeerName>,
    /// The datacenter of each cluster that shares its trust domain with another, in lowercase, by
    /// peer name. The empty name is the local cluster. An empty datacenter matches no caller.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub datacenters: BTreeMap<PeerName, Str>,
    /// The `callers` whose identities another peering also has, even one without an export. Listed
    /// only for a sidecar that sets the caller header.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ambiguous_callers: BTreeSet<PeerName>,
}

/// Reason that a certificate's URI does not identify a caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The URI is invalid, or identifies an agent or a gateway.
    #[error("the certificate does not contain a service identity")]
    NotAService,
    #[error("the certificate's URI has a query, a fragment, or an escaped letter, digit or -._~")]
    NotCanonical,
    /// The trust domain belongs neither to the local cluster nor to a peer that is allowed to
    /// connect.
    #[error(
        "trust domain {trust_domain:?}, partition {partition:?}, belongs neither to this cluster nor to a peer that the service is exported to"
    )]
    UnknownTrustDomain {
        /// Trust domain from the SPIFFE URI.
        trust_domain: Str,
        /// Partition from the SPIFFE URI.
        partition: Str,
    },
    #[error(
        "datacenter {0:?} of a shared trust domain is neither this cluster nor a peer that the service is exported to"
    )]
    UnknownDatacenter(Str),
    /// Peers with unrelated roots claim the same trust domain.
    #[error("trust domain {trust_domain:?} is claimed by several peers: {}", peers.join(", "))]
    AmbiguousTrustDomain {
        /// Trust domain from the SPIFFE URI.
        trust_domain: Str,
        /// Local names of the claiming peers.
        peers: Vec<String>,
    },
}

impl Trust {
    /// Resolves the URI in a certificate to the calling service. Returns one `Caller` for each
    /// peering with the service's cluster, or a single `Caller` for a local service.
    ///
    /// # Errors
    /// Fails if the URI is not a service identity in canonical form, or if its trust domain is
    /// unknown or claimed by unrelated peers.
    pub fn callers(&self, uri: &str) -> Result<Vec<Caller>, IdentityError> {
        let Some(SpiffeId::Service(id)) = SpiffeId::parse(uri) else {
            return Err(IdentityError::NotAService);
        };
        if !is_canonical(uri) {
            return Err(IdentityError::NotCanonical);
        }
        let ServiceId { host, partition, namespace, name, datacenter } = id;
        if self.is_local(&host) && self.has_datacenter("", &datacenter) {
            let service = Service { name: name.into(), tenancy: Tenancy { partition, namespace } };
            return Ok(vec![Caller { peer: PeerName::local(), service }]);
        }

        // The caller is not local. Find the peers that have its trust domain.
        let mut claims = self.bundles_for_trust_domain(&host);
        if !self.is_local(&host) && is_ambiguous(&claims) {
            let peers = claims.iter().map(|bundle| bundle.peer_name.to_string()).collect();
            return Err(IdentityError::AmbiguousTrustDomain { trust_domain: host, peers });
        }

        // Clusters that share a CA have the same trust domain, so keep only the peers whose
        // datacenter is the one in the caller's ID.
        let is_known_domain = self.is_local(&host) || !claims.is_empty();
        claims.retain(|bundle| {
            self.is_distinct(bundle) && self.has_datacenter(&bundle.peer_name, &datacenter)
        });
        if is_known_domain && claims.is_empty() {
            return Err(IdentityError::UnknownDatacenter(datacenter));
        }

        // Each peering is with one remote partition, so the peer's name replaces the partition.
        let service = Service {
            name: name.into(),
            tenancy: Tenancy { partition: default_name(), namespace },
        };
        let peerings = claims
            .iter()
            .filter(|bundle| partition.eq_ignore_ascii_case(exported_partition(bundle)));
        let to_caller = |bundle: &&TrustBundle| Caller {
            peer: bundle.peer_name.clone(),
            service: service.clone(),
        };
        let names: Vec<Caller> = peerings.map(to_caller).collect();
        if names.is_empty() {
            Err(IdentityError::UnknownTrustDomain { trust_domain: host, partition })
        } else {
            Ok(names)
        }
    }

    /// Returns the trust bundles that verify inbound callers. Each bundle is valid only for its own
    /// trust domain.
    ///
    /// The result contains the local bundle and the bundles of the peers that may connect. A peer's
    /// bundle is omitted if it claims the local trust domain, or a trust domain that an unrelated
    /// peer also claims. Several peerings with the same remote partition yield one bundle that
    /// holds their common roots.
    pub fn inbound_bundles(&self) -> Vec<TrustBundle> {
        let mut claims = BTreeMap::<String, Vec<&TrustBundle>>::new();
        for bundle in self.caller_bundles() {
            claims.entry(bundle.trust_domain.to_ascii_lowercase()).or_default().push(bundle);
        }
        claims.retain(|domain, claims| !self.is_local(domain) && !is_ambiguous(claims));
        let mut bundles = vec![TrustBundle::clone(&self.local)];
        let mut positions = BTreeMap::<(String, String), usize>::new();
        for bundle in self.caller_bundles() {
            let domain = bundle.trust_domain.to_ascii_lowercase();
            if !claims.contains_key(&domain) {
                continue;
            }
            let origin = (domain, exported_partition(bundle).to_ascii_lowercase());
            let position = *positions.entry(origin).or_insert(bundles.len());
            match bundles.get_mut(position) {
                Some(existing) => existing.root_pems.retain(|root| bundle.root_pems.contains(root)),
                None => bundles.push(bundle.clone()),
            }
        }
        bundles
    }

    /// Returns [`Self::inbound_bundles`] by trust domain in lower case, for Envoy, which takes one
    /// bundle for each. The partitions of a peer's cluster keep only their common roots, so that
    /// one cannot impersonate another.
    pub fn inbound_domains(&self) -> BTreeMap<String, TrustBundle> {
        let mut domains = BTreeMap::<String, TrustBundle>::new();
        for bundle in self.inbound_bundles() {
            let common = domains.entry(bundle.trust_domain.to_ascii_lowercase());
            let common = common.or_insert_with(|| bundle.clone());
            common.root_pems.retain(|root| bundle.root_pems.contains(root));
        }
        domains
    }

    /// Returns the trust bundle that verifies upstreams in `peer`, or the local bundle if `peer` is
    /// empty or in the local trust domain. Returns `None` if the peer has no bundle, or cannot be
    /// told apart from the local cluster.
    pub fn upstream_bundle(&self, peer: &str) -> Option<&Arc<TrustBundle>> {
        if PeerName::of(peer).is_local() {
            return Some(&self.local);
        }
        let bundle = self.peers.get(peer).filter(|bundle| self.is_distinct(bundle))?;
        Some(if self.is_local(&bundle.trust_domain) { &self.local } else { bundle })
    }

    /// Returns `true` if identities in `datacenter` can belong to `peer`, or to the local cluster
    /// if `peer` is empty.
    pub(crate) fn has_datacenter(&self, peer: &str, datacenter: &str) -> bool {
        let own = self.datacenters.get(peer);
        own.is_none_or(|own| !own.is_empty() && own.eq_ignore_ascii_case(datacenter))
    }

    /// Returns `false` if `peer` shares a CA with another cluster, and the SPIFFE ID `uri` is not
    /// in the peer's own datacenter.
    ///
    /// A peer chooses the IDs of its exports, and could otherwise lead callers to the other
    /// cluster's services.
    pub(crate) fn may_export(&self, peer: &str, uri: &str) -> bool {
        match SpiffeId::parse(uri) {
            Some(SpiffeId::Service(id)) => self.has_datacenter(peer, &id.datacenter),
            Some(SpiffeId::MeshGateway(id)) => self.has_datacenter(peer, &id.datacenter),
            _ => !self.datacenters.contains_key(peer),
        }
    }

    /// Returns `true` if a peer's identities differ from the local cluster's.
    fn is_distinct(&self, bundle: &TrustBundle) -> bool {
        let datacenter = self.datacenters.get(&bundle.peer_name);
        !self.is_local(&bundle.trust_domain)
            || datacenter.is_some_and(|name| !name.is_empty() && !self.has_datacenter("", name))
    }

    fn is_local(&self, trust_domain: &str) -> bool {
        self.local.trust_domain.eq_ignore_ascii_case(trust_domain)
    }

    fn caller_bundles(&self) -> impl Iterator<Item = &TrustBundle> {
        self.callers.iter().filter_map(|peer| self.peers.get(peer)).map(|bundle| &**bundle)
    }

    fn bundles_for_trust_domain(&self, trust_domain: &str) -> Vec<&TrustBundle> {
        // This runs for each call from a peer, so only the matching bundles are looked up by name.
        self.peers
            .iter()
            .filter(|(_, bundle)| bundle.trust_domain.eq_ignore_ascii_case(trust_domain))
            .filter(|(peer, _)| self.callers.contains(*peer))
            .map(|(_, bundle)| &**bundle)
            .collect()
    }
}

/// Returns `false` for other spellings of an ID, such as `%77eb` for `web`. Envoy matches IDs as
/// text and so denies them.
fn is_canonical(uri: &str) -> bool {
    let is_needless = |escape: &str| {
        let byte = escape.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    !uri.contains(['?', '#']) && !uri.split('%').skip(1).any(is_needless)
}

/// Returns the partition from which the peer exports its services.
pub(crate) fn exported_partition(bundle: &TrustBundle) -> &str {
    if bundle.exported_partition.is_empty() { DEFAULT } else { &bundle.exported_partition }
}

/// Returns `true` if several bundles claim the same trust domain but have no root in common.
/// Peerings with the same cluster always share a root, even during a CA rotation that has reached
/// only one of them.
fn is_ambiguous(claims: &[&TrustBundle]) -> bool {
    let Some((first, others)) = claims.split_first() else { return false };
    let is_common = |root: &String| others.iter().all(|other| other.root_pems.contains(root));
    !others.is_empty() && !first.root_pems.iter().any(is_common)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bundle(peer: &str, trust_domain: &str, partition: &str, roots: &[&str]) -> Arc<TrustBundle> {
        Arc::new(TrustBundle {
            trust_domain: trust_domain.into(),
            peer_name: peer.into(),
            root_pems: roots.iter().map(|root| (*root).to_owned()).collect(),
            exported_partition: partition.into(),
            ..TrustBundle::default()
        })
    }

    fn trust(peers: &[Arc<TrustBundle>]) -> Trust {
        Trust {
            local: bundle("", "home.consul", "", &["h"]),
            peers: peers.iter().map(|peer| (peer.peer_name.clone(), Arc::clone(peer))).collect(),
            callers: peers.iter().map(|peer| peer.peer_name.clone()).collect(),
            ..Trust::default()
        }
    }

    fn caller_peers(trust: &Trust, uri: &str) -> Result<String, IdentityError> {
        let names = trust.callers(uri)?;
        Ok(names.iter().map(|caller| &*caller.peer).collect::<Vec<_>>().join(" "))
    }

    fn inbound_peer_names(trust: &Trust) -> Vec<String> {
        trust.inbound_bundles().into_iter().map(|bundle| bundle.peer_name.to_string()).collect()
    }

    const HOME: &str = "spiffe://HOME.consul/ns/default/dc/dc1/svc/web";
    const EAST_WEB_URI: &str = "spiffe://east.consul/ns/default/dc/dc1/svc/web";
    const EAST_TEAM_WEB_URI: &str = "spiffe://east.consul/ap/team/ns/default/dc/dc1/svc/web";

    #[test]
    fn rejects_other_spellings_of_an_id() {
        let callers = |name| caller_peers(&trust(&[]), &HOME.replace("web", name));
        for name in ["%77eb", "a%2Db", "web?x", "web#x"] {
            assert_eq!(callers(name), Err(IdentityError::NotCanonical), "{name}");
        }
        assert!(callers("a%2Fb%20%C3%A9%2577").is_ok());
    }

    #[test]
    fn peer_cannot_claim_local_trust_domain() {
        let trust = trust(&[bundle("liar", "Home.consul", "", &["l"])]);
        assert_eq!(caller_peers(&trust, HOME).as_deref(), Ok(""));
        assert_eq!(inbound_peer_names(&trust), [""]);
        assert_eq!(trust.upstream_bundle("liar"), None);
    }

    #[test]
    fn contested_trust_domain_is_rejected() {
        for partition in ["", "team"] {
            let east = bundle("east", "east.consul", "", &["e"]);
            let trust = trust(&[east, bundle("liar", "east.consul", partition, &["l"])]);
            assert!(matches!(
                caller_peers(&trust, EAST_WEB_URI),
                Err(IdentityError::AmbiguousTrustDomain { .. })
            ));
            assert_eq!(inbound_peer_names(&trust), [""]);
        }
    }

    #[test]
    fn partitions_of_one_cluster_are_two_peers() {
        let east = bundle("east", "east.consul", "default", &["old", "new"]);
        let trust = trust(&[east, bundle("team", "east.consul", "Team", &["old"])]);
        assert_eq!(caller_peers(&trust, EAST_WEB_URI).as_deref(), Ok("east"));
        assert_eq!(caller_peers(&trust, EAST_TEAM_WEB_URI).as_deref(), Ok("team"));
        assert_eq!(inbound_peer_names(&trust), ["", "east", "team"]);
    }

    #[test]
    fn two_peerings_with_one_cluster_give_caller_two_names() {
        let east = bundle("east", "east.consul", "", &["old", "new"]);
        let trust = trust(&[east, bundle("ost", "East.consul", "default", &["old", "liar's"])]);
        assert_eq!(caller_peers(&trust, EAST_WEB_URI).as_deref(), Ok("east ost"));
        assert_eq!(inbound_peer_names(&trust), ["", "east"]);
        assert_eq!(trust.inbound_bundles()[1].root_pems, ["old"], "only the roots common to both");
    }

    #[test]
    fn rejects_callers_from_peer_without_export() {
        let mut trust = trust(&[bundle("east", "east.consul", "", &["e"])]);
        assert!(matches!(
            caller_peers(&trust, EAST_TEAM_WEB_URI),
            Err(IdentityError::UnknownTrustDomain { .. })
        ));
        trust.callers.clear();
        assert!(matches!(
            caller_peers(&trust, EAST_WEB_URI),
            Err(IdentityError::UnknownTrustDomain { .. })
        ));
        assert_eq!(inbound_peer_names(&trust), [""]);
        assert!(trust.upstream_bundle("east").is_some(), "its services may still be called");
    }

    #[test]
    fn peer_with_local_ca_has_only_its_own_datacenter_and_the_local_roots() {
        let mut trust = trust(&[bundle("west", "home.consul", "", &["h", "other"])]);
        trust.datacenters = [("".into(), "dc1".into()), ("west".into(), "dc2".into())].into();
        let west = HOME.replace("dc1", "DC2");
        assert_eq!(caller_peers(&trust, &west).as_deref(), Ok("west"));
        assert_eq!(inbound_peer_names(&trust), [""]);
        assert_eq!(trust.upstream_bundle("west").unwrap().root_pems, ["h"]);
        assert!(trust.may_export("west", &west) && !trust.may_export("west", HOME));
        for datacenter in ["dc1", ""] {
            trust.datacenters.insert("west".into(), datacenter.into());
            assert_eq!(trust.upstream_bundle("west"), None);
            assert_eq!(caller_peers(&trust, HOME).as_deref(), Ok(""));
            assert!(caller_peers(&trust, &west).is_err());
        }
    }
}
