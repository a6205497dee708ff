//! A simulated network: one event loop on virtual time that runs real pools and the real codec.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use gossip::{
    Admission, Config, Dial, Output, Pool,
    codec::{Cipher, Envelope, MAX_PACKET_LEN, NONCE_LEN, StreamMessage, TAG_LEN},
};
use model::shuffle::SplitMix64;

/// Adds the overhead of encryption without encrypting.
#[derive(Debug)]
pub(crate) struct Padding;

impl Cipher for Padding {
    fn seal(&self, plain: Vec<u8>, _: &[u8]) -> Option<Vec<u8>> {
        Some([&[0; NONCE_LEN + TAG_LEN][..], &plain].concat())
    }

    fn open(&self, sealed: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        sealed.get(NONCE_LEN + TAG_LEN..).map(<[u8]>::to_vec)
    }
}

static ENVELOPE: Envelope<Padding> = Envelope::new(Some(Padding));

/// Returns the settings of a client agent with Consul's tags, on the host with this number.
pub(crate) fn config(name: &str, id: u64, host: usize) -> Config {
    let hash = u128::from(id + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let id = format!("{hash:036x}");
    let tags = [
        ("role", "node"),
        ("dc", "dc1"),
        ("segment", ""),
        ("id", &id),
        ("vsn", "2"),
        ("vsn_min", "2"),
        ("vsn_max", "3"),
        ("build", "1.22.0:0123abcd"),
        ("impl", "proconsul"),
    ];
    let address = (Ipv4Addr::from_bits(0x0a00_0000 + host as u32), 8_301).into();
    Config::new(name.into(), address, tags.map(|(name, value)| (name.into(), value.into())).into())
}

pub(crate) struct Host {
    pub(crate) pool: Pool,
    pub(crate) is_running: bool,
    pub(crate) paused_until: Duration,
    /// Hosts in different partitions cannot reach each other.
    pub(crate) partition: u8,
    /// Outputs other than packets, connections and counters, with their times.
    pub(crate) log: Vec<(Duration, Output)>,
    pub(crate) errors: Vec<String>,
    scheduled: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) packets: u64,
    pub(crate) udp_bytes: u64,
    pub(crate) tcp_bytes: u64,
}

enum Event {
    Tick,
    Packet(SocketAddr, Vec<u8>),
    Request(usize, Vec<u8>),
    Response(Vec<u8>),
}

