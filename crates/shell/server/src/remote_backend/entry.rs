//! The state of one query with one token on a client agent: its latest result, and for each
//! consistency mode a subscription that keeps the result up to date.

use std::{fmt, time::Duration};

use parking_lot::Mutex;
use raft::rt::{
    self, Instant,
    channel::{self, Notify, watch},
};

use crate::{
    AnyResult, Consistency, RpcError,
    read::{
        message::{ReadMeta, Target},
        rpc_query::DecodeOutput,
    },
};

/// Time for which a subscription outlives its last reader, who usually returns at once.
const LINGER: Duration = Duration::from_secs(2);

/// A result as one server reported it.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) result: AnyResult,
    pub(super) meta: ReadMeta,
    pub(super) epoch: u64,
    pub(super) received_at: Instant,
    /// Size of the encoded result, in bytes. It is an estimate for a patched result.
    pub(super) size: usize,
}

impl Snapshot {
    /// Replies can overtake each other, and come from servers at different positions.
    fn is_older_than(&self, other: &Self) -> bool {
        if self.epoch == other.epoch {
            // A restore or a deletion can lower a result's index on a server that is up to date.
            self.meta.version.index < other.meta.version.index
                && self.meta.covers < other.meta.applied
        } else {
            self.epoch < other.epoch
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) enum Status {
    /// The subscription is not running, or has no reply yet.
    #[default]
    Starting,
    /// A server will report the next change of this result.
    Live(Snapshot),
    /// The subscription is moving to another server.
    Resuming,
    /// The last attempt failed. There will be another if the error is transient.
    Failed(RpcError),
}

/// The outcome of a read, numbered in the order in which the reads began.
pub(super) type SharedRead = Option<(u64, Result<Snapshot, RpcError>)>;

#[derive(Default)]
pub(super) struct Mode {
    pub(super) status: watch::Sender<Status>,
    /// Locked while a non-blocking read is in flight.
    pub(super) last_read: channel::Mutex<SharedRead>,
}

pub(super) struct Entry {
    pub(super) target: Target,
    pub(super) decode: DecodeOutput,
    modes: [Mode; 3],
    state: Mutex<State>,
    released: Notify,
}

struct State {
    latest: Option<Snapshot>,
    is_subscribed: [bool; 3],
    /// Time until which the stale subscription runs without readers.
    held_until: Instant,
    /// Time at which the stale subscription lost its server.
    interrupted_at: Option<Instant>,
    reads_begun: u64,
}

/// The result that the stale subscription holds.
pub(super) struct Held {
    pub(super) snapshot: Snapshot,
    /// Time since the result was last known to be current; `None` while a server watches it.
    pub(super) interrupted_for: Option<Duration>,
}

impl Entry {
    pub(super) fn new(target: Target, decode: DecodeOutput) -> Self {
        let state = State {
            latest: None,
            is_subscribed: [false; 3],
            held_until: rt::now(),
            interrupted_at: None,
            reads_begun: 0,
        };
        let (modes, released) = Default::default();
        Self { target, decode, modes, state: Mutex::new(state), released }
    }

    pub(super) const fn mode(&self, consistency: Consistency) -> &Mode {
        &self.modes[slot(consistency)]
    }

    pub(super) fn latest(&self) -> Option<Snapshot> {
        self.state.lock().latest.clone()
    }

    pub(super) fn size(&self) -> usize {
        self.state.lock().latest.as_ref().map_or(0, |latest| latest.size)
    }

    pub(super) fn held(&self) -> Option<Held> {
        let state = self.state.lock();
        let is_subscribed = state.is_subscribed[slot(Consistency::Stale)];
        let snapshot = state.latest.clone().filter(|_| is_subscribed)?;
        let since = state.interrupted_at.map(|at| at.max(snapshot.received_at));
        Some(Held { snapshot, interrupted_for: since.map(|since| rt::now() - since) })
    }

    pub(super) fn has_readers(&self) -> bool {
        self.modes.iter().any(|mode| mode.status.receiver_count() > 0)
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.state.lock().is_subscribed.contains(&true)
    }

    /// Keeps `snapshot` unless a newer one is known, and returns the newer of the two.
    pub(super) fn accept(&self, snapshot: Snapshot) -> Snapshot {
        let mut state = self.state.lock();
        match &state.latest {
            Some(latest) if snapshot.is_older_than(latest) => {
                // Only the lagging server's view of the leader is recent.
                let ReadMeta { known_leader, last_contact, .. } = snapshot.meta;
                Snapshot {
                    meta: ReadMeta { known_leader, last_contact, ..latest.meta },
                    ..latest.clone()
                }
            }
            _ => state.latest.insert(snapshot).clone(),
        }
    }

    /// Drops the result, after a server has denied access to it.
    pub(super) fn forget(&self) {
        self.state.lock().latest = None;
    }

    pub(super) fn reads_begun(&self) -> u64 {
        self.state.lock().reads_begun
    }

    /// Returns the number of a read that is about to be sent.
    pub(super) fn begin_read(&self) -> u64 {
        let mut state = self.state.lock();
        state.reads_begun += 1;
        state.reads_begun
    }

    /// Registers a reader of a subscription. Also returns `true` if the caller must start it.
    pub(super) fn subscribe(&self, consistency: Consistency) -> (watch::Receiver<Status>, bool) {
        let (mut state, status) = (self.state.lock(), &self.mode(consistency).status);
        let is_new = !std::mem::replace(&mut state.is_subscribed[slot(consistency)], true);
        if is_new {
            status.send_replace(Status::Starting);
            if consistency == Consistency::Stale {
                state.interrupted_at = state.latest.as_ref().map(|latest| latest.received_at);
            }
        }
        (status.subscribe(), is_new)
    }

    /// Keeps the stale subscription for at least `duration`, once it runs.
    pub(super) fn extend_hold(&self, duration: Duration) {
        let mut state = self.state.lock();
        state.held_until = state.held_until.max(rt::now() + duration);
    }

    /// Ends the hold, so that only readers keep the subscriptions running.
    pub(super) fn release(&self) {
        self.state.lock().held_until = rt::now();
        self.released.notify_one();
    }

    pub(super) fn publish(&self, consistency: Consistency, status: Status) {
        let mut state = self.state.lock();
        if consistency == Consistency::Stale {
            state.interrupted_at = match status {
                Status::Live(_) => None,
                _ => state.interrupted_at.or_else(|| Some(rt::now())),
            };
        }
        self.mode(consistency).status.send_replace(status);
    }

    /// Ends a subscription, and fails its readers.
    pub(super) fn end(&self, consistency: Consistency, error: RpcError) {
        let mut state = self.state.lock();
        state.is_subscribed[slot(consistency)] = false;
        self.mode(consistency).status.send_replace(Status::Failed(error));
    }

    /// Ends a subscription once it has no readers and is not held.
    pub(super) async fn end_when_unused(&self, consistency: Consistency) {
        let (status, is_stale) =
            (&self.mode(consistency).status, consistency == Consistency::Stale);
        loop {
            status.closed().await;
            rt::sleep(LINGER).await;
            let held_until = {
                let mut state = self.state.lock();
                let is_held = is_stale && rt::now() < state.held_until;
                if !is_held && status.receiver_count() == 0 {
                    state.is_subscribed[slot(consistency)] = false;
                    status.send_replace(Status::Starting);
                    return;
                }
                state.held_until
            };
            if is_stale {
                drop(rt::timeout_at(held_until, self.released.notified()).await);
            }
        }
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry").field("target", &self.target).finish_non_exhaustive()
    }
}

const fn slot(consistency: Consistency) -> usize {
    match consistency {
        Consistency::Default => 0,
        Consistency::Stale => 1,
        Consistency::Consistent => 2,
    }
}
