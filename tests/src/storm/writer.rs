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
    /// Number of exported services it maintains.
    shared: u64,
    /// Sequence number of the latest write.
    last: u64,
    pub(super) ledger: Ledger,
    /// Acknowledged writes by kind.
    pub(super) acknowledged: BTreeMap<Kind, u64>,
    /// Number of rejected writes.
    pub(super) refused: u64,
    pub(super) refusal: Option<String>,
}

impl Writer {
    /// Creates a writer. The seed determines its sequence of writes.
    pub(super) fn new(number: u64, seed: u64, shared: u64) -> Self {
        Self {
            number,
            random: Random::seeded(seed),
            shared,
            last: 0,
            ledger: Ledger::default(),
            acknowledged: BTreeMap::new(),
            refused: 0,
            refusal: None,
        }
    }

    /// Writes until a request gets no response or the receiver is dropped. Reports on the channel
    /// whether each write was acknowledged.
    pub(super) fn write(mut self, port: u16, tell: &SyncSender<bool>) -> Self {
        loop {
            let write = self.draw();
            let Ok(acknowledged) = self.send(port, &write) else { return self };
            if tell.send(acknowledged).is_err() {
                return self;
            }
        }
    }

    /// Registers every instance of its exported services.
    pub(super) fn share_all(&mut self, port: u16) -> Result<(), String> {
        for number in 0..self.shared * INSTANCES {
            self.last += 1;
            let service = self.service(number / INSTANCES);
            let write = Write::share(&service, number % INSTANCES, self.last);
            if !self.send(port, &write)? {
                return Err(self.refusal.clone().unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Returns the names of its exported services.
    pub(super) fn shared_services(&self) -> impl Iterator<Item = String> {
        (0..self.shared).map(|service| self.service(service))
    }

    /// Sends a write and returns `true` if it was acknowledged. Fails if there is no response.
    fn send(&mut self, port: u16, write: &Write) -> Result<bool, String> {
        let Write { kind, table, name, content, method, path, body } = write;
        self.ledger.send(*table, name, *content);
        let answer = http::request(port, method, path, body)?;
        let says_true =
            matches!(kind, Kind::Register | Kind::Deregister) || answer.body.trim() == "true";
        let acknowledged = answer.status == 200 && says_true;
        if acknowledged {
            self.ledger.acknowledge(*table, name, *content);
            *self.acknowledged.entry(*kind).or_default() += 1;
        } else {
            self.refused += 1;
            let body = answer.body.trim();
            self.refusal
                .get_or_insert_with(|| format!("{method} {path}: {} {body}", answer.status));
        }
        Ok(acknowledged)
    }

    fn draw(&mut self) -> Write {
        self.last += 1;
        let last = self.last;
        // Rewrite these first, so that no name stays uncertain for more than a round.
        if let Some(name) = self.ledger.uncertain(Table::Services).map(str::to_owned) {
            return Write::register(name, last);
        }
        if self.shared > 0 && self.random.below(2) == 0 {
            return self.draw_shared();
        }
        match self.random.below(100) {
            0..45 => Write::put(self.again("key", KEYS), last, value::of(last)),
            45..55 => Write::put(self.once("key"), last, value::of_once(last)),
            55..65 => Write::delete(self.again("key", KEYS)),
            65..81 => {
                let name = self.again("service", SERVICES);
                if self.ledger.is_present(Table::Services, &name) && self.random.below(3) == 0 {
                    Write::deregister(name)
                } else {
                    Write::register(name, last)
                }
            }
            81..82 => Write::register(self.once("service"), last),
            82..98 => Write::node(self.again("node", NODES), last),
            _ => Write::node(self.once("node"), last),
        }
    }

    fn draw_shared(&mut self) -> Write {
        let (service, instance) = (self.random.below(self.shared), self.random.below(INSTANCES));
        let service = self.service(service);
        let write = Write::share(&service, instance, self.last);
        if self.ledger.is_present(Table::Shared, &write.name) && self.random.below(3) == 0 {
            Write::unshare(&service, instance)
        } else {
            write
        }
    }

    /// Picks one of `count` names that are overwritten repeatedly.
    fn again(&mut self, noun: &str, count: u64) -> String {
        format!("storm-{noun}-{}-{}", self.number, self.random.below(count))
    }

    /// Returns a name that is written only once and must survive all later rounds.
    fn once(&self, noun: &str) -> String {
        format!("storm-{noun}-{}-once-{}", self.number, self.last)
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
        let draw = |seed| {
            let mut writer = Writer::new(3, seed, 2);
            let drawn = (0..300).map(|_| {
                let write = writer.draw();
                writer.ledger.acknowledge(write.table, &write.name, write.content);
                (write.kind, write.name)
            });
            drawn.collect::<Vec<_>>()
        };
        let drawn = draw(1);
        assert_eq!(drawn, draw(1));
        assert_ne!(drawn, draw(2));
        for kind in Kind::ALL {
            assert!(drawn.iter().any(|(drawn, _)| *drawn == kind), "{kind:?}");
        }
        assert!(
            drawn.iter().all(|(_, name)| name.contains("-3-")),
            "a writer must only use its own names"
        );
    }

    #[test]
    fn unacknowledged_service_is_rewritten_first() {
        let mut writer = Writer::new(0, 1, 0);
        writer.ledger.send(Table::Services, "s", Content::Absent);
        let write = writer.draw();
        assert_eq!((write.kind, write.name.as_str()), (Kind::Register, "s"));
    }
}
