//! In-memory state of a server process, lost on restart: streams, dial loops, incoming calls and
//! uncommitted proposals.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::peering::StoredPeering;
use model::{Secret, Str};
use peering::{Backoff, Event, ExportsChanged, Link, StreamRecord};
use state::{Command, Store};

use crate::pump::{Control, Pump};

#[derive(Default)]
pub(crate) struct Process {
    /// Running streams by connection number.
    pub(crate) pumps: BTreeMap<u32, Pump>,
    pub(crate) accepting: BTreeMap<u32, IncomingCall>,
    pub(crate) dials: BTreeMap<u32, DialLoop>,
    /// Stream records by local peering ID.
    pub(crate) streams: BTreeMap<Str, Stream>,
    /// Uncommitted proposals in log order.
    pub(crate) proposals: VecDeque<Proposal>,
    pub(crate) cleaned: BTreeSet<Str>,
    pub(crate) cleaning: bool,
    /// Set when peerings or streams have changed and dial loops need reconciling.
    pub(crate) needs_reconcile: bool,
}

/// An incoming gRPC call whose replication stream is not yet established.
pub(crate) enum IncomingCall {
    Promoting(Str),
    Beginning(Str),
    /// A rejection that is delayed until `until`. If `send_terminated` is `Some`, response headers
    /// are sent before the error. If it is `Some(true)`, a `Terminated` frame follows the headers.
    Tarpit {
        until: u64,
        code: i32,
        send_terminated: Option<bool>,
    },
}

/// Stream state of one peering.
#[derive(Default)]
pub(crate) struct Stream {
    pub(crate) record: StreamRecord,
    /// Epoch and connection number of the running stream.
    pub(crate) running: Option<(u64, u32)>,
    pub(crate) is_removed: bool,
}

/// A proposed command that has not been committed yet.
pub(crate) struct Proposal {
    pub(crate) due: u64,
    pub(crate) command: Command,
    pub(crate) waiter: Waiter,
}

/// Task that is waiting for a proposal's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    Import(u32),
    Terminate(u32),
    Promote(u32),
    AcceptorImportBegin(u32),
    DialerImportBegin(u32),
    Cleanup(Str),
}

/// Parameters for dialing a peering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DialParams {
    pub(crate) id: Str,
    pub(crate) remote_id: Str,
    pub(crate) secret: Secret<String>,
}

impl DialParams {
    pub(crate) fn for_peering(store: &Store, row: &StoredPeering) -> Option<Self> {
        if !row.peering.state.is_live() || !row.is_dialer() {
            return None;
        }
        let secret = store.peering_secrets(&row.peering.id)?.active.clone()?;
        Some(Self { id: row.peering.id.clone(), remote_id: row.peering.peer_id.clone(), secret })
    }
}

/// State of a dial loop.
pub(crate) struct DialLoop {
    pub(crate) params: DialParams,
    pub(crate) backoff: Backoff,
    /// `true` if the dial loop must exit at its next step. A new dial loop for the same peering may
    /// already be running.
    pub(crate) stopped: bool,
    pub(crate) stage: DialStage,
}

pub(crate) enum DialStage {
    Waiting { until: u64 },
    Opening { wire: u32, link: Box<Link>, until: u64 },
    Beginning { wire: u32, link: Option<Box<Link>> },
    Streaming { since: u64 },
}

impl Process {
    pub(crate) fn propose(&mut self, due: u64, command: Command, waiter: Waiter) {
        let due = self.proposals.back().map_or(due, |last| due.max(last.due));
        self.proposals.push_back(Proposal { due, command, waiter });
    }

    /// Registers a new stream. If the peering already has a stream, the stream with the older epoch
    /// is told to stop. The new stream is notified of store changes after `index`.
    pub(crate) fn begin_stream(&mut self, wire: u32, mut pump: Pump, index: u64, now: u64) {
        let baseline = ExportsChanged { index, ..ExportsChanged::default() };
        pump.link.handle(Event::ExportsChanged(baseline), now);
        let stream = self.streams.entry(pump.id.clone()).or_default();
        match stream.running {
            Some((newer, _)) if newer > pump.epoch => pump.control.push_back(Control::Replaced),
            Some((_, older)) => {
                if let Some(older) = self.pumps.get_mut(&older) {
                    older.control.push_back(Control::Replaced);
                }
                stream.running = Some((pump.epoch, wire));
            }
            None => stream.running = Some((pump.epoch, wire)),
        }
        self.pumps.insert(wire, pump);
        self.needs_reconcile = true;
    }

    pub(crate) fn update_stream_record(&mut self, pump: &Pump) {
        if let Some(stream) = self.streams.get_mut(&pump.id)
            && stream.running.is_some_and(|(epoch, _)| epoch == pump.epoch)
        {
            stream.record.update(pump.link.status());
        }
    }

    pub(crate) fn end_stream(&mut self, pump: &Pump, error: Option<String>, now: u64) {
        if let Some(stream) = self.streams.get_mut(&pump.id)
            && stream.running.is_some_and(|(epoch, _)| epoch == pump.epoch)
        {
            stream.running = None;
            stream.record.on_stream_end(error, now);
        }
        self.streams.retain(|_, stream| !stream.is_removed || stream.running.is_some());
        self.needs_reconcile = true;
    }

    pub(crate) fn remove_stream(&mut self, id: &Str) {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.is_removed = true;
        }
        self.streams.retain(|_, stream| !stream.is_removed || stream.running.is_some());
    }

    pub(crate) fn send_control(&mut self, id: &Str, control: Control) {
        let wire = self.streams.get(id).and_then(|stream| stream.running);
        if let Some((_, wire)) = wire
            && let Some(pump) = self.pumps.get_mut(&wire)
            && pump.control.len() < 4
        {
            pump.control.push_back(control);
        }
    }

    pub(crate) fn is_running(&self, id: &Str) -> bool {
        self.streams.get(id).is_some_and(|stream| stream.running.is_some())
    }

    /// Iterates over the deadlines of all pending timers.
    pub(crate) fn timers(&self) -> impl Iterator<Item = u64> {
        let dials = self.dials.values().filter_map(|dial_loop| match &dial_loop.stage {
            DialStage::Waiting { until } | DialStage::Opening { until, .. } => Some(*until),
            DialStage::Beginning { .. } | DialStage::Streaming { .. } => None,
        });
        let tarpits = self.accepting.values().filter_map(|accepting| match accepting {
            IncomingCall::Tarpit { until, .. } => Some(*until),
            _ => None,
        });
        let pumps = self.pumps.values().filter(|pump| !pump.terminating);
        let links = pumps.flat_map(|pump| {
            let change = pump.changes.front().map(|(due, _)| *due);
            pump.link.next_timeout().into_iter().chain(change)
        });
        let proposals = self.proposals.front().map(|proposal| proposal.due);
        dials.chain(tarpits).chain(links).chain(proposals)
    }
}
