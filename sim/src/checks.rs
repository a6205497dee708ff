//! Verification of a finished history, one register at a time.

use std::collections::BTreeMap;

use porcupine_rs::CheckResult;
use server::Consistency;
use state::Store;

use crate::{
    history::{Check, Events, Outcome, Read, Violation, Write},
    linearizability,
    register::Register,
};

/// Checks the history. `store` is the state in which the cluster ended.
pub(crate) fn verify(events: &Events, store: &Store) -> Result<(), Violation> {
    let mut registers: BTreeMap<Register, (Vec<Write>, Vec<Read>)> = BTreeMap::new();
    for write in &events.writes {
        registers.entry(write.register).or_default().0.push(*write);
    }
    for read in &events.reads {
        registers.entry(read.register).or_default().1.push(*read);
    }
    for (register, (writes, reads)) in &registers {
        match (register, writes.as_slice()) {
            (Register::Unique(_), [write]) => verify_unique(write, store)?,
            _ => verify_register(*register, writes, reads)?,
        }
    }
    Ok(())
}

fn verify_unique(write: &Write, store: &Store) -> Result<(), Violation> {
    let entry = store.query(&write.register.key_query());
    let (check, problem) = match (write.outcome, entry) {
        (Outcome::Applied(_), None) => (Check::Durability, "was acknowledged and lost"),
        (Outcome::Failed, Some(_)) => (Check::AtMostOnce, "failed definitely, but took effect"),
        (Outcome::Mismatch(_), _) => (Check::AtMostOnce, "conflicted with itself"),
        (_, Some(entry)) if entry.create_index != entry.modify_index => {
            (Check::AtMostOnce, "was applied twice")
        }
        _ => return Ok(()),
    };
    Err(Violation::new(check, format!("{write:?} {problem}")))
}

pub(crate) fn verify_register(
    register: Register,
    writes: &[Write],
    reads: &[Read],
) -> Result<(), Violation> {
    let indexes = index_of_values(writes, reads)?;
    for read in reads {
        verify_freshness(read, writes, reads, &indexes)?;
    }
    if !matches!(register, Register::Shared(_)) {
        return Ok(());
    }
    let problem = match linearizability::check(writes, reads) {
        CheckResult::Ok => return Ok(()),
        CheckResult::Illegal => "is not linearizable",
        CheckResult::Unknown => "could not be checked in time",
    };
    Err(Violation::new(Check::Linearizability, format!("the history of {register} {problem}")))
}

/// Returns the index at which each value that was read had been written.
fn index_of_values(writes: &[Write], reads: &[Read]) -> Result<BTreeMap<u64, u64>, Violation> {
    let mut indexes = BTreeMap::new();
    for read in reads.iter().filter(|read| read.version.value != 0) {
        let (value, index) = (read.version.value, read.version.modify_index);
        let is_written = writes.iter().any(|write| {
            let may_apply = matches!(write.outcome, Outcome::Applied(_) | Outcome::Unknown);
            write.value == value && write.call < read.end && may_apply
        });
        let problem = match *indexes.entry(value).or_insert(index) {
            first if first != index => format!("a value that was also written at index {first}"),
            _ if !is_written => "a value that no successful write has".to_owned(),
            _ => continue,
        };
        return Err(Violation::new(Check::AtMostOnce, format!("{read:?} returned {problem}")));
    }
    Ok(indexes)
}

fn verify_freshness(
    read: &Read,
    writes: &[Write],
    reads: &[Read],
    indexes: &BTreeMap<u64, u64>,
) -> Result<(), Violation> {
    let went_back = reads.iter().find(|earlier| {
        earlier.process == read.process
            && earlier.end < read.call
            && earlier.version.modify_index > read.version.modify_index
    });
    if let Some(earlier) = went_back {
        return Err(Violation::new(Check::Freshness, format!("{read:?} is behind {earlier:?}")));
    }
    let check = match read.consistency {
        Consistency::Stale => return Ok(()),
        Consistency::Default => Check::Freshness,
        Consistency::Consistent => Check::Linearizability,
    };
    let source = writes.iter().find(|write| write.value == read.version.value);
    let is_newer = |write: &Write| match (source, indexes.get(&write.value)) {
        (None, _) => true,
        (Some(_), Some(index)) => *index > read.version.modify_index,
        (Some(source), None) => matches!(source.outcome, Outcome::Applied(end) if end < write.call),
    };
    let is_due = |write: &Write| matches!(write.outcome, Outcome::Applied(end) if end < read.call);
    match writes.iter().find(|write| is_due(write) && is_newer(write)) {
        Some(missed) => Err(Violation::new(check, format!("{read:?} misses {missed:?}"))),
        None => Ok(()),
    }
}
