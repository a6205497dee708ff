//! Runs one round of the simulation at the current virtual time. A round commits proposals,
//! advances incoming calls and dial loops, and handles one event per stream.

use peering::{Effect, Event, ExportsChanged};
use state::Command;

use crate::process::{Process, Waiter};
use crate::pump::{Control, Pump, StreamEnd};
use crate::simulation::Simulation;
use crate::wire_model::Packet;

impl Simulation {
    /// Runs one simulation step at the current virtual time. Returns `true` if progress was made.
    pub(crate) fn run_round(&mut self) -> bool {
        let mut progressed = self.run_operator();
        for side in [0, 1] {
            if self.sides[side].process.is_none() && self.sides[side].starts_at <= self.now {
                let process = Process { needs_reconcile: true, ..Process::default() };
                self.sides[side].process = Some(process);
                self.log_trace(|_| format!("side {side}: started"));
                progressed = true;
            }
            progressed |= self.reset_dead_connections(side);
            progressed |= self.commit_next_proposal(side);
            progressed |= self.reconcile(side);
            progressed |= self.advance_incoming_calls(side);
            progressed |= self.flush_tarpit(side);
            progressed |= self.advance_dial_loops(side);
            let wires: Vec<u32> = self.sides[side]
                .process
                .iter()
                .flat_map(|process| process.pumps.keys())
                .copied()
                .collect();
            for wire in wires {
                progressed |= self.pump_stream(side, wire);
            }
        }
        progressed
    }

    /// Resets connections on which data arrives for a closed or crashed endpoint.
    fn reset_dead_connections(&mut self, side: usize) -> bool {
        let now = self.now;
        let dead = self.sides[side].process.is_none();
        let mut resets = Vec::new();
        for (number, wire) in &mut self.connections {
            let should_reset = wire.closed[side] || (dead && wire.dialer != side);
            if should_reset && wire.to[side].has_due_packet(now) {
                wire.to[side].queue.clear();
                resets.push(*number);
            }
        }
        for number in &resets {
            self.send(*number, 1 - side, Packet::Error(14));
            self.close(*number, side);
        }
        !resets.is_empty()
    }

    /// Commits the next proposal that is due.
    fn commit_next_proposal(&mut self, side: usize) -> bool {
        let now = self.now;
        let Some(process) = self.process(side) else { return false };
        if process.proposals.front().is_none_or(|proposal| proposal.due > now) {
            return false;
        }
        let Some(proposal) = process.proposals.pop_front() else { return false };
        self.last_activity = now;
        let is_import = matches!(proposal.waiter, Waiter::Import(_));
        let fails = is_import && self.import_failure_odds.is_some_and(|odds| self.rng.one_in(odds));
        // A proposal that gets no reply may or may not have been committed.
        let lost = fails && self.rng.one_in(2);
        let reply = (!lost).then(|| self.sides[side].apply(proposal.command, now));
        let reply = reply.filter(|_| !fails);
        match proposal.waiter {
            Waiter::Import(wire) => self.on_import_written(side, wire, reply.as_ref()),
            Waiter::Terminate(wire) => {
                if let Some(pump) =
                    self.process(side).and_then(|process| process.pumps.get_mut(&wire))
                {
                    pump.terminating = false;
                }
            }
            Waiter::Promote(wire) => self.on_promoted(side, wire, reply.as_ref()),
            Waiter::AcceptorImportBegin(wire) => {
                self.on_acceptor_import_begin(side, wire, reply.as_ref())
            }
            Waiter::DialerImportBegin(number) => {
                self.on_dialer_import_begin(side, number, reply.as_ref())
            }
            Waiter::Cleanup(id) => self.on_cleanup(side, id, reply.as_ref()),
        }
        true
    }

    fn on_import_written(&mut self, side: usize, wire: u32, reply: Option<&state::Reply>) {
        let store = self.sides[side].store.clone();
        if let Some(pump) = self.process(side).and_then(|process| process.pumps.get_mut(&wire)) {
            pump.on_write_result(reply, &store);
        }
    }

    /// Flushes one stream and handles one of its events. Returns `true` if progress was made.
    fn pump_stream(&mut self, side: usize, wire: u32) -> bool {
        let mut pump = match self.process(side).and_then(|process| process.pumps.remove(&wire)) {
            Some(pump) if !pump.terminating => pump,
            Some(pump) => {
                self.reinsert_pump(side, wire, pump);
                return false;
            }
            None => return false,
        };
        let outcome = self.pump_once(side, wire, &mut pump);
        self.reinsert_pump(side, wire, pump);
        outcome.unwrap_or_else(|end| {
            self.end_stream(side, wire, &end);
            true
        })
    }

