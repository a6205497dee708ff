//! A log record and its text and JSON formats.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Map, Value};
use syntax::gotime::format_rfc3339;
use tracing::Level;

/// A log record.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    pub timestamp: SystemTime,
    pub level: Level,
    /// Logger name, such as `agent.dns`.
    pub module: String,
    pub message: String,
    /// Structured fields, in the order in which they were recorded.
    pub fields: Vec<(&'static str, Value)>,
}

impl Line {
    /// Formats the record as a newline-terminated line: `2006-01-02T15:04:05.000Z [INFO]
    /// agent.dns: message: key=value other="two words"`.
    pub fn to_text(&self) -> String {
        let level = format!("[{}]", self.level);
        let time = format_timestamp(self.timestamp, 3);
        let mut text = format!("{time} {level:<7} {}: {}", self.module, self.message);
        for (i, (name, value)) in self.fields.iter().enumerate() {
            text.push_str(if i == 0 { ": " } else { " " });
            text.push_str(name);
            text.push('=');
            match value {
                Value::String(value) if can_omit_quotes(value) => text.push_str(value),
                Value::String(value) => text.push_str(&format!("{value:?}")),
                value => text.push_str(&value.to_string()),
            }
        }
        // Escape newlines, so that a record with a multi-line message still occupies one line.
        text.replace('\n', "\\n") + "\n"
    }

    /// Formats the record as a newline-terminated JSON object.
    pub fn to_json(&self) -> String {
        let mut object = Map::new();
        for (name, value) in [
            ("@level", self.level.as_str().to_ascii_lowercase()),
            ("@message", self.message.clone()),
            ("@module", self.module.clone()),
            ("@timestamp", format_timestamp(self.timestamp, 6)),
        ] {
            object.insert(name.to_owned(), Value::String(value));
        }
        for (name, value) in &self.fields {
            object.insert((*name).to_owned(), value.clone());
        }
        Value::Object(object).to_string() + "\n"
    }
}

/// Returns `true` if a field value can be printed without quotes in the text format.
fn can_omit_quotes(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| ('-'..='~').contains(&c))
}

/// Formats a time as RFC 3339 in UTC, with exactly `digits` fractional digits.
fn format_timestamp(timestamp: SystemTime, digits: usize) -> String {
    let since_epoch = timestamp.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = i64::try_from(since_epoch.as_secs()).unwrap_or(i64::MAX);
    let whole_seconds = format_rfc3339(seconds.saturating_mul(1_000_000_000));
    let fraction = format!("{:09}", since_epoch.subsec_nanos());
    format!("{}.{}Z", whole_seconds.trim_end_matches('Z'), &fraction[..digits.min(fraction.len())])
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn sample_line() -> Line {
        Line {
            timestamp: UNIX_EPOCH + Duration::from_millis(1500),
            level: Level::INFO,
            module: "agent.dns".to_owned(),
            message: "started".to_owned(),
            fields: vec![("port", 53.into()), ("zone", "a.b".into()), ("why", "a b\n".into())],
        }
    }

    #[test]
    fn text_has_time_level_module_message_and_fields() {
        let expected = "1970-01-01T00:00:01.500Z [INFO]  agent.dns: started: port=53 zone=a.b why=\"a b\\n\"\n";
        assert_eq!(sample_line().to_text(), expected);
        let bare = Line {
            level: Level::ERROR,
            message: "a\nb".to_owned(),
            fields: vec![],
            ..sample_line()
        };
        assert_eq!(bare.to_text(), "1970-01-01T00:00:01.500Z [ERROR] agent.dns: a\\nb\n");
    }

    #[test]
    fn json_uses_consul_keys_and_keeps_numbers() {
        let expected = "{\"@level\":\"info\",\"@message\":\"started\",\"@module\":\"agent.dns\",\
            \"@timestamp\":\"1970-01-01T00:00:01.500000Z\",\"port\":53,\"zone\":\"a.b\",\"why\":\"a b\\n\"}\n";
        assert_eq!(sample_line().to_json(), expected);
    }
}
