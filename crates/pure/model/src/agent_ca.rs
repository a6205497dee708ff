//! The agent CA, which certifies the servers of a cluster with `agent_ca.enabled`.
//!
//! A rotation has two steps. The first replaces the CA and keeps trusting the previous one. The
//! second, once every server presents a certificate of the new CA, ends that trust.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use crate::{NodeName, Secret, Str, Timestamp};

/// The directory of the following files, within `data_dir`.
pub const DIRECTORY: &str = "agent-tls";
/// The trusted CAs, in the format of [`TrustedCas::to_file`].
pub const CA_FILE: &str = "ca.pem";
/// A server's certificate chain and key. One file holds both, so that one rename replaces them.
pub const SERVER_FILE: &str = "server.pem";
/// The key of a new CA, until the first leader has imported it.
pub const CA_KEY_FILE: &str = "ca-key.pem";
/// The secret of a new cluster's management token, until the first leader has bootstrapped ACLs.
pub const BOOTSTRAP_TOKEN_FILE: &str = "bootstrap.token";

/// The file in `data_dir` that an agent writes when it learns that its host was removed.
pub const REMOVED_FILE: &str = "removed";
/// The file in `data_dir` that describes the damage with which a server waits for the others.
pub const DAMAGE_FILE: &str = "awaited-repair";

/// The steps that readmit a server whose files are older than a rotation. They need an operator,
/// because such files prove no more than a stolen copy does.
pub const READMISSION_STEPS: &str = "stop it, copy agent-tls/ca.pem, agent-tls/server.pem, \
    serf/local.keyring and serf/remote.keyring from the data_dir of a working server over its \
    own, and start it; never do so for a host that was removed";

/// The default of `agent_ca.cert_ttl`, and the lifetime of each server's first certificate.
pub const DEFAULT_CERT_TTL: Duration = Duration::from_secs(30 * 86_400);
/// The default of `agent_ca.ca_ttl`, and the lifetime of the first CA.
pub const DEFAULT_CA_TTL: Duration = Duration::from_secs(3_650 * 86_400);

const REVISION_PREFIX: &str = "# Managed by agent_ca. Revision ";

/// The stored CA. Certificates are in PEM format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentCa {
    /// 1 for the first CA, and one more after each rotation.
    pub generation: u64,
    /// The only name that the CA certifies: `server.<datacenter>.<domain>`.
    pub server_name: String,
    pub certificate: String,
    pub private_key: Secret<String>,
    pub created_at: Timestamp,
    pub not_after: Timestamp,
    /// The certificates that servers present after their own: those of this CA and of its
    /// predecessors, each signed by the next.
    pub chain: Vec<String>,
    /// The certificate of the previous CA, while a rotation is unfinished.
    pub previous: Option<String>,
    /// Lowercase names of the servers that a rotation waits for. Unlike the Raft configuration, the
    /// set keeps a server that is down, because ending a rotation without it would lock it out.
    pub servers: BTreeSet<Str>,
    /// The last address of each of `servers` that has been a member or was approved. While a
    /// removed server has the key of a trusted CA, the address tells a server from an impostor.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<Str, IpAddr>,
    /// `true` if a removed server has this CA's key, with which it could rejoin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_rotation: bool,
}

impl AgentCa {
    pub fn trusted(&self) -> TrustedCas {
        let is_rotating = self.previous.is_some();
        TrustedCas {
            revision: self.generation.saturating_mul(2).saturating_sub(is_rotating.into()),
            pem: format!("{}{}", self.certificate, self.previous.as_deref().unwrap_or_default()),
        }
    }
}

/// A write of the agent CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentCaChange {
    /// Stores the first CA, or begins a rotation to the next generation.
    Replace(Box<AgentCa>),
    /// Ends the rotation to `generation`, if every known server is among those that are `ready`.
    Finish {
        generation: u64,
        ready: BTreeSet<Str>,
    },
    AddServer(Str),
    ForgetServer(Str),
    /// Records the address of a known server.
    SetAddress(Str, IpAddr),
}

impl AgentCaChange {
    /// Returns the CA after this change, or `None` if the change has no effect or does not apply to
    /// `stored`, for example because it is for another generation.
    pub fn apply_to(&self, stored: Option<&AgentCa>) -> Option<AgentCa> {
        let mut ca = stored.cloned().unwrap_or_default();
        let is_changed = match self {
            Self::Replace(new) => {
                let is_next = ca.generation.checked_add(1) == Some(new.generation);
                let AgentCa { servers, addresses, previous, .. } = ca;
                return (is_next && previous.is_none()).then(|| AgentCa {
                    servers,
                    addresses,
                    ..AgentCa::clone(new)
                });
            }
            Self::Finish { generation, ready } => {
                ca.generation == *generation
                    && ca.servers.is_subset(ready)
                    && ca.previous.take().is_some()
            }
            Self::AddServer(name) => ca.servers.insert(server_key(name)),
            Self::ForgetServer(name) => {
                ca.needs_rotation = true;
                ca.addresses.remove(&server_key(name));
                ca.servers.remove(&server_key(name))
            }
            Self::SetAddress(name, address) => {
                ca.servers.contains(&server_key(name))
                    && ca.addresses.insert(server_key(name), *address) != Some(*address)
            }
        };
        (is_changed && stored.is_some()).then_some(ca)
    }
}

