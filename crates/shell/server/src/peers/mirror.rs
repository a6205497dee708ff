//! A follower's copy of the leader's stream status, so that every server reports the same state and
//! freshness for a peering.
//!
//! The follower keeps one blocking request at the leader, which returns the streams that changed.
//! Times stay on the leader's clock, and the follower converts them by the offset that it measured
//! on receipt.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::Str;
use parking_lot::Mutex;
use peering::LinkStatus;
use raft::rt::{self, Instant, channel::watch};
use serde::{Deserialize, Serialize};
use state::TableId;

use super::{
    dispatcher::Dispatcher,
    streams::{StreamRegistry, StreamView},
};
use crate::{
    RpcError,
    forward::{Forwarder, Leader, LeaderRoute, Route},
    replica::Replica,
    tasks::Tasks,
};

pub(crate) const STATUS_METHOD: &str = "peering.status";

/// Maximum time for which the leader holds a request without a change.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Age at which a report no longer shows that a stream is up. Also the timeout of a request.
const MAX_AGE: Duration = Duration::from_secs(5);
/// Minimum time between requests that no reader waits for. Without it, a follower would ask after
/// every frame of a stream, because each changes the status.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_millis(200);

const LEADER_UNREACHABLE: &str = "this server cannot reach the leader, which runs the peering \
     stream; check consul operator raft list-peers -stale";

