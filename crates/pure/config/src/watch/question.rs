//! Watch types and the HTTP API queries that implement them.

use serde_json::Value;

use super::{WatchError, zero_values};

/// Parameters of a watch. Empty values mean unset.
#[derive(Debug, Default)]
pub struct Parameters<'a> {
    /// Key to watch, for `key`.
    pub key: &'a str,
    /// Prefix to watch, for `keyprefix`.
    pub prefix: &'a str,
    /// Service name, for `service` and `checks`.
    pub service: &'a str,
    /// Tags that instances must all have, for `service`.
    pub tags: &'a [String],
    /// Excludes instances with non-passing checks, for `service`.
    pub passing_only: Option<bool>,
    /// Check state to filter by, for `checks`.
    pub state: &'a str,
    /// Event name to filter by, for `event`.
    pub name: &'a str,
    /// Filter expression.
    pub filter: &'a str,
    /// Allows any server to serve the query.
    pub stale: bool,
}

/// The HTTP API request behind a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    /// Endpoint path; ends in `/` if `name` is appended.
    pub endpoint: &'static str,
    /// Unescaped path suffix.
    pub name: String,
    /// Unescaped query parameters.
    pub parameters: Vec<(&'static str, String)>,
    answer: Answer,
}

/// Shape of the response, which determines its post-processing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    /// Passed through unchanged.
    Whole,
    /// A list of KV entries; null if there are none.
    Rows,
    /// A single KV entry; null if it does not exist.
    Only,
    /// Service instances with their checks.
    Instances,
    Checks,
    /// User events; those already delivered are dropped.
    Events,
}

impl Question {
    /// Builds the query for a watch type. `stale` is not added to the query parameters, because
    /// clients pass it as a request option.
    ///
    /// # Errors
    /// Fails if the type is unknown or the parameters are invalid for it.
    pub fn new(kind: &str, given: &Parameters<'_>) -> Result<Self, WatchError> {
        let takes = Self::takes(kind)?;
        let stray = given.names().filter(|name| !takes.contains(name)).map(str::to_owned);
        let stray: Vec<String> = stray.collect();
        let question = match kind {
            "key" => Self::keys(required(given.key, "key")?, Answer::Only),
            "keyprefix" => {
                Self::keys(required(given.prefix, "prefix")?, Answer::Rows).with("recurse", "")
            }
            "services" => Self::whole("/v1/catalog/services", ""),
            "nodes" => Self::whole("/v1/catalog/nodes", ""),
            "service" => Self { answer: Answer::Instances, ..given.service_question()? },
            "checks" => Self { answer: Answer::Checks, ..given.checks_question()? },
            _ => Self { answer: Answer::Events, ..Self::whole("/v1/event/list", "") },
        };
        if !stray.is_empty() {
            return Err(WatchError::Invalid {
                given: stray,
                kind: kind.to_owned(),
                takes: takes.to_vec(),
            });
        }
        Ok(question.with_given("filter", given.filter).with_given("name", given.name))
    }

    /// Returns the parameters that a watch type supports.
    pub(super) fn takes(kind: &str) -> Result<&'static [&'static str], WatchError> {
        Ok(match kind {
            "key" => &["key", "stale"],
            "keyprefix" => &["prefix", "stale"],
            "services" | "nodes" => &["filter", "stale"],
            "service" => &["filter", "passingonly", "service", "stale", "tag"],
            "checks" => &["filter", "service", "stale", "state"],
            "event" => &["name"],
            "" => return Err(WatchError::NoType),
            "connect_roots" | "connect_leaf" | "agent_service" => {
                return Err(WatchError::Reserved(kind.to_owned()));
            }
            other => return Err(WatchError::Unsupported(other.to_owned())),
        })
    }

    fn whole(endpoint: &'static str, name: &str) -> Self {
        Self { endpoint, name: name.to_owned(), parameters: Vec::new(), answer: Answer::Whole }
    }

    fn keys(key: &str, answer: Answer) -> Self {
        let key = key.strip_prefix('/').unwrap_or(key);
        Self { answer, ..Self::whole("/v1/kv/", key) }
    }

    fn with(mut self, name: &'static str, value: &str) -> Self {
        self.parameters.push((name, value.to_owned()));
        self
    }

    fn with_given(self, name: &'static str, value: &str) -> Self {
        if value.is_empty() { self } else { self.with(name, value) }
    }

    /// Returns `true` if a 404 response is a valid result, meaning that the key does not exist.
    pub fn may_find_nothing(&self) -> bool {
        matches!(self.answer, Answer::Rows | Answer::Only)
    }

    /// Converts a response body to the handler's payload. `None` stands for a 404.
    pub fn value(&self, found: Option<Value>) -> Value {
        match (self.answer, found) {
            (Answer::Only, Some(Value::Array(keys))) => {
                keys.into_iter().next().map(with_holder).unwrap_or_default()
            }
            (Answer::Rows, Some(Value::Array(keys))) => {
                keys.into_iter().map(with_holder).collect::<Vec<_>>().into()
            }
            (Answer::Instances, Some(Value::Array(mut instances))) => {
                instances.iter_mut().for_each(zero_values::complete_instance);
                instances.into()
            }
            (Answer::Checks, Some(Value::Array(mut checks))) => {
                checks.iter_mut().for_each(zero_values::complete_check);
                checks.into()
            }
            (_, found) => found.unwrap_or_default(),
        }
    }

    /// Returns `true` if the index increases with every change. The event index is a hash and is
    /// unordered.
    pub(super) fn is_ordered(&self) -> bool {
        self.answer != Answer::Events
    }

    /// Drops events up to and including the one identified by `index`. Other results are unchanged.
    pub(super) fn newer(&self, answer: Value, index: u64) -> Value {
        match (self.answer, answer) {
            (Answer::Events, Value::Array(mut events)) => {
                let is_last = |event: &Value| event_index(event) == Some(index);
                if let Some(last) = events.iter().position(is_last) {
                    events.drain(..=last);
                }
                events.into()
            }
            (_, answer) => answer,
        }
    }
}

