//! Registry of peering streams: their status, dial failures and control queues.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use metrics::CacheSize;
use model::{Str, peering::Finding};
use parking_lot::{Mutex, MutexGuard};
use peering::{ConnectEvent, LinkStatus, StreamRecord, takeover::Takeovers};
use raft::rt::{
    self, Instant,
    channel::{Mutex as AsyncMutex, Notify, mpsc, watch},
};
use serde::{Deserialize, Serialize};

use super::{dial_order::DialAddress, fallback::WorkingAddresses};

/// A control message for a running stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    /// The peering was deleted locally.
    Delete,
    /// Asks the peer to verify that the data imported from it is current.
    RequestProof {
        /// Monotonically increasing sequence number.
        number: u64,
    },
    /// The peer did not respond to a probe.
    Unresponsive,
    /// The stream has been superseded by a newer authorized stream for the same peering.
    Replaced,
}

/// A failed attempt to dial a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DialFailure {
    /// The `host:port` that was dialed.
    pub(crate) address: Str,
    /// Error message from the transport or the peer.
    pub(crate) text: String,
    /// Classification of the failure, for diagnostics.
    pub(crate) finding: Finding,
}

#[derive(Debug, Default)]
struct StreamEntry {
    record: StreamRecord,
    /// Last failure at each address since the last stream, oldest first.
    dial_failures: Vec<DialFailure>,
    /// Address of the most recent stream that this cluster dialed.
    dialed: Option<DialAddress>,
    working: WorkingAddresses,
    /// Total number of failed dial attempts.
    failed_dials: u64,
    /// Wakes the dial loop from its backoff.
    redial_signal: Arc<Notify>,
    /// The state of the import rate limit; see [`peering::ImportWriter::rate_debt`].
    rate_debt: Arc<Mutex<Duration>>,
    /// The epoch of the running stream, and its control queue.
    running: Option<(u64, mpsc::Sender<Control>)>,
    /// Epoch of a stream that is still connected to the peering's previous remote cluster. Status
    /// updates from that stream are ignored.
    ignored_epoch: Option<u64>,
    /// Registry version at which the record or the dial failures last changed.
    changed_at: u64,
    /// Registry version at which the record's service lists last changed.
    lists_changed_at: u64,
    /// Store index of the last commit that affected the exports to the peer.
    affected_at: u64,
    /// The Raft term in which this leader began to observe the peer, and the time at which it
    /// began. `record` says nothing about the peer before that time.
    observed_since: Option<(u64, u64)>,
    /// Locked while a stream is being accepted, so that streams start in the order of admission.
    takeovers: Arc<AsyncMutex<Takeovers>>,
}

impl StreamEntry {
    fn is_known(&self) -> bool {
        self.running.is_some() || self.failed_dials > 0 || self.record.link.is_some()
    }

    fn view(&self) -> StreamView {
        let failure = self.dial_failures.last();
        let mut record = self.record.clone();
        // A stream is not woken by commits that leave its exports alone. If it has handled the last
        // commit that affected it, report it as current at every index, also on followers.
        if let Some(link) = &mut record.link
            && link.notified_index >= self.affected_at
        {
            link.notified_index = u64::MAX;
        }
        StreamView {
            record,
            dial_error: failure.map(|failure| {
                format!("failed to connect to {}: {}", failure.address, failure.text)
            }),
        }
    }
}

/// The inputs from which a peering's live status is derived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StreamView {
    pub(crate) record: StreamRecord,
    /// The last dial failure since a stream was open.
    pub(crate) dial_error: Option<String>,
}

/// The differences between two versions of the registry.
#[derive(Debug)]
pub(crate) struct RegistryChanges {
    pub(crate) version: u64,
    /// `true` if `streams` replaces all earlier status, because a peering was removed.
    pub(crate) is_complete: bool,
    /// Each changed stream by peering ID, and whether its service lists changed.
    pub(crate) streams: Vec<(Str, StreamView, bool)>,
}

/// Capacity of a stream's control queue.
const CONTROL_QUEUE_CAPACITY: usize = 4;
/// Control queue slots reserved for `Delete` and `Replaced`; `RequestProof` may not use them.
const RESERVED_CONTROL_SLOTS: usize = 2;

