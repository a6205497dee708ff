//! The HTTP calls of one flow that wait for the next hop.
//!
//! A request needs no timer: each report looks at the waiting calls, and the number of reports so
//! far is the clock, in seconds.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mesh::{
    ApplicationAddress,
    traffic::{Baseline, BodyKind},
};
use model::mesh::traffic::LastError;

/// Number of reports with more waiting requests, and no response, after which the next hop counts
/// as hung even without a history. One long request, such as a blocking query, does not suffice.
const PILE_UP_REPORTS: u64 = 5;

/// The requests that have begun since the flow's last response.
#[derive(Debug, Default)]
pub(super) struct Requests {
    /// The number of the first of these requests.
    first: u64,
    /// Number of them that have ended without a response.
    ended: u64,
    /// The number of the first request since the previous report.
    first_new: u64,
    waiting: u64,
    silent_reports: u64,
    growing_reports: u64,
    is_stalled: bool,
    /// The most recent failure of a stalled request. It is assumed to be the cause for the requests
    /// that still wait.
    pub(super) cause: Option<Box<LastError>>,
    baseline: Baseline,
}

impl Requests {
    /// Notes a response. `next` is the number of the next request.
    pub(super) fn respond(&mut self, next: u64, latency: Duration, now: Duration) {
        self.baseline.end(latency, now);
        *self = Self { first: next, first_new: next, baseline: self.baseline, ..Self::default() };
    }

    /// Notes that a request has ended without a response.
    pub(super) fn end(&mut self, request: u64, error: Option<&LastError>, now: Duration) {
        if request < self.first {
            return;
        }
        self.ended += 1;
        if request >= self.first_new {
            return;
        }
        self.baseline.abandon(now);
        if self.is_stalled {
            self.cause = error.cloned().map(Box::new);
        } else {
            // Requests that fail by themselves are counted with their own, more exact reason.
            self.silent_reports = 0;
            self.growing_reports = 0;
        }
    }

    /// Returns the number of stalled requests. `after_open_ended` is the number that follows the
    /// last request whose response may rightly take any time.
    pub(super) fn count_stalled(&mut self, next: u64, after_open_ended: u64, now: Duration) -> u64 {
        let waiting = next.saturating_sub(self.first).saturating_sub(self.ended);
        let has_grown = waiting > std::mem::replace(&mut self.waiting, waiting);
        self.first_new = next;
        if waiting == 0 {
            *self =
                Self { first: next, first_new: next, baseline: self.baseline, ..Self::default() };
            return 0;
        }
        self.silent_reports += 1;
        self.growing_reports += u64::from(has_grown);
        let since = now.saturating_sub(Duration::from_secs(self.silent_reports));
        let long_polls = 2 * self.baseline.longest(now).as_secs();
        self.is_stalled |= self.growing_reports >= PILE_UP_REPORTS + long_polls
            || after_open_ended <= self.first && self.baseline.is_overdue(since, now);
        if self.is_stalled { waiting } else { 0 }
    }
}

/// A counter that a response's body shares with its flow. It is odd while the body waits for the
/// next hop, and even while it waits for the caller.
#[derive(Debug)]
pub(crate) struct BodyProgress(Arc<AtomicU64>);

impl BodyProgress {
    pub(crate) fn toggle(&self) {
        self.0.fetch_add(1, Relaxed);
    }
}

#[derive(Debug)]
struct Body {
    progress: Arc<AtomicU64>,
    kind: BodyKind,
    endpoint: ApplicationAddress,
    began_at: Duration,
    seen: u64,
    seen_at: Duration,
}

impl Body {
    fn is_open(&self) -> bool {
        Arc::strong_count(&self.progress) > 1
    }
}

/// The responses that have begun, and should end.
#[derive(Debug, Default)]
pub(super) struct Bodies {
    all: Vec<Body>,
    /// The history of the [`BodyKind::Unsized`] responses.
    pub(super) baseline: Baseline,
}

impl Bodies {
    /// Follows a body until the result is dropped.
    pub(super) fn begin(
        &mut self,
        kind: BodyKind,
        endpoint: ApplicationAddress,
        now: Duration,
    ) -> BodyProgress {
        // Remove the ended bodies only before the list would grow, which bounds it at a constant
        // cost per call.
        if self.all.len() == self.all.capacity() {
            self.all.retain(Body::is_open);
            self.all.reserve(self.all.len());
        }
        let progress = Arc::new(AtomicU64::new(0));
        let shared = BodyProgress(Arc::clone(&progress));
        self.all.push(Body { progress, kind, endpoint, began_at: now, seen: 0, seen_at: now });
        shared
    }

    /// Returns the number of stalled bodies, and the endpoint of one.
    pub(super) fn count_stalled(&mut self, now: Duration) -> Option<(u64, ApplicationAddress)> {
        self.all.retain(Body::is_open);
        self.all.shrink_to_fit();
        let mut count = 0;
        let mut endpoint = None;
        for body in &mut self.all {
            let progress = body.progress.load(Relaxed);
            if std::mem::replace(&mut body.seen, progress) != progress || progress % 2 == 0 {
                body.seen_at = now;
            }
            let silence = now.saturating_sub(body.seen_at);
            if body.kind.is_stalled(silence, body.began_at, &self.baseline, now) {
                count += 1;
                endpoint.get_or_insert_with(|| body.endpoint.clone());
            }
        }
        endpoint.map(|endpoint| (count, endpoint))
    }
}
