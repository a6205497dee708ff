//! Watch types and the HTTP API queries that implement them.

use serde_json::Value;

use super::{WatchError, zero_values};

/// Parameters of a watch. Empty values mean unset.
#[derive(Debug, Default)]
pub struct Parameters<'a> {
    /// Key to watch, for `key` watches.
    pub key: &'a str,
    /// Key prefix to watch, for `keyprefix` watches.
    pub prefix: &'a str,
    /// Service name, for `service` and `checks` watches.
    pub service: &'a str,
    /// Tags that an instance must have, for `service` watches.
    pub tags: &'a [String],
    /// Excludes instances with non-passing checks, for `service` watches.
    pub passing_only: Option<bool>,
    /// Check state to filter by, for `checks` watches.
    pub state: &'a str,
    /// Event name to filter by, for `event` watches.
    pub name: &'a str,
    /// Filter expression.
    pub filter: &'a str,
    /// `true` to allow stale reads from any server.
    pub stale: bool,
}

/// The HTTP API request that implements a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchQuery {
    /// Endpoint path. It ends in `/` if `name` is to be appended.
    pub endpoint: &'static str,
    /// Key, prefix, service name or check state to append to `endpoint`; not percent-encoded.
    pub name: String,
    /// Unescaped query parameters.
    pub parameters: Vec<(&'static str, String)>,
    response_kind: ResponseKind,
}

/// The type of a watch's response, which determines how it is converted for the handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ResponseKind {
    /// A response that is passed to the handler unchanged.
    Raw,
    /// A list of KV entries; null if there are none.
    KvList,
    /// A single KV entry; null if it does not exist.
    KvEntry,
    /// Service instances with their checks.
    Instances,
    Checks,
    /// A list of user events. Events that were already delivered are dropped.
    Events,
}

impl WatchQuery {
    /// Builds the query for a watch type. `stale` is not added to the query parameters, because
    /// clients pass it as a request option.
    ///
    /// # Errors
    /// Fails if the type is unknown or the parameters are invalid for it.
    pub fn new(kind: &str, params: &Parameters<'_>) -> Result<Self, WatchError> {
        let allowed = Self::allowed_parameters(kind)?;
        let unsupported =
            params.provided_names().filter(|name| !allowed.contains(name)).map(str::to_owned);
        let unsupported: Vec<String> = unsupported.collect();
        let query = match kind {
            "key" => Self::kv(required(params.key, "key")?, ResponseKind::KvEntry),
            "keyprefix" => Self::kv(required(params.prefix, "prefix")?, ResponseKind::KvList)
                .with_parameter("recurse", ""),
            "services" => Self::raw("/v1/catalog/services", ""),
            "nodes" => Self::raw("/v1/catalog/nodes", ""),
            "service" => Self { response_kind: ResponseKind::Instances, ..params.service_query()? },
            "checks" => Self { response_kind: ResponseKind::Checks, ..params.checks_query()? },
            _ => Self { response_kind: ResponseKind::Events, ..Self::raw("/v1/event/list", "") },
        };
        if !unsupported.is_empty() {
            return Err(WatchError::InvalidParameters {
                given: unsupported,
                kind: kind.to_owned(),
                allowed: allowed.to_vec(),
            });
        }
        Ok(query
            .with_parameter_if_set("filter", params.filter)
            .with_parameter_if_set("name", params.name))
    }

