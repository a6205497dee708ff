//! Model of the server's `peerings` and `dialer` leader tasks: selects the peerings to dial and
//! runs their reconnect loops.

use std::collections::BTreeMap;

use model::{PeeringState, Str};
use peering::{Backoff, Link, LinkOptions, Role};
use state::{Command, Reply};

use crate::process::{DialLoop, DialParams, DialStage, Waiter};
use crate::pump::{Control, Pump, StreamEnd};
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
        if !std::mem::take(&mut process.needs_reconcile) {
            return false;
        }
        let mut desired: BTreeMap<Str, DialParams> = BTreeMap::new();
        for row in &rows {
            if let Some(params) = DialParams::for_peering(&store, row) {
                desired.insert(params.id.clone(), params);
            }
        }
        let mut numbers: Vec<u32> = process.dials.keys().copied().collect();
        numbers.retain(|number| !process.dials[number].stopped);
        for number in numbers {
            let params = &process.dials[&number].params;
            let running = process.is_running(&params.id);
            let keep = running || desired.get(&params.id).is_some_and(|desired| desired == params);
            let id = params.id.clone();
            if keep {
                desired.remove(&id);
            } else if let Some(dial_loop) = process.dials.get_mut(&number) {
                dial_loop.stopped = true;
            }
        }
        let ended: Vec<Str> = process
            .streams
            .iter()
            .filter(|(_, stream)| stream.running.is_some())
            .filter(|(id, _)| {
                store.peering_by_id(id).is_none_or(|row| !row.peering.state.is_live())
            })
            .map(|(id, _)| id.clone())
            .collect();
        for id in &ended {
            process.send_control(id, Control::Delete);
        }
        let inactive = rows.iter().filter(|row| !row.peering.state.is_live());
        let inactive: Vec<_> =
            inactive.map(|row| (row.peering.id.clone(), row.peering.state)).collect();
        process.cleaned.retain(|id| inactive.iter().any(|(inactive, _)| inactive == id));
        let needs_cleanup = inactive
            .iter()
            .find(|(id, state)| *state == PeeringState::Deleting || !process.cleaned.contains(id));
        let cleanup_id = needs_cleanup.filter(|_| !process.cleaning).map(|(id, _)| id.clone());
        process.cleaning |= cleanup_id.is_some();
        for params in desired.into_values() {
            let number = self.next_number();
            let stage = DialStage::Waiting { until: now + FIRST_DIAL_DELAY_MS };
            let dial_loop = DialLoop { params, backoff: Backoff::default(), stopped: false, stage };
            if let Some(process) = self.process(side) {
                process.dials.insert(number, dial_loop);
            }
        }
        if let Some(id) = cleanup_id {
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
        let row = self.sides[side].store.peering_by_id(&id);
        let Some(process) = self.process(side) else { return };
        process.cleaning = false;
        process.needs_reconcile = true;
        match row {
            Some(_) => _ = process.cleaned.insert(id),
            None => process.remove_stream(&id),
        }
    }

    /// Advances each dial loop. Returns `true` if any made progress.
    pub(crate) fn advance_dial_loops(&mut self, side: usize) -> bool {
        let numbers: Vec<u32> = self.sides[side]
            .process
            .iter()
            .flat_map(|process| process.dials.keys())
            .copied()
            .collect();
        let mut progressed = false;
        for number in numbers {
            progressed |= self.advance_dial_loop(side, number);
        }
        progressed
    }

    fn advance_dial_loop(&mut self, side: usize, number: u32) -> bool {
        let now = self.now;
        let Some(process) = self.process(side) else { return false };
        let Some(dial_loop) = process.dials.get_mut(&number) else { return false };
        match &mut dial_loop.stage {
            DialStage::Waiting { .. } if dial_loop.stopped => self.exit_dial_loop(side, number),
            DialStage::Waiting { until } if *until <= now => self.open_stream(side, number),
            DialStage::Opening { wire, .. } if dial_loop.stopped => {
                let wire = *wire;
                self.cancel_call(side, wire);
                self.exit_dial_loop(side, number)
            }
            DialStage::Opening { wire, link, until } => {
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
            process.needs_reconcile = true;
        }
        true
    }

    pub(crate) fn cancel_call(&mut self, side: usize, wire: u32) {
        self.send(wire, 1 - side, Packet::Error(1));
        self.close(wire, side);
    }

    /// Opens a stream for dial loop `number`, using the peering's currently stored parameters.
    fn open_stream(&mut self, side: usize, number: u32) -> bool {
        let (now, store) = (self.now, self.sides[side].store.clone());
        let (peer_name, partition) = self.peer_name_and_partition(side);
        let Some(dial_loop) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        else {
            return false;
        };
        let row = store.peering_by_id(&dial_loop.params.id);
        let Some(dial) = row.and_then(|row| DialParams::for_peering(&store, &row)) else {
            return self.exit_dial_loop(side, number);
        };
        dial_loop.params = dial.clone();
        let role =
            Role::Dialer { remote_id: dial.remote_id, secret: dial.secret, datacenter: "".into() };
        let stored = peering::StoredServices::read(&self.sides[side].store, &partition, &peer_name);
        let mut link = Link::resume(LinkOptions { role, peer_name, partition }, &stored, now);
        let open = link.poll_transmit(now, &*self.sides[side].export_source()).expect("an Open");
        let wire = self.connect(side);
        if let Some(dial_loop) =
            self.process(side).and_then(|process| process.dials.get_mut(&number))
        {
            let until = now + OPEN_TIMEOUT_MS;
            dial_loop.stage = DialStage::Opening { wire, link: Box::new(link), until };
        }
        self.send(wire, 1 - side, Packet::Frame(open));
        true
    }

    /// Polls for the acceptor's first response. The dial fails if no response has arrived and
    /// `timed_out` is set.
    fn poll_first_response(
        &mut self,
        side: usize,
        number: u32,
        wire: u32,
        link: Link,
        timed_out: bool,
    ) -> bool {
        let now = self.now;
        let packet = self.connections.get_mut(&wire).and_then(|wire| wire.to[side].pop(now));
        let Some(dial_loop) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        else {
            return false;
        };
        match packet {
            Some(Packet::Headers) => {
                let link = Some(Box::new(link));
                dial_loop.stage = DialStage::Beginning { wire, link };
                let (id, peer_id) =
                    (dial_loop.params.id.clone(), dial_loop.params.remote_id.clone());
                let command = Command::ImportBegin { id, peer_id: Some(peer_id) };
                self.propose(side, command, Waiter::DialerImportBegin(number));
                true
            }
            Some(Packet::Error(code)) => {
                self.close(wire, side);
                self.on_dial_failed(side, number, code);
                true
            }
            Some(other) => panic!("unexpected first response from the acceptor: {other:?}"),
            None if timed_out => {
                self.cancel_call(side, wire);
                self.on_dial_failed(side, number, 4);
                true
            }
            None => {
                if let DialStage::Opening { link: waiting, .. } = &mut dial_loop.stage {
                    **waiting = link;
                }
                false
            }
        }
    }

    pub(crate) fn on_dialer_import_begin(
        &mut self,
        side: usize,
        number: u32,
        reply: Option<&Reply>,
    ) {
        let (now, index, names) =
            (self.now, self.sides[side].store.index(), self.peer_name_and_partition(side));
        let Some(process) = self.process(side) else { return };
        let Some(dial_loop) = process.dials.get_mut(&number) else { return };
        let DialStage::Beginning { wire, link } = &mut dial_loop.stage else { return };
        let (wire, link) = (*wire, link.take());
        match (reply, link) {
            (Some(Reply::Index(epoch)), Some(link)) => {
                dial_loop.stage = DialStage::Streaming { since: now };
                let id = dial_loop.params.id.clone();
                let pump = Pump::new(*link, id, names, *epoch, Some(number));
                process.begin_stream(wire, pump, index, now);
            }
            _ => {
                self.cancel_call(side, wire);
                self.on_dial_failed(side, number, 10);
            }
        }
    }

    fn on_dial_failed(&mut self, side: usize, number: u32, code: i32) {
        let now = self.now;
        if let Some(dial_loop) =
            self.process(side).and_then(|process| process.dials.get_mut(&number))
        {
            let until = now + dial_loop.backoff.on_failure(code);
            dial_loop.stage = DialStage::Waiting { until };
        }
        self.log_trace(|_| format!("side {side}: dial {number} failed with {code}"));
    }

    /// Handles the end of a dial loop's stream.
    pub(crate) fn on_dialed_stream_end(&mut self, side: usize, number: u32, end: &StreamEnd) {
        let now = self.now;
        let Some(dial_loop) = self.process(side).and_then(|process| process.dials.get_mut(&number))
        else {
            return;
        };
        let StreamEnd::Broken { code, .. } = end else {
            self.exit_dial_loop(side, number);
            return;
        };
        if let DialStage::Streaming { since } = dial_loop.stage
            && now - since >= BACKOFF_RESET_MS
        {
            dial_loop.backoff.on_success();
        }
        self.on_dial_failed(side, number, *code);
    }
}
