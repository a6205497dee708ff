//! The comparison of the servers' state, and the rule that decides which server differs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Str, Timestamp};

/// Hashes of one version of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDigest {
    /// Release that computed the hashes. Another release can encode the same rows differently.
    pub release: Str,
    /// Hash of each table, by name. A hash is derived from secrets, so only servers may see it.
    pub tables: BTreeMap<Str, [u8; 16]>,
}

impl StateDigest {
    /// Returns the names of the tables that differ, or `None` if the hashes are not comparable.
    pub fn differing_tables(&self, other: &Self) -> Option<Vec<Str>> {
        let extra = other.tables.keys().filter(|name| !self.tables.contains_key(*name));
        let names = self.tables.keys().chain(extra);
        let differing = names.filter(|name| self.tables.get(*name) != other.tables.get(*name));
        (self.release == other.release).then(|| differing.cloned().collect())
    }
}

/// A server's response to a comparison.
#[derive(Clone, Debug)]
pub struct ServerDigest {
    pub name: Str,
    pub is_voter: bool,
    /// `true` if the state is a leader's snapshot that no comparison has confirmed.
    pub is_copy: bool,
    /// The digest, or the reason why there is none.
    pub digest: Result<StateDigest, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ComparisonStatus {
    /// There are several servers, and all have the same state.
    Equal,
    Different,
    /// No difference was found, but some server was not compared.
    Incomplete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StateStatus {
    Equal,
    Different,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ComparedServer {
    pub name: Str,
    pub status: StateStatus,
    /// The tables that differ.
    pub tables: Vec<Str>,
    /// The reason for [`StateStatus::Unknown`]; otherwise empty.
    pub reason: String,
}

/// The result of comparing all servers at one Raft index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Comparison {
    /// 0 if the comparison could not begin.
    pub index: u64,
    pub compared_at: Timestamp,
    pub status: ComparisonStatus,
    /// `true` if a majority of the voters has one state. Only then is a differing server repaired.
    pub has_majority: bool,
    pub servers: Vec<ComparedServer>,
}

impl Comparison {
    /// Compares each server with the [majority](majority_digest). A server that cannot be compared
    /// with a majority is compared with every other server of its release.
    pub fn of(index: u64, compared_at: Timestamp, responses: &[ServerDigest]) -> Self {
        let majority = majority_digest(responses);
        let compare = |(position, server): (usize, &ServerDigest)| {
            let others = responses.iter().enumerate().filter(|(other, _)| *other != position);
            let others = others.filter_map(|(_, other)| other.digest.as_ref().ok());
            let (status, tables, reason) = match compare_server(server, majority, others) {
                Ok(tables) if tables.is_empty() => (StateStatus::Equal, tables, String::new()),
                Ok(tables) => (StateStatus::Different, tables, String::new()),
                Err(reason) => (StateStatus::Unknown, Vec::new(), reason),
            };
            ComparedServer { name: server.name.clone(), status, tables, reason }
        };
        let servers: Vec<_> = responses.iter().enumerate().map(compare).collect();
        let has = |status| servers.iter().any(|server| server.status == status);
        let status = if has(StateStatus::Different) {
            ComparisonStatus::Different
        } else if has(StateStatus::Unknown) || majority.is_none() {
            ComparisonStatus::Incomplete
        } else {
            ComparisonStatus::Equal
        };
        Self { index, compared_at, status, has_majority: majority.is_some(), servers }
    }

    pub fn differing(&self) -> impl Iterator<Item = &ComparedServer> {
        self.servers.iter().filter(|server| server.status == StateStatus::Different)
    }

    /// Returns `true` if every server was compared, whatever the result.
    pub fn is_complete(&self) -> bool {
        self.status != ComparisonStatus::Incomplete
            && self.servers.iter().all(|server| server.status != StateStatus::Unknown)
    }
}

/// Returns the digest that more than half of the voters have, counting those without a response.
///
/// A copy only repeats the state of its source. The majority must therefore also outnumber every
/// other state without its copies.
pub fn majority_digest(responses: &[ServerDigest]) -> Option<&StateDigest> {
    let voters = || responses.iter().filter(|server| server.is_voter);
    let digests = || voters().filter_map(|server| server.digest.as_ref().ok());
    let holders = |digest| voters().filter(move |it| it.digest.as_ref() == Ok(digest));
    let originals = |digest| holders(digest).filter(|it| !it.is_copy).count();
    let majority = digests().find(|digest| holders(*digest).count() > voters().count() / 2)?;
    let mut rivals = digests().filter(|it| *it != majority && it.release == majority.release);
    rivals.all(|rival| originals(rival) < originals(majority)).then_some(majority)
}

/// Returns the differing tables, or the reason why they are unknown.
fn compare_server<'a>(
    server: &ServerDigest,
    majority: Option<&StateDigest>,
    others: impl Iterator<Item = &'a StateDigest>,
) -> Result<Vec<Str>, String> {
    let digest = server.digest.as_ref().map_err(Clone::clone)?;
    let release = &digest.release;
    let differences: Vec<_> = others.filter_map(|other| digest.differing_tables(other)).collect();
    let Some(majority) = majority else {
        if differences.is_empty() {
            return Err(format!("no other server of release {release} was compared"));
        }
        let mut tables = differences.concat();
        tables.sort_unstable();
        tables.dedup();
        return Ok(tables);
    };
    match digest.differing_tables(majority) {
        None => Err(format!("it runs {release}, and the majority runs {}", majority.release)),
        Some(_) if differences.is_empty() => Err("no other server was compared".into()),
        Some(tables) => Ok(tables),
    }
}

/// A server's record that its own state differed from that of the majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Divergence {
    /// Raft index of the comparison.
    pub index: u64,
    pub found_at: Timestamp,
    /// Empty if the stored record was unreadable.
    pub tables: Vec<Str>,
    /// Until this is set, the server serves no reads and does not lead.
    pub is_repaired: bool,
    /// Cause of the last failed attempt to repair the state.
    pub error: Option<String>,
    /// Path of the copy of the differing state. The record ends when a repaired server's copy is
    /// deleted.
    pub copy: Option<String>,
}

