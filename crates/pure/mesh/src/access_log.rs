//! The lines of the built-in proxy's access log, in Envoy's formats.
//!
//! In a format, `%NAME(ARGUMENT):LENGTH%` is a variable. One without a value is `-` in text, and
//! `null` in JSON.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use http::HeaderMap;
use model::{Str, Timestamp, catalog::AccessLogs};
use serde_json::Value;

/// The keys of Consul's default JSON format, with their format strings.
pub const DEFAULT_ACCESS_LOG_FORMAT: [(&str, &str); 24] = [
    ("authority", "%REQ(:AUTHORITY)%"),
    ("bytes_received", "%BYTES_RECEIVED%"),
    ("bytes_sent", "%BYTES_SENT%"),
    ("connection_termination_details", "%CONNECTION_TERMINATION_DETAILS%"),
    ("downstream_local_address", "%DOWNSTREAM_LOCAL_ADDRESS%"),
    ("downstream_remote_address", "%DOWNSTREAM_REMOTE_ADDRESS%"),
    ("duration", "%DURATION%"),
    ("method", "%REQ(:METHOD)%"),
    ("path", "%REQ(X-ENVOY-ORIGINAL-PATH?:PATH)%"),
    ("protocol", "%PROTOCOL%"),
    ("request_id", "%REQ(X-REQUEST-ID)%"),
    ("requested_server_name", "%REQUESTED_SERVER_NAME%"),
    ("response_code", "%RESPONSE_CODE%"),
    ("response_code_details", "%RESPONSE_CODE_DETAILS%"),
    ("response_flags", "%RESPONSE_FLAGS%"),
    ("route_name", "%ROUTE_NAME%"),
    ("start_time", "%START_TIME%"),
    ("upstream_cluster", "%UPSTREAM_CLUSTER%"),
    ("upstream_host", "%UPSTREAM_HOST%"),
    ("upstream_local_address", "%UPSTREAM_LOCAL_ADDRESS%"),
    ("upstream_service_time", "%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%"),
    ("upstream_transport_failure_reason", "%UPSTREAM_TRANSPORT_FAILURE_REASON%"),
    ("user_agent", "%REQ(USER-AGENT)%"),
    ("x_forwarded_for", "%REQ(X-FORWARDED-FOR)%"),
];

/// The facts about one request or connection. An empty text is an unknown fact.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    pub start: Timestamp,
    pub duration: Duration,
    pub remote: Option<SocketAddr>,
    pub local: Option<SocketAddr>,
    pub server_name: String,
    pub caller_uri: String,
    pub protocol: &'static str,
    pub method: String,
    pub authority: String,
    pub path: String,
    pub request_headers: HeaderMap,
    /// 0 for a connection, and for a request that got no response.
    pub status: u16,
    pub response_headers: HeaderMap,
    pub bytes_received: u64,
    pub bytes_sent: u64,
    pub cluster: String,
    pub endpoint: String,
    /// Envoy's code for the failure, such as `UH`.
    pub flags: &'static str,
    /// The origin of the response, or the reason that the proxy ended the connection.
    pub details: String,
    /// The reason that no connection to an endpoint could be established.
    pub connect_failure: String,
}

/// Reads a variable, given its argument.
type Getter = fn(&Entry, &str) -> Value;

