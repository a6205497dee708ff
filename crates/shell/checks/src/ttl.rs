//! TTL checks. A client reports the status of such a check, and the check becomes critical if no
//! report arrives within the TTL.

use std::time::Duration;

use tokio::time::Instant;

use crate::Outcome;

/// Deadline and last output of a TTL check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TtlClock {
    ttl: Duration,
    deadline: Option<Instant>,
    last_output: String,
}

impl TtlClock {
    /// Starts the TTL at `now`.
    pub fn new(ttl: Duration, now: Instant) -> Self {
        Self { ttl, deadline: deadline(ttl, now), last_output: String::new() }
    }

    /// Restarts the TTL after an update at `now`.
    pub fn renew(&mut self, now: Instant, output: &str) {
        self.deadline = deadline(self.ttl, now);
        output.clone_into(&mut self.last_output);
    }

    pub const fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns the expiry time, or `None` if the check has expired or the time is not
    /// representable.
    pub const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Returns a critical outcome if the TTL has expired at `now`. Later calls return `None` until
    /// the TTL is renewed and expires again.
    pub fn expire(&mut self, now: Instant) -> Option<Outcome> {
        self.deadline.filter(|deadline| *deadline <= now)?;
        self.deadline = None;
        Some(Outcome::critical(match self.last_output.as_str() {
            "" => "TTL expired".to_owned(),
            last => format!("TTL expired (last output before timeout follows): {last}"),
        }))
    }
}

fn deadline(ttl: Duration, now: Instant) -> Option<Instant> {
    now.checked_add(ttl)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expires_once_at_deadline() {
        let start = Instant::now();
        let mut clock = TtlClock::new(Duration::from_secs(10), start);
        assert_eq!(clock.expire(start + Duration::from_millis(9_999)), None);
        let expired = Some(Outcome::critical("TTL expired"));
        assert_eq!(clock.expire(start + Duration::from_secs(10)), expired);
        assert_eq!(clock.expire(start + Duration::from_secs(20)), None);
    }

    #[test]
    fn update_restarts_ttl() {
        let start = Instant::now();
        let mut clock = TtlClock::new(Duration::from_secs(10), start);
        clock.expire(start + Duration::from_secs(10));
        clock.renew(start + Duration::from_secs(15), "all well");
        assert_eq!(clock.expire(start + Duration::from_secs(24)), None);
        let text = "TTL expired (last output before timeout follows): all well";
        assert_eq!(clock.expire(start + Duration::from_secs(25)), Some(Outcome::critical(text)));
    }

    #[test]
    fn maximum_ttl_never_expires() {
        let start = Instant::now();
        let mut clock = TtlClock::new(Duration::MAX, start);
        assert_eq!((clock.deadline(), clock.expire(start)), (None, None));
    }
}