/// A leader that a server does not follow, because the two have committed different entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryFork {
    pub leader: Str,
    /// Raft index of the first entry that is known to differ.
    pub index: u64,
}

/// One server's knowledge of comparisons, and of the repairs of its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComparisonState {
    /// The last result that the server has received since it started, unless a server that
    /// differed has been removed since.
    pub last: Option<Comparison>,
    pub divergence: Option<Divergence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fork: Option<HistoryFork>,
    /// Paths of earlier states, which may hold writes that the cluster lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub saved_states: Vec<String>,
    /// Paths of damaged files that the server has replaced, or of its record of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub damaged_files: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a server: its release, its state (`-` for no response), and `L` for a learner
    /// or `C` for a copy. Returns the status, whether there is a majority, and a character for each
    /// server.
    fn compare(servers: &str) -> (ComparisonStatus, bool, String) {
        let response = |word: &str| {
            let state = word.as_bytes()[1];
            let tables = BTreeMap::from([("kv".into(), [state; 16]), ("nodes".into(), [0; 16])]);
            let digest = StateDigest { release: word[..1].into(), tables };
            let digest = if state == b'-' { Err("down".into()) } else { Ok(digest) };
            ServerDigest {
                name: word.into(),
                is_voter: !word.ends_with('L'),
                is_copy: word.ends_with('C'),
                digest,
            }
        };
        let responses: Vec<_> = servers.split(' ').map(response).collect();
        let result = Comparison::of(7, Timestamp(0), &responses);
        let symbol = |server: &ComparedServer| match (server.status, &*server.tables) {
            (StateStatus::Equal, []) => '=',
            (StateStatus::Different, [table]) if &**table == "kv" => '!',
            (StateStatus::Unknown, []) if !server.reason.is_empty() => '?',
            _ => panic!("{server:?}"),
        };
        (result.status, result.has_majority, result.servers.iter().map(symbol).collect())
    }

    #[test]
    fn only_a_majority_of_all_voters_of_one_release_decides() {
        use ComparisonStatus::{Different, Equal, Incomplete};
        for (servers, status, has_majority, symbols) in [
            ("5a 5a 5a", Equal, true, "==="),
            ("5b 5a 5a", Different, true, "!=="),
            ("5a 5b 5c", Different, false, "!!!"),
            ("5a 5b", Different, false, "!!"),
            ("5a 5b 5-", Different, false, "!!?"),
            ("5a 5a 5-", Incomplete, true, "==?"),
            ("5a 5a 5b 5- 5-", Different, false, "!!!??"),
            ("5a 5a 5- 5- 5-", Incomplete, false, "==???"),
            ("5a 5a 6b", Incomplete, true, "==?"),
            ("5a 5a 6b 6b", Incomplete, false, "===="),
            ("5a 5bL 5bL", Different, true, "=!!"),
            ("5a 5b 5bC", Different, false, "!!!"),
            ("5a 5aC 5bC", Different, true, "==!"),
            ("5a 5aC 5aC", Equal, true, "==="),
            ("5a 5a 5b 5bC 5bC", Different, false, "!!!!!"),
            ("5a 5a 5aC 5b 5bC", Different, true, "===!!"),
            ("5a", Incomplete, true, "?"),
        ] {
            assert_eq!(compare(servers), (status, has_majority, symbols.into()), "{servers}");
        }
    }
}
