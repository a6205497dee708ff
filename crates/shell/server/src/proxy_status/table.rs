//! The bounded table of reported statuses, in the order of their arrival.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
    time::Duration,
};

use metrics::CacheSize;
use model::{
    NodeName, Scope, Str, Timestamp,
    agent::ScopedId,
    mesh::{
        proxy_status::{ProxyStatus, ReportedStatus},
        traffic::{Flow, FlowKey, FlowState, Traffic, WINDOW},
    },
};
use raft::rt::Instant;
use serde::{Deserialize, Serialize};
use state::{Reader, Store};

/// Maximum size of the table, in bytes. The rows that arrived first are evicted.
const MAX_BYTES: usize = 64 << 20;
/// Maximum size of all flows, in bytes. They have their own limit, so they never evict a status.
const MAX_TRAFFIC_BYTES: usize = 36 << 20;
/// Size of all flows above which each proxy is limited to [`SHARE_BYTES`], so that a few large
/// reports cannot displace the others.
const SHARED_TRAFFIC_BYTES: usize = 20 << 20;
const SHARE_BYTES: usize = 7 << 10;
/// Memory that a text takes besides its characters, and that a map of failures takes, in bytes.
const TEXT_BYTES: usize = 24;
const FAILURES_BYTES: usize = 128;
/// Size at which a response to a follower is full, in bytes.
const PAGE_BYTES: usize = 1 << 20;
/// Memory that a row takes besides its texts, in bytes.
const ROW_BYTES: usize = 600;
/// Time for which the last report of a silent agent is kept, if its proxy is registered.
const RETENTION: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ProxyKey {
    partition: Str,
    /// Case-folded, because node names are matched in any case.
    node: NodeName,
    namespace: Str,
    id: Str,
}

impl ProxyKey {
    pub(super) fn new(partition: &Str, node: &str, namespace: &Str, id: &Str) -> Self {
        let (partition, namespace, id) = (partition.clone(), namespace.clone(), id.clone());
        Self { partition, node: NodeName::of(node).folded(), namespace, id }
    }

    pub(super) fn is_registered(&self, store: &Store) -> bool {
        let scope = Scope::local(&self.partition);
        let found =
            Reader::new(store).node_with_service(&scope, &self.node, &self.namespace, &self.id);
        found.is_some_and(|(_, service)| *service.effective_id() == self.id)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) key: ProxyKey,
    pub(super) status: Arc<ProxyStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) traffic: Option<Arc<Traffic>>,
    pub(super) reported_at: Timestamp,
    /// Age on arrival in a table. Expiry does not depend on any wall clock.
    pub(super) age: Duration,
    pub(super) valid_for: Duration,
}

fn flow_bytes(flow: &Flow) -> usize {
    let error = flow.last_error.iter().flat_map(|it| [&*it.endpoint, &*it.detail]);
    let dials = flow.failed_dials.iter().map(|it| &*it.endpoint);
    let texts = flow.key.names().chain(error).chain(dials);
    let texts: usize = texts.map(|it| TEXT_BYTES + it.len()).sum();
    let nodes = flow.recent.failures.len().div_ceil(5) + flow.latest.failures.len().div_ceil(5);
    let history = flow
        .history
        .as_deref()
        .map_or(0, |it| size_of_val(it) + it.counts.failures.len().div_ceil(5) * FAILURES_BYTES);
    size_of::<Flow>() + history + size_of_val(&*flow.failed_dials) + texts + nodes * FAILURES_BYTES
}

impl Row {
    fn traffic_bytes(&self) -> usize {
        self.traffic.iter().flat_map(|it| &it.flows).map(flow_bytes).sum()
    }

    /// Omits flows until the others fit in `bytes`. Those with failures are omitted last.
    fn limit_traffic(&mut self, bytes: usize) {
        let mut size = self.traffic_bytes();
        let Some(traffic) = self.traffic.as_mut().filter(|_| size > bytes) else { return };
        let Traffic { flows, is_truncated } = Arc::make_mut(traffic);
        *is_truncated = true;
        flows.sort_by_key(|flow| std::cmp::Reverse(flow.state()));
        while size > bytes
            && let Some(flow) = flows.pop()
        {
            size -= flow_bytes(&flow);
        }
        flows.shrink_to_fit();
    }

    /// Returns the flows that are worse than degraded. Of all changes in traffic, only a change to
    /// these wakes readers, because waking them renders every live page again.
    fn failing_flows(&self) -> impl Iterator<Item = (&FlowKey, FlowState)> {
        self.traffic.iter().flat_map(|it| it.states()).filter(|it| it.1 > FlowState::Degraded)
    }

