//! Simulation state: both clusters, their connections, and the virtual clock.

use std::collections::BTreeMap;

use peering::reported_state;
use state::{APPLY_VERSION, Command, IMPORT_PATCHES_VERSION};
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::{Abilities, Heartbeat, Payload, Request};
use wire::{Message, type_url};

use crate::operator::Operator;
use crate::process::Process;
use crate::rng::SplitMix64;
use crate::side::Side;
use crate::wire_model::{Connection, Direction, Network, Packet};

/// Maximum number of frames in a link's send window.
const WINDOW_FRAMES: usize = 32;
const WINDOW_BYTES: usize = 1024 * 1024;

/// A deliberately injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// One service update is dropped but acknowledged.
    DropUpdate,
    /// The service list overtakes service updates that are still in flight.
    ListFirst,
    /// The exporter keeps exporting a service after it was unexported.
    SkipUnexport,
}

pub(crate) struct Simulation {
    pub(crate) now: u64,
    pub(crate) rng: SplitMix64,
    pub(crate) sides: [Side; 2],
    pub(crate) net: Network,
    pub(crate) connections: BTreeMap<u32, Connection>,
    pub(crate) operator: Operator,
    /// Last number assigned to a connection or dial loop.
    pub(crate) last_number: u32,
    /// Time of each attempt to open a stream.
    pub(crate) dialed_at: Vec<u64>,
    /// Time, side and reason of each stream that ended.
    pub(crate) ended_streams: Vec<(u64, usize, String)>,
    /// Time of the last event other than a heartbeat.
    pub(crate) last_activity: u64,
    pub(crate) defect: Option<Defect>,
    /// If `false`, freshness proofs are stripped from heartbeats to mimic Consul.
    pub(crate) with_proofs: bool,
    /// Replaces the abilities in subscriptions, to mimic Consul or an earlier release.
    pub(crate) abilities: Option<Abilities>,
    /// If `Some(n)`, each import fails with probability 1/n, simulating a loss of quorum.
    pub(crate) import_failure_odds: Option<u64>,
    /// Largest backlog of resources that a heartbeat was queued behind, as (frames, bytes).
    pub(crate) peak_heartbeat_backlog: (usize, usize),
    /// Number of service payloads sent, not counting those without instances.
    pub(crate) service_payloads: usize,
    /// If set, frames are delayed as on a link that carries this many bytes per millisecond.
    pub(crate) bandwidth: Option<u64>,
    pub(crate) trace: Option<Vec<String>>,
}

impl Simulation {
    /// Creates two clusters. For every fifth seed, they cannot apply patches yet.
    pub(crate) fn new(seed: u64) -> Self {
        Self::at_version(
            seed,
            if seed % 5 == 4 { IMPORT_PATCHES_VERSION - 1 } else { APPLY_VERSION },
        )
    }

    pub(crate) fn at_version(seed: u64, version: u32) -> Self {
        let mut rng = SplitMix64::new(seed);
        let partition = if rng.one_in(4) { "ops" } else { "default" };
        let mut east = Side::new("east", "default", "to-west");
        let mut west = Side::new("west", partition, "to-east");
        for side in [&mut east, &mut west] {
            side.local_write(Command::RaiseApplyVersion { version }, 0);
        }
        east.connect = !rng.one_in(8);
        let latency = [rng.between(1, 80), rng.between(1, 80)];
        let dialer = rng.pick_side();
        Self {
            now: 0,
            sides: [east, west],
            net: Network { latency, stalled_until: [0; 2], partitioned: [false; 2], capacity: 16 },
            connections: BTreeMap::new(),
            operator: Operator::new(dialer),
            last_number: 0,
            dialed_at: Vec::new(),
            ended_streams: Vec::new(),
            last_activity: 0,
            defect: None,
            with_proofs: true,
            abilities: None,
            import_failure_odds: None,
            peak_heartbeat_backlog: (0, 0),
            service_payloads: 0,
            bandwidth: None,
            trace: None,
            rng,
        }
    }

    pub(crate) fn log_trace(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.trace.is_some() {
            let line = format!("{:>9} {}", self.now, line(self));
            self.trace.get_or_insert_default().push(line);
        }
    }

    pub(crate) fn process(&mut self, side: usize) -> Option<&mut Process> {
        self.sides[side].process.as_mut()
    }

    pub(crate) fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    /// Runs the simulation up to time `until`.
    pub(crate) fn run_until(&mut self, until: u64) {
        for _ in 0..2_000_000 {
            while self.run_round() {}
            match self.next_event() {
                Some(next) if next <= until => self.now = next,
                _ => {
                    self.now = self.now.max(until);
                    return;
                }
            }
        }
        panic!("the simulation did not settle");
    }

