//! Access logs of listeners and of their filters.

pub(crate) use mesh::access_log::DEFAULT_ACCESS_LOG_FORMAT;
use model::catalog;
use serde_json::{Map, Value};

use super::{format::invalid_variable, output::Output};
use crate::proto::{self, AccessLog, Any, DataSource, LogFormat};

/// Maximum nesting of a JSON format. Each level takes three of the 100 that protobuf allows.
const MAX_DEPTH: usize = 16;

#[derive(Debug, Default)]
pub(super) struct AccessLogs {
    /// `None` if logging is disabled.
    logger: Option<Any>,
    logs_listeners: bool,
    reads_caller_metadata: bool,
}

impl AccessLogs {
    pub(super) fn new(settings: &catalog::AccessLogs, output: &mut Output) -> Self {
        if !settings.enabled {
            return Self::default();
        }
        let log_format = Some(custom_format(settings).unwrap_or_else(|problem| {
            output.warn(format!("access logs use the default format: {problem}"));
            default_format()
        }));
        let stream = proto::StreamAccessLog { log_format };
        let logger = match &*settings.sink {
            "file" if !settings.path.is_empty() => {
                let path = settings.path.to_string();
                let log_format = stream.log_format;
                let file = proto::FileAccessLog { path, log_format };
                Any::pack("envoy.extensions.access_loggers.file.v3.FileAccessLog", &file)
            }
            "stderr" => {
                Any::pack("envoy.extensions.access_loggers.stream.v3.StderrAccessLog", &stream)
            }
            _ => Any::pack("envoy.extensions.access_loggers.stream.v3.StdoutAccessLog", &stream),
        };
        let formats = [&settings.json_format, &settings.text_format];
        Self {
            logger: Some(logger),
            logs_listeners: !settings.disable_listener_logs,
            reads_caller_metadata: formats.iter().any(|text| text.contains("METADATA(consul")),
        }
    }

    /// Returns the log of the connections that match no filter chain.
    pub(super) fn of_listener(&self) -> Vec<AccessLog> {
        let response_flag_filter = Some(proto::ResponseFlagFilter { flags: vec!["NR".into()] });
        let log = self.logger.iter().filter(|_| self.logs_listeners).map(|logger| AccessLog {
            name: "Consul Listener Log".into(),
            filter: Some(proto::AccessLogFilter {
                response_flag_filter: response_flag_filter.clone(),
                ..Default::default()
            }),
            typed_config: Some(logger.clone()),
        });
        log.collect()
    }

    /// Returns the log of a filter chain's connections or requests.
    pub(super) fn of_filter(&self) -> Vec<AccessLog> {
        let log = self.logger.iter().map(|logger| AccessLog {
            name: "Consul Listener Filter Log".into(),
            filter: None,
            typed_config: Some(logger.clone()),
        });
        log.collect()
    }

    /// Returns `true` if the format names the caller's identity in Consul's dynamic metadata, which
    /// costs five regular expressions for each request.
    pub(super) const fn reads_caller_metadata(&self) -> bool {
        self.reads_caller_metadata
    }
}

fn custom_format(settings: &catalog::AccessLogs) -> Result<LogFormat, String> {
    if !settings.json_format.is_empty() {
        let object: Map<String, Value> = serde_json::from_str(&settings.json_format)
            .map_err(|error| format!("JSONFormat is not a JSON object: {error}"))?;
        object.values().try_for_each(|value| check_json(value, 1))?;
        return Ok(json_format(&object));
    }
    if settings.text_format.is_empty() {
        return Ok(default_format());
    }
    check_text(&settings.text_format)?;
    let line = format!("{}\n", settings.text_format.trim_end_matches('\n'));
    Ok(LogFormat { json_format: None, text_format_source: Some(DataSource::inline(line)) })
}

fn check_json(value: &Value, depth: usize) -> Result<(), String> {
    let check = |inner| check_json(inner, depth + 1);
    match value {
        _ if depth > MAX_DEPTH => Err(format!("JSONFormat nests deeper than {MAX_DEPTH} levels")),
        Value::String(text) => check_text(text),
        Value::Array(items) => items.iter().try_for_each(check),
        Value::Object(object) => object.values().try_for_each(check),
        Value::Number(_) => Ok(()),
        Value::Null | Value::Bool(_) => Err(format!("JSONFormat has the value {value}; quote it")),
    }
}

fn check_text(text: &str) -> Result<(), String> {
    match invalid_variable(text) {
        Some(variable) => Err(format!("%{variable}% is not a known variable; write %% for %")),
        None => Ok(()),
    }
}

fn default_format() -> LogFormat {
    let fields = DEFAULT_ACCESS_LOG_FORMAT.map(|(key, text)| (key.to_owned(), Value::from(text)));
    json_format(&fields.into_iter().collect())
}

fn json_format(object: &Map<String, Value>) -> LogFormat {
    LogFormat { json_format: Some(proto::json_struct(object)), text_format_source: None }
}
