//! Model of the server's `peerings` and `dialer` leader tasks: selects the peerings to dial and
//! runs their reconnect loops.

use std::collections::BTreeMap;

use model::{PeeringState, Str};
use peering::{Backoff, Link, LinkOptions, Role};
use state::{Command, Reply};

use crate::process::{DialLoop, DialParams, Stage, Waiter};
use crate::pump::{Control, End, Pump};
use crate::simulation::Simulation;
use crate::wire_model::Packet;

const FIRST_DIAL_DELAY_MS: u64 = 100;
const OPEN_TIMEOUT_MS: u64 = 10_000;
const BACKOFF_RESET_MS: u64 = 10_000;

impl Simulation {
    /// Reconciles dial loops and streams with the stored peerings.
    pub(crate) fn reconcile(&mut self, side: usize) -> bool {
        let (now, store) = (self.now, self.sides[side].store.clone());
        let rows = store.all_peerings();
        let Some(process) = self.process(side) else { return false };
        if !std::mem::take(&mut process.reconcile) {
            return false;
        }
        let mut desired: BTreeMap<Str, DialParams> = BTreeMap::new();
        for row in &rows {
            if let Some(dial) = DialParams::for_peering(&store, row) {
                desired.insert(dial.id.clone(), dial);
            }
        }
        let mut numbers: Vec<u32> = process.dials.keys().copied().collect();
        numbers.retain(|number| !process.dials[number].stopped);
        for number in numbers {
            let dial = &process.dials[&number].dial;
            let running = process.is_running(&dial.id);
            let keep = running || desired.get(&dial.id).is_some_and(|desired| desired == dial);
            let id = dial.id.clone();
            if keep {
                desired.remove(&id);
            } else if let Some(dialing) = process.dials.get_mut(&number) {
                dialing.stopped = true;
            }
        }
        let ended: Vec<Str> = process
            .streams
            .iter()
            .filter(|(_, stream)| stream.running.is_some())
            .filter(|(id, _)| {
                store.peering_with_id(id).is_none_or(|row| !row.peering.state.is_live())
            })
            .map(|(id, _)| id.clone())
            .collect();
        for id in &ended {
            process.send_control(id, Control::Delete);
        }
        let dead = rows.iter().filter(|row| !row.peering.state.is_live());
        let dead: Vec<_> = dead.map(|row| (row.peering.id.clone(), row.peering.state)).collect();
        process.cleaned.retain(|id| dead.iter().any(|(dead, _)| dead == id));
        let dirty = dead
            .iter()
            .find(|(id, state)| *state == PeeringState::Deleting || !process.cleaned.contains(id));
        let clean = dirty.filter(|_| !process.cleaning).map(|(id, _)| id.clone());
        process.cleaning |= clean.is_some();
        for dial in desired.into_values() {
            let number = self.number();
            let stage = Stage::Waiting { until: now + FIRST_DIAL_DELAY_MS };
            let dialing = DialLoop { dial, backoff: Backoff::default(), stopped: false, stage };
            if let Some(process) = self.process(side) {
                process.dials.insert(number, dialing);
            }
        }
        if let Some(id) = clean {
            self.propose(side, Command::PeeringCleanup { id: id.clone() }, Waiter::Cleanup(id));
        }
        true
    }

    /// Handles the result of one cleanup step for a deleted or terminated peering.
    pub(crate) fn on_cleanup(&mut self, side: usize, id: Str, reply: Option<&Reply>) {
        if matches!(reply, Some(Reply::Bool(true)) | None) {
            let command = Command::PeeringCleanup { id: id.clone() };
            return self.propose(side, command, Waiter::Cleanup(id));
        }
        let row = self.sides[side].store.peering_with_id(&id);
        let Some(process) = self.process(side) else { return };
        process.cleaning = false;
        process.reconcile = true;
        match row {
            Some(_) => _ = process.cleaned.insert(id),
            None => process.forget(&id),
        }
    }

    /// Advances each dial loop. Returns `true` if any made progress.
    pub(crate) fn dial(&mut self, side: usize) -> bool {
        let numbers: Vec<u32> = self.sides[side]
            .process
            .iter()
            .flat_map(|process| process.dials.keys())
            .copied()
            .collect();
        let mut progressed = false;
        for number in numbers {
            progressed |= self.dial_step(side, number);
        }
        progressed
    }

    fn dial_step(&mut self, side: usize, number: u32) -> bool {
        let now = self.now;
        let Some(process) = self.process(side) else { return false };
        let Some(dialing) = process.dials.get_mut(&number) else { return false };
        match &mut dialing.stage {
            Stage::Waiting { .. } if dialing.stopped => self.exit_dial_loop(side, number),
            Stage::Waiting { until } if *until <= now => self.open(side, number),
            Stage::Opening { wire, .. } if dialing.stopped => {
                let wire = *wire;
                self.hang_up(side, wire);
                self.exit_dial_loop(side, number)
            }
            Stage::Opening { wire, link, until } => {
                let (wire_number, timed_out) = (*wire, *until <= now);
                let placeholder = LinkOptions {
                    role: Role::Acceptor,
                    peer_name: "".into(),
                    partition: "".into(),
                };
                let link = std::mem::replace(link.as_mut(), Link::new(placeholder, now));
                self.poll_first_response(side, number, wire_number, link, timed_out)
            }
            _ => false,
        }
    }

