//! The record of all requests and their responses, and the first violation that was found.

use std::{
    collections::BTreeMap,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::AddAssign,
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use server::{Consistency, RpcError};
use state::Accepted;

use crate::{
    plan::AgentId,
    process,
    register::{Register, Version},
};

/// A property that the simulation verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// Writes and consistent reads are linearizable.
    Linearizability,
    /// An acknowledged write survives, and a server can open its log after any crash.
    Durability,
    /// A write takes effect at most once, and never after a definite failure.
    AtMostOnce,
    /// Default reads include acknowledged writes, and no agent's reads go backwards.
    Freshness,
    /// A blocking query returns once its result has changed.
    Watch,
    /// A session lives for its TTL after each renewal.
    Session,
    /// Without faults, the clusters serve requests and their stores and catalogs become equal.
    Convergence,
    /// The servers' own comparison never finds a difference, and in the end finds them equal.
    Comparison,
    /// After an operator's actions there is one cluster, every running server votes in it, and no
    /// dead voter remains that could be removed.
    Membership,
    /// Each patched result and import equals a full read and catches up, without a repair.
    Delta,
    /// After any disruption, a change travels as a delta again.
    DeltaUse,
    /// While a majority has the right state, the cluster heals from faults of storage by itself.
    Recovery,
    /// An acknowledged write that a server without a fault had stays in a state or a reported file.
    LastCopy,
    /// Nothing panics, hangs or returns an error that the faults do not explain.
    Robustness,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub check: Check,
    pub description: String,
}

impl Violation {
    pub(crate) fn new(check: Check, description: impl Into<String>) -> Self {
        Self { check, description: description.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.check, self.description)
    }
}

/// Numbers of events by name, which show what a run has exercised.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts(pub BTreeMap<String, u64>);

impl AddAssign<&Self> for Counts {
    fn add_assign(&mut self, other: &Self) {
        for (name, count) in &other.0 {
            *self.0.entry(name.clone()).or_default() += count;
        }
    }
}

/// A point in the order of execution, which is finer than virtual time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Moment {
    pub(crate) order: i64,
    pub(crate) time: Duration,
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}", self.time.as_secs_f64())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Outcome {
    /// There was no definite response. The write may take effect at any later time.
    Unknown,
    Applied(Moment),
    /// The check of a check-and-set failed.
    Mismatch(Moment),
    /// The error promised that nothing was written.
    Failed,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub(crate) register: Register,
    /// Unique among all writes.
    pub(crate) value: u64,
    /// The value that a check-and-set replaces.
    pub(crate) expected: Option<u64>,
    pub(crate) call: Moment,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Read {
    pub(crate) register: Register,
    /// The agent, and the time at which its process started.
    pub(crate) process: (AgentId, Duration),
    pub(crate) consistency: Consistency,
    pub(crate) version: Version,
    pub(crate) call: Moment,
    pub(crate) end: Moment,
}

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// The write of value `n` is at position `n - 1`.
    pub(crate) writes: Vec<Write>,
    pub(crate) reads: Vec<Read>,
    /// The latest result of each agent's blocking queries.
    pub(crate) watched: BTreeMap<(AgentId, Register), Version>,
    pub(crate) violation: Option<Violation>,
    pub(crate) counts: Counts,
    trace: DefaultHasher,
    order: i64,
}

/// A shared handle to the [`Events`] of one seed.
#[derive(Clone, Debug, Default)]
pub(crate) struct History(Arc<Mutex<Events>>);

impl History {
    pub(crate) fn events(&self) -> MutexGuard<'_, Events> {
        self.0.lock()
    }

    pub(crate) fn moment(&self) -> Moment {
        let mut events = self.events();
        events.order += 1;
        Moment { order: events.order, time: process::now() }
    }

    /// Counts an event, and adds it to the trace.
    pub(crate) fn note(&self, name: &str, details: impl Hash + fmt::Debug) {
        tracing::debug!("{name}: {details:?}");
        let mut events = self.events();
        (process::now(), name, details).hash(&mut events.trace);
        *events.counts.0.entry(name.to_owned()).or_default() += 1;
    }

    /// Returns a hash of all events and their times.
    pub(crate) fn trace(&self) -> u64 {
        self.events().trace.finish()
    }

    pub(crate) fn fail(&self, check: Check, description: String) {
        tracing::error!("{check:?}: {description}");
        self.events().violation.get_or_insert(Violation { check, description });
    }

    /// Notes a failed request, and fails the seed unless a fault can cause that error.
    pub(crate) fn note_error(&self, request: &str, error: &RpcError) {
        tracing::debug!("{request} failed: {error}");
        self.note("failed requests", request);
        if !error.is_retry_safe() && !matches!(error, RpcError::OutcomeUnknown(_)) {
            self.fail(Check::Robustness, format!("{request} failed with {error:?}"));
        }
    }

    /// Records a write before it is sent, because its process may crash. Returns its value.
    pub(crate) fn begin_write(&self, register: Register, expected: Option<u64>) -> u64 {
        let call = self.moment();
        let value = self.events().writes.len() as u64 + 1;
        let write = Write { register, value, expected, call, outcome: Outcome::Unknown };
        self.events().writes.push(write);
        self.note("writes", (register, value, expected));
        value
    }

    pub(crate) fn end_write(&self, value: u64, result: &Result<Accepted, RpcError>) {
        let outcome = match result {
            Ok(accepted) if accepted.is_success() => Outcome::Applied(self.moment()),
            Ok(_) => Outcome::Mismatch(self.moment()),
            Err(error) if error.is_retry_safe() => Outcome::Failed,
            Err(_) => Outcome::Unknown,
        };
        match result {
            Ok(_) => self.note("writes acknowledged", (value, outcome)),
            Err(error) => self.note_error(&format!("write {value}"), error),
        }
        self.events().writes[value as usize - 1].outcome = outcome;
    }

    pub(crate) fn add_read(&self, read: Read) {
        self.note("reads", (read.register, read.consistency as u8, read.version, read.call));
        self.events().reads.push(read);
    }
}