    /// Returns the parameters that a watch type supports.
    pub(super) fn allowed_parameters(kind: &str) -> Result<&'static [&'static str], WatchError> {
        Ok(match kind {
            "key" => &["key", "stale"],
            "keyprefix" => &["prefix", "stale"],
            "services" | "nodes" => &["filter", "stale"],
            "service" => &["filter", "passingonly", "service", "stale", "tag"],
            "checks" => &["filter", "service", "stale", "state"],
            "event" => &["name"],
            "" => return Err(WatchError::MissingType),
            "connect_roots" | "connect_leaf" | "agent_service" => {
                return Err(WatchError::ReservedType(kind.to_owned()));
            }
            other => return Err(WatchError::Unsupported(other.to_owned())),
        })
    }

    fn raw(endpoint: &'static str, name: &str) -> Self {
        Self {
            endpoint,
            name: name.to_owned(),
            parameters: Vec::new(),
            response_kind: ResponseKind::Raw,
        }
    }

    fn kv(key: &str, response_kind: ResponseKind) -> Self {
        let key = key.strip_prefix('/').unwrap_or(key);
        Self { response_kind, ..Self::raw("/v1/kv/", key) }
    }

    fn with_parameter(mut self, name: &'static str, value: &str) -> Self {
        self.parameters.push((name, value.to_owned()));
        self
    }

    pub(super) fn with_parameter_if_set(self, name: &'static str, value: &str) -> Self {
        if value.is_empty() { self } else { self.with_parameter(name, value) }
    }

    /// Returns `true` if a 404 response is a valid result, meaning that the key does not exist.
    pub fn allows_not_found(&self) -> bool {
        matches!(self.response_kind, ResponseKind::KvList | ResponseKind::KvEntry)
    }

    /// Converts a response body to the handler's payload. `body` is `None` for a 404 response.
    pub fn to_payload(&self, body: Option<Value>) -> Value {
        match (self.response_kind, body) {
            (ResponseKind::KvEntry, Some(Value::Array(keys))) => {
                keys.into_iter().next().map(with_session).unwrap_or_default()
            }
            (ResponseKind::KvList, Some(Value::Array(keys))) => {
                keys.into_iter().map(with_session).collect::<Vec<_>>().into()
            }
            (ResponseKind::Instances, Some(Value::Array(mut instances))) => {
                instances.iter_mut().for_each(zero_values::fill_instance_zero_values);
                instances.into()
            }
            (ResponseKind::Checks, Some(Value::Array(mut checks))) => {
                checks.iter_mut().for_each(zero_values::fill_check_zero_values);
                checks.into()
            }
            (_, body) => body.unwrap_or_default(),
        }
    }

    /// Returns `true` if the index increases with every change. The event index is a hash and is
    /// unordered.
    pub(super) fn has_ordered_index(&self) -> bool {
        self.response_kind != ResponseKind::Events
    }

    /// Drops events up to and including the one with index `index`. Results of other watch types
    /// are returned unchanged.
    pub(super) fn drop_seen_events(&self, result: Value, index: u64) -> Value {
        match (self.response_kind, result) {
            (ResponseKind::Events, Value::Array(mut events)) => {
                let is_last = |event: &Value| event_index(event) == Some(index);
                if let Some(last) = events.iter().position(is_last) {
                    events.drain(..=last);
                }
                events.into()
            }
            (_, result) => result,
        }
    }
}

/// Adds an empty `Session` to an unlocked KV entry; the HTTP API omits it, but handlers expect it.
fn with_session(mut entry: Value) -> Value {
    if let Value::Object(fields) = &mut entry {
        fields.entry("Session").or_insert_with(|| "".into());
    }
    entry
}

impl Parameters<'_> {
    /// Returns the names of the parameters that are set.
    fn provided_names(&self) -> impl Iterator<Item = &'static str> {
        [
            ("filter", !self.filter.is_empty()),
            ("key", !self.key.is_empty()),
            ("name", !self.name.is_empty()),
            ("passingonly", self.passing_only.is_some()),
            ("prefix", !self.prefix.is_empty()),
            ("service", !self.service.is_empty()),
            ("stale", self.stale),
            ("state", !self.state.is_empty()),
            ("tag", !self.tags.is_empty()),
        ]
        .into_iter()
        .filter_map(|(name, is_set)| is_set.then_some(name))
    }

    fn service_query(&self) -> Result<WatchQuery, WatchError> {
        let service = required(self.service, "service")?;
        let mut query = WatchQuery::raw("/v1/health/service/", service);
        for tag in self.tags {
            query = query.with_parameter("tag", tag);
        }
        Ok(if self.passing_only == Some(true) {
            query.with_parameter("passing", "1")
        } else {
            query
        })
    }

    fn checks_query(&self) -> Result<WatchQuery, WatchError> {
        Ok(match (self.service, self.state) {
            ("", "") => WatchQuery::raw("/v1/health/state/", "any"),
            ("", state) => WatchQuery::raw("/v1/health/state/", state),
            (service, "") => WatchQuery::raw("/v1/health/checks/", service),
            _ => return Err(WatchError::ServiceAndState),
        })
    }
}