    fn bytes(&self) -> usize {
        let ProxyKey { partition, node, namespace, id } = &self.key;
        let names = partition.len() + node.len() + namespace.len() + id.len();
        let texts = self.status.warnings.len() + self.status.hidden_upstreams.len();
        ROW_BYTES + names + texts * size_of::<String>() + self.status.text_bytes()
    }
}

#[derive(Debug)]
struct Entry {
    row: Row,
    arrived_at: Instant,
}

impl Entry {
    fn age(&self, now: Instant) -> Duration {
        self.row.age.saturating_add(now.saturating_duration_since(self.arrived_at))
    }

    fn is_expired(&self, now: Instant) -> bool {
        self.age(now) > self.row.valid_for
    }
}

#[derive(Debug, Default)]
pub(super) struct Table {
    /// Entries by sequence number.
    entries: BTreeMap<u64, Entry>,
    sequences: BTreeMap<ProxyKey, u64>,
    withdrawn: BTreeSet<ProxyKey>,
    sequence: u64,
    bytes: usize,
    traffic_bytes: usize,
    /// Sequence number up to which the entries are too old to have recent calls.
    swept: u64,
}

impl Table {
    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    pub(super) fn size(&self) -> CacheSize {
        CacheSize { entries: self.entries.len(), bytes: self.bytes + self.traffic_bytes }
    }

    pub(super) const fn is_half_full(&self) -> bool {
        self.bytes > MAX_BYTES / 2 || self.traffic_bytes > SHARED_TRAFFIC_BYTES
    }

    pub(super) fn get(&self, key: &ProxyKey, now: Instant) -> Option<ReportedStatus> {
        let entry = self.entries.get(self.sequences.get(key)?)?;
        let Row { status, reported_at, .. } = &entry.row;
        let is_expired = entry.is_expired(now);
        Some(ReportedStatus { status: Arc::clone(status), reported_at: *reported_at, is_expired })
    }

    /// Returns the calls of a valid report, with its age.
    pub(super) fn traffic(&self, key: &ProxyKey, now: Instant) -> Option<(Arc<Traffic>, Duration)> {
        let entry = self.entries.get(self.sequences.get(key)?).filter(|it| !it.is_expired(now))?;
        Some((entry.row.traffic.clone()?, entry.age(now)))
    }

    /// Frees the flows of proxies that have stopped reporting. The status of such a proxy stays,
    /// because it is retained much longer than its flows.
    fn sweep(&mut self, now: Instant) {
        let entries = self.entries.range_mut(self.swept + 1..);
        for (sequence, entry) in entries.take_while(|(_, entry)| entry.age(now) > WINDOW) {
            self.traffic_bytes -= entry.row.traffic_bytes();
            entry.row.traffic = entry.row.traffic.as_ref().map(|_| Arc::default());
            self.swept = *sequence;
        }
    }

    /// Drops the rows that no reader can use: the expired ones of proxies that are not registered,
    /// and those older than [`RETENTION`].
    pub(super) fn prune(&mut self, is_registered: impl Fn(&ProxyKey) -> bool, now: Instant) {
        self.sweep(now);
        let obsolete = self.entries.iter().filter(|(_, entry)| {
            entry.age(now) > RETENTION || (entry.is_expired(now) && !is_registered(&entry.row.key))
        });
        let obsolete: Vec<u64> = obsolete.map(|(sequence, _)| *sequence).collect();
        for sequence in obsolete {
            self.remove(sequence);
        }
    }

    fn remove(&mut self, sequence: u64) {
        let Some(Entry { row, .. }) = self.entries.remove(&sequence) else { return };
        self.bytes -= row.bytes();
        self.traffic_bytes -= row.traffic_bytes();
        self.sequences.remove(&row.key);
        self.withdrawn.remove(&row.key);
    }

    /// Returns the node, ID and status of the withdrawn proxies whose report is valid.
    pub(super) fn withdrawn(
        &self,
        partition: &str,
        now: Instant,
    ) -> Vec<(Str, ScopedId, ReportedStatus)> {
        let keys = self.withdrawn.iter().filter(|key| *key.partition == *partition);
        keys.filter_map(|key| {
            let reported = self.get(key, now).filter(|reported| !reported.is_expired)?;
            Some((key.node.clone().into(), ScopedId::new(&key.namespace, &key.id), reported))
        })
        .collect()
    }

