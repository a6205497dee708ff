//! User events: a name, a small payload, and filters that select the receiving agents.

use serde::{Deserialize, Serialize};
use syntax::pattern::{Budget, BudgetExceeded, Compiler, Dialect, Pattern, PatternError};

use crate::{Str, shape};

/// Number of recent events that an agent retains.
pub const MAX_RECENT_EVENTS: usize = 256;
/// Name of the events used by `consul exec`.
pub const REMOTE_EXEC_EVENT: &str = "_rexec";

/// Latest supported event format version.
const EVENT_VERSION: u8 = 1;
/// Maximum encoded size of an event, in bytes. This is a gossip limit.
pub const MAX_EVENT_BYTES: usize = 512;
/// Prefix of an event's name in gossip messages.
pub const GOSSIP_NAME_PREFIX: &str = "consul:event:";

/// A user event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UserEvent {
    /// UUID of the event.
    #[serde(rename = "ID")]
    pub id: Str,
    pub name: Str,
    /// Arbitrary bytes, base64-encoded in JSON.
    #[serde(default, with = "shape::base64_bytes")]
    pub payload: Vec<u8>,
    /// Regular expression that the node name must match.
    #[serde(default)]
    pub node_filter: Str,
    /// Regular expression that one of the agent's services must match.
    #[serde(default)]
    pub service_filter: Str,
    /// Regular expression that must match a tag of a service selected by `service_filter`.
    #[serde(default)]
    pub tag_filter: Str,
    /// Event format version.
    pub version: u8,
    /// Lamport time of the event. 0 until it is broadcast.
    #[serde(rename = "LTime", default)]
    pub l_time: u64,
}

/// An invalid user event. The messages match Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    #[error("User event missing name")]
    MissingName,
    /// A tag filter is set without a service filter.
    #[error("Cannot provide tag filter without service filter")]
    TagWithoutService,
    /// A filter is not a valid regular expression.
    #[error("Invalid {filter} filter: error parsing regexp: {cause}")]
    Filter {
        /// Name of the invalid filter: `node`, `service` or `tag`.
        filter: &'static str,
        cause: PatternError,
    },
    /// The name and payload exceed the gossip size limit.
    #[error(
        "error broadcasting event: user event exceeds configured limit of {MAX_EVENT_BYTES} bytes before encoding"
    )]
    TooLarge,
    /// The event exceeds the limit once gossip framing is added.
    #[error(
        "error broadcasting event: encoded user event exceeds configured limit of {MAX_EVENT_BYTES} bytes after encoding"
    )]
    TooLargeEncoded,
}

/// Memory limit for compiling the three filters of an event, in bytes.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// Maximum number of steps for matching the filters against an agent's services.
const MAX_MATCH_STEPS: u64 = 10_000_000;

/// The compiled filters of an event.
#[derive(Clone, Debug)]
pub struct EventFilters {
    node: Option<Pattern>,
    service: Option<Pattern>,
    tag: Option<Pattern>,
}

impl UserEvent {
    /// Creates an event without filters. The caller generates the ID.
    pub fn new(id: Str, name: Str, payload: Vec<u8>) -> Self {
        Self { id, name, payload, version: EVENT_VERSION, ..Self::default() }
    }

    /// Validates the event and compiles its filters.
    pub fn compile_filters(&self) -> Result<EventFilters, EventError> {
        if self.name.is_empty() {
            return Err(EventError::MissingName);
        }
        if !self.tag_filter.is_empty() && self.service_filter.is_empty() {
            return Err(EventError::TagWithoutService);
        }
        let mut compiler = Compiler::new(Dialect::GoOrRust, MAX_PATTERN_BYTES);
        let mut pattern = |filter: &'static str, text: &Str| match &**text {
            "" => Ok(None),
            text => {
                let compiled = compiler.compile(text).map(Some);
                compiled.map_err(|cause| EventError::Filter { filter, cause })
            }
        };
        let compiled_filters = EventFilters {
            node: pattern("node", &self.node_filter)?,
            service: pattern("service", &self.service_filter)?,
            tag: pattern("tag", &self.tag_filter)?,
        };
        match self.encoded_sizes() {
            (plain, _) if plain > MAX_EVENT_BYTES => Err(EventError::TooLarge),
            (_, encoded) if encoded > MAX_EVENT_BYTES => Err(EventError::TooLargeEncoded),
            _ => Ok(compiled_filters),
        }
    }

    /// Returns the event's index for blocking queries. The index is a hash of the event ID, so it
    /// is not monotonic.
    pub fn index(&self) -> u64 {
        let digits = self.id.bytes().filter(u8::is_ascii_hexdigit);
        let number = digits.fold(0_u128, |number, digit| {
            let digit = char::from(digit).to_digit(16).unwrap_or_default();
            (number << 4) | u128::from(digit)
        });
        (number >> 64) as u64 ^ number as u64
    }

    /// Returns `(payload_size, message_size)` in bytes, computed as in Consul. The former covers
    /// the event name and MessagePack body, the latter the full gossip message.
    fn encoded_sizes(&self) -> (usize, usize) {
        let text = |text: &str| match text.len() {
            short @ 0..32 => 1 + short,
            middle @ 32..256 => 2 + middle,
            long => 3 + long,
        };
        let filters = [&self.node_filter, &self.service_filter, &self.tag_filter];
        let filters = filters.into_iter().filter(|filter| !filter.is_empty());
        let filters: usize = filters.map(|filter| 3 + text(filter)).sum();
        let payload = match self.payload.len() {
            0 => 0,
            short @ 1..256 => 4 + short,
            long => 5 + long,
        };
        // The body is a MessagePack map with the keys `ID`, `n`, `p`, `nf`, `sf`, `tf` and `v`.
        let packed = 1 + 3 + text(&self.id) + 2 + text(&self.name) + payload + filters + 3;
        let name = GOSSIP_NAME_PREFIX.len() + self.name.len();
        // The gossip message is a type byte followed by a MessagePack map with the keys `LTime`,
        // `Name`, `Payload` and `CC`.
        let raw = |length: usize| if length < 32 { 1 + length } else { 3 + length };
        (name + packed, 1 + 1 + 7 + 5 + raw(name) + 8 + raw(packed) + 4)
    }
}

