//! A queue of messages that are each sent a limited number of times.

use std::{cmp::Reverse, collections::BTreeMap};

use model::Str;

/// Bytes that a compound message spends on the length of each part.
pub(crate) const PART_OVERHEAD: usize = 2;

/// Sending order: fewest transmissions, then longest, then newest.
type Rank = (u32, Reverse<usize>, Reverse<u64>);

#[derive(Debug)]
struct Broadcast {
    subject: Option<Str>,
    message: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct Broadcasts {
    queue: BTreeMap<Rank, Broadcast>,
    by_subject: BTreeMap<Str, Rank>,
    pushed: u64,
    capacity: usize,
}

impl Broadcasts {
    pub(crate) const fn new(capacity: usize) -> Self {
        Self { queue: BTreeMap::new(), by_subject: BTreeMap::new(), pushed: 0, capacity }
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn has_subject(&self, subject: &str) -> bool {
        self.by_subject.contains_key(subject)
    }

    /// Queues a message, which replaces an older one about the same subject. A full queue drops the
    /// message that was sent most often.
    pub(crate) fn push(&mut self, subject: Option<Str>, message: Vec<u8>) {
        let replaced = subject.as_ref().and_then(|subject| self.by_subject.get(subject));
        let is_full = self.queue.len() >= self.capacity;
        let dropped = replaced.or_else(|| self.queue.keys().next_back().filter(|_| is_full));
        if let Some(rank) = dropped.copied() {
            self.remove(rank);
        }
        self.pushed += 1;
        let rank = (0, Reverse(message.len()), Reverse(self.pushed));
        self.insert(rank, Broadcast { subject, message });
    }

    /// Appends the messages that fit into `free` bytes to `parts`, and reduces `free`. A message
    /// leaves the queue after `limit` transmissions.
    pub(crate) fn fill(&mut self, parts: &mut Vec<Vec<u8>>, free: &mut usize, limit: u32) {
        // Take the longest message that fits among those with the fewest transmissions. If none of
        // them fits, the lookup lands on the next higher count, and the search continues there.
        let mut sent = Vec::new();
        let mut transmissions = 0;
        while let Some(max_len) = free.checked_sub(PART_OVERHEAD) {
            let start = (transmissions, Reverse(max_len), Reverse(u64::MAX));
            let Some((&rank, _)) = self.queue.range(start..).next() else { break };
            if rank.0 > transmissions {
                transmissions = rank.0;
            } else if let Some(broadcast) = self.remove(rank) {
                *free = max_len - broadcast.message.len();
                parts.push(broadcast.message.clone());
                sent.push(((transmissions + 1, rank.1, rank.2), broadcast));
            }
        }

        // Requeue only now, so that no message appears twice in one packet.
        for (rank, broadcast) in sent.into_iter().filter(|(rank, _)| rank.0 < limit) {
            self.insert(rank, broadcast);
        }
    }

    fn insert(&mut self, rank: Rank, broadcast: Broadcast) {
        self.by_subject.extend(broadcast.subject.clone().map(|subject| (subject, rank)));
        self.queue.insert(rank, broadcast);
    }

    fn remove(&mut self, rank: Rank) -> Option<Broadcast> {
        let broadcast = self.queue.remove(&rank)?;
        if let Some(subject) = &broadcast.subject {
            self.by_subject.remove(subject);
        }
        Some(broadcast)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(queue: &mut Broadcasts, mut free: usize) -> Vec<String> {
        let mut parts = Vec::new();
        queue.fill(&mut parts, &mut free, 2);
        parts.into_iter().map(|part| String::from_utf8(part).unwrap()).collect()
    }

    #[test]
    fn sends_least_transmitted_messages_that_fit_until_the_limit() {
        let mut queue = Broadcasts::new(8);
        for message in ["old", "new", "too long to fit"] {
            queue.push(None, message.into());
        }
        assert_eq!(take(&mut queue, 9), ["new"]);
        assert_eq!(take(&mut queue, 10), ["old", "new"]);
        assert_eq!(take(&mut queue, 10), ["old"]);
        assert_eq!(queue.len(), 1);
    }

    #[test]
    fn replaces_older_news_and_drops_the_most_transmitted_when_full() {
        let mut queue = Broadcasts::new(2);
        queue.push(Some("a".into()), "suspect".into());
        queue.push(Some("a".into()), "alive".into());
        assert_eq!(take(&mut queue, 99), ["alive"]);
        queue.push(None, "x".into());
        queue.push(None, "y".into());
        assert!(!queue.has_subject("a"));
        assert_eq!(take(&mut queue, 99), ["y", "x"]);
    }
}