const VARIABLES: &[(&str, Getter)] = &[
    ("BYTES_RECEIVED", |entry, _| entry.bytes_received.into()),
    ("BYTES_SENT", |entry, _| entry.bytes_sent.into()),
    ("CONNECTION_TERMINATION_DETAILS", |entry, _| details(entry, false)),
    ("DOWNSTREAM_LOCAL_ADDRESS", |entry, _| entry.local.map(|it| it.to_string()).into()),
    ("DOWNSTREAM_PEER_URI_SAN", |entry, _| text(&entry.caller_uri)),
    ("DOWNSTREAM_REMOTE_ADDRESS", |entry, _| entry.remote.map(|it| it.to_string()).into()),
    ("DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT", |entry, _| {
        entry.remote.map(|it| it.ip().to_string()).into()
    }),
    ("DURATION", |entry, _| u64::try_from(entry.duration.as_millis()).ok().into()),
    ("PROTOCOL", |entry, _| text(entry.protocol)),
    ("REQ", |entry, names| first_of(names, |name| request_header(entry, name))),
    ("REQUESTED_SERVER_NAME", |entry, _| text(&entry.server_name)),
    ("RESP", |entry, names| first_of(names, |name| header(&entry.response_headers, name))),
    ("RESPONSE_CODE", |entry, _| entry.status.into()),
    ("RESPONSE_CODE_DETAILS", |entry, _| details(entry, true)),
    ("RESPONSE_FLAGS", |entry, _| {
        Value::from(if entry.flags.is_empty() { "-" } else { entry.flags })
    }),
    ("START_TIME", |entry, _| with_milliseconds(entry.start).into()),
    ("UPSTREAM_CLUSTER", |entry, _| text(&entry.cluster)),
    ("UPSTREAM_HOST", |entry, _| text(&entry.endpoint)),
    ("UPSTREAM_TRANSPORT_FAILURE_REASON", |entry, _| text(&entry.connect_failure)),
];

fn text(value: &str) -> Value {
    if value.is_empty() { Value::Null } else { value.into() }
}

fn details(entry: &Entry, of_request: bool) -> Value {
    if entry.method.is_empty() == of_request { Value::Null } else { text(&entry.details) }
}

/// Returns the first header of `NAME?ALTERNATIVE` that has a value.
fn first_of(names: &str, get: impl Fn(&str) -> Value) -> Value {
    names.split('?').map(get).find(|value| !value.is_null()).unwrap_or_default()
}

fn request_header(entry: &Entry, name: &str) -> Value {
    match name {
        ":authority" => text(&entry.authority),
        ":method" => text(&entry.method),
        ":path" => text(&entry.path),
        // Envoy sets this header itself. Here only the caller could, and so choose the logged path.
        "x-envoy-original-path" => Value::Null,
        _ => header(&entry.request_headers, name),
    }
}

fn header(headers: &HeaderMap, name: &str) -> Value {
    let values = headers.get_all(name).into_iter();
    let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
    text(&values.join(","))
}

fn with_milliseconds(time: Timestamp) -> String {
    let nanos = time.0.rem_euclid(1_000_000_000);
    let seconds = Timestamp(time.0.saturating_sub(nanos)).to_string();
    format!("{}.{:03}Z", seconds.trim_end_matches('Z'), nanos / 1_000_000)
}

#[derive(Debug)]
enum Part {
    Literal(String),
    /// `get` is `None` if the built-in proxy lacks the variable.
    Variable {
        get: Option<Getter>,
        argument: String,
        max_chars: usize,
    },
}

impl Part {
    /// Parses the variable whose opening `%` precedes `input`. Also returns the text after it.
    fn variable(input: &str) -> Option<(Self, &str)> {
        let (name, rest) = input.split_at(input.find(['(', ':', '%'])?);
        let (argument, rest) = match rest.strip_prefix('(') {
            Some(inner) => inner.split_once(')')?,
            None => ("", rest),
        };
        let (length, rest) = rest.split_once('%')?;
        let max_chars = length.strip_prefix(':').and_then(|it| it.parse().ok());
        let is_valid = argument.is_empty() != matches!(name, "REQ" | "RESP");
        let known = VARIABLES.iter().find(|(known, _)| is_valid && *known == name);
        let part = Self::Variable {
            get: known.map(|(_, get)| *get),
            argument: argument.to_ascii_lowercase(),
            max_chars: max_chars.unwrap_or(usize::MAX),
        };
        Some((part, rest))
    }

    fn value(&self, entry: &Entry) -> Value {
        match self {
            Self::Literal(literal) => literal.as_str().into(),
            Self::Variable { get, argument, max_chars } => {
                match get.map(|get| get(entry, argument)).unwrap_or_default() {
                    Value::String(long) if long.len() > *max_chars => {
                        long.chars().take(*max_chars).collect::<String>().into()
                    }
                    value => value,
                }
            }
        }
    }
}

