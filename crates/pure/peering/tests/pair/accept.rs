//! Model of the server's `peer_stream` handler. It processes an incoming call from the `Open`
//! message until the stream is running or the call is rejected.

use model::Str;
use model::peering::RemoteInfo;
use model::{PeeringState, Secret};
use peering::{Link, LinkOptions, Role};
use state::{ApplyError, Command, Reply};
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::{Open, Payload, Terminated};

use crate::process::{IncomingCall, Waiter};
use crate::pump::Pump;
use crate::simulation::Simulation;
use crate::wire_model::Packet;

/// Delay before a rejection is sent, in milliseconds.
const TARPIT_MS: u64 = 250;

impl Simulation {
    /// Advances incoming calls whose streams are not yet established. Returns `true` if progress
    /// was made.
    pub(crate) fn advance_incoming_calls(&mut self, side: usize) -> bool {
        let mut progressed = false;
        for number in self.connections.keys().copied().collect::<Vec<_>>() {
            let Some(wire) = self.connections.get_mut(&number) else { continue };
            if wire.dialer == side || !wire.to[side].has_due_packet(self.now) || wire.closed[side] {
                continue;
            }
            let now = self.now;
            let cancelled = wire.to[side]
                .queue
                .iter()
                .any(|(due, packet)| *due <= now && matches!(packet, Packet::Error(_)));
            let Some(process) = &mut self.sides[side].process else { continue };
            if process.pumps.contains_key(&number) {
                continue;
            }
            let is_accepting = process.accepting.contains_key(&number);
            if cancelled {
                // The call is cancelled, but commands that it has already proposed still commit.
                process.accepting.remove(&number);
                self.close(number, side);
                progressed = true;
            } else if !is_accepting {
                progressed = true;
                match wire.to[side].pop(now) {
                    Some(Packet::Frame(ReplicationMessage {
                        payload: Some(Payload::Open(open)),
                    })) => {
                        self.on_open(side, number, &open);
                    }
                    other => panic!("expected Open as the first frame, got {other:?}"),
                }
            }
        }
        progressed
    }

    fn on_open(&mut self, side: usize, wire: u32, open: &Open) {
        let store = self.sides[side].store.clone();
        let Some(row) = store.peering_by_id(&open.peer_id) else {
            return self.reject(side, wire, 3);
        };
        if !row.peering.state.is_live() {
            return self.reject_deleted(side, wire, &row.peering.id.clone());
        }
        let Some(secrets) = store.peering_secrets(&row.peering.id) else {
            return self.reject(side, wire, 13);
        };
        let presented = Secret::new(open.stream_secret_id.clone());
        let matches_presented = |stored: &Option<Secret<String>>| {
            stored.as_ref().is_some_and(|stored| stored.constant_time_eq(&presented))
        };
        if matches_presented(&secrets.active) {
            return self.propose_import_begin(side, wire, row.peering.id.clone());
        }
        if !matches_presented(&secrets.pending) {
            return self.reject(side, wire, 7);
        }
        let id = row.peering.id.clone();
        let command = Command::PeeringPromote {
            id: id.clone(),
            pending: presented.clone(),
            remote: RemoteInfo::default(),
        };
        self.propose(side, command, Waiter::Promote(wire));
        if let Some(process) = self.process(side) {
            process.accepting.insert(wire, IncomingCall::Promoting(id));
        }
    }

    fn propose_import_begin(&mut self, side: usize, wire: u32, id: Str) {
        let command = Command::ImportBegin { id: id.clone(), peer_id: None };
        self.propose(side, command, Waiter::AcceptorImportBegin(wire));
        if let Some(process) = self.process(side) {
            process.accepting.insert(wire, IncomingCall::Beginning(id));
        }
    }

    fn reject(&mut self, side: usize, wire: u32, code: i32) {
        let until = self.now + TARPIT_MS;
        if let Some(process) = self.process(side) {
            process
                .accepting
                .insert(wire, IncomingCall::Tarpit { until, code, send_terminated: None });
        }
    }