    /// Like [`Self::insert`], but keeps a valid row from another reporter if that row's stream
    /// ranks higher.
    ///
    /// An open stream ranks above a closed one, and otherwise the newer stream wins. The clocks of
    /// two servers thus matter only if both streams are open or both are closed.
    pub(super) fn offer(&mut self, row: Row, is_down: impl Fn(&str) -> bool, now: Instant) -> bool {
        let rank = |status: &ProxyStatus| (status.connected, status.connected_at);
        let is_superseded = self.get(&row.key, now).is_some_and(|known| {
            !known.is_expired
                && known.status.server != row.status.server
                && rank(&known.status) > rank(&row.status)
                && !known.status.server.as_deref().is_some_and(&is_down)
        });
        !is_superseded && self.insert(row, now)
    }

    /// Replaces a proxy's row. Returns `false` if it only repeats a status that was still valid.
    pub(super) fn insert(&mut self, mut row: Row, now: Instant) -> bool {
        self.sweep(now);
        self.sequence += 1;
        let previous = self.sequences.insert(row.key.clone(), self.sequence);
        let previous = previous.and_then(|sequence| self.entries.remove(&sequence));
        self.bytes += row.bytes();
        self.bytes -= previous.as_ref().map_or(0, |entry| entry.row.bytes());
        self.traffic_bytes -= previous.as_ref().map_or(0, |entry| entry.row.traffic_bytes());
        if self.traffic_bytes > SHARED_TRAFFIC_BYTES {
            row.limit_traffic(
                MAX_TRAFFIC_BYTES.saturating_sub(self.traffic_bytes).min(SHARE_BYTES),
            );
        }
        self.traffic_bytes += row.traffic_bytes();
        let is_repetition = previous.is_some_and(|entry| {
            !entry.is_expired(now)
                && entry.row.status == row.status
                && entry.row.failing_flows().eq(row.failing_flows())
        });
        match row.status.withdrawn {
            Some(_) => self.withdrawn.insert(row.key.clone()),
            None => self.withdrawn.remove(&row.key),
        };
        self.entries.insert(self.sequence, Entry { row, arrived_at: now });
        while let Some((&sequence, oldest)) = self.entries.first_key_value()
            && (self.bytes > MAX_BYTES || oldest.age(now) > RETENTION)
        {
            self.remove(sequence);
        }
        !is_repetition
    }

    /// Returns one page of the rows that arrived after `sequence`, and the sequence to continue at.
    pub(super) fn rows_after(&self, sequence: u64, now: Instant) -> (Vec<Row>, u64) {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (sequence, entry) in self.entries.range((Bound::Excluded(sequence), Bound::Unbounded)) {
            rows.push(Row { age: entry.age(now), ..entry.row.clone() });
            bytes += entry.row.bytes() + entry.row.traffic_bytes();
            if bytes >= PAGE_BYTES {
                return (rows, *sequence);
            }
        }
        (rows, self.sequence)
    }
}

#[cfg(test)]
mod tests {
    use raft::rt;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn key(node: &str, id: usize) -> ProxyKey {
        ProxyKey::new(&"default".into(), node, &"default".into(), &id.to_string().into())
    }

