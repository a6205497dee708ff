//! Tells a call that hangs from a long poll or a stream.
//!
//! Silence alone proves nothing, so a wait is compared with the earlier waits of its flow. All
//! times are from one monotonic clock that the caller chooses.

use std::time::Duration;

/// Time after which a wait can be a stall.
pub const STALL_TIME: Duration = Duration::from_secs(10);
/// Wait from which a caller that leaves has given up, instead of having read all that it needs.
pub const MIN_WAIT: Duration = Duration::from_millis(200);
/// Wait below which a response is prompt.
pub const PROMPT_TIME: Duration = Duration::from_secs(1);
/// Number of prompt responses from which a flow is expected to respond promptly.
const MIN_PROMPT: u32 = 5;
/// Limit on that number, so that a few slow responses end the expectation.
const MAX_PROMPT: u32 = 80;
/// Limit on a learned wait, because a repaired hang looks like a long poll.
const MAX_LEARNED: Duration = Duration::from_secs(600);
/// Time for which a long wait stays learned, as a multiple of its length.
const LEARNED_FOR: u32 = 10;

/// The history of one kind of wait in one flow.
#[derive(Clone, Copy, Debug, Default)]
pub struct Baseline {
    prompt: u32,
    ended_at: Duration,
    abandoned_at: Option<Duration>,
    longest: Duration,
    longest_until: Duration,
}

impl Baseline {
    /// Notes a wait that ended with a response.
    pub fn end(&mut self, wait: Duration, now: Duration) {
        self.ended_at = self.ended_at.max(now);
        if wait < PROMPT_TIME {
            self.prompt = MAX_PROMPT.min(self.prompt + 1);
            return;
        }
        self.prompt /= 2;
        // If callers gave up in the meantime, the wait was a fault and not a long poll.
        let is_normal = self.abandoned_at.is_none_or(|at| at < now.saturating_sub(wait));
        let wait = wait.min(MAX_LEARNED);
        if is_normal && 2 * wait >= self.longest(now) {
            self.longest = self.longest(now).max(wait);
            self.longest_until = self.longest_until.max(now.saturating_add(wait * LEARNED_FOR));
        }
    }

    /// Notes a wait that ended without a response.
    pub const fn abandon(&mut self, now: Duration) {
        self.abandoned_at = Some(now);
    }

    /// Returns the longest wait that is known to be normal.
    pub fn longest(&self, now: Duration) -> Duration {
        if now < self.longest_until { self.longest } else { Duration::ZERO }
    }

    pub const fn is_prompt(&self) -> bool {
        self.prompt >= MIN_PROMPT
    }

    /// Returns `true` if the wait that began at `since` is a stall: the flow used to respond
    /// promptly, has not responded since, and has no long polls of a similar length.
    pub fn is_overdue(&self, since: Duration, now: Duration) -> bool {
        let limit = STALL_TIME.max(2 * self.longest(now));
        self.has_stopped(since) && now.saturating_sub(since) >= limit
    }

    const fn has_stopped(&self, since: Duration) -> bool {
        self.is_prompt() && since.checked_sub(self.ended_at).is_some()
    }
}

/// The promise that the headers of a response make about its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// The response declares its length, so it fails unless it reaches that length.
    Sized,
    /// The response may be a document or a stream. The flow's earlier ones decide.
    Unsized,
    /// The response may pause for any time.
    Stream,
}

impl BodyKind {
    pub fn of(has_length: bool, content_type: &str) -> Self {
        const STREAMS: [&str; 6] = ["grpc", "stream", "ndjson", "jsonl", "json-seq", "x-mixed"];
        if has_length {
            Self::Sized
        } else if STREAMS.iter().any(|part| content_type.contains(part)) {
            Self::Stream
        } else {
            Self::Unsized
        }
    }

    /// Returns `true` if an open response, whose next bytes have been awaited for `silence`, is
    /// stalled. `baseline` holds the flow's [`Self::Unsized`] responses.
    pub fn is_stalled(
        self,
        silence: Duration,
        began_at: Duration,
        baseline: &Baseline,
        now: Duration,
    ) -> bool {
        match self {
            _ if silence < STALL_TIME => false,
            Self::Sized => true,
            Self::Unsized => baseline.is_overdue(began_at, now),
            Self::Stream => false,
        }
    }

    /// Returns `true` if a response that its caller has left unfinished is a failure.
    pub fn is_abandoned(
        self,
        silence: Duration,
        began_at: Duration,
        baseline: &Baseline,
        now: Duration,
    ) -> bool {
        match self {
            _ if silence < MIN_WAIT => false,
            Self::Sized => true,
            Self::Unsized => baseline.has_stopped(began_at) && baseline.longest(now) < silence,
            Self::Stream => false,
        }
    }
}