    fn reject_deleted(&mut self, side: usize, wire: u32, id: &str) {
        let row = self.sides[side].store.peering_by_id(id);
        let deleting = row.is_some_and(|row| row.peering.state == PeeringState::Deleting);
        let until = self.now + TARPIT_MS;
        if let Some(process) = self.process(side) {
            let tarpit = IncomingCall::Tarpit { until, code: 10, send_terminated: Some(deleting) };
            process.accepting.insert(wire, tarpit);
        }
    }

    /// Sends one delayed rejection whose delay has elapsed. Returns `true` if a rejection was sent.
    pub(crate) fn flush_tarpit(&mut self, side: usize) -> bool {
        let now = self.now;
        let Some(process) = self.process(side) else { return false };
        let due = |accepting: &IncomingCall| matches!(accepting, IncomingCall::Tarpit { until, .. } if *until <= now);
        let found = process.accepting.iter().find(|(_, accepting)| due(accepting));
        let Some(number) = found.map(|(number, _)| *number) else { return false };
        let Some(IncomingCall::Tarpit { code, send_terminated, .. }) =
            process.accepting.remove(&number)
        else {
            return false;
        };
        if let Some(terminated) = send_terminated {
            self.send(number, 1 - side, Packet::Headers);
            if terminated {
                let payload = Some(Payload::Terminated(Terminated {}));
                self.send(number, 1 - side, Packet::Frame(ReplicationMessage { payload }));
            }
        }
        self.send(number, 1 - side, Packet::Error(code));
        self.close(number, side);
        true
    }

    /// Handles the result of promoting the pending secret to active.
    pub(crate) fn on_promoted(&mut self, side: usize, wire: u32, reply: Option<&Reply>) {
        let Some(process) = self.process(side) else { return };
        let Some(IncomingCall::Promoting(id)) = process.accepting.remove(&wire) else { return };
        match reply {
            Some(Reply::Rejected(ApplyError::InvalidStreamSecret)) => self.reject(side, wire, 7),
            Some(Reply::Rejected(_)) | None => self.reject(side, wire, 13),
            Some(_) => self.propose_import_begin(side, wire, id),
        }
    }

    /// Handles the result of `ImportBegin`, which assigns the stream's epoch.
    pub(crate) fn on_acceptor_import_begin(
        &mut self,
        side: usize,
        wire: u32,
        reply: Option<&Reply>,
    ) {
        let (now, names) = (self.now, self.peer_name_and_partition(side));
        let store = self.sides[side].store.clone();
        let index = store.index();
        let Some(process) = self.process(side) else { return };
        let Some(IncomingCall::Beginning(id)) = process.accepting.remove(&wire) else { return };
        match reply {
            Some(Reply::Index(epoch)) => {
                let (peer_name, partition) = names.clone();
                let stored = peering::StoredServices::read(&store, &partition, &peer_name);
                let options = LinkOptions { role: Role::Acceptor, peer_name, partition };
                let pump = Pump::new(Link::resume(options, &stored, now), id, names, *epoch, None);
                process.begin_stream(wire, pump, index, now);
                self.send(wire, 1 - side, Packet::Headers);
            }
            Some(Reply::Rejected(
                ApplyError::MarkedForDeletion | ApplyError::UnknownPeering(_),
            )) => {
                self.reject_deleted(side, wire, &id);
            }
            _ => self.reject(side, wire, 13),
        }
    }

    pub(crate) fn peer_name_and_partition(&self, side: usize) -> (Str, Str) {
        let side = &self.sides[side];
        (side.peer_name.clone(), side.partition.clone())
    }

    /// Proposes a command, which commits after a random delay.
    pub(crate) fn propose(&mut self, side: usize, command: Command, waiter: Waiter) {
        let due = self.now + self.rng.between(1, 25);
        if let Some(process) = self.process(side) {
            process.propose(due, command, waiter);
        }
    }
}