/// Registry of the leader's streams, keyed by local peering ID. Not persisted.
#[derive(Debug, Default)]
pub(crate) struct StreamRegistry {
    entries: Mutex<BTreeMap<Str, StreamEntry>>,
    /// IDs of the peerings that the reconciler has yet to visit.
    unreconciled: Mutex<BTreeSet<Str>>,
    changed: Notify,
    /// Incremented whenever stream status visible to readers changes.
    version: watch::Sender<u64>,
    /// Version at which an entry was last removed.
    removed_at: AtomicU64,
    /// Sequence number of the last freshness proof request. The counter is shared by all peers.
    last_proof_request: AtomicU64,
}

/// Maximum age of cached stream status. The status must expire, because a silent peer changes to
/// `FAILING` without any event.
const STATUS_TTL: Duration = Duration::from_secs(5);

/// Delay before blocking queries are woken by a status change. The delay coalesces the several
/// status changes that one message causes. Changes to imported rows are not delayed.
const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(100);

/// Detects changes of stream status since a result was computed.
#[derive(Debug)]
pub(crate) struct StreamWatch {
    version: watch::Receiver<u64>,
    expires_at: Instant,
}

impl StreamWatch {
    /// Returns `true` if the observed status is still current.
    pub(crate) fn is_current(&self) -> bool {
        !self.version.has_changed().unwrap_or(true) && rt::now() < self.expires_at
    }

    /// Waits until the observed status may be outdated.
    pub(crate) async fn changed(&self) {
        let mut version = self.version.clone();
        if let Ok(Ok(())) = rt::timeout_at(self.expires_at, version.changed()).await {
            rt::sleep(DEBOUNCE_INTERVAL).await;
        }
    }
}

impl StreamRegistry {
    /// Returns a watch that starts at the current status.
    pub(crate) fn watch(&self) -> StreamWatch {
        StreamWatch { version: self.version.subscribe(), expires_at: rt::now() + STATUS_TTL }
    }

    /// Raises the version and returns it. Callers that change an entry hold the lock on the
    /// entries, so that [`Self::changes_since`] never reports a version without its change.
    pub(crate) fn notify_readers(&self) -> u64 {
        let mut version = 0;
        self.version.send_modify(|number| {
            *number += 1;
            version = *number;
        });
        version
    }

    /// Waits until the version exceeds `known`.
    pub(crate) async fn version_exceeds(&self, known: u64) {
        drop(self.version.subscribe().wait_for(|version| *version > known).await);
    }

