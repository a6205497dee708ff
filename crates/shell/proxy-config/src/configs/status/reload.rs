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