/// Splits a format string, and adds the variables that have no getter to `unknown`.
fn parse(format: &str, unknown: &mut BTreeSet<String>) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut rest = format;
    while let Some((literal, after)) = rest.split_once('%') {
        parts.extend((!literal.is_empty()).then(|| Part::Literal(literal.to_owned())));
        let percent = || Part::Literal("%".to_owned());
        let (part, next) = match after.strip_prefix('%') {
            Some(next) => (percent(), next),
            None => Part::variable(after).unwrap_or_else(|| (percent(), after)),
        };
        if matches!(part, Part::Variable { get: None, .. }) {
            unknown.extend(after.strip_suffix(next).map(|name| format!("%{name}")));
        }
        parts.push(part);
        rest = next;
    }
    parts.extend((!rest.is_empty()).then(|| Part::Literal(rest.to_owned())));
    parts
}

fn render(parts: &[Part], entry: &Entry) -> String {
    let mut line = String::new();
    for part in parts {
        match (part, part.value(entry)) {
            (Part::Literal(literal), _) => line += literal,
            (_, Value::Null) => line.push('-'),
            // A caller must not be able to start a line of its own.
            (_, Value::String(value)) => line += &value.replace(char::is_control, " "),
            (_, number) => line += &number.to_string(),
        }
    }
    line
}

/// A JSON value whose strings are formats.
#[derive(Debug)]
enum Template {
    Parts(Vec<Part>),
    Constant(Value),
    Array(Vec<Self>),
    Object(Vec<(String, Self)>),
}

impl Template {
    fn new(value: Value, unknown: &mut BTreeSet<String>) -> Self {
        match value {
            Value::String(format) => Self::Parts(parse(&format, unknown)),
            Value::Array(items) => {
                Self::Array(items.into_iter().map(|item| Self::new(item, unknown)).collect())
            }
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(key, it)| (key, Self::new(it, unknown)));
                Self::Object(fields.collect())
            }
            constant => Self::Constant(constant),
        }
    }

    fn fill(&self, entry: &Entry) -> Value {
        match self {
            Self::Parts(parts) => match parts.as_slice() {
                [only] => only.value(entry),
                parts => render(parts, entry).into(),
            },
            Self::Constant(constant) => constant.clone(),
            Self::Array(items) => items.iter().map(|item| item.fill(entry)).collect(),
            Self::Object(fields) => {
                let fields = fields.iter().map(|(key, it)| (key.clone(), it.fill(entry)));
                Value::Object(fields.collect())
            }
        }
    }
}

#[derive(Debug)]
enum Format {
    Text(Vec<Part>),
    Json(Template),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sink {
    Stdout,
    Stderr,
    File(Str),
}

/// The compiled `AccessLogs` settings.
#[derive(Debug)]
pub struct Logger {
    pub sink: Sink,
    /// `true` if connections that match no filter chain are logged.
    pub logs_unmatched: bool,
    /// The settings that have no effect, for [`crate::builtin::unsupported`].
    pub(crate) ignored: Vec<String>,
    format: Format,
}

impl Logger {
    /// Returns `None` if logging is disabled.
    pub fn new(settings: &AccessLogs) -> Option<Self> {
        if !settings.enabled {
            return None;
        }
        let mut ignored = Vec::new();
        let sink = match (&*settings.sink, &*settings.path) {
            ("stderr", _) | ("file", "/dev/stderr") => Sink::Stderr,
            // A token that may register the proxy chooses both the path and the text. The suffix
            // keeps it from appending to a file that the host executes, such as `.profile`.
            ("file", path) if path.ends_with(".log") => Sink::File(settings.path.clone()),
            ("file", path) if path != "/dev/stdout" => {
                let setting = "an AccessLogs.Path without the suffix .log, and logs to stdout";
                ignored.push(setting.to_owned());
                Sink::Stdout
            }
            _ => Sink::Stdout,
        };
        let mut unknown = BTreeSet::new();
        let format = match serde_json::from_str::<Value>(&settings.json_format) {
            Ok(object @ Value::Object(_)) => Format::Json(Template::new(object, &mut unknown)),
            _ if !settings.text_format.is_empty() => {
                Format::Text(parse(settings.text_format.trim_end_matches('\n'), &mut unknown))
            }
            _ => {
                let setting = "an AccessLogs.JSONFormat that is not an object";
                ignored.extend((!settings.json_format.is_empty()).then(|| setting.to_owned()));
                let default = Value::from_iter(DEFAULT_ACCESS_LOG_FORMAT);
                Format::Json(Template::new(default, &mut BTreeSet::new()))
            }
        };
        if !unknown.is_empty() {
            let names: Vec<String> = unknown.into_iter().collect();
            ignored.push(format!("{} in AccessLogs", names.join(", ")));
        }
        Some(Self { sink, logs_unmatched: !settings.disable_listener_logs, ignored, format })
    }

