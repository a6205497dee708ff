//! A writer that issues random writes to its own set of names and records which were acknowledged.

use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;

use super::ledger::{Ledger, Table};
use super::value;
use super::view::SHARED;
use super::write::{Kind, Write};
use crate::http;
use crate::random::Random;

/// Number of keys that each writer overwrites repeatedly.
const KEYS: u64 = 12;
const SERVICES: u64 = 6;
const NODES: u64 = 6;
/// Number of instances of each exported service, each on a separate node.
const INSTANCES: u64 = 5;

/// A writer whose state persists across rounds. It runs on its own thread while writing.
#[derive(Debug)]
pub(super) struct Writer {
    number: u64,
    random: Random,
    /// Number of exported services that this writer maintains.
    shared: u64,
    /// Sequence number of the latest write.
    last_write: u64,
    pub(super) ledger: Ledger,
    /// Acknowledged writes by kind.
    pub(super) acknowledged: BTreeMap<Kind, u64>,
    /// Number of rejected writes.
    pub(super) rejected: u64,
    pub(super) first_rejection: Option<String>,
}

impl Writer {
    /// Creates a writer. The seed determines its sequence of writes.
    pub(super) fn new(number: u64, seed: u64, shared: u64) -> Self {
        Self {
            number,
            random: Random::seeded(seed),
            shared,
            last_write: 0,
            ledger: Ledger::default(),
            acknowledged: BTreeMap::new(),
            rejected: 0,
            first_rejection: None,
        }
    }

    /// Writes until a request gets no response or the receiver is dropped. Reports on the channel
    /// whether each write was acknowledged.
    pub(super) fn write(mut self, port: u16, ack_tx: &SyncSender<bool>) -> Self {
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
        for number in 0..self.shared * INSTANCES {
            self.last_write += 1;
            let service = self.service(number / INSTANCES);
            let write = Write::register_exported(&service, number % INSTANCES, self.last_write);
            if !self.send(port, &write)? {
                return Err(self.first_rejection.clone().unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Returns the names of this writer's exported services.
    pub(super) fn shared_services(&self) -> impl Iterator<Item = String> {
        (0..self.shared).map(|service| self.service(service))
    }

    /// Sends a write and returns `true` if it was acknowledged. Fails if there is no response.
    fn send(&mut self, port: u16, write: &Write) -> Result<bool, String> {
        let Write { kind, table, name, content, method, path, body } = write;
        self.ledger.send(*table, name, *content);
        let response = http::request(port, method, path, body)?;
        let body_ok =
            matches!(kind, Kind::Register | Kind::Deregister) || response.body.trim() == "true";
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

    fn next_write(&mut self) -> Write {
        self.last_write += 1;
        let last_write = self.last_write;
        // Re-register services with an unacknowledged write first, so that no service's state stays
        // unknown for more than one round.
        if let Some(name) = self.ledger.uncertain(Table::Services).map(str::to_owned) {
            return Write::register(name, last_write);
        }
        if self.shared > 0 && self.random.below(2) == 0 {
            return self.next_exported_write();
        }
        match self.random.below(100) {
            0..45 => {
                Write::put(self.reused_name("key", KEYS), last_write, value::for_write(last_write))
            }
            45..55 => Write::put(
                self.unique_name("key"),
                last_write,
                value::for_permanent_key(last_write),
            ),
            55..65 => Write::delete(self.reused_name("key", KEYS)),
            65..81 => {
                let name = self.reused_name("service", SERVICES);
                if self.ledger.is_present(Table::Services, &name) && self.random.below(3) == 0 {
                    Write::deregister(name)
                } else {
                    Write::register(name, last_write)
                }
            }
            81..82 => Write::register(self.unique_name("service"), last_write),
            82..98 => Write::node(self.reused_name("node", NODES), last_write),
            _ => Write::node(self.unique_name("node"), last_write),
        }
    }

    fn next_exported_write(&mut self) -> Write {
        let (service, instance) = (self.random.below(self.shared), self.random.below(INSTANCES));
        let service = self.service(service);
        let write = Write::register_exported(&service, instance, self.last_write);
        if self.ledger.is_present(Table::Shared, &write.name) && self.random.below(3) == 0 {
            Write::deregister_exported(&service, instance)
        } else {
            write
        }
    }

    /// Picks one of `count` names that are overwritten repeatedly.
    fn reused_name(&mut self, kind: &str, count: u64) -> String {
        format!("storm-{kind}-{}-{}", self.number, self.random.below(count))
    }

    /// Returns a name that is written only once and must survive all later rounds.
    fn unique_name(&self, kind: &str) -> String {
        format!("storm-{kind}-{}-once-{}", self.number, self.last_write)
    }

    fn service(&self, service: u64) -> String {
        format!("{SHARED}{}-{service}", self.number)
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
        for kind in Kind::ALL {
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
        writer.ledger.send(Table::Services, "s", Content::Absent);
        let write = writer.next_write();
        assert_eq!((write.kind, write.name.as_str()), (Kind::Register, "s"));
    }
}
