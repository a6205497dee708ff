//! The recorded KV operations, and their check for linearizability. Each key is a register, and no
//! value is written twice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation};

use crate::node::Node;

/// Maximum search time for one key. An undecided key fails the run.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    Write(String),
    /// A write without a successful response. It may take effect at any later time, or never.
    UnconfirmedWrite(String),
    /// A consistent read, with `None` for an absent key.
    Read(Option<String>),
}

#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) node: Node,
    /// Time since the start of the load, taken before the request is sent.
    pub(crate) start: Duration,
    pub(crate) end: Duration,
    pub(crate) action: Action,
}

/// The operations of one cluster, by key.
#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<u64, Vec<Record>>);

impl History {
    pub(crate) fn push(&mut self, key: u64, record: Record) {
        self.0.entry(key).or_default().push(record);
    }

    /// Returns a summary, or the keys that are not linearizable. A history without acknowledged
    /// writes or without reads of a value proves nothing, and fails too.
    pub(crate) fn check(&self) -> Result<String, String> {
        let failures: Vec<String> = (self.0.iter())
            .filter_map(|(key, records)| match check_key(records) {
                CheckResult::Ok => None,
                CheckResult::Illegal => Some(format!("key {key} is not linearizable")),
                CheckResult::Unknown => Some(format!("the check of key {key} timed out")),
            })
            .collect();
        if !failures.is_empty() {
            return Err(failures.join(", "));
        }
        let count = |select: fn(&Action) -> bool| {
            self.0.values().flatten().filter(|record| select(&record.action)).count()
        };
        let writes = count(|action| matches!(action, Action::Write(_)));
        let unconfirmed = count(|action| matches!(action, Action::UnconfirmedWrite(_)));
        let reads = count(|action| matches!(action, Action::Read(_)));
        if writes == 0 || count(|action| matches!(action, Action::Read(Some(_)))) == 0 {
            return Err("no write was acknowledged, or no read returned a value".to_owned());
        }
        Ok(format!(
            "linearizable: {writes} acknowledged writes, {unconfirmed} unconfirmed writes and \
             {reads} consistent reads on {} keys",
            self.0.len()
        ))
    }

    /// Renders one line per operation.
    pub(crate) fn render(&self) -> String {
        let records = self.0.iter().flat_map(|(key, all)| all.iter().map(move |one| (key, one)));
        let line = |(key, Record { node, start, end, action }): (&u64, &Record)| {
            format!("key {key} {start:.6?} {end:.6?} {node} {action:?}\n")
        };
        records.map(line).collect()
    }
}

#[derive(Debug, Clone)]
struct Register;

impl Model for Register {
    type State = Option<String>;
    type Op = Action;
    type Metadata = ();

    fn init() -> Self::State {
        None
    }

    fn step(state: &Self::State, action: &Action) -> (bool, Self::State) {
        match action {
            Action::Write(value) | Action::UnconfirmedWrite(value) => (true, Some(value.clone())),
            Action::Read(value) => (value == state, state.clone()),
        }
    }
}

fn check_key(records: &[Record]) -> CheckResult {
    let observed: BTreeSet<&String> = (records.iter())
        .filter_map(|record| match &record.action {
            Action::Read(value) => value.as_ref(),
            _ => None,
        })
        .collect();
    let nanoseconds = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
    let operation = |record: &Record| {
        let return_time = match &record.action {
            // Such a write can always be ordered last, and each one would double the search.
            Action::UnconfirmedWrite(value) if !observed.contains(value) => return None,
            Action::UnconfirmedWrite(_) => i64::MAX,
            _ => nanoseconds(record.end),
        };
        let (call_time, op) = (nanoseconds(record.start), record.action.clone());
        Some(Operation::<Register> { client_id: None, call_time, return_time, op, metadata: None })
    };
    let operations: Vec<_> = records.iter().filter_map(operation).collect();
    if operations.is_empty() {
        return CheckResult::Ok;
    }
    porcupine_rs::check_operations_timeout(&operations, CHECK_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Cluster;

    /// Checks consecutive operations: `wX` writes, `uX` writes without confirmation, `rX` reads `X`
    /// and `r` finds no key.
    fn check(operations: &str) -> Result<String, String> {
        let mut history = History::default();
        for (index, word) in (0..).zip(operations.split(' ')) {
            let action = match word.split_at(1) {
                ("w", value) => Action::Write(value.to_owned()),
                ("u", value) => Action::UnconfirmedWrite(value.to_owned()),
                (_, value) => Action::Read((!value.is_empty()).then(|| value.to_owned())),
            };
            let [start, end] = [2 * index, 2 * index + 1].map(Duration::from_secs);
            history.push(7, Record { node: Cluster::East.client(), start, end, action });
        }
        history.check()
    }

    #[test]
    fn unconfirmed_write_takes_effect_later_or_never() {
        for operations in ["r w1 r1", "w1 u2 r1 r1", "w1 u2 r1 w3 r3 r2"] {
            assert!(check(operations).is_ok(), "{operations}");
        }
    }

    #[test]
    fn planted_violations_are_found() {
        for (violation, operations) in [
            ("stale read", "w1 w2 r1"),
            ("lost write", "w1 r1 r"),
            ("write applied twice", "u1 r1 w2 r2 r1"),
            ("value from the future", "w1 r2 u2"),
            ("value that was never written", "w1 r9"),
        ] {
            assert_eq!(check(operations), Err("key 7 is not linearizable".into()), "{violation}");
        }
    }

    #[test]
    fn history_without_progress_fails() {
        assert!(check("u1 u2").is_err() && check("r w1").is_err());
    }
}
