//! Events that users fire: a name, a few bytes, and who is meant.

use serde::{Deserialize, Serialize};
use syntax::pattern::{Budget, Compiler, Dialect, Pattern, PatternError, TooCostly};

use crate::{Str, shape};

/// Number of events that an agent remembers.
pub const REMEMBERED: usize = 256;
/// The name of events by which `consul exec` asks agents to run something.
pub const REMOTE_EXEC: &str = "_rexec";

/// The newest form of events that this release knows.
const VERSION: u8 = 1;
/// Size of the largest event with all that belongs to it, in bytes: gossip carries no more.
const LARGEST: usize = 512;
/// What stands before the name of an event on its way.
const PREFIX: &str = "consul:event:";

/// One event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UserEvent {
    /// A UUID.
    #[serde(rename = "ID")]
    pub id: Str,
    /// What happened, in the words of whoever fires it.
    pub name: Str,
    /// Any bytes; base64 in JSON.
    #[serde(default, with = "shape::base64_bytes")]
    pub payload: Vec<u8>,
    /// Only for nodes whose name this regular expression matches.
    #[serde(default)]
    pub node_filter: Str,
    /// Only for agents with a service whose name this one matches.
    #[serde(default)]
    pub service_filter: Str,
    /// Only if that service has a tag which this one matches.
    #[serde(default)]
    pub tag_filter: Str,
    /// The form of the event.
    pub version: u8,
    /// The number of the event by the clock of gossip; 0 until it is on its way.
    #[serde(rename = "LTime", default)]
    pub l_time: u64,
}

/// An event that cannot be fired. The texts are the official ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// It has no name.
    #[error("User event missing name")]
    Nameless,
    /// A tag is wanted, but of no service.
    #[error("Cannot provide tag filter without service filter")]
    TagOfNothing,
    /// A filter that is no regular expression.
    #[error("Invalid {filter} filter: error parsing regexp: {cause}")]
    Filter {
        /// `node`, `service` or `tag`.
        filter: &'static str,
        /// What is wrong with it.
        cause: PatternError,
    },
    /// More than gossip carries.
    #[error(
        "error broadcasting event: user event exceeds configured limit of {LARGEST} bytes before encoding"
    )]
    TooLarge,
    /// The same, with what gossip adds to it.
    #[error(
        "error broadcasting event: encoded user event exceeds configured limit of {LARGEST} bytes after encoding"
    )]
    TooLargeEncoded,
}

/// Memory for compiling the three filters of an event, in bytes.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// Maximum work of matching them against the services of an agent, in steps.
const MAX_STEPS: u64 = 10_000_000;

/// For whom an event is.
#[derive(Clone, Debug)]
pub struct Audience {
    node: Option<Pattern>,
    service: Option<Pattern>,
    tag: Option<Pattern>,
}

impl UserEvent {
    /// An event for everybody. Its id is drawn by whoever fires it.
    pub fn new(id: Str, name: Str, payload: Vec<u8>) -> Self {
        Self { id, name, payload, version: VERSION, ..Self::default() }
    }

    /// For whom it is.
    ///
    /// # Errors
    /// Why it cannot be fired.
    pub fn audience(&self) -> Result<Audience, EventError> {
        if self.name.is_empty() {
            return Err(EventError::Nameless);
        }
        if !self.tag_filter.is_empty() && self.service_filter.is_empty() {
            return Err(EventError::TagOfNothing);
        }
        let mut compiler = Compiler::new(Dialect::GoOrRust, MAX_PATTERN_BYTES);
        let mut pattern = |filter: &'static str, text: &Str| match &**text {
            "" => Ok(None),
            text => {
                let read = compiler.compile(text).map(Some);
                read.map_err(|cause| EventError::Filter { filter, cause })
            }
        };
        let audience = Audience {
            node: pattern("node", &self.node_filter)?,
            service: pattern("service", &self.service_filter)?,
            tag: pattern("tag", &self.tag_filter)?,
        };
        match self.sizes() {
            (plain, _) if plain > LARGEST => Err(EventError::TooLarge),
            (_, encoded) if encoded > LARGEST => Err(EventError::TooLargeEncoded),
            _ => Ok(audience),
        }
    }

    /// The event's index: what readers give back to wait for the next one. It does not rise, it
    /// only differs.
    pub fn index(&self) -> u64 {
        let digits = self.id.bytes().filter(u8::is_ascii_hexdigit);
        let number = digits.fold(0_u128, |number, digit| {
            let digit = char::from(digit).to_digit(16).unwrap_or_default();
            (number << 4) | u128::from(digit)
        });
        (number >> 64) as u64 ^ number as u64
    }

    /// Number of bytes that the event takes on its way, as official agents count them: its name and
    /// the rest as msgpack; and the message around both.
    fn sizes(&self) -> (usize, usize) {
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
        // A map of `ID`, `n`, `p`, `nf`, `sf`, `tf` and `v`.
        let packed = 1 + 3 + text(&self.id) + 2 + text(&self.name) + payload + filters + 3;
        let name = PREFIX.len() + self.name.len();
        // A type, and a map of `LTime`, `Name`, `Payload` and `CC`.
        let raw = |length: usize| if length < 32 { 1 + length } else { 3 + length };
        (name + packed, 1 + 1 + 7 + 5 + raw(name) + 8 + raw(packed) + 4)
    }
}