    /// Returns the line for `entry`, with its line break.
    pub fn line(&self, entry: &Entry) -> String {
        let mut line = match &self.format {
            Format::Text(parts) => render(parts, entry),
            Format::Json(template) => template.fill(entry).to_string(),
        };
        line.push('\n');
        line
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn logger(mut settings: Value) -> Logger {
        settings["Enabled"] = true.into();
        Logger::new(&serde_json::from_value(settings).unwrap()).unwrap()
    }

    fn request() -> Entry {
        let mut entry = Entry {
            start: Timestamp::from_millis(61_020),
            method: "GET".to_owned(),
            path: "/admin".to_owned(),
            status: 403,
            details: "a\nb".to_owned(),
            ..Entry::default()
        };
        entry.request_headers.insert("user-agent", "curl/8".parse().unwrap());
        entry.request_headers.insert("x-envoy-original-path", "/forged".parse().unwrap());
        entry
    }

    #[test]
    fn default_format_has_the_keys_and_types_of_envoy() {
        let logger = logger(json!({}));
        let line: Value = serde_json::from_str(&logger.line(&request())).unwrap();
        assert_eq!(line.as_object().unwrap().len(), DEFAULT_ACCESS_LOG_FORMAT.len());
        for (key, expected) in [
            ("start_time", json!("1970-01-01T00:01:01.020Z")),
            ("path", json!("/admin")),
            ("response_code", json!(403)),
            ("response_flags", json!("-")),
            ("user_agent", json!("curl/8")),
            ("upstream_host", Value::Null),
            ("connection_termination_details", Value::Null),
        ] {
            assert_eq!(line[key], expected, "{key}");
        }
        assert!(logger.ignored.is_empty());
        assert!(Logger::new(&AccessLogs::default()).is_none());
    }

    #[test]
    fn custom_formats_name_the_variables_that_stay_empty() {
        let format = "%REQ(A?USER-AGENT):4% 100%% %TRACE_ID% %RESPONSE_CODE_DETAILS%\n";
        let text = logger(json!({"TextFormat": format}));
        assert_eq!(text.line(&request()), "curl 100% - a b\n");
        assert_eq!(text.ignored, ["%TRACE_ID% in AccessLogs"]);
        let format = r#"{"a": {"b": ["%RESPONSE_CODE%", "is %RESPONSE_CODE%", 1]}}"#;
        let line = logger(json!({"JSONFormat": format})).line(&request());
        assert_eq!(line, "{\"a\":{\"b\":[403,\"is 403\",1]}}\n");
    }

    #[test]
    fn writes_only_to_files_that_are_named_as_logs() {
        for (path, sink, warnings) in [
            ("/var/log/web.log", Sink::File("/var/log/web.log".into()), 0),
            ("/dev/stderr", Sink::Stderr, 0),
            ("/dev/stdout", Sink::Stdout, 0),
            ("/etc/profile", Sink::Stdout, 1),
        ] {
            let logger = logger(json!({"Type": "file", "Path": path}));
            assert_eq!((logger.sink, logger.ignored.len()), (sink, warnings), "{path}");
        }
    }

    proptest! {
        #[test]
        fn any_format_gives_one_line(format in "(%|REQ|RESPONSE_CODE_DETAILS|[():?1é ]){1,12}") {
            let line = logger(json!({"TextFormat": format})).line(&request());
            prop_assert_eq!(line.matches('\n').count(), 1);
        }
    }
}
