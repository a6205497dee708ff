//! Feeds the process's log events to [`FailureLog`], whatever the log level is.

use std::{fmt::Write, sync::Arc, time::Instant};

use log_lines::line_with_annotations;
use parking_lot::Mutex;
use serde_json::Value;
use tracing::Event;
use troubleshoot::{
    cluster::failures::{FailureLog, Logged},
    report::Finding,
};

/// A shared record of the warnings and errors that this process has logged. `consul doctor` reports
/// those that keep repeating or have not been followed by a recovery.
#[derive(Clone, Debug)]
pub struct LoggedFailures {
    log: Arc<Mutex<FailureLog>>,
    epoch: Instant,
}

impl Default for LoggedFailures {
    fn default() -> Self {
        Self { log: Arc::default(), epoch: Instant::now() }
    }
}

impl LoggedFailures {
    /// The `tracing` target of the events that mark a logged failure as resolved. They name it by
    /// `code` and optionally `subject`, and are never printed.
    pub const RECOVERED: &str = "recovered";

    /// Records a warning, an error or a recovery.
    pub fn observe(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let (line, annotations) = line_with_annotations(event);
        let target = metadata.target();
        if target == Self::RECOVERED {
            let field = |key| line.fields.iter().find(|(name, _)| *name == key)?.1.as_str();
            return self.log.lock().recover(field("code").unwrap_or_default(), field("subject"));
        }
        let mut text = line.message;
        // Omit the `output` field: the output of a program or an endpoint may hold secrets, and
        // `consul doctor` sends this text to other machines.
        for (name, value) in line.fields.iter().filter(|(name, _)| *name != "output") {
            let _ = match value {
                Value::String(value) => write!(text, "; {name}: {value}"),
                value => write!(text, "; {name}: {value}"),
            };
        }
        let code = annotations.code.as_deref();
        let subject = annotations.subject.as_deref().unwrap_or_else(|| metadata.name());
        self.log.lock().record(Logged { target, code, subject, text: &text }, self.epoch.elapsed());
    }

    pub(crate) fn findings(&self, node: &str) -> Vec<Finding> {
        self.log.lock().findings(node, self.epoch.elapsed())
    }
}