/// Returns a server's entry in [`AgentCa::servers`].
pub fn server_key(name: &str) -> Str {
    Str::from(&*NodeName::from(name).key())
}

/// The CAs against which agents verify servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TrustedCas {
    /// Rises with each step of a rotation, so that an outdated store cannot revive an old CA.
    pub revision: u64,
    /// The current CA, followed by the previous one during a rotation.
    pub pem: String,
}

impl TrustedCas {
    pub fn to_file(&self) -> String {
        format!("{REVISION_PREFIX}{}\n{}", self.revision, self.pem)
    }

    /// Parses [`CA_FILE`]. Plain PEM has revision 0.
    pub fn from_file(text: &str) -> Self {
        let parts = text.strip_prefix(REVISION_PREFIX).and_then(|rest| rest.split_once('\n'));
        let parts = parts.and_then(|(revision, pem)| Some((revision.parse().ok()?, pem)));
        let (revision, pem) = parts.unwrap_or((0, text));
        Self { revision, pem: pem.to_owned() }
    }

    /// Returns the generation of the current CA.
    pub const fn generation(&self) -> u64 {
        self.revision.div_ceil(2)
    }
}

/// The response of `/v1/operator/agent-ca`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentCaStatus {
    pub generation: u64,
    pub certificate: String,
    pub created_at: Timestamp,
    pub not_after: Timestamp,
    /// `true` while the previous CA, or one whose key a removed server has, is still trusted.
    pub rotating: bool,
    pub servers: Vec<ServerProgress>,
    /// The reason why the leader would refuse to begin a rotation, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation_error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServerProgress {
    pub name: Str,
    /// `false` if the server is no longer in the Raft configuration.
    pub member: bool,
    /// The reason why the server is not up to date, worded to follow its name in a sentence.
    pub pending: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_ends_only_with_every_known_server_and_never_overlaps() {
        let replace = |generation: u64| {
            let previous = (generation > 1).then(String::new);
            AgentCaChange::Replace(Box::new(AgentCa { generation, previous, ..AgentCa::default() }))
        };
        let finish = |generation| AgentCaChange::Finish { generation, ready: ["a".into()].into() };
        let mut stored = None;
        for (change, is_applied) in [
            (AgentCaChange::AddServer("a".into()), false),
            (replace(1), true),
            (replace(1), false),
            (AgentCaChange::AddServer("A".into()), true),
            (AgentCaChange::AddServer("b".into()), true),
            (replace(2), true),
            (replace(3), false),
            (finish(2), false),
            (AgentCaChange::ForgetServer("B".into()), true),
            (finish(1), false),
            (finish(2), true),
            (replace(3), true),
        ] {
            let next = change.apply_to(stored.as_ref());
            assert_eq!(next.is_some(), is_applied, "{change:?}");
            stored = next.or(stored);
            if change == finish(2) && is_applied {
                assert!(stored.as_ref().unwrap().needs_rotation, "b has the key of generation 2");
            }
        }
    }

    #[test]
    fn address_outlasts_a_rotation_but_not_its_server() {
        let address = IpAddr::from([10, 0, 0, 1]);
        let set = AgentCaChange::SetAddress("A".into(), address);
        let mut ca = AgentCa { generation: 1, ..AgentCa::default() };
        assert_eq!(set.apply_to(Some(&ca)), None);
        let rotate = AgentCaChange::Replace(Box::new(AgentCa { generation: 2, ..ca.clone() }));
        for change in [AgentCaChange::AddServer("a".into()), set, rotate] {
            ca = change.apply_to(Some(&ca)).unwrap();
        }
        assert_eq!(ca.addresses, BTreeMap::from([("a".into(), address)]));
        let ca = AgentCaChange::ForgetServer("a".into()).apply_to(Some(&ca)).unwrap();
        assert!(ca.addresses.is_empty());
    }

    #[test]
    fn revision_rises_with_each_step_and_survives_the_file() {
        let steps = [(1, None), (2, Some("old\n".to_owned())), (2, None)];
        let revisions = steps.map(|(generation, previous)| {
            let trusted = AgentCa { generation, previous, ..AgentCa::default() }.trusted();
            assert_eq!(TrustedCas::from_file(&trusted.to_file()), trusted);
            assert_eq!(trusted.generation(), generation);
            trusted.revision
        });
        assert_eq!(revisions, [2, 3, 4]);
        assert_eq!(TrustedCas::from_file("pem"), TrustedCas { revision: 0, pem: "pem".into() });
    }
}
