//! Converts `tracing` events to log lines.

use std::{fmt, time::SystemTime};

use serde_json::Value;
use syntax::sanitize::redact_tokens;
use tracing::{
    Event,
    field::{Field, Visit},
};

use crate::{Line, module};

/// The fields `doctor.code` and `doctor.subject`, which classify a failure and are not printed.
#[derive(Debug, Default)]
pub struct Annotations {
    pub code: Option<String>,
    pub subject: Option<String>,
}

/// Converts an event to a log line, using the current time as its timestamp.
pub fn line_from_event(event: &Event<'_>) -> Line {
    line_with_annotations(event).0
}

pub fn line_with_annotations(event: &Event<'_>) -> (Line, Annotations) {
    let metadata = event.metadata();
    let mut line = Line {
        timestamp: SystemTime::now(),
        level: *metadata.level(),
        module: module::logger_name(metadata.target()),
        message: String::new(),
        fields: Vec::new(),
    };
    let mut annotations = Annotations::default();
    event.record(&mut FieldVisitor(&mut line, &mut annotations));
    (line, annotations)
}

/// Visitor that records an event's fields into a line.
struct FieldVisitor<'a>(&'a mut Line, &'a mut Annotations);

impl FieldVisitor<'_> {
    fn push_field(&mut self, field: &Field, value: Value) {
        self.0.fields.push((field.name(), value));
    }
}

impl Visit for FieldVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        let value = &*redact_tokens(value);
        match field.name() {
            "message" => value.clone_into(&mut self.0.message),
            "doctor.code" => self.1.code = Some(value.to_owned()),
            "doctor.subject" => self.1.subject = Some(value.to_owned()),
            // Events bridged from the `log` crate carry their source location in `log.*` fields.
            "log.target" => self.0.module = module::logger_name(value),
            name if name.starts_with("log.") => {}
            _ => self.push_field(field, value.into()),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.push_field(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() != "log.line" {
            self.push_field(field, value.into());
        }
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.push_field(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.push_field(field, value.into());
    }
}