    fn exit_dial_loop(&mut self, side: usize, number: u32) -> bool {
        if let Some(process) = self.process(side) {
            process.dials.remove(&number);
            process.reconcile = true;
        }
        true
    }

    pub(crate) fn hang_up(&mut self, side: usize, wire: u32) {
        self.send(wire, 1 - side, Packet::Error(1));
        self.close(wire, side);
    }

    /// Opens a stream using the peering's current row.
    fn open(&mut self, side: usize, number: u32) -> bool {
        let (now, store) = (self.now, self.sides[side].store.clone());
        let (peer_name, partition) = self.names(side);
        let Some(dialing) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        else {
            return false;
        };
        let row = store.peering_with_id(&dialing.dial.id);
        let Some(dial) = row.and_then(|row| DialParams::for_peering(&store, &row)) else {
            return self.exit_dial_loop(side, number);
        };
        dialing.dial = dial.clone();
        let role =
            Role::Dialer { remote_id: dial.remote_id, secret: dial.secret, datacenter: "".into() };
        let mut link = Link::new(LinkOptions { role, peer_name, partition }, now);
        let open = link.poll_transmit(now, &*self.sides[side].source()).expect("an Open");
        let wire = self.connect(side);
        if let Some(dialing) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        {
            let until = now + OPEN_TIMEOUT_MS;
            dialing.stage = Stage::Opening { wire, link: Box::new(link), until };
        }
        self.send(wire, 1 - side, Packet::Frame(open));
        true
    }

    /// Polls for the acceptor's first response, failing the dial if `timed_out` is set and none has
    /// arrived.
    fn poll_first_response(
        &mut self,
        side: usize,
        number: u32,
        wire: u32,
        link: Link,
        timed_out: bool,
    ) -> bool {
        let now = self.now;
        let packet = self.wires.get_mut(&wire).and_then(|wire| wire.to[side].pop(now));
        let Some(dialing) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        else {
            return false;
        };
        match packet {
            Some(Packet::Headers) => {
                let link = Some(Box::new(link));
                dialing.stage = Stage::Beginning { wire, link };
                let (id, peer_id) = (dialing.dial.id.clone(), dialing.dial.remote_id.clone());
                let command = Command::ImportBegin { id, peer_id: Some(peer_id) };
                self.propose(side, command, Waiter::BeginDialed(number));
                true
            }
            Some(Packet::Error(code)) => {
                self.close(wire, side);
                self.dial_failed(side, number, code);
                true
            }
            Some(other) => panic!("unexpected first response from the acceptor: {other:?}"),
            None if timed_out => {
                self.hang_up(side, wire);
                self.dial_failed(side, number, 4);
                true
            }
            None => {
                if let Stage::Opening { link: waiting, .. } = &mut dialing.stage {
                    **waiting = link;
                }
                false
            }
        }
    }

    pub(crate) fn on_dialed_begin(&mut self, side: usize, number: u32, reply: Option<&Reply>) {
        let (now, index, names) = (self.now, self.sides[side].store.index(), self.names(side));
        let Some(process) = self.process(side) else { return };
        let Some(dialing) = process.dials.get_mut(&number) else { return };
        let Stage::Beginning { wire, link } = &mut dialing.stage else { return };
        let (wire, link) = (*wire, link.take());
        match (reply, link) {
            (Some(Reply::Index(epoch)), Some(link)) => {
                dialing.stage = Stage::Pumping { since: now };
                let id = dialing.dial.id.clone();
                let pump = Pump::new(*link, id, names, *epoch, Some(number));
                process.begin(wire, pump, index, now);
            }
            _ => {
                self.hang_up(side, wire);
                self.dial_failed(side, number, 10);
            }
        }
    }

    fn dial_failed(&mut self, side: usize, number: u32, code: i32) {
        let now = self.now;
        if let Some(dialing) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        {
            let until = now + dialing.backoff.on_failure(Some(code));
            dialing.stage = Stage::Waiting { until };
        }
        self.log_trace(|_| format!("side {side}: dial {number} failed with {code}"));
    }

    /// Handles the end of a dial loop's stream.
    pub(crate) fn on_dialed_stream_end(&mut self, side: usize, number: u32, end: &End) {
        let now = self.now;
        let Some(dialing) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        else {
            return;
        };
        let End::Broken { code, .. } = end else {
            self.exit_dial_loop(side, number);
            return;
        };
        if let Stage::Pumping { since } = dialing.stage
            && now - since >= BACKOFF_RESET_MS
        {
            dialing.backoff.on_success();
        }
        self.dial_failed(side, number, *code);
    }
}
