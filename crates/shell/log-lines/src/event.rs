//! Converts `tracing` events to log lines.

use std::{fmt, time::SystemTime};

use serde_json::Value;
use syntax::sanitize::redact_tokens;
use tracing::{
    Event,
    field::{Field, Visit},
};

use crate::{Line, module};

/// Converts an event to a log line, using the current time as its timestamp.
pub fn line_from_event(event: &Event<'_>) -> Line {
    let metadata = event.metadata();
    let mut line = Line {
        timestamp: SystemTime::now(),
        level: *metadata.level(),
        module: module::logger_name(metadata.target()),
        message: String::new(),
        fields: Vec::new(),
    };
    event.record(&mut FieldVisitor(&mut line));
    line
}

/// Visitor that records an event's fields into a line.
struct FieldVisitor<'a>(&'a mut Line);

impl FieldVisitor<'_> {
    fn push_field(&mut self, field: &Field, value: Value) {
        // The `failures` crate classifies an event with these fields.
        if !field.name().starts_with("doctor.") {
            self.0.fields.push((field.name(), value));
        }
    }
}

impl Visit for FieldVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        let value = &*redact_tokens(value);
        match field.name() {
            "message" => value.clone_into(&mut self.0.message),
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
