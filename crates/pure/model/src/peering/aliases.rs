//! Names of formerly federated datacenters that now stand for peers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::PeerName;

/// `peering.datacenter_aliases`. It applies to service discovery, and never to the service mesh,
/// where a peer's services have other identities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DatacenterAliases(BTreeMap<String, PeerName>);

impl DatacenterAliases {
    /// Validates the aliases of an agent in the datacenter `local`.
    ///
    /// # Errors
    /// Returns the cause and the fix for the first invalid alias.
    pub fn new(aliases: BTreeMap<String, String>, local: &str) -> Result<Self, String> {
        let mut valid = BTreeMap::new();
        for (datacenter, peer) in aliases {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            if datacenter.is_empty() || !datacenter.bytes().all(is_allowed) {
                return Err(format!(
                    "{datacenter:?} is not a datacenter name; use letters, digits, - and _"
                ));
            }
            if datacenter.eq_ignore_ascii_case(local) {
                return Err(format!("{datacenter:?} is this agent's datacenter; remove its alias"));
            }
            super::validate_name(&peer).map_err(|error| format!("{datacenter}: {error}"))?;
            if valid.insert(datacenter.to_ascii_lowercase(), peer.as_str().into()).is_some() {
                return Err(format!("{datacenter:?} is listed twice, ignoring case; remove one"));
            }
        }
        Ok(Self(valid))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the peer that `datacenter` stands for, ignoring case.
    pub fn peer(&self, datacenter: &str) -> Option<&PeerName> {
        self.0.get(&datacenter.to_ascii_lowercase())
    }

    /// Returns the peers in the order of their aliases' names.
    pub fn peers(&self) -> impl Iterator<Item = &PeerName> {
        self.0.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn aliases(pairs: &[(&str, &str)]) -> Result<DatacenterAliases, String> {
        let pairs = pairs.iter().map(|&(name, peer)| (name.to_owned(), peer.to_owned()));
        DatacenterAliases::new(pairs.collect(), "dc1")
    }

    #[test]
    fn ignores_case_and_rejects_ambiguous_aliases() {
        assert_eq!(aliases(&[("DC2", "east")]).unwrap().peer("Dc2"), Some(&"east".into()));
        for pair in [("DC1", "east"), ("", "east"), ("a.b", "east"), ("dc3", ""), ("DC2", "west")] {
            assert!(aliases(&[("dc2", "east"), pair]).is_err(), "{pair:?}");
        }
    }
}
