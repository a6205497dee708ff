//! Records the last acknowledged write and any later unacknowledged writes for each key, service or
//! node.

use std::collections::BTreeMap;
use std::fmt;

use super::view::View;

/// Kind of object that a ledger entry refers to. Each object is modified by only one writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// KV entries, by key.
    Keys,
    /// Services of the agent under test, by service ID.
    Services,
    /// Catalog-only nodes with one service each, by node name.
    Nodes,
    /// Instances of the exported services, registered on catalog-only nodes, by instance ID.
    ExportedInstances,
}

/// The content of a key, service or node, identified by the sequence number of the write that
/// produced it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Content {
    #[default]
    Absent,
    /// The value of the write with this sequence number.
    Write(u64),
    /// A corrupt value that matches no write.
    Corrupt,
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("nothing"),
            Self::Write(number) => write!(f, "write {number}"),
            Self::Corrupt => f.write_str("damaged bytes"),
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Record {
    acknowledged: Content,
    /// Writes sent after the last acknowledged write. They received no response and may or may not
    /// have been applied.
    in_flight: Vec<Content>,
}

impl Record {
    fn allows(&self, content: Content) -> bool {
        self.acknowledged == content || self.in_flight.contains(&content)
    }
}

/// Write history of the keys, services and nodes that one writer modifies.
#[derive(Debug, Clone, Default)]
pub struct Ledger(BTreeMap<(Table, String), Record>);

impl Ledger {
    /// Records a write that is about to be sent. Its outcome is unknown until acknowledged.
    pub fn record_sent(&mut self, table: Table, name: &str, content: Content) {
        self.0.entry((table, name.to_owned())).or_default().in_flight.push(content);
    }

    /// Records an acknowledged write, which supersedes all earlier writes to `name`.
    pub fn acknowledge(&mut self, table: Table, name: &str, content: Content) {
        let record = Record { acknowledged: content, in_flight: Vec::new() };
        self.0.insert((table, name.to_owned()), record);
    }

    /// Returns `true` if the last acknowledged write to `name` stored a value and no later write is
    /// in flight.
    pub(super) fn is_present(&self, table: Table, name: &str) -> bool {
        let record = self.0.get(&(table, name.to_owned()));
        record.is_some_and(|record| {
            matches!(record.acknowledged, Content::Write(_)) && record.in_flight.is_empty()
        })
    }

    /// Returns the name of an entry in `table` that has an unacknowledged write, if any.
    pub(super) fn find_in_flight(&self, table: Table) -> Option<&str> {
        let mut records = self.0.iter().filter(|((entry_table, _), _)| *entry_table == table);
        records.find(|(_, record)| !record.in_flight.is_empty()).map(|((_, name), _)| name.as_str())
    }

    /// Treats the values in `view` as acknowledged and discards the in-flight writes. After a
    /// restart, an in-flight write is either in the Raft log or will never be applied.
    ///
    /// Must not be used for agent services, because anti-entropy may still sync them to the
    /// catalog.
    pub(super) fn resolve_in_flight(&mut self, view: &View) {
        for ((_, name), record) in self.0.iter_mut().filter(|((table, _), _)| *table == view.table)
        {
            *record = Record { acknowledged: view.content(name), in_flight: Vec::new() };
        }
    }

    /// Accepts the value found in `loss` as valid in later checks, so that the loss is reported
    /// only once.
    pub(super) fn mark_reported(&mut self, loss: &Loss) {
        if let Some(record) = self.0.get_mut(&(loss.table, loss.name.clone())) {
            record.in_flight.push(loss.found);
        }
    }
}

/// An acknowledged write missing from a response, or a value that was never written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// Path of the request that revealed the loss.
    pub source: &'static str,
    pub table: Table,
    pub name: String,
    /// Last acknowledged value.
    pub acknowledged: Content,
    /// Value in the response.
    pub found: Content,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, name, acknowledged, found, .. } = self;
        write!(f, "GET {source}: \"{name}\" holds {found}, last acknowledged: {acknowledged}")
    }
}

