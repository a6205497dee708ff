//! Which streams run, what is known of them, and how to tell one something.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use model::{Str, peering::Finding};
use parking_lot::{Mutex, MutexGuard};
use peering::{Arrival, LinkStatus, StreamRecord};
use raft::rt::{
    self, Instant,
    channel::{Notify, mpsc, watch},
};

/// Something that the server tells a running stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    /// An operator deleted the peering here.
    Delete,
    /// Somebody wants a proof that what was imported is current.
    AskForProof {
        /// Higher each time.
        number: u64,
    },
    /// A newer authorised stream of the same peering takes its place.
    Replaced,
}

/// Why an attempt to dial a peer failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DialFailure {
    /// The `host:port` that was dialed.
    pub(crate) address: Str,
    /// In the words of the transport or the peer.
    pub(crate) text: String,
    /// What that means.
    pub(crate) finding: Finding,
}

#[derive(Debug, Default)]
struct StreamEntry {
    record: StreamRecord,
    /// Why the last attempt at each address failed, if there was no stream since; the newest is the
    /// last.
    dial_failures: Vec<DialFailure>,
    /// How many attempts to dial have failed.
    failed: u64,
    /// Wakes the loop that waits before it dials again.
    redial: Arc<Notify>,
    /// The epoch of the running stream, and its control queue.
    running: Option<(u64, mpsc::Sender<Control>)>,
    /// Epoch of a stream to a cluster that is no longer the peer. Its status is ignored.
    disowned: Option<u64>,
}

/// Capacity of a stream's control queue.
const CONTROLS: usize = 4;
/// Slots of it that are reserved for `Delete` and `Replaced`; `AskForProof` may not use them.
const FOR_ORDERS: usize = 2;

/// The streams of this leader, by our id of the peering. In memory only.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    entries: Mutex<BTreeMap<Str, StreamEntry>>,
    changed: Notify,
    /// Rises whenever something that readers are told of streams has changed.
    told: watch::Sender<u64>,
    /// Number of the last question, counted over all peers.
    questions: AtomicU64,
}

/// How long what was said of streams is good without news of them: a peer becomes a failing one by
/// saying nothing.
const GOOD_FOR: Duration = Duration::from_secs(5);

/// How long news are gathered before those who wait are told. What a peer sends moves its stream
/// several times, and in between the rows that it brought: those are told of at once.
const GATHERED_FOR: Duration = Duration::from_millis(100);

/// What an answer saw of the streams.
#[derive(Debug)]
pub(crate) struct Seen {
    told: watch::Receiver<u64>,
    until: Instant,
}

impl Seen {
    /// Whether the answer still says how the streams stand.
    pub(crate) fn is_current(&self) -> bool {
        !self.told.has_changed().unwrap_or(true) && rt::now() < self.until
    }

    /// Waits until it may no longer do so.
    pub(crate) async fn changed(&self) {
        let mut told = self.told.clone();
        if let Ok(Ok(())) = rt::timeout_at(self.until, told.changed()).await {
            rt::sleep(GATHERED_FOR).await;
        }
    }
}

impl Registry {
    /// What an answer sees that is made from now on.
    pub(crate) fn seen(&self) -> Seen {
        Seen { told: self.told.subscribe(), until: rt::now() + GOOD_FOR }
    }