/// Adds an empty `Session` to an unlocked KV entry; the HTTP API omits it, but handlers expect it.
fn with_holder(mut key: Value) -> Value {
    if let Value::Object(fields) = &mut key {
        fields.entry("Session").or_insert_with(|| "".into());
    }
    key
}

impl Parameters<'_> {
    /// Returns the names of the parameters that are set.
    fn names(&self) -> impl Iterator<Item = &'static str> {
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
        .filter_map(|(name, given)| given.then_some(name))
    }

    fn service_question(&self) -> Result<Question, WatchError> {
        let service = required(self.service, "service")?;
        let mut question = Question::whole("/v1/health/service/", service);
        for tag in self.tags {
            question = question.with("tag", tag);
        }
        Ok(if self.passing_only == Some(true) { question.with("passing", "1") } else { question })
    }

    fn checks_question(&self) -> Result<Question, WatchError> {
        Ok(match (self.service, self.state) {
            ("", "") => Question::whole("/v1/health/state/", "any"),
            ("", state) => Question::whole("/v1/health/state/", state),
            (service, "") => Question::whole("/v1/health/checks/", service),
            _ => return Err(WatchError::ServiceAndState),
        })
    }
}

fn required<'a>(value: &'a str, what: &'static str) -> Result<&'a str, WatchError> {
    if value.is_empty() { Err(WatchError::Missing(what)) } else { Ok(value) }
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

    fn error(kind: &str, given: Parameters<'_>) -> String {
        Question::new(kind, &given).unwrap_err().to_string()
    }

    #[test]
    fn every_type_has_an_endpoint() {
        let service = || Parameters { service: "web", ..Default::default() };
        for (kind, given, path) in [
            ("key", Parameters { key: "/a/b", ..Default::default() }, "/v1/kv/a/b"),
            ("keyprefix", Parameters { prefix: "a/", ..Default::default() }, "/v1/kv/a/"),
            ("services", Parameters::default(), "/v1/catalog/services"),
            ("nodes", Parameters::default(), "/v1/catalog/nodes"),
            ("service", service(), "/v1/health/service/web"),
            ("checks", Parameters::default(), "/v1/health/state/any"),
            ("checks", service(), "/v1/health/checks/web"),
            ("event", Parameters::default(), "/v1/event/list"),
        ] {
            let question = Question::new(kind, &given).unwrap();
            assert_eq!(format!("{}{}", question.endpoint, question.name), path);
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
        let given = Parameters { key: "k", service: "s", name: "n", ..Default::default() };
        assert_eq!(
            error("key", given),
            "Invalid parameters: [name service]; type key takes key, stale"
        );
        let given = Parameters { service: "s", state: "any", ..Default::default() };
        assert!(error("checks", given).starts_with("Cannot specify service and state"));
    }

    #[test]
    fn missing_key_is_a_valid_result() {
        let given = Parameters { key: "k", ..Default::default() };
        let key = Question::new("key", &given).unwrap();
        let (free, held) = (json!([{ "Key": "k" }]), json!([{ "Key": "k", "Session": "s" }]));
        assert_eq!(key.value(Some(free.clone())), json!({ "Key": "k", "Session": "" }));
        assert_eq!(key.value(Some(held.clone())), held[0]);
        let given = Parameters { prefix: "k", ..Default::default() };
        let below = Question::new("keyprefix", &given).unwrap();
        assert_eq!(below.value(Some(free)), json!([{ "Key": "k", "Session": "" }]));
        assert!(key.may_find_nothing() && key.value(None).is_null());
        assert!(!Question::new("nodes", &Parameters::default()).unwrap().may_find_nothing());
    }
}
