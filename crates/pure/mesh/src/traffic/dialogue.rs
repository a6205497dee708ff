//! Finds the requests and responses on a TCP connection, from the timing of its data alone.
//!
//! Data from the caller that nothing answers is often normal:
//!
//! | Protocol | Sign |
//! | --- | --- |
//! | One-way, also after a handshake | No data was answered after the connection's setup |
//! | With acknowledgements, such as HTTP/2 | The caller's data follows the server's at once |
//! | A subscription | The server has sent data that nothing requested |
//! | An upload | The caller keeps sending large amounts |
//! | A blocking command or a long query | The flow has had such waits, or other connections work |

use std::time::Duration;

use super::stall::{Baseline, MIN_WAIT, PROMPT_TIME, STALL_TIME};

/// Time after the server's data in which the caller's data may be a mere acknowledgement.
const REACTION_TIME: Duration = Duration::from_millis(50);
/// Age up to which a connection may be in a handshake, which says nothing about later data.
const SETUP_TIME: Duration = Duration::from_millis(500);
/// Amount of unanswered data that is an upload in progress, in bytes.
const UPLOAD_BYTES: u64 = 64 << 10;
/// Number of consecutive prompt responses from which a connection's data should be answered.
const MIN_STREAK: u32 = 3;
/// The same number, once the caller has sent repeatedly before a response.
const MIN_STREAK_IN_DOUBT: u32 = 20;
/// Wait after which a caller that closes is more likely trimming its pool than giving up.
const MAX_ABANDONED_WAIT: Duration = Duration::from_secs(120);

/// The data of one connection, from its first response on.
#[derive(Clone, Copy, Debug)]
pub struct Dialogue {
    opened_at: Duration,
    received_at: Option<Duration>,
    wait: Option<Wait>,
    streak: u32,
    /// `true` if the caller has sent data at once after the server's last data.
    has_reacted: bool,
    /// `true` if the caller has had the last word before a pause.
    acknowledges: bool,
    is_in_doubt: bool,
    is_subscription: bool,
}

/// Data of the caller that awaits a response.
#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Duration,
    sent_at: Duration,
    bytes: u64,
}

impl Wait {
    fn is_repeated(&self) -> bool {
        self.sent_at.saturating_sub(self.since) >= MIN_WAIT
    }
}

impl Dialogue {
    pub const fn new(now: Duration) -> Self {
        Self {
            opened_at: now,
            received_at: None,
            wait: None,
            streak: 0,
            has_reacted: false,
            acknowledges: false,
            is_in_doubt: false,
            is_subscription: false,
        }
    }

    /// Notes data from the caller.
    pub fn sent(&mut self, bytes: u64, now: Duration) {
        let Some(received_at) = self.received_at else { return };
        let new = Wait { since: now, sent_at: now, bytes: 0 };
        if let Some(wait) = &mut self.wait {
            wait.sent_at = now;
            wait.bytes = wait.bytes.saturating_add(bytes);
            if wait.bytes > UPLOAD_BYTES {
                *wait = new;
            }
        } else if now.saturating_sub(received_at) < REACTION_TIME {
            self.has_reacted = true;
        } else {
            self.acknowledges |= self.has_reacted;
            self.wait = Some(new);
        }
    }

    /// Notes data from the server. Returns the time that the caller waited, if it is a response.
    pub fn received(&mut self, now: Duration) -> Option<Duration> {
        let previous = self.received_at.replace(now)?;
        let has_reacted = std::mem::take(&mut self.has_reacted);
        let since = match self.wait.take() {
            Some(wait) if wait.is_repeated() => {
                // This is either a repair, or one-way data followed by a heartbeat. The flow
                // learns the whole wait, so that its other connections expect as much.
                self.streak = 0;
                self.is_in_doubt = true;
                return Some(now.saturating_sub(wait.since)).filter(|it| *it >= PROMPT_TIME);
            }
            Some(wait) => wait.since,
            None if has_reacted => previous,
            None => {
                self.is_subscription |= now.saturating_sub(previous) >= PROMPT_TIME;
                return None;
            }
        };
        let waited = now.saturating_sub(since);
        if self.is_subscription || now.saturating_sub(self.opened_at) < SETUP_TIME {
            return None;
        }
        self.streak = if waited < PROMPT_TIME { self.streak.saturating_add(1) } else { 0 };
        Some(waited)
    }

    /// Returns the time at which the caller sent the first data that is still unanswered.
    pub fn waiting_since(&self) -> Option<Duration> {
        self.wait.filter(|_| !self.is_subscription).map(|wait| wait.since)
    }

    /// Returns `true` if the caller has sent data that this connection, or else its flow, would
    /// normally answer.
    pub fn expects_response(&self, baseline: &Baseline) -> bool {
        let Some(wait) = self.wait.filter(|_| !self.is_subscription) else { return false };
        let is_known = if self.is_in_doubt {
            self.streak >= MIN_STREAK_IN_DOUBT
        } else {
            self.streak >= MIN_STREAK || baseline.is_prompt()
        };
        is_known && (wait.is_repeated() || !self.acknowledges)
    }

    /// Returns `true` if the open connection is stalled. `baseline` holds the waits that
    /// [`Self::received`] has returned for the connections of the flow.
    pub fn is_stalled(&self, baseline: &Baseline, now: Duration) -> bool {
        let Some(wait) = self.wait.filter(|_| self.expects_response(baseline)) else {
            return false;
        };
        // A caller that keeps asking is not in a long query, even if other connections work.
        let keeps_asking = wait.is_repeated()
            && self.streak >= MIN_STREAK
            && now.saturating_sub(wait.sent_at) < 3 * STALL_TIME
            && now.saturating_sub(wait.since) >= STALL_TIME;
        keeps_asking || baseline.is_overdue(wait.since, now)
    }

    /// Returns `true` if a caller that closes the connection now has given up.
    pub fn is_abandoned(&self, baseline: &Baseline, now: Duration) -> bool {
        let waited = self.wait.map_or(Duration::ZERO, |wait| now.saturating_sub(wait.since));
        self.expects_response(baseline)
            && waited >= MIN_WAIT
            && (self.streak >= MIN_STREAK || waited > baseline.longest(now))
            && (waited < MAX_ABANDONED_WAIT || self.is_stalled(baseline, now))
    }
}
