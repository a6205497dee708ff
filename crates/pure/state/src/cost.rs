//! Estimates the memory that a client's write needs, so that the leader can reject it before it is
//! appended. Every server applies an entry, and again at each start, so none could reject it later.
//!
//! Other limits bound the bytes of a request. This module counts what the store, a snapshot or a
//! response *repeats*: a part of the command, times another part or times stored rows. Such a
//! product counts as a whole, but only if the write raises it. A write that changes a check's
//! status, repeats what is stored or shrinks it therefore always passes, as does every deletion.
//!
//! The estimate never runs on a log entry, so changing it needs no apply version. The test target
//! `cost` of `product-tests` compares it with measurements.

mod catalog;
mod config;
mod tally;

use model::{ServiceExport, Session, json_size::json_size};

pub use catalog::health_changes;

use self::tally::{Product, Tally};
use crate::{Command, Store, validation::ValidationError};

/// Memory for one consumer of one service in a generated `exported-services` entry, in bytes. The
/// entry exists several times while it is loaded and resolved.
const CONSUMER_BYTES: usize = 800;
/// Number of copies of such a consumer's name.
const CONSUMER_COPIES: usize = 4;

/// Returns the bytes that `command` multiplies to. Counting may stop once they exceed `limit`.
pub fn estimate(store: &Store, command: &Command, limit: usize) -> usize {
    count(store, command, limit).total()
}

/// Rejects a command whose cost exceeds `limit`, which is `limits.max_write_cost` in bytes.
///
/// A config entry takes as long to check as to validate. Ordinary writes of other kinds need at
/// most two lookups for each row.
pub fn check(store: &Store, command: &Command, limit: usize) -> Result<(), ValidationError> {
    let tally = count(store, command, limit);
    let Some(product) = tally.excess() else { return Ok(()) };
    let limit = if limit.is_multiple_of(1 << 20) {
        format!("{} MiB", limit >> 20)
    } else {
        format!("{limit} bytes")
    };
    Err(ValidationError::TooLarge(format!(
        "the write would need more than {limit} of memory on each server, because {}, or raise \
         limits.max_write_cost on the servers (0 removes the limit)",
        product.cause_and_remedy()
    )))
}

fn count(store: &Store, command: &Command, limit: usize) -> Tally {
    let mut tally = Tally::new(limit);
    match command {
        Command::Register(rows) => catalog::count_registration(store, rows, &mut tally),
        Command::Txn(operations) => catalog::count_txn(store, operations, &mut tally),
        Command::SessionCreate(session) => count_session(session, &mut tally),
        Command::ConfigPut { tenancy, entry, .. } => {
            config::count_entry(store, tenancy, entry, &mut tally);
        }
        Command::ServiceExportPut { export, .. } => count_export(store, export, &mut tally),
        // Imports have their quotas. The other commands multiply nothing.
        _ => {}
    }
    tally
}

/// Counts the index of sessions by check, whose keys are built again when the session ends.
fn count_session(session: &Session, tally: &mut Tally) {
    let checks = session.node_checks.len() + session.checks.len() + session.service_checks.len();
    tally.add(Product::NodeName, checks, 2 * session.node.len());
}

fn count_export(store: &Store, export: &ServiceExport, tally: &mut Tally) {
    let size = |export: &ServiceExport| {
        let consumers = CONSUMER_COPIES * json_size(&export.consumers)
            + CONSUMER_BYTES * export.consumers.len();
        export.services.len().saturating_mul(consumers)
    };
    let key = crate::keys::service_export_key(&export.tenancy(), &export.name);
    let before = store.service_exports.get(&key).map_or(0, |stored| size(stored));
    tally.add_if_raised(Product::Consumers, before, size(export));
}

#[cfg(test)]
mod tests;
