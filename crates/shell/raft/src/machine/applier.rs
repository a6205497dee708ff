//! Applies entries in order and publishes the resulting version before replying to proposers.

use std::{
    io,
    panic::{self, AssertUnwindSafe},
    sync::Arc,
};

use metrics::Metrics;
use openraft::{EntryPayload, storage::ApplyResponder};
use state::{Command, EnvelopeError, Store, Touched};

use super::marker::{ApplyMarker, remedy};
use crate::{
    failure::HealthTracker,
    fsm_metrics::fsm_series,
    history::History,
    published::Publisher,
    rt::{self, channel::oneshot},
    stored::summary::CommandSummary,
    types::{DecodedCommand, EncodedCommand, Entry, LogId, Outcome, StoredMembership, TypeConfig},
    version::StoreVersion,
};

/// Maximum size of a command that is applied inline, in bytes.
const MAX_INLINE_BYTES: usize = 4096;

pub(super) type Responder = Option<ApplyResponder<TypeConfig>>;
pub(super) type CompletionSender = oneshot::Sender<io::Result<()>>;

/// A request to the apply thread.
pub(super) enum Job {
    Apply { entries: Vec<(Entry, Responder)>, done: CompletionSender },
    Install { version: StoreVersion, done: CompletionSender },
}

/// Applies committed entries to the store, either on the apply thread or inline.
pub(super) struct Applier {
    /// Working copy of the store.
    store: Store,
    latest: StoreVersion,
    publisher: Arc<Publisher>,
    health: HealthTracker,
    /// Highest apply version that this release supports.
    apply_version: u32,
    metrics: Arc<Metrics>,
    /// Set if a command of the current batch has changed results without touching their rows.
    must_rescan: bool,
    pub(super) marker: ApplyMarker,
}

/// Rejects a store whose apply version is newer than this release supports.
pub(crate) fn check_apply_version(store: &Store, supported: u32) -> Result<(), String> {
    let cluster_version = store.apply_version();
    if cluster_version > supported && cluster_version <= state::APPLY_VERSION {
        return Err(format!(
            "the cluster is at command version {cluster_version}, but raft_max_apply_version is {supported}; remove that setting, because the version never falls"
        ));
    }
    if cluster_version > supported {
        return Err(format!(
            "the cluster is at command version {cluster_version}, but this release supports up to {supported}; run the newer release"
        ));
    }
    Ok(())
}

/// Panics or aborts at a command that contains the text of a failpoint's `return(TEXT)`.
#[inline]
fn fail_if_planted(_command: &[u8]) {
    let _is_planted = |text: Option<String>| {
        text.is_some_and(|text| String::from_utf8_lossy(_command).contains(&text))
    };
    fail::fail_point!("raft-apply-panic", |text| assert!(!_is_planted(text), "failpoint"));
    fail::fail_point!("raft-apply-abort", |text| if _is_planted(text) {
        std::process::abort();
    });
}

impl Applier {
    /// Creates an applier that continues from a published version.
    pub(super) fn new(
        latest: StoreVersion,
        publisher: Arc<Publisher>,
        health: HealthTracker,
        apply_version: u32,
    ) -> Self {
        let store = (*latest.store).clone();
        let metrics = Arc::default();
        let marker = ApplyMarker::default();
        Self {
            store,
            latest,
            publisher,
            health,
            apply_version,
            metrics,
            must_rescan: false,
            marker,
        }
    }

    pub(super) fn set_metrics(&mut self, metrics: Arc<Metrics>) {
        self.metrics = metrics;
    }

    pub(super) fn run_jobs(&mut self, jobs: Vec<Job>) {
        for job in jobs {
            match job {
                // Ignore a send error: the caller may have been cancelled.
                Job::Apply { entries, done } => drop(done.send(self.apply(entries))),
                Job::Install { version, done } => drop(done.send(self.install(version))),
            }
        }
    }

    /// Decodes an entry that is small enough to apply inline. The entry is not decoded again while
    /// the caller holds the result.
    pub(super) fn decode_if_small(entry: &mut Entry) -> Option<Arc<DecodedCommand>> {
        match &mut entry.payload {
            EntryPayload::Normal(write) if write.0.len() <= MAX_INLINE_BYTES => {
                write.decode().ok().inspect(|decoded| write.attach(decoded))
            }
            _ => None,
        }
    }