/// The status of one stream, with the values needed to interpret it.
#[derive(Debug)]
pub(super) struct ObservedStream {
    pub(super) view: StreamView,
    /// The service lists, if they are not in `view`.
    pub(super) lists: Option<Arc<ServiceLists>>,
    /// Index of the leader's store.
    pub(super) index: u64,
    /// Current time on the stream's clock, in milliseconds.
    pub(super) now: u64,
    /// Converts the stream's clock to this server's wall clock, in milliseconds.
    pub(super) wall_offset: i64,
    /// Converts the stream's clock to the leader's wall clock, in milliseconds.
    pub(super) leader_wall_offset: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ServiceLists {
    pub(super) imported: Vec<Str>,
    pub(super) exported: Vec<Str>,
}

impl ServiceLists {
    pub(super) fn of(link: &LinkStatus) -> Self {
        let exported = link.exported.iter().cloned().collect();
        Self { imported: link.imported.display_names(), exported }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusRequest {
    /// Raft term and registry version of the follower's last report.
    term: u64,
    version: u64,
    is_blocking: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusReport {
    origin: ReportOrigin,
    /// `true` if streams that are not listed no longer exist.
    is_complete: bool,
    /// Changed streams by peering ID, with their service lists if those changed too.
    streams: Vec<(Str, StreamView, Option<ServiceLists>)>,
}

/// The leader's state at the time of a report.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct ReportOrigin {
    term: u64,
    version: u64,
    store_index: u64,
    applied_index: u64,
    /// Time on the streams' clock, in milliseconds.
    now: u64,
    wall_offset: i64,
}

/// Serves [`STATUS_METHOD`] on the leader.
pub(super) async fn report(
    replica: &Replica,
    streams: &StreamRegistry,
    dispatcher: &Dispatcher,
    request: StatusRequest,
) -> Result<StatusReport, RpcError> {
    let term = || replica.consensus().leadership().borrow().term;
    if request.is_blocking && request.term == term() {
        drop(rt::timeout_at(rt::now() + MAX_WAIT, streams.version_exceeds(request.version)).await);
    }
    let term = term();
    dispatcher.catch_up();
    let changes = streams.changes_since(if request.term == term { request.version } else { 0 });
    if !replica.is_leader() || !replica.consensus().has_lease() {
        return Err(RpcError::NoLeader);
    }
    let origin = ReportOrigin {
        term,
        version: changes.version,
        store_index: replica.store().index(),
        applied_index: replica.consensus().applied_index(),
        now: replica.clock().millis(),
        wall_offset: replica.clock().wall_offset(),
    };
    let streams = changes.streams.into_iter().map(|(id, view, have_lists_changed)| {
        let lists = || view.record.link.as_ref().map(ServiceLists::of).unwrap_or_default();
        let lists = have_lists_changed.then(lists);
        (id, view, lists)
    });
    Ok(StatusReport { origin, is_complete: changes.is_complete, streams: streams.collect() })
}

#[derive(Debug, Default)]
struct Mirrored {
    origin: ReportOrigin,
    /// Time at which the last report arrived; `None` before the first.
    received_at: Option<Instant>,
    streams: BTreeMap<Str, (StreamView, Arc<ServiceLists>)>,
}

impl Mirrored {
    fn apply(&mut self, report: StatusReport, received_at: Instant) {
        if report.is_complete {
            self.streams.clear();
        }
        for (id, view, lists) in report.streams {
            let entry = self.streams.entry(id).or_default();
            entry.0 = view;
            if let Some(lists) = lists {
                entry.1 = Arc::new(lists);
            }
        }
        (self.origin, self.received_at) = (report.origin, Some(received_at));
    }
}

/// The stream status that a follower has from the leader.
#[derive(Debug)]
pub(crate) struct StreamMirror {
    replica: Replica,
    mirrored: Mutex<Mirrored>,
    /// Number of calls to [`Self::refresh`].
    requested: watch::Sender<u64>,
    /// Value of `requested` when the last finished request to the leader began.
    served: watch::Sender<u64>,
}

impl StreamMirror {
    pub(super) fn new(replica: Replica) -> Self {
        let (mirrored, requested, served) = Default::default();
        Self { replica, mirrored, requested, served }
    }

    /// Returns the status of a stream; `None` if the leader has none.
    pub(super) fn observe(&self, id: &str) -> Option<ObservedStream> {
        let mirrored = self.mirrored.lock();
        let (view, lists) = mirrored.streams.get(id)?;
        let (mut view, origin) = (view.clone(), mirrored.origin);
        let age = rt::now().saturating_duration_since(mirrored.received_at?);
        let now = origin.now.saturating_add(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        if age > MAX_AGE {
            view.record.on_stream_end(Some(LEADER_UNREACHABLE.to_owned()), now);
            view.dial_error = None;
        }
        let clock = self.replica.clock();
        let wall = clock.millis().saturating_add_signed(clock.wall_offset());
        Some(ObservedStream {
            view,
            lists: Some(Arc::clone(lists)),
            index: origin.store_index,
            now,
            wall_offset: wall.wrapping_sub(now).cast_signed(),
            leader_wall_offset: origin.wall_offset,
        })
    }

    /// Waits for a request to the leader that begins after this call. Concurrent callers share it.
    pub(super) async fn refresh(&self) {
        let mut ticket = 0;
        self.requested.send_modify(|count| {
            *count += 1;
            ticket = *count;
        });
        let mut served = self.served.subscribe();
        drop(
            rt::timeout_at(rt::now() + MAX_AGE, served.wait_for(|served| *served >= ticket)).await,
        );
    }

    /// Follows the leader while this server is a follower and peerings exist, until it stops.
    pub(super) async fn run(&self, forwarder: &Forwarder, streams: &StreamRegistry, tasks: &Tasks) {
        let mut peerings = self.replica.consensus().watch_tables(&[TableId::Peerings]);
        let mut leadership = self.replica.consensus().leadership();
        let mut requested = self.requested.subscribe();
        let following = async {
            loop {
                leadership.mark_unchanged();
                let ticket = *requested.borrow_and_update();
                if self.replica.is_leader() || !self.replica.store().has_peerings() {
                    *self.mirrored.lock() = Mirrored::default();
                    self.served.send_replace(ticket);
                    tokio::select! {
                        change = peerings.next() => if change.is_none() { return },
                        changed = leadership.changed() => if changed.is_err() { return },
                        _ = requested.changed() => {}
                    }
                    continue;
                }
                let is_blocking = ticket == *self.served.borrow();
                let fetch = rt::timeout_at(rt::now() + MAX_AGE, self.fetch(forwarder, is_blocking));
                let has_changed = tokio::select! {
                    fetched = fetch => fetched.ok().flatten(),
                    _ = requested.changed(), if is_blocking => continue,
                    changed = leadership.changed() => if changed.is_ok() { continue } else { return },
                };
                // A failure changes the status too, once the last report is too old.
                if has_changed != Some(false) {
                    streams.notify_readers();
                }
                self.served.send_replace(ticket);
                let pause = if has_changed.is_some() { MIN_INTERVAL } else { RETRY_DELAY };
                drop(rt::timeout_at(rt::now() + pause, requested.changed()).await);
            }
        };
        tokio::select! {
            () = following => {}
            () = tasks.stopping() => {}
        }
    }

    /// Requests and applies one report. Returns whether it changed anything, or `None` on failure.
    async fn fetch(&self, forwarder: &Forwarder, is_blocking: bool) -> Option<bool> {
        let Leader::Remote(leader) = LeaderRoute(&self.replica).target()? else { return None };
        let ReportOrigin { term, version, .. } = self.mirrored.lock().origin;
        let request = StatusRequest { term, version, is_blocking };
        let report: StatusReport = forwarder.call(leader, STATUS_METHOD, &request).await.ok()?;
        let received_at = rt::now();
        // A freshness proof describes the leader's rows, so this server must have them first.
        self.replica.consensus().wait_applied(report.origin.applied_index).await;
        let mut mirrored = self.mirrored.lock();
        let had_expired = mirrored.received_at.is_none_or(|at| received_at - at > MAX_AGE);
        let has_changed =
            had_expired || (report.origin.term, report.origin.version) != (term, version);
        mirrored.apply(report, received_at);
        Some(has_changed)
    }
}

#[test]
fn status_keeps_its_released_format() {
    use crate::test_recordings::check_method;

    check_method::<StatusRequest, StatusReport>(STATUS_METHOD);
}
