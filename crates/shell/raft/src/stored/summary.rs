//! Names a command in the log for an operator, without building the command.
//!
//! The entry in question may stop the process that decodes it in full, so only its header is read.

use std::fmt;

use model::Timestamp;
use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeOwned, IgnoredAny, MapAccess, Visitor},
};
use state::{Command, FORMAT, RequestId};

/// Maximum nesting depth of an envelope. The store's decoder has the same limit.
const MAX_DEPTH: usize = 300;

/// The facts about a command that hold no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandSummary {
    pub(crate) index: u64,
    pub(crate) header: Header,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Header {
    Known {
        kind: &'static str,
        time: Timestamp,
        request_id: RequestId,
    },
    /// The format or the kind is that of a newer release.
    Newer,
    Corrupt,
}

impl CommandSummary {
    /// Summarizes the encoded envelope of the entry at `index`.
    pub(crate) fn new(index: u64, envelope: &[u8]) -> Self {
        Self { index, header: read_header(envelope).unwrap_or(Header::Corrupt) }
    }
}

impl fmt::Display for CommandSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "log entry {}", self.index)?;
        match self.header {
            Header::Known { kind, time, .. } => write!(f, " ({kind}, written at {time})"),
            Header::Newer => f.write_str(" (from a newer release)"),
            Header::Corrupt => f.write_str(" (corrupt)"),
        }
    }
}

fn read_header(envelope: &[u8]) -> Option<Header> {
    #[derive(Deserialize)]
    struct Version {
        format: u16,
    }
    #[derive(Deserialize)]
    struct Fields {
        now: u64,
        wall_clock: Option<u64>,
        request_id: RequestId,
        command: Kind,
    }
    if read::<Version>(envelope)?.format > FORMAT {
        return Some(Header::Newer);
    }
    let Fields { now, wall_clock, request_id, command } = read(envelope)?;
    let time = Timestamp::from_millis(wall_clock.unwrap_or(now));
    Some(command.0.map_or(Header::Newer, |kind| Header::Known { kind, time, request_id }))
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut reader).ok()
}

/// The name of a command's variant, or `None` if this release does not know it.
struct Kind(Option<&'static str>);

impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(KindVisitor)
    }
}

struct KindVisitor;

impl<'de> Visitor<'de> for KindVisitor {
    type Value = Kind;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Kind, E> {
        Ok(Kind(Command::NAMES.iter().copied().find(|known| *known == name)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Kind, A::Error> {
        let variant = map.next_entry::<&str, IgnoredAny>()?;
        let (name, _) = variant.ok_or_else(|| de::Error::invalid_length(0, &self))?;
        self.visit_str(name)
    }
}

#[cfg(test)]
mod tests {
    use state::Annotations;

    use super::*;

    fn encode(command: &Command, format: u16, wall_clock: Option<u64>) -> Vec<u8> {
        let annotations = Annotations { wall_clock, ..Annotations::default() };
        command.encode_entry(format, 1_000, RequestId(1, 2), annotations).unwrap()
    }

    #[test]
    fn names_the_index_the_kind_and_the_time() {
        let reap = Command::ReapTombstones { index: 3 };
        let mut unknown = encode(&Command::NodesExpire, FORMAT, None);
        let name_at = unknown.windows(5).position(|it| it == b"Nodes").unwrap();
        unknown[name_at] = b'M';
        for (envelope, expected) in [
            (encode(&reap, FORMAT, None), "ReapGraves, written at 1970-01-01T00:00:01Z"),
            (
                encode(&Command::NodesExpire, FORMAT, Some(60_000)),
                "NodesExpire, written at 1970-01-01T00:01:00Z",
            ),
            (encode(&reap, FORMAT + 1, None), "from a newer release"),
            (unknown, "from a newer release"),
            (b"nonsense".to_vec(), "corrupt"),
        ] {
            let summary = CommandSummary::new(7, &envelope).to_string();
            assert_eq!(summary, format!("log entry 7 ({expected})"));
        }
    }
}