pub(crate) struct Network {
    pub(crate) now: Duration,
    pub(crate) hosts: Vec<Host>,
    pub(crate) loss_percent: usize,
    /// Pairs of hosts between which nothing passes, and hosts that receive no packets.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    pub(crate) udp_blocked: BTreeSet<usize>,
    /// One-way delay between two hosts, to which up to 0.1 ms is added at random.
    pub(crate) latency: fn(usize, usize) -> Duration,
    pub(crate) traffic: Traffic,
    /// All packets with their sender and destination, if set.
    pub(crate) capture: Option<Vec<(usize, SocketAddr, Vec<u8>)>>,
    by_address: BTreeMap<SocketAddr, usize>,
    /// Ordered by time, then with ticks last, as the driver reads packets first.
    queue: BTreeMap<(Duration, bool, u64), (usize, Event)>,
    pushed: u64,
    random: SplitMix64,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Duration::ZERO,
            hosts: Vec::new(),
            loss_percent: 0,
            cut: BTreeSet::new(),
            udp_blocked: BTreeSet::new(),
            latency: |_, _| Duration::from_micros(500),
            traffic: Traffic::default(),
            capture: None,
            by_address: BTreeMap::new(),
            queue: BTreeMap::new(),
            pushed: 0,
            random: SplitMix64::new(seed),
        }
    }

    /// Starts a member, which replaces any other at its address.
    pub(crate) fn start(&mut self, config: Config) -> usize {
        let index = self.hosts.len();
        if let Some(old) = self.by_address.insert(config.address, index) {
            self.hosts[old].is_running = false;
        }
        let seed = self.random.next_below(usize::MAX) as u64;
        self.hosts.push(Host {
            pool: Pool::new(config, seed, self.now).expect("valid settings"),
            is_running: true,
            paused_until: Duration::ZERO,
            partition: 0,
            log: Vec::new(),
            errors: Vec::new(),
            scheduled: None,
        });
        index
    }

    pub(crate) fn call<T>(
        &mut self,
        host: usize,
        call: impl FnOnce(&mut Pool, Duration) -> T,
    ) -> T {
        let result = call(&mut self.hosts[host].pool, self.now);
        while let Some(output) = self.hosts[host].pool.poll_output() {
            match output {
                Output::Send { to, payload } => self.send(host, to, payload),
                Output::Dial(dial) => self.dial(host, dial),
                Output::Count(_) => {}
                other => self.hosts[host].log.push((self.now, other)),
            }
        }
        let Host { pool, scheduled, .. } = &mut self.hosts[host];
        let deadline = pool.next_deadline().map(|deadline| deadline.max(self.now));
        if let Some(deadline) = deadline.filter(|due| scheduled.is_none_or(|at| *due < at)) {
            *scheduled = Some(deadline);
            self.push(deadline, host, Event::Tick);
        }
        result
    }

    pub(crate) fn join(&mut self, host: usize, target: usize) {
        let to = self.hosts[target].pool.config().address;
        self.dial(host, Dial::PushPull { to, join: true });
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            let ((time, ..), (host, event)) = next.remove_entry();
            self.now = time;
            if self.hosts[host].paused_until > time {
                self.push(self.hosts[host].paused_until, host, event);
            } else if self.hosts[host].is_running {
                self.deliver(host, event);
            }
        }
        self.now = end;
    }

    pub(crate) fn send(&mut self, from: usize, to: SocketAddr, payload: Vec<u8>) {
        if let Some(capture) = &mut self.capture {
            capture.push((from, to, payload.clone()));
        }
        let packet = ENVELOPE.seal_packet(payload).expect("padding succeeds");
        assert!(packet.len() <= MAX_PACKET_LEN);
        self.traffic.packets += 1;
        self.traffic.udp_bytes += packet.len() as u64;
        let is_lost = self.random.next_below(100) < self.loss_percent;
        if let Some(to) =
            self.route(from, to).filter(|to| !is_lost && !self.udp_blocked.contains(to))
        {
            let source = self.hosts[from].pool.config().address;
            self.transmit(from, to, Event::Packet(source, packet));
        }
    }

    fn route(&self, from: usize, to: SocketAddr) -> Option<usize> {
        let to = *self.by_address.get(&to)?;
        let is_cut = self.cut.contains(&(from, to)) || self.cut.contains(&(to, from));
        let is_connected = self.hosts[from].partition == self.hosts[to].partition && !is_cut;
        (is_connected && self.hosts[to].is_running).then_some(to)
    }

    fn transmit(&mut self, from: usize, to: usize, event: Event) {
        let jitter = Duration::from_micros(self.random.next_below(100) as u64);
        self.push(self.now + (self.latency)(from, to) + jitter, to, event);
    }

    fn push(&mut self, time: Duration, host: usize, event: Event) {
        self.pushed += 1;
        self.queue.insert((time, matches!(event, Event::Tick), self.pushed), (host, event));
    }

    fn seal(&mut self, message: &StreamMessage) -> Vec<u8> {
        let bytes = ENVELOPE.seal_stream(message, false).expect("padding succeeds");
        self.traffic.tcp_bytes += bytes.len() as u64;
        bytes
    }

    fn dial(&mut self, from: usize, dial: Dial) {
        let (Dial::Ping { to, .. } | Dial::PushPull { to, .. }) = dial;
        let Some(to) = self.route(from, to) else { return };
        let request = self.seal(&match dial {
            Dial::Ping { ping, .. } => StreamMessage::Ping(ping),
            Dial::PushPull { join, .. } => {
                StreamMessage::PushPull(self.hosts[from].pool.local_state(join))
            }
        });
        self.transmit(from, to, Event::Request(from, request));
    }

    fn deliver(&mut self, host: usize, event: Event) {
        let open = |bytes: Vec<u8>| ENVELOPE.open_stream(&bytes, false).expect("valid stream");
        match event {
            Event::Tick => {
                if self.hosts[host].scheduled.take_if(|at| *at <= self.now).is_some() {
                    self.call(host, Pool::tick);
                }
            }
            Event::Packet(source, packet) => {
                let payload = ENVELOPE.open_packet(&packet).expect("valid packet");
                let handled =
                    self.call(host, |pool, now| pool.handle_packet(&payload, source, now));
                handled.expect("valid messages");
            }
            Event::Request(from, bytes) => {
                if let Some(response) = self.serve(host, open(bytes)) {
                    let response = self.seal(&response);
                    self.transmit(host, from, Event::Response(response));
                }
            }
            Event::Response(bytes) => match open(bytes) {
                StreamMessage::Ack { sequence } => {
                    self.call(host, |pool, _| pool.handle_stream_ack(sequence));
                }
                StreamMessage::PushPull(state) => {
                    let merged = self.call(host, |pool, now| pool.merge_response(&state, now));
                    self.hosts[host].errors.extend(merged.err().map(|error| error.to_string()));
                }
                StreamMessage::Error { text, .. } => self.hosts[host].errors.push(text),
                other => panic!("unexpected response {other:?}"),
            },
        }
    }

    fn serve(&mut self, host: usize, request: StreamMessage) -> Option<StreamMessage> {
        let state = match request {
            StreamMessage::Ping(ping) if self.hosts[host].pool.accepts_ping(&ping) => {
                return Some(StreamMessage::Ack { sequence: ping.sequence });
            }
            StreamMessage::PushPull(state) => state,
            _ => return None,
        };
        let mut unreachable = Vec::new();
        let rejection = loop {
            match self.call(host, |pool, now| pool.merge_request(&state, &unreachable, now)) {
                Admission::Accepted(local) => return Some(StreamMessage::PushPull(local)),
                Admission::Rejected(rejection) => break rejection,
                Admission::Verify { holder, ping, rejection } => {
                    let target = self.route(host, holder.address);
                    if target.is_some_and(|target| self.hosts[target].pool.accepts_ping(&ping)) {
                        break rejection;
                    }
                    unreachable.push(holder);
                }
            }
        };
        Some(StreamMessage::Error { text: rejection.to_string(), duplicate_id: false })
    }
}
