//! Tunnels over a model of a link, in virtual time.

use std::{collections::VecDeque, time::Duration};

use super::*;

/// The queue that downloads through ordinary gateways keep in a router, in seconds.
const ROUTER_QUEUE: f64 = 0.1;

/// A bottleneck behind a proxy that buffers without limit. Times are in seconds.
#[derive(Clone, Copy, Debug)]
struct Link {
    /// In bytes per second.
    rate: f64,
    round_trip: f64,
    /// The share of packets that arrive a round trip late, and hold up those after them.
    loss: f64,
}

fn link(megabits: u32, millis: u32) -> Link {
    Link { rate: f64::from(megabits) * 125e3, round_trip: f64::from(millis) / 1e3, loss: 0.0 }
}

#[derive(Default)]
struct Tunnel {
    window: SendWindow,
    /// The time at which each write leaves the bottleneck, its length, and the ping after it.
    writes: VecDeque<(f64, usize, Option<u64>)>,
    /// The same, with the time at which the acknowledgement returns.
    acks: VecDeque<(f64, usize, Option<u64>)>,
    direction: usize,
    in_flight: usize,
    call_started_at: Option<f64>,
}

#[derive(Default)]
struct Network {
    tunnels: Vec<Tunnel>,
    /// The sum of the windows of one tunnel's downloads.
    stream_windows: usize,
    millis: u64,
    /// For each direction.
    busy_until: [f64; 2],
    random: u64,
}

#[derive(Debug)]
struct Outcome {
    rate: f64,
    /// Round trips of small calls.
    median: f64,
    max: f64,
}

impl Network {
    fn new(link: Link, downloads: usize) -> Self {
        Self::with_tunnels(link, downloads, &[0, 0][..downloads.min(2)])
    }

    fn with_tunnels(link: Link, downloads: usize, directions: &[usize]) -> Self {
        let mut network = Self { millis: (link.round_trip * 1e3) as u64, ..Self::default() };
        for &direction in directions {
            let mut tunnel = Tunnel { direction, ..Tunnel::default() };
            let id = tunnel.window.start_ping(Duration::ZERO);
            tunnel.window.acknowledge(id, network.now());
            network.tunnels.push(tunnel);
        }
        network.stream_windows = downloads.div_ceil(directions.len()) * (3 << 20);
        network
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.millis)
    }

    /// Sends what the window admits, and returns the time of its acknowledgement.
    fn send(&mut self, link: Link, index: usize, backlog: usize, is_first: bool) -> Option<f64> {
        let now = self.now();
        let tunnel = &mut self.tunnels[index];
        let length = Some(tunnel.window.admit(backlog, is_first)).filter(|it| *it > 0)?;
        tunnel.window.record_written(length);
        tunnel.window.release(length);
        tunnel.in_flight += length;
        let reverse_queue = (self.busy_until[1 - tunnel.direction] - now.as_secs_f64()).max(0.0);
        let busy_until = &mut self.busy_until[tunnel.direction];
        *busy_until = busy_until.max(now.as_secs_f64()) + length as f64 / link.rate;
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let intact = (1.0 - link.loss).powf(length as f64 / 1_448.0);
        let trips = if self.random as f64 / u64::MAX as f64 > intact { 1.0 } else { 0.0 };
        let previous = tunnel.writes.back().map_or(0.0, |it| it.0);
        let at = (*busy_until + trips * link.round_trip).max(previous);
        let ping = tunnel.window.needs_ping().then(|| tunnel.window.start_ping(now));
        tunnel.writes.push_back((at, length, ping));
        Some(at + reverse_queue + link.round_trip)
    }

    fn run(&mut self, link: Link, seconds: u64) -> Outcome {
        let mut bytes = 0;
        let mut calls = Vec::new();
        for step in 0..seconds * 1_000 {
            self.millis += 1;
            let now = self.now();
            for index in 0..self.tunnels.len() {
                let tunnel = &mut self.tunnels[index];
                while tunnel.writes.front().is_some_and(|it| it.0 <= now.as_secs_f64()) {
                    let (at, length, ping) = tunnel.writes.pop_front().unwrap();
                    let at = at.max(self.busy_until[1 - tunnel.direction]) + link.round_trip;
                    tunnel.acks.push_back((at, length, ping));
                }
                while tunnel.acks.front().is_some_and(|it| it.0 <= now.as_secs_f64()) {
                    let (_, length, ping) = tunnel.acks.pop_front().unwrap();
                    tunnel.in_flight -= length;
                    bytes += length;
                    assert!(ping.is_none_or(|id| tunnel.window.acknowledge(id, now)));
                }
                if step.is_multiple_of(250) && tunnel.call_started_at.is_none() {
                    tunnel.call_started_at = Some(now.as_secs_f64());
                }
                if let Some(started_at) = tunnel.call_started_at
                    && let Some(at) = self.send(link, index, 300, false)
                {
                    calls.push(at - started_at);
                    self.tunnels[index].call_started_at = None;
                }
                while self.tunnels[index].in_flight < self.stream_windows
                    && self.send(link, index, 64 << 10, true).is_some()
                {}
            }
        }
        calls.sort_by(f64::total_cmp);
        let rate = bytes as f64 / seconds as f64;
        Outcome { rate, median: calls[calls.len() / 2], max: calls[calls.len() - 1] }
    }
}