    fn tell_readers(&self) {
        self.told.send_modify(|number| *number = number.wrapping_add(1));
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<Str, StreamEntry>> {
        self.entries.lock()
    }

    /// A stream with this epoch begins; an older one that runs is told to go, and so is this one if
    /// a newer one runs.
    pub(crate) fn begin(&self, id: &Str, epoch: u64) -> mpsc::Receiver<Control> {
        let (sender, receiver) = mpsc::channel(CONTROLS);
        let mut entries = self.entries();
        let entry = entries.entry(id.clone()).or_default();
        if entry.running.as_ref().is_some_and(|(newer, _)| *newer > epoch) {
            let _ = sender.try_send(Control::Replaced);
        } else if let Some((_, older)) = entry.running.replace((epoch, sender)) {
            let _ = older.try_send(Control::Replaced);
        }
        entry.dial_failures.clear();
        drop(entries);
        self.tell_readers();
        // The peering may have been deleted between the epoch and now: whoever keeps the streams
        // looks again.
        self.changed.notify_one();
        receiver
    }

    /// Records the status of a stream, unless another one has replaced it. Says so when the peer is
    /// heard on it for the first time.
    pub(crate) fn update(&self, id: &Str, epoch: u64, status: &LinkStatus) -> Option<Arrival> {
        let mut entries = self.entries();
        let entry = entries.get_mut(id)?;
        let is_current = entry.running.as_ref().is_some_and(|(running, _)| *running == epoch);
        if !is_current || entry.disowned == Some(epoch) {
            return None;
        }
        let arrival = entry.record.update(status);
        drop(entries);
        self.tell_readers();
        arrival
    }

    /// A stream has ended `now`, by the streams' clock: well, or with this error.
    pub(crate) fn end(&self, id: &Str, epoch: u64, error: Option<String>, now: u64) {
        if let Some(entry) = self.entries().get_mut(id)
            && entry.running.as_ref().is_some_and(|(running, _)| *running == epoch)
        {
            entry.running = None;
            if entry.disowned != Some(epoch) {
                entry.record.ended(error, now);
            }
        }
        self.tell_readers();
        self.changed.notify_one();
    }

    /// A dialer got no stream. That changes no state, but readers of the peering are told why.
    pub(crate) fn dial_failed(&self, id: &Str, failure: DialFailure, now: u64) {
        let mut entries = self.entries();
        let entry = entries.entry(id.clone()).or_default();
        entry.dial_failures.retain(|one| one.address != failure.address);
        entry.dial_failures.push(failure);
        entry.failed += 1;
        entry.record.missed(now);
        drop(entries);
        self.tell_readers();
    }

    /// Why dialing fails, if there was no stream since; for each address the last reason.
    pub(crate) fn dial_failures(&self, id: &str) -> Vec<DialFailure> {
        self.entries().get(id).map(|entry| entry.dial_failures.clone()).unwrap_or_default()
    }

    /// How many attempts to dial have failed.
    pub(crate) fn failed_dials(&self, id: &str) -> u64 {
        self.entries().get(id).map_or(0, |entry| entry.failed)
    }

    /// What wakes the loop that waits before it dials this peering again.
    pub(crate) fn redial(&self, id: &Str) -> Arc<Notify> {
        Arc::clone(&self.entries().entry(id.clone()).or_default().redial)
    }

    /// Tells the running stream of a peering something; false if none runs.
    pub(crate) fn tell(&self, id: &str, control: Control) -> bool {
        let entries = self.entries();
        let running = entries.get(id).and_then(|entry| entry.running.as_ref());
        running.is_some_and(|(_, sender)| {
            let is_question = matches!(control, Control::AskForProof { .. });
            let has_room = !is_question || sender.capacity() > FOR_ORDERS;
            has_room && sender.try_send(control).is_ok()
        })
    }

    /// Asks the peer for a proof, if a stream runs. The number of the question: a proof that
    /// answers it names it, or a higher one.
    pub(crate) fn ask(&self, id: &str) -> u64 {
        let number = self.questions.fetch_add(1, Ordering::Relaxed) + 1;
        self.tell(id, Control::AskForProof { number });
        number
    }

    /// Whether a stream of the peering runs.
    pub(crate) fn is_running(&self, id: &str) -> bool {
        self.entries().get(id).is_some_and(|entry| entry.running.is_some())
    }

    /// What is known of a peering's streams; `None` if there was none and none was tried.
    pub(crate) fn record(&self, id: &str) -> Option<StreamRecord> {
        let entries = self.entries();
        let entry = entries.get(id)?;
        let is_known = entry.running.is_some() || entry.failed > 0 || entry.record.link.is_some();
        is_known.then(|| entry.record.clone())
    }

    /// The peering may lead to another cluster from now on: forgets what the earlier one proved,
    /// and ignores what its stream still says.
    pub(crate) fn forget_proof(&self, id: &str) {
        if let Some(entry) = self.entries().get_mut(id) {
            entry.record = StreamRecord::default();
            entry.disowned = entry.running.as_ref().map(|(epoch, _)| *epoch);
        }
    }

    /// Forgets peerings that are gone, except those whose stream still runs.
    pub(crate) fn forget_unless(&self, is_there: impl Fn(&str) -> bool) {
        self.entries().retain(|id, entry| entry.running.is_some() || is_there(id));
    }

    /// The peerings whose streams run.
    pub(crate) fn running(&self) -> Vec<Str> {
        let entries = self.entries();
        entries
            .iter()
            .filter(|(_, entry)| entry.running.is_some())
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Makes whoever waits in [`Self::changed`] look at streams and dial loops again.
    pub(crate) fn nudge(&self) {
        self.changed.notify_one();
    }

    /// Waits until a stream begins or ends, or returns at once if one did since the last call. For
    /// one waiter.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use peering::Verified;

    use super::*;

    fn proved(at: u64) -> LinkStatus {
        LinkStatus {
            last_heard_any: Some(at),
            verified: Some(Verified { at, index: 9, answers: 0 }),
            ..LinkStatus::default()
        }
    }

    #[test]
    fn the_stream_of_an_earlier_cluster_proves_nothing_any_more() {
        let (registry, id) = (Registry::default(), Str::from("id"));
        let _old = registry.begin(&id, 1);
        registry.update(&id, 1, &proved(1_000));
        assert!(registry.record("id").unwrap().verified.is_some());
        registry.forget_proof("id");
        // It runs until it hears that it was replaced.
        registry.update(&id, 1, &proved(2_000));
        assert_eq!(registry.record("id"), Some(StreamRecord::default()));
        let _new = registry.begin(&id, 2);
        registry.update(&id, 2, &proved(3_000));
        assert_eq!(registry.record("id").unwrap().verified.unwrap().at, 3_000);
    }

    #[test]
    fn nothing_is_known_of_a_peering_that_went_while_its_stream_began() {
        let (registry, id) = (Registry::default(), Str::from("id"));
        registry.forget_unless(|_| false);
        let _control = registry.begin(&id, 1);
        registry.forget_unless(|_| false);
        assert!(registry.is_running("id"));
        registry.end(&id, 1, None, 0);
        registry.forget_unless(|_| false);
        assert_eq!(registry.record("id"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn what_an_answer_says_of_streams_is_good_until_there_is_news_or_for_a_while() {
        let (registry, id) = (Registry::default(), Str::from("id"));
        let before = registry.seen();
        assert!(before.is_current());
        let _control = registry.begin(&id, 1);
        before.changed().await;
        assert!(!before.is_current());
        let silent = registry.seen();
        silent.changed().await;
        assert!(!silent.is_current(), "silence is news in the end");
    }

    #[test]
    fn questions_leave_room_for_orders() {
        let (registry, id) = (Registry::default(), Str::from("id"));
        let mut control = registry.begin(&id, 1);
        assert_eq!((1..=100).map(|_| registry.ask("id")).last(), Some(100));
        assert!(registry.tell("id", Control::Delete));
        let mut last = control.try_recv();
        while let Ok(next) = control.try_recv() {
            last = Ok(next);
        }
        assert_eq!(last, Ok(Control::Delete));
    }
}