fn required<'a>(value: &'a str, name: &'static str) -> Result<&'a str, WatchError> {
    if value.is_empty() { Err(WatchError::MissingParameter(name)) } else { Ok(value) }
}

/// Computes an event's index by XORing the halves of its UUID.
fn event_index(event: &Value) -> Option<u64> {
    let digits = event["ID"].as_str()?.replace('-', "");
    let id = u128::from_str_radix(&digits, 16).ok()?;
    u64::try_from((id >> 64) ^ (id & u128::from(u64::MAX))).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn error(kind: &str, params: Parameters<'_>) -> String {
        WatchQuery::new(kind, &params).unwrap_err().to_string()
    }

    #[test]
    fn every_type_has_an_endpoint() {
        let service = || Parameters { service: "web", ..Default::default() };
        for (kind, params, path) in [
            ("key", Parameters { key: "/a/b", ..Default::default() }, "/v1/kv/a/b"),
            ("keyprefix", Parameters { prefix: "a/", ..Default::default() }, "/v1/kv/a/"),
            ("services", Parameters::default(), "/v1/catalog/services"),
            ("nodes", Parameters::default(), "/v1/catalog/nodes"),
            ("service", service(), "/v1/health/service/web"),
            ("checks", Parameters::default(), "/v1/health/state/any"),
            ("checks", service(), "/v1/health/checks/web"),
            ("event", Parameters::default(), "/v1/event/list"),
        ] {
            let query = WatchQuery::new(kind, &params).unwrap();
            assert_eq!(format!("{}{}", query.endpoint, query.name), path);
        }
    }

    #[test]
    fn errors_list_valid_types_and_parameters() {
        let types = "valid types are key, keyprefix, services, nodes, service, checks and event";
        assert_eq!(
            error("x", Parameters::default()),
            format!("Unsupported watch type: x; {types}")
        );
        assert_eq!(
            error("", Parameters::default()),
            format!("Watch type must be specified; {types}")
        );
        assert_eq!(error("key", Parameters::default()), "Must specify a single key to watch");
        let params = Parameters { key: "k", service: "s", name: "n", ..Default::default() };
        assert_eq!(
            error("key", params),
            "Invalid parameters: [name service]; type key takes key, stale"
        );
        let params = Parameters { service: "s", state: "any", ..Default::default() };
        assert!(error("checks", params).starts_with("Cannot specify service and state"));
    }

    #[test]
    fn missing_key_is_a_valid_result() {
        let params = Parameters { key: "k", ..Default::default() };
        let key = WatchQuery::new("key", &params).unwrap();
        let free = json!([{ "Key": "k" }]);
        let held = json!([{ "Key": "k", "Session": "s" }]);
        assert_eq!(key.to_payload(Some(free.clone())), json!({ "Key": "k", "Session": "" }));
        assert_eq!(key.to_payload(Some(held.clone())), held[0]);
        let params = Parameters { prefix: "k", ..Default::default() };
        let prefix_query = WatchQuery::new("keyprefix", &params).unwrap();
        assert_eq!(prefix_query.to_payload(Some(free)), json!([{ "Key": "k", "Session": "" }]));
        assert!(key.allows_not_found() && key.to_payload(None).is_null());
        assert!(!WatchQuery::new("nodes", &Parameters::default()).unwrap().allows_not_found());
    }
}
