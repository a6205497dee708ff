//! The streams of a built-in proxy that has several processes because of a reload.

use mesh::plan::{Acknowledgement, Update};

use super::{Record, Reporter, StatusBoard};
use crate::configs::{progress::Progress, proxy_key::ProxyKey};

impl Reporter {
    /// Keeps the plan of a retired process, by which its calls are attributed to peers.
    pub(super) fn observe_retired(&self, update: &Update) {
        let Some(plan) = update.plan.clone() else { return };
        let new = || Box::new(Progress::new(self.software.clone(), self.ack_key));
        let mut records = self.board.records.lock();
        let record = self.board.record(&mut records, &self.proxy);
        record.retired.entry(self.stream).or_insert_with(new).plan = Some(plan);
    }
}

impl Record {
    /// Lowers `own`, the newest stream's index of removals, to the one that every process enforces.
    pub(super) fn enforced_by_all(&self, own: u64) -> u64 {
        let mut streams = self.streams.values();
        let expected = streams.next_back().map_or(0, |newest| newest.other_processes);
        // A process without a stream keeps its connections, and may have missed any removal.
        if streams.len() + self.retired.len() < expected {
            return 0;
        }
        // A replaced process is among `streams` until it reconnects as a retired one.
        let others = streams.filter(|_| expected > 0).chain(self.retired.values());
        others.map(|progress| progress.removals_index.unwrap_or(0)).fold(own, u64::min)
    }

    /// Notes the removals that a retired process enforces. Returns `false` for any other stream.
    pub(super) fn acknowledge_retired(&mut self, ack: &Acknowledgement) -> bool {
        let progress = self.retired.values_mut().find(|it| it.ack_key == Some(ack.stream));
        let Some(progress) = progress else { return false };
        progress.removals_index = ack.removals_index;
        true
    }
}

impl StatusBoard {
    /// Handles the end of the stream that owns `record`. After a failed reload, the earlier process
    /// decides the check again.
    pub(super) fn release(&self, proxy: &ProxyKey, record: &mut Record) {
        match record.streams.last_key_value() {
            Some((stream, progress)) if progress.ack_key.is_some() && !record.is_denied => {
                record.stream = *stream;
                self.publish_problem(proxy, record);
            }
            _ => record.status.connected = false,
        }
    }
}