    /// Applies entries, publishes the result as one version, and then replies to their proposers.
    pub(super) fn apply(&mut self, entries: Vec<(Entry, Responder)>) -> io::Result<()> {
        let restored_at = self.store.restored_at();
        let mut touched = Vec::new();
        let mut replies = Vec::with_capacity(entries.len());
        let mut has_commands = false;
        let mut result = Ok(());
        for (Entry { log_id, payload }, responder) in entries {
            if let Err(error) = self.check_contiguous(log_id) {
                result = Err(error);
                break;
            }
            let command = match &payload {
                EntryPayload::Normal(write) => Some(&*write.0),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };
            History::record(&mut self.latest.history, self.latest.applied, log_id, command);
            let outcome = match payload {
                EntryPayload::Blank => Outcome::NoReply,
                EntryPayload::Membership(servers) => {
                    let before = self.latest.membership.membership();
                    if before.get_joint_config() != servers.get_joint_config() {
                        Arc::make_mut(&mut self.latest.history).record_voters(log_id);
                    }
                    self.latest.membership = StoredMembership::new(Some(log_id), servers);
                    Outcome::NoReply
                }
                EntryPayload::Normal(write) => {
                    match self.apply_marked(log_id, &write, &mut touched) {
                        Ok(outcome) => {
                            has_commands = true;
                            outcome
                        }
                        Err(error) => {
                            result = Err(error);
                            break;
                        }
                    }
                }
            };
            self.latest.applied = Some(log_id);
            replies.extend(responder.map(|responder| (responder, outcome)));
        }
        self.marker.end();
        if has_commands {
            self.latest.store = Arc::new(self.store.clone());
        }
        if !std::mem::take(&mut self.must_rescan) && self.store.restored_at() == restored_at {
            self.publisher.publish(self.latest.clone(), touched);
        } else {
            self.publisher.replace(self.latest.clone());
        }
        for (responder, outcome) in replies {
            responder.send(outcome);
        }
        result
    }

    /// Checks that `id` directly follows the last applied entry.
    fn check_contiguous(&self, id: LogId) -> io::Result<()> {
        match self.latest.applied {
            Some(last) if id.index != last.index + 1 => {
                let missing = last.index + 1;
                let found = id.index;
                let text =
                    format!("committed log entry {missing} is missing: found {found} instead");
                Err(self.health.record_fatal(io::Error::new(io::ErrorKind::NotFound, text)))
            }
            _ => Ok(()),
        }
    }

    /// Applies a command so that a crash or a panic can be attributed to it.
    fn apply_marked(
        &mut self,
        id: LogId,
        write: &EncodedCommand,
        touched: &mut Vec<Touched>,
    ) -> io::Result<Outcome> {
        self.marker.begin(id, write.0.len());
        let apply = AssertUnwindSafe(|| self.apply_command(id, write, touched));
        panic::catch_unwind(apply).unwrap_or_else(|payload| {
            self.marker.record_panic(id);
            let command = CommandSummary::new(id.index, &write.0);
            self.health
                .set_failed(&format!("applying {command} has panicked; {}", remedy(id.index)));
            // The store may be half changed, so it must never be published.
            panic::resume_unwind(payload)
        })
    }

    fn apply_command(
        &mut self,
        id: LogId,
        write: &EncodedCommand,
        touched: &mut Vec<Touched>,
    ) -> io::Result<Outcome> {
        let started_at = rt::now();
        let decoded = write.decode().map_err(|error| {
            // Omit the decoder's message, which may quote a secret.
            let cause = match error {
                EnvelopeError::Damaged(_) => "it is corrupt".to_owned(),
                newer @ (EnvelopeError::Newer { .. } | EnvelopeError::UnknownCommand { .. }) => {
                    newer.to_string()
                }
            };
            let index = id.index;
            let text = format!("committed log entry {index} cannot be applied: {cause}; a server never skips an entry by itself, so this one has stopped applying the log: see docs/operations/recovery.md");
            self.health.record_fatal(io::Error::new(io::ErrorKind::InvalidData, text))
        })?;
        let (envelope, annotations) = &*decoded.0;
        fail_if_planted(&write.0);
        if let Some(first_attempt) = annotations.first_attempt_index
            && self.store.may_have_evicted(envelope.request_id, first_attempt)
        {
            return Ok(Outcome::ReplyEvicted);
        }
        let applied = if rt::PlantedBug::DoubleApply.is_planted() {
            let mut envelope = envelope.clone();
            envelope.request_id.0 ^= id.index;
            self.store.apply_annotated(id.index, &envelope, annotations)
        } else {
            self.store.apply_annotated(id.index, envelope, annotations)
        };
        let took = rt::now().saturating_duration_since(started_at);
        self.metrics.measure("raft.fsm.apply", took);
        if let Some(series) = fsm_series(&envelope.command) {
            self.metrics.measure(series, took);
        }
        check_apply_version(&self.store, self.apply_version).map_err(|text| {
            self.health.record_fatal(io::Error::new(io::ErrorKind::InvalidData, text))
        })?;
        if let Command::CompareState { raises_indexes } = envelope.command {
            self.publisher.mark(id.index, self.store.clone());
            self.must_rescan |= raises_indexes;
        }
        // Do not copy the list of a large import, for which other commands wait.
        if touched.is_empty() {
            *touched = applied.touched;
        } else {
            touched.extend(applied.touched);
        }
        Ok(Outcome::Reply(applied.reply))
    }

    fn install(&mut self, version: StoreVersion) -> io::Result<()> {
        self.store = (*version.store).clone();
        self.latest = version.clone();
        self.publisher.replace(version);
        Ok(())
    }
}
