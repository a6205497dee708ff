//! Remembers the senders of gossip that this member could not decrypt. They cannot become members,
//! so no query reveals that their key differs.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use gossip::codec::DecodeError;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time for which a sender is listed: three attempts of `retry_join` at its default interval.
const RETENTION: Duration = Duration::from_secs(90);
const MAX_SENDERS: usize = 16;

/// The time of the last failure for each sender.
#[derive(Debug, Default)]
pub(crate) struct UndecryptableSenders(Mutex<BTreeMap<IpAddr, Instant>>);

impl UndecryptableSenders {
    /// Records the sender if `error` means that the keys differ.
    pub(crate) fn record(&self, sender: IpAddr, error: DecodeError, now: Instant) {
        use DecodeError::{Encrypted, NotEncrypted, WrongKey};
        if !matches!(error, WrongKey | Encrypted | NotEncrypted) {
            return;
        }
        let mut senders = self.0.lock();
        let sender = sender.to_canonical();
        senders.retain(|_, last| now < *last + RETENTION);
        if senders.len() < MAX_SENDERS || senders.contains_key(&sender) {
            senders.insert(sender, now);
        }
    }

    pub(crate) fn recent(&self, now: Instant) -> Vec<IpAddr> {
        let senders = self.0.lock();
        senders.iter().filter(|(_, last)| now < **last + RETENTION).map(|(ip, _)| *ip).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_a_bounded_number_of_recent_key_failures() {
        let senders = UndecryptableSenders::default();
        let start = Instant::now();
        let ip = |last: u8| IpAddr::from([192, 0, 2, last]);
        senders.record(ip(1), DecodeError::Malformed, start);
        assert!(senders.recent(start).is_empty());
        (0..100).for_each(|last| senders.record(ip(last), DecodeError::WrongKey, start));
        assert_eq!(senders.recent(start).len(), MAX_SENDERS);
        let later = start + RETENTION;
        assert!(senders.recent(later).is_empty());
        senders.record(ip(200), DecodeError::NotEncrypted, later);
        assert_eq!(senders.recent(later), [ip(200)]);
    }
}
