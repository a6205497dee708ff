//! The properties of a link, and the queue that applies them to the packets of one direction.

use std::collections::VecDeque;
use std::time::Duration;

use crate::random::Random;

/// Backlog beyond which packets are dropped, as by a router.
const MAX_BACKLOG: Duration = Duration::from_millis(100);

/// A link. The rate and the loss apply to each direction.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    pub megabits_per_second: u32,
    pub round_trip: Duration,
    pub loss_percent: u64,
}

impl Shape {
    pub const SLOW: Self = Self::new(2, Duration::from_millis(40));
    pub const DISTANT: Self = Self::new(20, Duration::from_millis(300));
    pub const LOSSY: Self = Self { loss_percent: 2, ..Self::new(20, Duration::from_millis(700)) };

    pub const fn new(megabits_per_second: u32, round_trip: Duration) -> Self {
        Self { megabits_per_second, round_trip, loss_percent: 0 }
    }
}

/// The packets in flight. Times count from the creation of the link.
#[derive(Debug)]
pub(super) struct Queue {
    shape: Shape,
    random: Random,
    /// Time at which the last packet will have been transmitted.
    busy_until: Duration,
    arrivals: VecDeque<(Duration, Vec<u8>)>,
}

impl Queue {
    pub(super) fn new(shape: Shape, seed: u64) -> Self {
        let random = Random::seeded(seed);
        Self { shape, random, busy_until: Duration::ZERO, arrivals: VecDeque::new() }
    }

    pub(super) fn push(&mut self, packet: Vec<u8>, now: Duration) {
        if self.busy_until >= now + MAX_BACKLOG {
            return;
        }
        let bits = 8 * packet.len() as u64;
        let transmission = Duration::from_micros(bits) / self.shape.megabits_per_second;
        self.busy_until = self.busy_until.max(now) + transmission;
        if self.random.below(100) >= self.shape.loss_percent {
            self.arrivals.push_back((self.busy_until + self.shape.round_trip / 2, packet));
        }
    }

    pub(super) fn next_arrival(&self) -> Option<Duration> {
        self.arrivals.front().map(|(time, _)| *time)
    }

    pub(super) fn pop(&mut self, now: Duration) -> Option<Vec<u8>> {
        if self.next_arrival()? > now {
            return None;
        }
        self.arrivals.pop_front().map(|(_, packet)| packet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_arrives_in_order_at_the_rate_and_loses_its_tail() {
        let mut queue = Queue::new(Shape::SLOW, 1);
        // The idle time before the second burst earns no credit.
        for start in [0, 5_000] {
            (0..50).for_each(|it| queue.push(vec![it; 1_000], Duration::from_millis(start)));
            for number in 0..25 {
                let due = start + 24 + 4 * u64::from(number);
                assert_eq!(queue.pop(Duration::from_millis(due - 1)), None);
                assert_eq!(queue.pop(Duration::from_millis(due)), Some(vec![number; 1_000]));
            }
            assert_eq!(queue.next_arrival(), None);
        }
    }

    #[test]
    fn loses_the_given_share_of_packets() {
        let mut queue = Queue::new(Shape::LOSSY, 1);
        (0..10_000).for_each(|it| queue.push(vec![0], Duration::from_millis(it)));
        assert!((9_750..9_850).contains(&queue.arrivals.len()), "{}", queue.arrivals.len());
    }
}