impl EventFilters {
    /// Returns `true` if the filters select the agent that runs on `node`. `services` lists the
    /// agent's services as pairs of name and tags.
    ///
    /// # Errors
    /// Fails if matching exceeds the work limit.
    pub fn matches_agent<'s>(
        &self,
        node: &str,
        services: impl IntoIterator<Item = (&'s str, &'s [Str])>,
    ) -> Result<bool, BudgetExceeded> {
        let mut budget = Budget::new(MAX_MATCH_STEPS);
        let mut passes = |pattern: &Option<Pattern>, text: &str| match pattern {
            Some(pattern) => budget.spend(pattern.cost(text)).map(|()| pattern.is_match(text)),
            None => Ok(true),
        };
        let node_matches = passes(&self.node, node)?;
        if !node_matches || self.service.is_none() {
            return Ok(node_matches);
        }
        for (name, tags) in services {
            if !passes(&self.service, name)? {
                continue;
            }
            if self.tag.is_none() {
                return Ok(true);
            }
            for tag in tags {
                if passes(&self.tag, tag)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(filters: [&str; 3]) -> UserEvent {
        let [node, service, tag] = filters.map(Str::from);
        UserEvent {
            node_filter: node,
            service_filter: service,
            tag_filter: tag,
            ..UserEvent::new(
                "2fbaf803-1c06-ef08-f00f-2d300ab23917".into(),
                "deploy".into(),
                b"7".to_vec(),
            )
        }
    }

    #[test]
    fn index_is_xor_of_id_halves() {
        assert_eq!(event([""; 3]).index(), 16_120_024_856_643_556_895);
    }

    #[test]
    fn json_matches_consul() {
        let json = serde_json::to_string(&event(["^s", "", ""])).unwrap();
        let expected = r#"{"ID":"2fbaf803-1c06-ef08-f00f-2d300ab23917","Name":"deploy","Payload":"Nw==","NodeFilter":"^s","ServiceFilter":"","TagFilter":"","Version":1,"LTime":0}"#;
        assert_eq!(json, expected);
        assert_eq!(serde_json::from_str::<UserEvent>(&json).unwrap(), event(["^s", "", ""]));
    }

    #[test]
    fn filters_select_agents() {
        let tags: [Str; 2] = ["v1".into(), "blue".into()];
        let is_selected = |filters| {
            event(filters)
                .compile_filters()
                .unwrap()
                .matches_agent("s1", [("web", &tags[..]), ("db", &tags[..0])])
                .unwrap()
        };
        assert!(
            is_selected(["", "", ""])
                && is_selected(["^s", "we", "^b"])
                && is_selected(["", "db", ""])
        );
        assert!(
            !is_selected(["^x", "", ""])
                && !is_selected(["", "api", ""])
                && !is_selected(["", "db", "blue"])
        );
    }

    #[test]
    fn validation_errors_match_consul() {
        let error = |event: UserEvent| event.compile_filters().unwrap_err().to_string();
        assert_eq!(error(UserEvent::default()), "User event missing name");
        assert!(error(event(["", "", "x"])).starts_with("Cannot provide tag filter"));
        let unclosed = error(event(["(", "", ""]));
        assert_eq!(unclosed, "Invalid node filter: error parsing regexp: unclosed group");
        let with_payload_size = |bytes| UserEvent { payload: vec![b'x'; bytes], ..event([""; 3]) };
        assert!(with_payload_size(404).compile_filters().is_ok());
        assert!(error(with_payload_size(405)).ends_with("limit of 512 bytes after encoding"));
        assert!(error(with_payload_size(435)).ends_with("limit of 512 bytes before encoding"));
    }

    #[test]
    fn filters_use_go_syntax_and_share_limits() {
        let compiled_filters = event([r"^[\w-.]+$", "", ""]).compile_filters().unwrap();
        assert_eq!(compiled_filters.matches_agent("web-1.a", []), Ok(true));
        assert!(event([r"\pL{15}", "", ""]).compile_filters().is_ok());
        let error = event([r"\pL{15}"; 3]).compile_filters().unwrap_err().to_string();
        assert!(error.contains("size limit"), "{error}");
        let costly = event(["", "web", "[ab]{900}c"]).compile_filters().unwrap();
        let tags = [Str::from("ab".repeat(10_000))];
        assert_eq!(
            costly.matches_agent("n", [("web", &tags[..])]),
            Err(BudgetExceeded(MAX_MATCH_STEPS))
        );
    }
}