impl Audience {
    /// Whether the agent of a node with these services is meant, each with its name and its tags.
    ///
    /// # Errors
    /// When matching is too much work.
    pub fn includes<'s>(
        &self,
        node: &str,
        services: impl IntoIterator<Item = (&'s str, &'s [Str])>,
    ) -> Result<bool, TooCostly> {
        let mut budget = Budget::new(MAX_STEPS);
        let mut passes = |pattern: &Option<Pattern>, text: &str| match pattern {
            Some(pattern) => budget.spend(pattern.cost(text)).map(|()| pattern.is_match(text)),
            None => Ok(true),
        };
        let is_node = passes(&self.node, node)?;
        if !is_node || self.service.is_none() {
            return Ok(is_node);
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
    fn the_index_is_the_folded_id() {
        assert_eq!(event([""; 3]).index(), 16_120_024_856_643_556_895);
    }

    #[test]
    fn json_is_the_official_shape() {
        let json = serde_json::to_string(&event(["^s", "", ""])).unwrap();
        let expected = r#"{"ID":"2fbaf803-1c06-ef08-f00f-2d300ab23917","Name":"deploy","Payload":"Nw==","NodeFilter":"^s","ServiceFilter":"","TagFilter":"","Version":1,"LTime":0}"#;
        assert_eq!(json, expected);
        assert_eq!(serde_json::from_str::<UserEvent>(&json).unwrap(), event(["^s", "", ""]));
    }

    #[test]
    fn filters_choose_the_agents() {
        let tags: [Str; 2] = ["v1".into(), "blue".into()];
        let has = |filters| {
            event(filters)
                .audience()
                .unwrap()
                .includes("s1", [("web", &tags[..]), ("db", &tags[..0])])
                .unwrap()
        };
        assert!(has(["", "", ""]) && has(["^s", "we", "^b"]) && has(["", "db", ""]));
        assert!(!has(["^x", "", ""]) && !has(["", "api", ""]) && !has(["", "db", "blue"]));
    }

    #[test]
    fn what_cannot_be_fired_is_refused_in_the_official_words() {
        let error = |event: UserEvent| event.audience().unwrap_err().to_string();
        assert_eq!(error(UserEvent::default()), "User event missing name");
        assert!(error(event(["", "", "x"])).starts_with("Cannot provide tag filter"));
        let unclosed = error(event(["(", "", ""]));
        assert_eq!(unclosed, "Invalid node filter: error parsing regexp: unclosed group");
        let of_size = |bytes| UserEvent { payload: vec![b'x'; bytes], ..event([""; 3]) };
        assert!(of_size(404).audience().is_ok());
        assert!(error(of_size(405)).ends_with("limit of 512 bytes after encoding"));
        assert!(error(of_size(435)).ends_with("limit of 512 bytes before encoding"));
    }

    #[test]
    fn filters_are_read_as_in_go_and_share_their_limits() {
        let audience = event([r"^[\w-.]+$", "", ""]).audience().unwrap();
        assert_eq!(audience.includes("web-1.a", []), Ok(true));
        assert!(event([r"\pL{15}", "", ""]).audience().is_ok());
        let error = event([r"\pL{15}"; 3]).audience().unwrap_err().to_string();
        assert!(error.contains("size limit"), "{error}");
        let costly = event(["", "web", "[ab]{900}c"]).audience().unwrap();
        let tags = [Str::from("ab".repeat(10_000))];
        assert_eq!(costly.includes("n", [("web", &tags[..])]), Err(TooCostly(MAX_STEPS)));
    }
}