    /// Runs until a stream is established and has been idle for 3 s.
    pub(crate) fn run_until_quiet(&mut self, timeout_ms: u64) -> Result<(), String> {
        let deadline = self.now + timeout_ms;
        while self.now < deadline {
            while self.run_round() {}
            let next = self.next_event().unwrap_or(deadline);
            if self.is_settled() && next > self.last_activity + 3_000 {
                self.now = self.now.max(self.last_activity + 3_000);
                return Ok(());
            }
            self.now = next;
        }
        Err(format!("not quiescent {} s after the network healed", timeout_ms / 1_000))
    }

    pub(crate) fn next_event(&self) -> Option<u64> {
        let arrivals = self.connections.values().flat_map(|wire| wire.to.iter());
        let arrivals = arrivals.filter_map(|to| to.queue.front().map(|(due, _)| *due));
        let timers = self.sides.iter().flat_map(|side| {
            let starts = side.process.is_none().then_some(side.starts_at);
            side.process.iter().flat_map(Process::timers).chain(starts)
        });
        arrivals
            .chain(timers)
            .chain([self.operator.next_check])
            .filter(|time| *time > self.now)
            .min()
    }

    /// Returns `true` if both sides run a stream on the same healthy connection and neither has
    /// pending work.
    fn is_settled(&self) -> bool {
        let mut running = self.sides.iter().map(|side| {
            let process = side.process.as_ref()?;
            let idle =
                process.proposals.is_empty() && !process.needs_reconcile && !process.cleaning;
            let mut streams = process.streams.values().filter_map(|stream| stream.running);
            let (_, wire) = streams.next().filter(|_| idle && streams.next().is_none())?;
            (process.pumps.len() == 1 && process.pumps.get(&wire)?.is_idle()).then_some(wire)
        });
        let (Some(Some(east)), Some(Some(west))) = (running.next(), running.next()) else {
            return false;
        };
        let is_healthy = |wire: &Connection| {
            wire.to.iter().all(|to| {
                !to.blackholed && to.queue.iter().all(|(_, packet)| packet.is_heartbeat())
            })
        };
        east == west
            && self.operator.is_peered(self)
            && self.connections.get(&east).is_some_and(is_healthy)
    }

    /// Returns the peering state that `side` reports.
    pub(crate) fn reported_state(&self, side: usize) -> Option<model::PeeringState> {
        let side = &self.sides[side];
        let row = side.store.all_peerings().into_iter().next()?;
        let record = side
            .process
            .as_ref()
            .and_then(|process| process.streams.get(&row.peering.id))
            .map(|stream| stream.record.clone())
            .unwrap_or_default();
        let had_stream = state::peering::has_ever_connected(&side.store, &row.peering);
        Some(reported_state(row.peering.state, &record, had_stream, self.now))
    }

    /// Returns the number of streams that ended because a freshness proof did not match the
    /// imported data.
    pub(crate) fn failed_proofs(&self) -> usize {
        let failed = |text: &str| text.contains("does not match the peer's exports");
        self.ended_streams.iter().filter(|(_, _, text)| failed(text)).count()
    }

    pub(crate) fn has_capacity(&self, wire: u32, to: usize) -> bool {
        self.connections.get(&wire).is_some_and(|wire| wire.to[to].has_capacity(self.net.capacity))
    }

    pub(crate) fn send(&mut self, wire: u32, to: usize, mut packet: Packet) {
        if let Packet::Frame(ReplicationMessage { payload: Some(Payload::Request(request)) }) =
            &mut packet
        {
            request.abilities = request.abilities.map(|own| self.abilities.unwrap_or(own));
        }
        if let Packet::Frame(ReplicationMessage { payload: Some(Payload::Heartbeat(heartbeat)) }) =
            &mut packet
            && !self.with_proofs
        {
            *heartbeat = Heartbeat::default();
        }
        if let Packet::Frame(ReplicationMessage { payload: Some(Payload::Response(response)) }) =
            &packet
            && response.resource_url == type_url::EXPORTED_SERVICE
            && response.resource.as_ref().is_some_and(|payload| !payload.value.is_empty())
        {
            self.service_payloads += 1;
        }
        let mut due = (self.now + self.net.latency[to]).max(self.net.stalled_until[to]);
        self.last_activity = if packet.is_heartbeat() { self.last_activity } else { self.now };
        let Some(wire) = self.connections.get_mut(&wire) else { return };
        if let (Some(bandwidth), Packet::Frame(frame)) = (self.bandwidth, &packet) {
            let start = wire.to[to].queue.back().map_or(due, |(last, _)| due.max(*last));
            due = start + frame.encoded_len() as u64 / bandwidth;
        }
        if packet.is_heartbeat() {
            let (frames, bytes) = wire.to[to].resources_in_flight();
            let peak = &mut self.peak_heartbeat_backlog;
            *peak = (peak.0.max(frames), peak.1.max(bytes));
            assert!(frames <= WINDOW_FRAMES, "a heartbeat was queued behind {frames} resources");
            assert!(
                frames <= 1 || bytes <= WINDOW_BYTES,
                "a heartbeat was queued behind {bytes} bytes"
            );
        }
        if let Some(defect) = self.defect
            && let Packet::Frame(frame) = &packet
            && let Some(nonce) = apply_defect(defect, &mut wire.to[to], frame, due)
        {
            if let Some(ack) = nonce {
                self.defect = None;
                wire.to[1 - to].push(due, Packet::Frame(ack));
            }
            return;
        }
        wire.to[to].push(due, packet);
    }