/// Returns the losses in `view`: entries whose value matches neither the last acknowledged write
/// nor an in-flight write in `ledgers`.
pub fn find_losses(ledgers: &[&Ledger], view: &View) -> Vec<Loss> {
    let absent = Record::default();
    let mut records: BTreeMap<&str, &Record> =
        view.contents.keys().map(|name| (name.as_str(), &absent)).collect();
    for ledger in ledgers {
        let entries = ledger.0.iter().filter(|((table, _), _)| *table == view.table);
        records.extend(entries.map(|((_, name), record)| (name.as_str(), record)));
    }
    let violations =
        records.into_iter().filter(|(name, record)| !record.allows(view.content(name)));
    violations
        .map(|(name, record)| Loss {
            source: view.source,
            table: view.table,
            name: name.to_owned(),
            acknowledged: record.acknowledged,
            found: view.content(name),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::Content::{Absent, Corrupt, Write};
    use super::*;

    fn kv_view(contents: &[(&str, Content)]) -> View {
        let contents =
            contents.iter().map(|(name, content)| ((*name).to_owned(), *content)).collect();
        View { source: "/v1/kv/?recurse", table: Table::Keys, contents }
    }

    fn lost_names(ledger: &Ledger, contents: &[(&str, Content)]) -> Vec<String> {
        find_losses(&[ledger], &kv_view(contents)).into_iter().map(|loss| loss.name).collect()
    }

    #[test]
    fn reports_absent_stale_or_damaged_acknowledged_write() {
        let mut ledger = Ledger::default();
        for number in [1, 2] {
            ledger.record_sent(Table::Keys, "a", Write(number));
            ledger.acknowledge(Table::Keys, "a", Write(number));
        }
        assert_eq!(lost_names(&ledger, &[("a", Write(2))]), [""; 0]);
        for content in [Absent, Write(1), Write(3), Corrupt] {
            assert_eq!(lost_names(&ledger, &[("a", content)]), ["a"], "{content}");
        }
        assert_eq!(lost_names(&ledger, &[]), ["a"]);
    }

    #[test]
    fn unacknowledged_write_may_be_present_or_absent() {
        let mut ledger = Ledger::default();
        ledger.acknowledge(Table::Keys, "a", Write(1));
        ledger.record_sent(Table::Keys, "a", Absent);
        ledger.record_sent(Table::Keys, "b", Write(2));
        assert_eq!(lost_names(&ledger, &[("a", Write(1))]), [""; 0]);
        assert_eq!(lost_names(&ledger, &[("b", Write(2))]), [""; 0]);
        assert_eq!(lost_names(&ledger, &[("b", Write(3))]), ["b"]);
    }

    #[test]
    fn reports_resurrected_and_never_written_names() {
        let mut ledger = Ledger::default();
        ledger.acknowledge(Table::Keys, "a", Absent);
        assert_eq!(lost_names(&ledger, &[]), [""; 0]);
        assert_eq!(lost_names(&ledger, &[("a", Write(1)), ("z", Write(1))]), ["a", "z"]);
    }

    #[test]
    fn value_seen_in_first_response_must_persist() {
        let mut ledger = Ledger::default();
        ledger.record_sent(Table::Keys, "a", Write(1));
        ledger.record_sent(Table::Services, "s", Write(2));
        ledger.resolve_in_flight(&kv_view(&[("a", Write(1))]));
        assert_eq!(lost_names(&ledger, &[]), ["a"]);
        assert_eq!(
            ledger.find_in_flight(Table::Services),
            Some("s"),
            "other tables are unaffected"
        );
        assert_eq!(ledger.find_in_flight(Table::Keys), None);
        assert!(ledger.is_present(Table::Keys, "a"));
    }

    #[test]
    fn reports_each_loss_once() {
        let mut ledger = Ledger::default();
        ledger.acknowledge(Table::Keys, "a", Write(1));
        let losses = find_losses(&[&ledger], &kv_view(&[]));
        assert_eq!(
            losses[0].to_string(),
            "GET /v1/kv/?recurse: \"a\" holds nothing, last acknowledged: write 1"
        );
        ledger.mark_reported(&losses[0]);
        assert_eq!(lost_names(&ledger, &[]), [""; 0]);
    }
}
