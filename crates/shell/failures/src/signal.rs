//! The events that raise and clear failures. Their fields start with `doctor.`, which the log
//! omits.

use std::fmt;

use tracing::{
    Event,
    field::{Field, Visit},
};

use crate::Failure;

/// The `tracing` target of the events that clear a failure. They are never printed.
pub const CLEARED: &str = "cleared";

/// Logs an event at the level `warn` or `error`, and raises a [`Failure`] with its text.
///
/// The subject is the object that fails, or `""` if there is only one:
/// `raise!(warn, Failure::Storage, "members", %error, "cannot save")`. With a `target`, the event
/// has only a message.
#[macro_export]
macro_rules! raise {
    ($level:ident, target: $target:expr, $failure:expr, $subject:expr, $($message:tt)+) => {
        ::tracing::$level!(
            target: $target,
            { doctor.failure = $crate::encode($failure), doctor.subject = %$subject },
            $($message)+
        )
    };
    ($level:ident, $failure:expr, $subject:expr, $($event:tt)+) => {
        ::tracing::$level!(
            doctor.failure = $crate::encode($failure),
            doctor.subject = %$subject,
            $($event)+
        )
    };
}

/// Logs a warning or an error that never becomes a failure, however often it repeats.
///
/// It is for a problem of an application or of one request, and for a condition that a diagnosis
/// reads from the current state, which shows a repair at once.
#[macro_export]
macro_rules! notice {
    ($level:ident, $($event:tt)+) => {
        ::tracing::$level!(doctor.failure = $crate::encode(None), $($event)+)
    };
}

/// Returns the value of the field that carries a failure. `None` marks a notice.
#[doc(hidden)]
pub fn encode(failure: impl Into<Option<Failure>>) -> u64 {
    failure.into().map_or(u64::MAX, |failure| failure as u64)
}

impl Failure {
    /// Ends the failure of one subject.
    pub fn clear(self, subject: impl fmt::Display) {
        tracing::info!(target: CLEARED, { doctor.failure = encode(self), doctor.subject = %subject }, "cleared");
    }

    /// Ends the failure of all subjects.
    pub fn clear_all(self) {
        tracing::info!(target: CLEARED, { doctor.failure = encode(self) }, "cleared");
    }
}

/// The meaning of a warning, an error or an event with the target [`CLEARED`].
#[derive(Debug, PartialEq, Eq)]
pub enum Signal {
    Raise { failure: Failure, subject: String },
    Clear { failure: Failure, subject: Option<String> },
}

impl Signal {
    /// Returns `None` for a notice.
    pub fn of(event: &Event<'_>) -> Option<Self> {
        let mut fields = Fields { failure: Some(Failure::Repeated), subject: None };
        event.record(&mut fields);
        let failure = fields.failure?;
        if event.metadata().target() == CLEARED {
            return Some(Self::Clear { failure, subject: fields.subject });
        }
        // The name of an event tells its log site from all others.
        let subject = fields.subject.unwrap_or_else(|| event.metadata().name().to_owned());
        Some(Self::Raise { failure, subject })
    }
}

struct Fields {
    failure: Option<Failure>,
    subject: Option<String>,
}

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "doctor.failure" {
            self.failure = Failure::ALL.iter().copied().find(|failure| encode(*failure) == value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "doctor.subject" {
            self.subject = Some(format!("{value:?}"));
        }
    }
}
