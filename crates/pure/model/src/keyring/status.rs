//! The report on whether a removed host has lost the gossip key. It holds no key material.

use serde::{Deserialize, Serialize};

use crate::Str;

const MAX_LISTED_NAMES: usize = 10;

/// The progress of the rotation that takes the gossip key from one removed host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationState {
    /// The servers do not manage the keys, so no rotation takes place.
    #[default]
    Unmanaged,
    /// The host left, or its partition's administrator removed it. It shares the hourly rotation.
    Scheduled,
    /// A removed server is still in the Raft configuration.
    WaitingForRaft,
    Rotating,
    Retired,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeyringStatus {
    pub state: RotationState,
    /// Living members that have not confirmed that they dropped the old key.
    pub pending: Vec<Str>,
    /// Failed members that fetch the keys when they return.
    pub offline: Vec<Str>,
    /// Members that take their keys from gossip, which the removed host can send too.
    pub exposed: Vec<Str>,
    /// The members of `exposed` that missed the rotation.
    pub locked_out: Vec<Str>,
}

/// Access that a removed host keeps, or an agent that the rotation has left behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyringGap {
    pub summary: String,
    /// A phrase that completes "It ends".
    pub ends: String,
    pub remedy: String,
}

impl KeyringStatus {
    /// Returns `true` if waiting for a few more seconds would not change the status.
    pub fn is_settled(&self) -> bool {
        match self.state {
            RotationState::Unmanaged | RotationState::Scheduled => true,
            RotationState::WaitingForRaft | RotationState::Rotating => false,
            RotationState::Retired => self.pending.is_empty(),
        }
    }

    /// Lists what remains of the access of the removed host `node`.
    pub fn gaps(&self, node: &str) -> Vec<KeyringGap> {
        let gap = |summary: String, ends: &str, remedy: &str| KeyringGap {
            summary,
            ends: ends.to_owned(),
            remedy: remedy.to_owned(),
        };
        let has_key = |ends, remedy| gap(format!("{node} still has the gossip key"), ends, remedy);
        let repeat = "Run this command again.";
        let mut gaps = Vec::from_iter(match self.state {
            RotationState::Unmanaged => Some(has_key(
                "when you replace the key",
                "Block the host, then use consul keyring -install, -use and -remove.",
            )),
            RotationState::Scheduled => Some(has_key(
                "within an hour",
                "An operator's consul cluster remove replaces the key at once.",
            )),
            RotationState::WaitingForRaft => Some(has_key(
                "when every removed server has left the Raft configuration",
                "Check consul operator raft list-peers.",
            )),
            RotationState::Rotating => Some(has_key("within a minute", repeat)),
            RotationState::Retired => None,
        });
        let behind = [&self.pending[..], &self.offline[..]].concat();
        if self.state == RotationState::Retired && !behind.is_empty() {
            gaps.push(gap(
                format!("the old gossip key may still be installed on {}", list(&behind)),
                "when those agents reach a server",
                "Start them, and check their agent tokens with consul doctor.",
            ));
        }
        if !self.exposed.is_empty() {
            gaps.push(gap(
                format!(
                    "a hostile {node} could read the new gossip key from, or change the keys of, \
                     Consul's and older agents: {}",
                    list(&self.exposed)
                ),
                "with a rotation that the host cannot reach",
                "Block the host or upgrade those agents, then run this command again.",
            ));
        }
        if !self.locked_out.is_empty() {
            gaps.push(gap(
                format!("the new gossip key has not reached {}", list(&self.locked_out)),
                "when you install it there",
                "Set encrypt to the key from consul keyring -list, delete serf/local.keyring in \
                 the data_dir, and restart the agent.",
            ));
        }
        gaps
    }
}

/// Joins the names of members, which may hold any character.
pub fn list(names: &[Str]) -> String {
    let listed = names.iter().take(MAX_LISTED_NAMES).map(|name| name.escape_default().to_string());
    let listed = listed.collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retired_key_that_every_agent_dropped_leaves_no_gap() {
        let retired = KeyringStatus { state: RotationState::Retired, ..KeyringStatus::default() };
        assert!(retired.is_settled() && retired.gaps("h").is_empty());
        let names = || vec![Str::from("c1")];
        for (status, is_settled, expected) in [
            (KeyringStatus::default(), true, "h still has"),
            (KeyringStatus { state: RotationState::Rotating, ..retired.clone() }, false, "h still"),
            (KeyringStatus { pending: names(), ..retired.clone() }, false, "installed on c1"),
            (KeyringStatus { offline: names(), ..retired.clone() }, true, "installed on c1"),
            (KeyringStatus { exposed: names(), ..retired.clone() }, true, "agents: c1"),
            (KeyringStatus { locked_out: names(), ..retired }, true, "not reached c1"),
        ] {
            let gaps = status.gaps("h");
            assert_eq!((status.is_settled(), gaps.len()), (is_settled, 1), "{status:?}");
            assert!(gaps[0].summary.contains(expected), "{gaps:?}");
        }
    }
}