fn assert_shared_well(link: Link, outcome: &Outcome) {
    let ordinary = link.round_trip + ROUTER_QUEUE.max(link.round_trip / 2.0);
    assert!(outcome.rate >= 0.9 * link.rate, "{link:?}: {outcome:?}");
    assert!(outcome.median <= 1.5 * ordinary, "{link:?}: {outcome:?}");
    assert!(outcome.max <= 2.5 * ordinary, "{link:?}: {outcome:?}");
}

#[test]
fn small_calls_stay_fast_beside_downloads_that_fill_the_link() {
    for link in [link(2, 1), link(5, 1), link(20, 1), link(2, 40), link(5, 40), link(20, 300)] {
        for downloads in [1, 2, 4, 8, 40] {
            let mut network = Network::new(link, downloads);
            let start = network.run(link, 10);
            assert!(start.max < 2.0, "{link:?}: {start:?}");
            assert_shared_well(link, &network.run(link, 90));
        }
    }
}

#[test]
fn queues_stay_short_with_many_tunnels_and_with_data_in_both_directions() {
    // With both directions full, acknowledgements wait behind data, and each gets about 0.7.
    for (directions, share) in [(&[0; 6][..], 0.9), (&[0, 1], 1.3), (&[0, 1, 0, 1], 1.3)] {
        for link in [link(5, 1), link(2, 40), link(50, 40), link(20, 300)] {
            let mut network = Network::with_tunnels(link, 12, directions);
            // An unequal start keeps the tunnels from pausing in step.
            let later = network.tunnels.split_off(1);
            network.run(link, 11);
            network.tunnels.extend(later);
            network.run(link, 200);
            let outcome = network.run(link, 100);
            assert!(outcome.rate >= share * link.rate, "{link:?}: {outcome:?}");
            assert!(outcome.median <= 2.0 * link.round_trip + 0.3, "{link:?}: {outcome:?}");
        }
    }
}

#[test]
fn loss_on_a_long_link_does_not_close_the_window() {
    for megabits in [2, 5, 20] {
        let link = Link { loss: 0.02, ..link(megabits, 700) };
        let mut network = Network::new(link, 4);
        network.run(link, 20);
        let outcome = network.run(link, 200);
        assert!(outcome.rate >= 0.8 * link.rate, "{link:?}: {outcome:?}");
        assert!(outcome.median <= 3.0 * link.round_trip, "{link:?}: {outcome:?}");
    }
}

#[test]
fn one_stream_on_a_fast_link_is_limited_only_by_its_own_window() {
    let link = link(4_000, 50);
    let limit = f64::from(3 << 20) / link.round_trip;
    let mut network = Network::new(link, 1);
    assert!(network.run(link, 3).rate >= 0.9 * limit);
    assert!(network.run(link, 20).rate >= 0.97 * limit);
}

#[test]
fn window_follows_changes_of_rate_and_delay() {
    let mut network = Network::new(link(100, 10), 4);
    for link in [link(100, 10), link(5, 10), link(50, 10), link(50, 150), link(5, 10)] {
        network.run(link, 60);
        assert_shared_well(link, &network.run(link, 30));
    }
}

#[test]
fn small_writes_skip_the_queue_only_up_to_a_limit() {
    let mut window = SendWindow::default();
    assert_eq!(window.admit(5_000, false), 0);
    assert_eq!((0..1_000).map(|_| window.admit(1_024, false)).sum::<usize>(), 256 << 10);
    assert!(!window.acknowledge(0, Duration::ZERO) && !window.is_open());
    window.release(256 << 10);
    assert!(window.is_open());
}

#[test]
fn link_is_full_only_while_bulk_data_meets_a_queue() {
    for (link, is_full) in [(link(5, 1), true), (link(20, 300), true), (link(4_000, 50), false)] {
        let mut network = Network::new(link, 1);
        let mut meter = LoadMeter::default();
        let mut total = 0;
        for (has_data, expected) in [(true, false), (true, is_full), (false, false)] {
            network.stream_windows *= usize::from(has_data);
            let seconds = if has_data { 10 } else { 60 };
            total += network.run(link, seconds).rate as u64 * seconds;
            let rates = meter.sample(&network.tunnels[0].window, [total, 99], network.now());
            assert_eq!((rates.sent > 0, rates.received), (expected, 0), "{link:?}");
        }
    }
}
