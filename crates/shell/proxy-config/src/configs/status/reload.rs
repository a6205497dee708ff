//! The streams of a built-in proxy that has several processes because of a reload.

use mesh::plan::Update;

use super::{Record, Reporter, StatusBoard};
use crate::configs::{progress::Progress, proxy_key::ProxyKey};

impl Reporter {
    /// Keeps the plan of a retired process, by which its calls are attributed to peers.
    pub(super) fn observe_retired(&self, update: &Update) {
        let Some(plan) = update.plan.clone() else { return };
        let mut progress = Progress::new(self.software.clone(), self.ack_key);
        progress.plan = Some(plan);
        let mut records = self.board.records.lock();
        let record = self.board.record(&mut records, &self.proxy);
        record.retired.insert(self.stream, Box::new(progress));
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
