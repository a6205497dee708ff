//! Watch handlers: scripts and HTTP endpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Secret;
use serde_json::{Map, Value};
use syntax::duration::GoDuration;
use syntax::hcl::{as_list, as_object};
use syntax::strconv::parse_bool;

use super::WatchError;

/// Default timeout of an HTTP handler.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The handler to invoke when a watch fires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchHandler {
    /// `handler`: a shell command line.
    Shell(Secret<String>),
    /// `args`: a program and its arguments.
    Program(Secret<Vec<String>>),
    /// `http_handler_config`: an HTTP endpoint.
    Http(HttpHandler),
}

/// Configuration of an HTTP handler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpHandler {
    /// `path`: the handler's full URL, which may contain a password.
    pub url: Secret<String>,
    /// `method`: the HTTP request method; `POST` by default.
    pub method: String,
    /// `timeout`: the request timeout; 10 s by default.
    pub timeout: Duration,
    /// `header`: request header values by name.
    pub header: Secret<BTreeMap<String, Vec<String>>>,
    /// `tls_skip_verify`: disables server certificate verification.
    pub skip_verify: bool,
}

impl HttpHandler {
    /// Parses `http_handler_config`. As in Consul, field names are case-insensitive and unknown
    /// fields are ignored.
    pub(super) fn read(raw: &Value) -> Result<Self, WatchError> {
        let invalid = |cause: &str| WatchError::HttpHandler(cause.to_owned());
        let object = as_object(raw).ok_or_else(|| invalid("expected an object"))?;
        let url = string_field(&object, "path")?;
        if url.is_empty() {
            return Err(invalid("Requires 'path' to be set"));
        }
        if !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) {
            return Err(invalid(
                "'path' must be an absolute URL, such as http://127.0.0.1:8080/changed",
            ));
        }
        let method = string_field(&object, "method")?;
        Ok(Self {
            url: Secret::new(url.to_owned()),
            method: if method.is_empty() { "POST".to_owned() } else { method.to_owned() },
            timeout: timeout(string_field(&object, "timeout")?)?,
            header: Secret::new(header(&object)?),
            skip_verify: match find_field(&object, "tls_skip_verify") {
                None => false,
                Some(Value::Bool(skip)) => *skip,
                Some(other) => other
                    .as_str()
                    .and_then(parse_bool)
                    .ok_or_else(|| invalid("'tls_skip_verify' must be true or false"))?,
            },
        })
    }
}

fn find_field<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    object.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

fn string_field<'a>(object: &'a Map<String, Value>, name: &str) -> Result<&'a str, WatchError> {
    let invalid = || WatchError::HttpHandler(format!("'{name}' must be a string"));
    find_field(object, name).map_or(Ok(""), |value| value.as_str().ok_or_else(invalid))
}

fn timeout(raw: &str) -> Result<Duration, WatchError> {
    if raw.is_empty() {
        return Ok(DEFAULT_TIMEOUT);
    }
    let invalid =
        |cause: String| WatchError::HttpHandler(format!("Failed to parse timeout: {cause}"));
    let duration: GoDuration = raw.parse().map_err(|error| invalid(format!("{error}")))?;
    let duration = duration.to_std().filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| invalid(format!("{raw:?} is not a positive duration")))
}

fn header(object: &Map<String, Value>) -> Result<BTreeMap<String, Vec<String>>, WatchError> {
    let invalid = || WatchError::HttpHandler("'header' values must be lists of strings".to_owned());
    let Some(raw) = find_field(object, "header") else { return Ok(BTreeMap::new()) };
    let raw = as_object(raw).ok_or_else(invalid)?;
    let pairs = raw.iter().map(|(name, values)| {
        let values = as_list(values).into_iter().map(|value| value.as_str().map(str::to_owned));
        Ok((name.clone(), values.collect::<Option<Vec<_>>>().ok_or_else(invalid)?))
    });
    pairs.collect()
}