    fn row(id: usize, software: &str) -> Row {
        Row {
            key: key("Node", id),
            status: Arc::new(ProxyStatus { software: software.into(), ..ProxyStatus::default() }),
            traffic: None,
            reported_at: Timestamp(0),
            age: Duration::ZERO,
            valid_for: 30 * SECOND,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn status_expires_unless_it_is_repeated() {
        let (mut table, start) = (Table::default(), rt::now());
        assert!(table.insert(row(1, "a"), start));
        assert!(!table.insert(row(1, "a"), start + 20 * SECOND));
        let is_expired = |table: &Table, seconds: u32| {
            table.get(&key("node", 1), start + seconds * SECOND).unwrap().is_expired
        };
        assert!(!is_expired(&table, 50) && is_expired(&table, 51));
        assert!(table.insert(row(1, "a"), start + 51 * SECOND));
        assert!(table.insert(row(1, "b"), start + 52 * SECOND));
        table.insert(row(2, "a"), start + 53 * SECOND + RETENTION);
        assert_eq!(table.get(&key("node", 1), start), None);
    }

    #[tokio::test(start_paused = true)]
    async fn follower_gets_every_row_in_pages_with_its_age() {
        let (mut leader, mut follower, start) = (Table::default(), Table::default(), rt::now());
        for id in 0..5_000 {
            leader.insert(row(id, "a"), start);
        }
        let (later, mut cursor, mut pages) = (start + 25 * SECOND, 0, 0);
        while cursor < leader.sequence() {
            let (rows, next) = leader.rows_after(cursor, later);
            for row in rows {
                follower.insert(row, later);
            }
            (cursor, pages) = (next, pages + 1);
        }
        assert!(pages > 1);
        assert_eq!(follower.entries.len(), 5_000);
        assert!(follower.get(&key("node", 0), later + 6 * SECOND).unwrap().is_expired);
        leader.insert(row(7, "b"), later);
        assert_eq!(leader.rows_after(cursor, later).0.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn the_newest_open_stream_describes_a_proxy_that_moves() {
        let mut table = Table::default();
        let start = rt::now();
        for (server, connected, opened_at, seconds, expected) in [
            (Some("a"), true, 1, 0, "a"),
            (Some("b"), true, 2, 1, "b"),
            (Some("a"), true, 1, 2, "b"),
            (Some("a"), false, 9, 3, "b"),
            (None, false, 0, 4, "b"),
            (Some("b"), false, 2, 5, "b"),
            (Some("a"), false, 1, 6, "b"),
            (Some("c"), true, 0, 7, "c"),
            (Some("a"), false, 1, 38, "a"),
            (Some("down"), true, 5, 39, "down"),
            (Some("b"), false, 2, 40, "b"),
        ] {
            let status = ProxyStatus {
                server: server.map(String::from),
                connected,
                connected_at: Some(Timestamp(opened_at)),
                ..ProxyStatus::default()
            };
            let now = start + SECOND * seconds;
            table.offer(Row { status: Arc::new(status), ..row(1, "") }, |it| it == "down", now);
            let known = table.get(&key("node", 1), now).unwrap().status;
            assert_eq!(known.server.as_deref(), Some(expected), "after {seconds} s");
        }
    }

    /// Returns a row with `flows` flows of 100 calls, of which `failed` failed in the last flow.
    fn busy(id: usize, flows: usize, failed: u64) -> Row {
        use model::mesh::traffic::{Counts, Direction, FlowEnd, Reason};
        let end = Some(FlowEnd::new(&"".into(), "default", "default", "some-service"));
        let counts = Counts { calls: 100, ..Counts::default() };
        let key = FlowKey {
            direction: Direction::Outbound,
            source: end.clone(),
            destination: end,
            port: None,
        };
        let flow =
            Flow { recent: counts.clone(), period: WINDOW, latest: counts, ..Flow::new(key, true) };
        let mut flows = vec![flow; flows];
        flows.last_mut().unwrap().latest.failures.insert(Reason::Reset, failed);
        Row { traffic: Some(Arc::new(Traffic { flows, is_truncated: false })), ..row(id, "a") }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_start_and_end_of_failures_wake_readers() {
        let mut table = Table::default();
        let woken = [0, 1, 50, 60, 0].map(|failed| table.insert(busy(1, 2, failed), rt::now()));
        assert_eq!(woken, [true, false, true, false, true]);
        assert_eq!(table.traffic(&key("node", 1), rt::now() + SECOND).unwrap().1, SECOND);
        assert_eq!(table.traffic(&key("node", 1), rt::now() + 31 * SECOND), None);
    }

    #[tokio::test(start_paused = true)]
    async fn flows_are_bounded_keep_failures_and_evict_no_status() {
        let mut table = Table::default();
        for id in 0..5_000 {
            table.insert(busy(id, 100, 100), rt::now());
        }
        assert!(table.traffic_bytes <= MAX_TRAFFIC_BYTES);
        assert_eq!(table.entries.len(), 5_000);
        let (limited, _) = table.traffic(&key("node", 1_000), rt::now()).unwrap();
        assert!(limited.is_truncated);
        assert_eq!(limited.flows[0].state(), FlowState::Failing);
        table.insert(row(0, "a"), rt::now() + WINDOW + SECOND);
        assert_eq!(table.traffic_bytes, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn evicts_the_oldest_rows_when_full() {
        let (mut table, large) = (Table::default(), "a".repeat(1 << 20));
        for id in 0..70 {
            table.insert(row(id, &large), rt::now());
        }
        assert!(table.bytes <= MAX_BYTES);
        assert_eq!(table.sequences.len(), table.entries.len());
        assert_eq!(table.get(&key("node", 0), rt::now()), None);
        assert!(table.get(&key("node", 69), rt::now()).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn rows_are_dropped_without_further_reports() {
        let mut table = Table::default();
        let start = rt::now();
        for id in 0..3 {
            table.insert(busy(id, 2, 0), start);
        }
        let entries = [30 * SECOND, 31 * SECOND, RETENTION, RETENTION + SECOND].map(|elapsed| {
            table.prune(|it| *it == key("node", 1), start + elapsed);
            table.size().entries
        });
        assert_eq!(entries, [3, 1, 1, 0]);
        assert!(table.sequences.is_empty() && table.size().bytes == 0);
    }
}