    /// Returns the changes after version `known`, or all streams if `known` is 0.
    pub(crate) fn changes_since(&self, known: u64) -> RegistryChanges {
        let entries = self.entries();
        let is_complete = known == 0 || self.removed_at.load(Ordering::Relaxed) > known;
        let streams = entries
            .iter()
            .filter(|(_, entry)| entry.is_known() && (is_complete || entry.changed_at > known))
            .map(|(id, entry)| {
                (id.clone(), entry.view(), is_complete || entry.lists_changed_at > known)
            });
        RegistryChanges { version: *self.version.borrow(), is_complete, streams: streams.collect() }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<Str, StreamEntry>> {
        self.entries.lock()
    }

    /// Registers a stream with the given epoch and returns its control queue. If the peering
    /// already has a running stream, the stream with the lower epoch is sent `Replaced`.
    pub(crate) fn begin(&self, id: &Str, epoch: u64) -> mpsc::Receiver<Control> {
        let (sender, receiver) = mpsc::channel(CONTROL_QUEUE_CAPACITY);
        let mut entries = self.entries();
        let entry = entries.entry(id.clone()).or_default();
        if entry.running.as_ref().is_some_and(|(newer, _)| *newer > epoch) {
            let _ = sender.try_send(Control::Replaced);
        } else if let Some((_, older)) = entry.running.replace((epoch, sender)) {
            let _ = older.try_send(Control::Replaced);
        }
        entry.dial_failures.clear();
        entry.changed_at = self.notify_readers();
        drop(entries);
        // Wake the reconciler: the peering may have been deleted since the epoch was committed.
        self.request_reconcile(id);
        receiver
    }

    /// Records a stream's status, unless the stream was replaced. Returns a connect event on the
    /// peer's first message.
    pub(crate) fn update(&self, id: &Str, epoch: u64, status: &LinkStatus) -> Option<ConnectEvent> {
        let mut entries = self.entries();
        let entry = entries.get_mut(id)?;
        let is_current = entry.running.as_ref().is_some_and(|(running, _)| *running == epoch);
        if !is_current || entry.ignored_epoch == Some(epoch) {
            return None;
        }
        entry.changed_at = self.notify_readers();
        if !entry.record.link.as_ref().is_some_and(|link| link.shares_lists_with(status)) {
            entry.lists_changed_at = entry.changed_at;
        }
        entry.record.update(status)
    }

    /// Records the end of a stream and its error, if any. `now` is the time on the replica's
    /// monotonic clock, in milliseconds.
    pub(crate) fn end(&self, id: &Str, epoch: u64, error: Option<String>, now: u64) {
        self.end_with(id, epoch, |record| record.on_stream_end(error, now));
    }

    /// Like [`Self::end`], for a deliberate restart.
    pub(crate) fn end_for_restart(&self, id: &Str, epoch: u64, now: u64) {
        self.end_with(id, epoch, |record| record.on_restart(now));
    }

    fn end_with(&self, id: &Str, epoch: u64, record_end: impl FnOnce(&mut StreamRecord)) {
        if let Some(entry) = self.entries().get_mut(id)
            && entry.running.as_ref().is_some_and(|(running, _)| *running == epoch)
        {
            entry.running = None;
            if entry.ignored_epoch != Some(epoch) {
                record_end(&mut entry.record);
            }
            // An entry without a record is no longer reported, which followers learn as a removal.
            entry.changed_at = self.notify_readers();
            if !entry.is_known() {
                self.removed_at.store(entry.changed_at, Ordering::Relaxed);
            }
        }
        self.request_reconcile(id);
    }

    /// Records that the commit at `index` affects a stream, which is not synced until it has
    /// handled that commit.
    pub(super) fn mark_affected(&self, id: &str, index: u64) {
        if let Some(entry) = self.entries().get_mut(id) {
            entry.affected_at = index;
            entry.changed_at = self.notify_readers();
        }
    }

    /// Records a failed dial, so that readers of the peering can see the reason.
    pub(crate) fn record_dial_failure(&self, id: &Str, failure: DialFailure, now: u64) {
        let mut entries = self.entries();
        let entry = entries.entry(id.clone()).or_default();
        entry.dial_failures.retain(|previous| previous.address != failure.address);
        entry.dial_failures.push(failure);
        entry.failed_dials += 1;
        entry.record.mark_down(now);
        entry.changed_at = self.notify_readers();
    }

    /// Returns the most recent dial failure for each address since a stream was last open.
    pub(crate) fn dial_failures(&self, id: &str) -> Vec<DialFailure> {
        self.entries().get(id).map(|entry| entry.dial_failures.clone()).unwrap_or_default()
    }

    pub(super) fn set_dialed(&self, id: &Str, address: DialAddress) {
        self.entries().entry(id.clone()).or_default().dialed = Some(address);
    }

    pub(super) fn set_working(&self, id: &Str, addresses: WorkingAddresses) {
        self.entries().entry(id.clone()).or_default().working = addresses;
    }

    pub(super) fn working(&self, id: &str) -> WorkingAddresses {
        self.entries().get(id).map(|entry| entry.working.clone()).unwrap_or_default()
    }

    /// Returns the address of the running stream, if this cluster dialed it.
    pub(super) fn dialed(&self, id: &str) -> Option<DialAddress> {
        self.entries().get(id).filter(|entry| entry.running.is_some())?.dialed.clone()
    }

    /// Returns the time since which this leader has observed the peer. The first call in the Raft
    /// term `term` sets that time to `now`.
    pub(super) fn observe(&self, id: &Str, term: u64, now: u64) -> u64 {
        let mut entries = self.entries();
        let entry = entries.entry(id.clone()).or_default();
        if entry.observed_since.take_if(|(earlier, _)| *earlier != term).is_some()
            && let Some(down_since) = &mut entry.record.down_since
        {
            // The stream ended with the earlier term, and another leader may have had one since.
            *down_since = now;
            entry.changed_at = self.notify_readers();
        }
        entry.observed_since.get_or_insert((term, now)).1
    }

    pub(super) fn observed_since(&self, id: &str) -> Option<u64> {
        self.entries().get(id)?.observed_since.map(|(_, at)| at)
    }

    pub(super) fn takeovers(&self, id: &Str) -> Arc<AsyncMutex<Takeovers>> {
        Arc::clone(&self.entries().entry(id.clone()).or_default().takeovers)
    }

    /// Returns the total number of failed dial attempts.
    pub(crate) fn failed_dials(&self, id: &str) -> u64 {
        self.entries().get(id).map_or(0, |entry| entry.failed_dials)
    }

    /// Returns the signal that wakes this peering's dial loop from its backoff.
    pub(crate) fn redial_signal(&self, id: &Str) -> Arc<Notify> {
        Arc::clone(&self.entries().entry(id.clone()).or_default().redial_signal)
    }

    pub(crate) fn rate_debt(&self, id: &Str) -> Arc<Mutex<Duration>> {
        Arc::clone(&self.entries().entry(id.clone()).or_default().rate_debt)
    }

    /// Sends a control message to a peering's stream. Returns `false` if none is running or its
    /// queue is full.
    pub(crate) fn send_control(&self, id: &str, control: Control) -> bool {
        let entries = self.entries();
        let running = entries.get(id).and_then(|entry| entry.running.as_ref());
        running.is_some_and(|(_, sender)| {
            let is_proof_request = matches!(control, Control::RequestProof { .. });
            let has_capacity = !is_proof_request || sender.capacity() > RESERVED_CONTROL_SLOTS;
            has_capacity && sender.try_send(control).is_ok()
        })
    }

    /// Requests a freshness proof from the peer if a stream is running. Returns the request's
    /// sequence number; any response with this number or a higher number satisfies the request.
    pub(crate) fn request_proof(&self, id: &str) -> u64 {
        let number = self.last_proof_request.fetch_add(1, Ordering::Relaxed) + 1;
        self.send_control(id, Control::RequestProof { number });
        number
    }

    /// Returns `true` if the peering has a running stream.
    pub(crate) fn is_running(&self, id: &str) -> bool {
        self.entries().get(id).is_some_and(|entry| entry.running.is_some())
    }

    /// Returns the peering's stream record; `None` if no stream was ever opened or attempted.
    pub(crate) fn record(&self, id: &str) -> Option<StreamRecord> {
        self.view(id).map(|view| view.record)
    }

    /// Returns the peering's status; `None` if no stream was ever opened or attempted.
    pub(crate) fn view(&self, id: &str) -> Option<StreamView> {
        self.entries().get(id).filter(|entry| entry.is_known()).map(StreamEntry::view)
    }

    /// Discards a peering's stream record, including its freshness proofs, and ignores further
    /// status from its running stream. This is needed when the peering may now point to a different
    /// cluster.
    pub(crate) fn reset_stream_record(&self, id: &str) {
        if let Some(entry) = self.entries().get_mut(id) {
            entry.record = StreamRecord::default();
            entry.observed_since = None;
            entry.ignored_epoch = entry.running.as_ref().map(|(epoch, _)| *epoch);
            self.removed_at.store(self.notify_readers(), Ordering::Relaxed);
        }
    }

    /// Removes the entries of peerings that no longer exist, unless their stream is still running.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        let mut entries = self.entries();
        let count = entries.len();
        entries.retain(|id, entry| entry.running.is_some() || exists(id));
        if entries.len() < count {
            self.removed_at.store(self.notify_readers(), Ordering::Relaxed);
        }
    }

