//! Requests and replies that share the replication stream, and so its authentication.
//!
//! The bodies are opaque here. This module bounds their size, rate and number, and never ends the
//! stream because of one.

use std::collections::{BTreeSet, VecDeque};

use wire::peerstream::replication_message::{Inquiry, InquiryReply, Payload};

/// Maximum size of an inquiry's body, in bytes.
const MAX_INQUIRY_BYTES: usize = 4 << 10;
/// Maximum size of a reply's body, in bytes.
const MAX_REPLY_BYTES: usize = 64 << 10;
/// Maximum number of inquiries that await a reply, in each direction.
pub const MAX_OPEN_INQUIRIES: usize = 16;
/// Maximum number of unsent frames. A peer that does not read gets no more replies.
const MAX_UNSENT: usize = 32;
/// Time in which the rate limiter admits one more inquiry, in milliseconds.
const INTERVAL_MS: u64 = 100;
const MAX_BURST: u64 = 20;

/// The reason why an inquiry has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InquiryError {
    Unsupported,
    RateLimited,
    TooLarge,
}

/// Output of [`super::Link::poll_inquiry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InquiryEffect {
    /// The peer sent an inquiry. The caller must follow with [`super::Event::Reply`].
    Received { number: u64, body: Vec<u8> },
    /// An [`super::Event::Inquire`] has ended. The body is untrusted.
    Finished { number: u64, result: Result<Vec<u8>, InquiryError> },
}

#[derive(Debug, Default)]
pub(super) struct Inquiries {
    pub(super) is_supported: bool,
    awaited: BTreeSet<u64>,
    /// Number of the peer's inquiries to which the caller has yet to reply.
    open: usize,
    /// Time at which the rate limiter again admits a full burst.
    refilled_at: u64,
    unsent: VecDeque<Payload>,
    effects: VecDeque<InquiryEffect>,
}

impl Inquiries {
    pub(super) fn inquire(&mut self, number: u64, body: Vec<u8>) {
        let error = if !self.is_supported {
            InquiryError::Unsupported
        } else if body.len() > MAX_INQUIRY_BYTES {
            InquiryError::TooLarge
        } else if self.unsent.len() >= MAX_UNSENT {
            InquiryError::RateLimited
        } else {
            // The oldest gives way, so that replies that never come do not block new inquiries.
            if self.awaited.len() >= MAX_OPEN_INQUIRIES
                && let Some(oldest) = self.awaited.pop_first()
            {
                self.finish(oldest, Err(InquiryError::RateLimited));
            }
            self.awaited.insert(number);
            return self.unsent.push_back(Payload::Inquiry(Inquiry { number, body }));
        };
        self.finish(number, Err(error));
    }

    pub(super) fn on_inquiry(&mut self, Inquiry { number, body }: Inquiry, now: u64) {
        let refilled_at = self.refilled_at.max(now).saturating_add(INTERVAL_MS);
        if self.open >= MAX_OPEN_INQUIRIES || refilled_at - now > MAX_BURST * INTERVAL_MS {
            return self.send(InquiryReply { number, body: Vec::new(), rate_limited: true });
        }
        self.refilled_at = refilled_at;
        if body.len() > MAX_INQUIRY_BYTES {
            return self.send(InquiryReply { number, body: Vec::new(), rate_limited: false });
        }
        self.open += 1;
        self.effects.push_back(InquiryEffect::Received { number, body });
    }

    pub(super) fn reply(&mut self, number: u64, body: Vec<u8>) {
        self.open = self.open.saturating_sub(1);
        self.send(InquiryReply { number, body, rate_limited: false });
    }

    pub(super) fn on_reply(&mut self, InquiryReply { number, body, rate_limited }: InquiryReply) {
        if !self.awaited.remove(&number) {
            return;
        }
        let result = match (rate_limited, body.len() > MAX_REPLY_BYTES) {
            (true, _) => Err(InquiryError::RateLimited),
            (false, true) => Err(InquiryError::TooLarge),
            (false, false) => Ok(body),
        };
        self.finish(number, result);
    }

    pub(super) fn poll_effect(&mut self) -> Option<InquiryEffect> {
        self.effects.pop_front()
    }

    pub(super) fn poll_transmit(&mut self) -> Option<Payload> {
        self.unsent.pop_front()
    }

    fn send(&mut self, reply: InquiryReply) {
        if self.unsent.len() < MAX_UNSENT {
            self.unsent.push_back(Payload::InquiryReply(reply));
        }
    }

    fn finish(&mut self, number: u64, result: Result<Vec<u8>, InquiryError>) {
        self.effects.push_back(InquiryEffect::Finished { number, result });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends `count` inquiries at `now`, replies to those admitted, and returns their number.
    fn admitted(inquiries: &mut Inquiries, count: u64, now: u64) -> usize {
        let mut admitted = 0;
        for number in 0..count {
            inquiries.on_inquiry(Inquiry { number, body: vec![1] }, now);
            if inquiries.poll_effect().is_some() {
                inquiries.reply(number, Vec::new());
                admitted += 1;
            }
        }
        admitted
    }

    #[test]
    fn limits_rate_and_unsent_replies() {
        let mut inquiries = Inquiries::default();
        assert_eq!(admitted(&mut inquiries, 1_000, 5_000), 20);
        assert_eq!(admitted(&mut inquiries, 1_000, 6_000), 10);
        assert_eq!(inquiries.unsent.len(), MAX_UNSENT);
    }

    #[test]
    fn limits_open_inquiries() {
        let mut inquiries = Inquiries::default();
        for number in 0..100 {
            inquiries.on_inquiry(Inquiry { number, body: Vec::new() }, number * 1_000);
        }
        assert_eq!(inquiries.effects.len(), MAX_OPEN_INQUIRIES);
    }

    #[test]
    fn sends_nothing_to_peer_without_support() {
        let mut inquiries = Inquiries::default();
        inquiries.inquire(1, Vec::new());
        let result = Err(InquiryError::Unsupported);
        assert_eq!(inquiries.poll_effect(), Some(InquiryEffect::Finished { number: 1, result }));
        assert_eq!(inquiries.poll_transmit(), None);
    }

    #[test]
    fn accepts_one_bounded_reply_per_inquiry() {
        let mut inquiries = Inquiries { is_supported: true, ..Inquiries::default() };
        inquiries.inquire(1, Vec::new());
        for number in [2, 1, 1] {
            let body = vec![0; MAX_REPLY_BYTES + 1];
            inquiries.on_reply(InquiryReply { number, body, rate_limited: false });
        }
        let result = Err(InquiryError::TooLarge);
        assert_eq!(inquiries.effects, [InquiryEffect::Finished { number: 1, result }]);
    }
}