    /// Opens a connection. Traffic to a partitioned side is dropped.
    pub(crate) fn connect(&mut self, dialer: usize) -> u32 {
        let number = self.next_number();
        let to = [0, 1].map(|side| Direction {
            blackholed: self.net.partitioned[side],
            ..Direction::default()
        });
        self.connections.insert(number, Connection { dialer, to, closed: [false; 2] });
        self.dialed_at.push(self.now);
        number
    }

    /// Closes one end of a connection. The connection is removed when both ends are closed.
    pub(crate) fn close(&mut self, number: u32, side: usize) {
        if let Some(wire) = self.connections.get_mut(&number) {
            wire.closed[side] = true;
            wire.to[side].queue.clear();
            if wire.closed == [true; 2] {
                self.connections.remove(&number);
            }
        }
    }

    /// Drops all traffic to `side`, including packets in flight.
    pub(crate) fn partition(&mut self, side: usize) {
        self.net.partitioned[side] = true;
        for wire in self.connections.values_mut() {
            let to = &mut wire.to[side];
            to.blackholed = true;
            to.dropped += to.queue.len();
            to.queue.clear();
        }
    }

    /// Ends the network partition for new connections. Existing connections keep dropping traffic.
    pub(crate) fn heal_network(&mut self) {
        self.net.partitioned = [false; 2];
    }

    /// Delays all traffic to `side` until `until`.
    pub(crate) fn stall(&mut self, side: usize, until: u64) {
        self.net.stalled_until[side] = until;
        for wire in self.connections.values_mut() {
            for (due, _) in &mut wire.to[side].queue {
                *due = until.max(*due);
            }
        }
    }

    /// Resets every connection at both ends.
    pub(crate) fn reset_connections(&mut self) {
        let now = self.now;
        for wire in self.connections.values_mut() {
            for to in &mut wire.to {
                to.reset(now, 14);
            }
        }
    }

    /// Kills the side's process and schedules its restart at `starts_at`. A random prefix of the
    /// pending proposals is committed, and the remaining proposals are lost. If `silently` is set,
    /// the other side receives no connection reset.
    pub(crate) fn crash(&mut self, side: usize, starts_at: u64, silently: bool) {
        let Some(process) = self.sides[side].process.take() else { return };
        self.sides[side].starts_at = starts_at;
        let count = process.proposals.len() as u64;
        let committed = usize::try_from(self.rng.below(count + 1)).unwrap_or(0);
        for proposal in process.proposals.into_iter().take(committed) {
            self.sides[side].apply(proposal.command, self.now);
        }
        let due = self.now + 1;
        for number in self.connections.keys().copied().collect::<Vec<_>>() {
            if let Some(wire) = self.connections.get_mut(&number) {
                let to = &mut wire.to[1 - side];
                if silently {
                    to.blackholed = true;
                    to.queue.clear();
                } else {
                    to.push(due, Packet::Error(14));
                }
            }
            self.close(number, side);
        }
    }
}

/// Applies `defect` to a frame. Returns `None` if the frame is unaffected, and `Some(None)` if the
/// frame was reordered. If the frame was dropped, returns a forged ACK for it.
fn apply_defect(
    defect: Defect,
    to: &mut Direction,
    frame: &ReplicationMessage,
    due: u64,
) -> Option<Option<ReplicationMessage>> {
    let Some(Payload::Response(response)) = &frame.payload else { return None };
    let is_service = |frame: &ReplicationMessage| matches!(&frame.payload, Some(Payload::Response(other)) if other.resource_url == type_url::EXPORTED_SERVICE);
    match defect {
        Defect::DropUpdate if is_service(frame) => {
            let ack = Request {
                resource_url: response.resource_url.clone(),
                response_nonce: response.nonce.clone(),
                ..Request::default()
            };
            Some(Some(ReplicationMessage { payload: Some(Payload::Request(ack)) }))
        }
        Defect::ListFirst if response.resource_url == type_url::EXPORTED_SERVICE_LIST => {
            let is_queued_service =
                |packet: &Packet| matches!(packet, Packet::Frame(frame) if is_service(frame));
            let position = to.queue.iter().position(|(_, packet)| is_queued_service(packet))?;
            let due = to.queue.get(position).map_or(due, |(due, _)| *due);
            to.queue.insert(position, (due, Packet::Frame(frame.clone())));
            Some(None)
        }
        _ => None,
    }
}