    /// Measures the entries, without the service lists that they share with the streams.
    pub(super) fn size(&self) -> CacheSize {
        let entries = self.entries().len();
        CacheSize { entries, bytes: entries * size_of::<StreamEntry>() }
    }

    /// Returns the IDs of the peerings with a running stream.
    pub(crate) fn running_ids(&self) -> Vec<Str> {
        let entries = self.entries();
        entries
            .iter()
            .filter(|(_, entry)| entry.running.is_some())
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Makes the reconciler visit one peering.
    pub(super) fn request_reconcile(&self, id: &Str) {
        self.unreconciled.lock().insert(id.clone());
        self.wake_reconciler();
    }

    pub(super) fn take_unreconciled(&self) -> BTreeSet<Str> {
        std::mem::take(&mut *self.unreconciled.lock())
    }

    /// Wakes the task waiting in [`Self::changed`].
    pub(crate) fn wake_reconciler(&self) {
        self.changed.notify_one();
    }

    /// Waits until a stream begins or ends, or returns immediately if one did since the last call.
    /// Supports only one waiter.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use peering::VerifiedProof;

    use super::*;

    fn status_with_proof(at: u64) -> LinkStatus {
        LinkStatus {
            last_frame: Some(at),
            verified: Some(VerifiedProof { at, index: 9, request_number: 0 }),
            ..LinkStatus::default()
        }
    }

    #[test]
    fn ignores_proofs_from_previous_peer() {
        let (registry, id) = (StreamRegistry::default(), Str::from("id"));
        let _old = registry.begin(&id, 1);
        registry.update(&id, 1, &status_with_proof(1_000));
        assert!(registry.record("id").unwrap().verified.is_some());
        registry.reset_stream_record("id");
        // The old stream runs until it receives `Replaced`.
        registry.update(&id, 1, &status_with_proof(2_000));
        assert_eq!(registry.record("id"), Some(StreamRecord::default()));
        let _new = registry.begin(&id, 2);
        registry.update(&id, 2, &status_with_proof(3_000));
        assert_eq!(registry.record("id").unwrap().verified.unwrap().at, 3_000);
    }

    #[test]
    fn outage_does_not_include_the_terms_of_other_leaders() {
        let (registry, id) = (StreamRegistry::default(), Str::from("id"));
        registry.observe(&id, 1, 0);
        let _control = registry.begin(&id, 1);
        registry.update(&id, 1, &status_with_proof(1_000));
        registry.end(&id, 1, Some("reset".into()), 2_000);
        for (term, now, expected) in [(1, 3_000, 1_000), (3, 90_000, 90_000), (3, 95_000, 90_000)] {
            registry.observe(&id, term, now);
            assert_eq!(registry.record("id").unwrap().down_since, Some(expected));
        }
    }

    #[test]
    fn removes_entry_of_peering_deleted_during_stream_start() {
        let (registry, id) = (StreamRegistry::default(), Str::from("id"));
        registry.retain(|_| false);
        let _control = registry.begin(&id, 1);
        registry.retain(|_| false);
        assert!(registry.is_running("id"));
        registry.end(&id, 1, None, 0);
        registry.retain(|_| false);
        assert_eq!(registry.record("id"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn watch_expires_on_change_or_timeout() {
        let (registry, id) = (StreamRegistry::default(), Str::from("id"));
        let before = registry.watch();
        assert!(before.is_current());
        let _control = registry.begin(&id, 1);
        before.changed().await;
        assert!(!before.is_current());
        let silent = registry.watch();
        silent.changed().await;
        assert!(!silent.is_current(), "the watch expires without an event");
    }

    #[test]
    fn reports_only_changed_streams_until_one_is_removed() {
        let (registry, east, west) = (StreamRegistry::default(), "east".into(), "west".into());
        let _controls = (registry.begin(&east, 1), registry.begin(&west, 2));
        let changed = |known: u64| {
            let changes = registry.changes_since(known);
            let streams = changes.streams.iter().map(|(id, _, lists)| (id.to_string(), *lists));
            (changes.is_complete, streams.collect::<Vec<_>>())
        };
        let version = || registry.changes_since(0).version;
        assert_eq!(changed(0), (true, vec![("east".into(), true), ("west".into(), true)]));

        let (known, mut status) = (version(), status_with_proof(1_000));
        assert_eq!(changed(known), (false, vec![]));
        status.exported.insert("web".into());
        registry.update(&east, 1, &status);
        assert_eq!(changed(known), (false, vec![("east".into(), true)]));

        let known = version();
        status.last_frame = Some(2_000);
        registry.update(&east, 1, &status);
        assert_eq!(changed(known), (false, vec![("east".into(), false)]));

        let known = version();
        registry.end(&east, 1, None, 0);
        registry.retain(|_| false);
        assert_eq!(changed(known), (true, vec![("west".into(), true)]));
    }

    #[test]
    fn proof_requests_leave_capacity_for_delete() {
        let (registry, id) = (StreamRegistry::default(), Str::from("id"));
        let mut control = registry.begin(&id, 1);
        assert_eq!((1..=100).map(|_| registry.request_proof("id")).last(), Some(100));
        assert!(registry.send_control("id", Control::Delete));
        let mut last = control.try_recv();
        while let Ok(next) = control.try_recv() {
            last = Ok(next);
        }
        assert_eq!(last, Ok(Control::Delete));
    }
}