    fn pump_once(&mut self, side: usize, wire: u32, pump: &mut Pump) -> Result<bool, StreamEnd> {
        let flushed = self.flush(side, wire, pump)?;
        if pump.terminating {
            return Ok(flushed);
        }
        let (attempt, imported) = pump.drain_import_steps(&self.sides[side].store, self.now)?;
        if let Some(attempt) = attempt {
            let due = self.now + attempt.wait.as_millis() as u64 + self.rng.between(1, 25);
            if let Some(process) = self.process(side) {
                process.propose(due, attempt.command, Waiter::Import(wire));
            }
        }
        let Some(event) = self.next_stream_event(side, wire, pump)? else {
            return Ok(flushed || imported);
        };
        pump.link.handle(event, self.now);
        Ok(true)
    }

    fn reinsert_pump(&mut self, side: usize, wire: u32, pump: Pump) {
        if let Some(process) = self.process(side) {
            process.update_stream_record(&pump);
            process.pumps.insert(wire, pump);
        }
    }

    /// Returns the stream's next event. The priority among event kinds is arbitrary.
    fn next_stream_event(
        &mut self,
        side: usize,
        wire: u32,
        pump: &mut Pump,
    ) -> Result<Option<Event>, StreamEnd> {
        let now = self.now;
        match pump.control.pop_front() {
            Some(Control::Delete) => return Ok(Some(Event::LocalDelete)),
            Some(Control::Replaced) => return Err(StreamEnd::Replaced),
            None => {}
        }
        if std::mem::take(&mut pump.lagged) {
            let side = &self.sides[side];
            let all = ExportsChanged::everything(&side.store, &side.partition, &side.peer_name);
            return Ok(Some(Event::ExportsChanged(all)));
        }
        if pump.peer_open
            && pump.link.is_ready()
            && let Some(packet) =
                self.connections.get_mut(&wire).and_then(|connection| connection.to[side].pop(now))
        {
            if !packet.is_heartbeat() {
                self.last_activity = now;
            }
            return match packet {
                Packet::Frame(frame) => Ok(Some(Event::Frame(frame))),
                Packet::Eof => {
                    pump.peer_open = false;
                    Ok(Some(Event::PeerEof))
                }
                Packet::Error(code) => Err(StreamEnd::broken(code, "transport error")),
                Packet::Headers => Ok(None),
            };
        }
        if pump.changes.front().is_some_and(|(due, _)| *due <= now) {
            self.last_activity = now;
            return Ok(pump.changes.pop_front().map(|(_, change)| Event::ExportsChanged(change)));
        }
        Ok(pump.link.next_timeout().filter(|due| *due <= now).map(|_| Event::Timer))
    }

    /// Performs effects and sends frames until none are left or the connection is full.
    fn flush(&mut self, side: usize, wire: u32, pump: &mut Pump) -> Result<bool, StreamEnd> {
        let mut progressed = false;
        loop {
            while let Some(effect) = pump.link.poll_effect() {
                progressed = true;
                match effect {
                    Effect::Import(ticket, request) => {
                        pump.writer.enqueue(ticket, request, self.now)
                    }
                    Effect::Terminated => {
                        let command = Command::PeeringTerminate {
                            id: pump.id.clone(),
                            epoch: Some(pump.epoch),
                        };
                        self.propose(side, command, Waiter::Terminate(wire));
                        pump.terminating = true;
                        return Ok(true);
                    }
                    Effect::HalfClose => {
                        pump.may_send = false;
                        self.send(wire, 1 - side, Packet::Eof);
                    }
                    Effect::Ended => return Err(StreamEnd::Done),
                    Effect::Fail { code, message } => {
                        return Err(StreamEnd::broken(code.number(), &message));
                    }
                }
            }
            if !pump.may_send || !self.has_capacity(wire, 1 - side) {
                return Ok(progressed);
            }
            let source = self.sides[side].export_source();
            let Some(frame) = pump.link.poll_transmit(self.now, &*source) else {
                return Ok(progressed);
            };
            drop(source);
            self.send(wire, 1 - side, Packet::Frame(frame));
            progressed = true;
        }
    }

    /// Ends a stream on one side. The other side is notified unless the network drops the packet.
    pub(crate) fn end_stream(&mut self, side: usize, wire: u32, end: &StreamEnd) {
        let now = self.now;
        let Some(process) = self.process(side) else { return };
        let Some(pump) = process.pumps.remove(&wire) else { return };
        let error = match end {
            StreamEnd::Broken { message, .. } => Some(message.clone()),
            StreamEnd::Done | StreamEnd::Replaced => None,
        };
        process.end_stream(&pump, error, now);
        self.log_trace(|_| format!("side {side}: stream {wire} ended: {end:?}"));
        self.ended_streams.push((self.now, side, format!("{end:?}")));
        self.last_activity = self.now;
        match (pump.dialed_by, end) {
            (Some(_), _) => self.cancel_call(side, wire),
            (None, StreamEnd::Broken { code, message }) if message != "transport error" => {
                self.send(wire, 1 - side, Packet::Error(*code));
                self.close(wire, side);
            }
            (None, _) => {
                self.send(wire, 1 - side, Packet::Eof);
                self.close(wire, side);
            }
        }
        if let Some(number) = pump.dialed_by {
            self.on_dialed_stream_end(side, number, end);
        }
    }
}
