//! A client that sends random writes to keys, services and nodes that no other client modifies, and
//! records which writes were acknowledged.

use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;

use super::ledger::{Ledger, Table};
use super::value;
use super::view::EXPORTED_SERVICE_PREFIX;
use super::write::{WriteKind, WriteRequest};
use crate::http;
use crate::random::Random;

/// Number of keys that each writer overwrites repeatedly.
const REUSED_KEY_COUNT: u64 = 12;
const REUSED_SERVICE_COUNT: u64 = 6;
const REUSED_NODE_COUNT: u64 = 6;
/// Number of instances of each exported service, each on a separate node.
const INSTANCES_PER_SERVICE: u64 = 5;

/// A client that sends random writes on a separate thread. Its state persists across rounds.
#[derive(Debug)]
pub(super) struct Writer {
    number: u64,
    random: Random,
    /// Number of exported services that this writer maintains.
    exported_service_count: u64,
    /// Sequence number of the latest write.
    last_write: u64,
    pub(super) ledger: Ledger,
    /// Number of acknowledged writes, by kind.
    pub(super) acknowledged: BTreeMap<WriteKind, u64>,
    pub(super) rejected: u64,
    pub(super) first_rejection: Option<String>,
}

impl Writer {
    /// Creates a writer. The seed determines its sequence of writes.
    pub(super) fn new(number: u64, seed: u64, exported_service_count: u64) -> Self {
        Self {
            number,
            random: Random::seeded(seed),
            exported_service_count,
            last_write: 0,
            ledger: Ledger::default(),
            acknowledged: BTreeMap::new(),
            rejected: 0,
            first_rejection: None,
        }
    }

    /// Sends writes until a request gets no response or the receiver of `ack_tx` is dropped. After
    /// each write, sends `true` on `ack_tx` if the write was acknowledged and `false` otherwise.
    pub(super) fn run(mut self, port: u16, ack_tx: &SyncSender<bool>) -> Self {
        loop {
            let write = self.next_write();
            let Ok(acknowledged) = self.send(port, &write) else { return self };
            if ack_tx.send(acknowledged).is_err() {
                return self;
            }
        }
    }

    /// Registers every instance of this writer's exported services.
    pub(super) fn register_all_exported(&mut self, port: u16) -> Result<(), String> {
        for number in 0..self.exported_service_count * INSTANCES_PER_SERVICE {
            self.last_write += 1;
            let service = self.exported_service_name(number / INSTANCES_PER_SERVICE);
            let write = WriteRequest::register_exported(
                &service,
                number % INSTANCES_PER_SERVICE,
                self.last_write,
            );
            if !self.send(port, &write)? {
                return Err(self.first_rejection.clone().unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Returns the names of this writer's exported services.
    pub(super) fn exported_services(&self) -> impl Iterator<Item = String> {
        (0..self.exported_service_count).map(|service| self.exported_service_name(service))
    }

    /// Sends a write and returns `true` if it was acknowledged. Fails if there is no response.
    fn send(&mut self, port: u16, write: &WriteRequest) -> Result<bool, String> {
        let WriteRequest { kind, table, name, content, method, path, body } = write;
        self.ledger.record_sent(*table, name, *content);
        let response = http::request(port, method, path, body)?;
        let body_ok = matches!(kind, WriteKind::Register | WriteKind::Deregister)
            || response.body.trim() == "true";
        let acknowledged = response.status == 200 && body_ok;
        if acknowledged {
            self.ledger.acknowledge(*table, name, *content);
            *self.acknowledged.entry(*kind).or_default() += 1;
        } else {
            self.rejected += 1;
            let body = response.body.trim();
            self.first_rejection
                .get_or_insert_with(|| format!("{method} {path}: {} {body}", response.status));
        }
        Ok(acknowledged)
    }

    fn next_write(&mut self) -> WriteRequest {
        self.last_write += 1;
        let last_write = self.last_write;
        // First re-register any service that has an unacknowledged write, so that its state is
        // unknown for at most one round.
        if let Some(name) = self.ledger.find_in_flight(Table::Services).map(str::to_owned) {
            return WriteRequest::register(name, last_write);
        }
        if self.exported_service_count > 0 && self.random.below(2) == 0 {
            return self.next_exported_write();
        }
        match self.random.below(100) {
            0..45 => WriteRequest::put(
                self.reused_name("key", REUSED_KEY_COUNT),
                last_write,
                value::for_write(last_write),
            ),
            45..55 => WriteRequest::put(
                self.unique_name("key"),
                last_write,
                value::for_permanent_key(last_write),
            ),
            55..65 => WriteRequest::delete(self.reused_name("key", REUSED_KEY_COUNT)),
            65..81 => {
                let name = self.reused_name("service", REUSED_SERVICE_COUNT);
                if self.ledger.is_present(Table::Services, &name) && self.random.below(3) == 0 {
                    WriteRequest::deregister(name)
                } else {
                    WriteRequest::register(name, last_write)
                }
            }
            81..82 => WriteRequest::register(self.unique_name("service"), last_write),
            82..98 => {
                WriteRequest::register_node(self.reused_name("node", REUSED_NODE_COUNT), last_write)
            }
            _ => WriteRequest::register_node(self.unique_name("node"), last_write),
        }
    }

    fn next_exported_write(&mut self) -> WriteRequest {
        let (service, instance) = (
            self.random.below(self.exported_service_count),
            self.random.below(INSTANCES_PER_SERVICE),
        );
        let service = self.exported_service_name(service);
        let write = WriteRequest::register_exported(&service, instance, self.last_write);
        if self.ledger.is_present(Table::ExportedInstances, &write.name)
            && self.random.below(3) == 0
        {
            WriteRequest::deregister_exported(&service, instance)
        } else {
            write
        }
    }

    /// Picks one of `count` names that are overwritten repeatedly.
    fn reused_name(&mut self, kind: &str, count: u64) -> String {
        format!("storm-{kind}-{}-{}", self.number, self.random.below(count))
    }

    /// Returns a unique name. It is written only once, so its value must survive all later rounds.
    fn unique_name(&self, kind: &str) -> String {
        format!("storm-{kind}-{}-once-{}", self.number, self.last_write)
    }

    fn exported_service_name(&self, service: u64) -> String {
        format!("{EXPORTED_SERVICE_PREFIX}{}-{service}", self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::super::ledger::Content;
    use super::*;

    #[test]
    fn same_seed_yields_same_writes_of_every_kind() {
        let next_write = |seed| {
            let mut writer = Writer::new(3, seed, 2);
            let writes = (0..300).map(|_| {
                let write = writer.next_write();
                writer.ledger.acknowledge(write.table, &write.name, write.content);
                (write.kind, write.name)
            });
            writes.collect::<Vec<_>>()
        };
        let writes = next_write(1);
        assert_eq!(writes, next_write(1));
        assert_ne!(writes, next_write(2));
        for kind in WriteKind::ALL {
            assert!(writes.iter().any(|(writes, _)| *writes == kind), "{kind:?}");
        }
        assert!(
            writes.iter().all(|(_, name)| name.contains("-3-")),
            "a writer must only use its own names"
        );
    }

    #[test]
    fn unacknowledged_service_is_rewritten_first() {
        let mut writer = Writer::new(0, 1, 0);
        writer.ledger.record_sent(Table::Services, "s", Content::Absent);
        let write = writer.next_write();
        assert_eq!((write.kind, write.name.as_str()), (WriteKind::Register, "s"));
    }
}
