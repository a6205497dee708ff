//! Encoding of commands in the Raft log: a versioned envelope, serialized as msgpack with field
//! names.

mod round_trip;

use std::collections::BTreeMap;

use model::Str;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::{Command, msgpack};

/// Version of the encoding of log entries and snapshots. Raise it when older releases would be
/// unable to read the new encoding. Adding a field with a default value does not require a new
/// version.
pub const FORMAT: u16 = 1;

/// Initial size of the encoding buffer, in bytes. Most commands fit.
const INITIAL_CAPACITY: usize = 1024;

/// Idempotency key of a write, shared by all its retries. A command whose ID has already been seen
/// is not applied again.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct RequestId(pub u64, pub u64);

/// A command with its proposer's timestamp and request ID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Envelope {
    /// The [`FORMAT`] version of the release that wrote the envelope.
    pub format: u16,
    /// Log time, in milliseconds since the Unix epoch. It comes from a monotonic clock and is
    /// unaffected by wall-clock adjustments.
    pub now: u64,
    /// ID for deduplicating retries. It is generated once per client request.
    pub request_id: RequestId,
    pub command: Command,
}

/// Optional facts that a log entry records next to its [`Envelope`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Annotations {
    /// The leader's wall clock in milliseconds since the Unix epoch, if it differs from log time.
    pub wall_clock: Option<u64>,
    /// For a retry, a store index that the sender had seen before its first attempt.
    pub first_attempt_index: Option<u64>,
    /// Accessor ID of the caller's token, for the record of changes.
    pub accessor: Option<Str>,
}

/// Serialized form of an [`Envelope`], generic over a borrowed or owned command.
#[derive(Serialize, Deserialize)]
struct StoredEnvelope<C> {
    format: u16,
    now: u64,
    request_id: RequestId,
    command: C,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    wall_clock: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_attempt_index: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    accessor: Option<Str>,
}

/// Error encoding or decoding a log entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    /// The entry is corrupt, or was not written by Proconsul.
    #[error("stored command cannot be read: {0}")]
    Damaged(String),
    /// The command was introduced by a newer release.
    #[error("stored command \"{name}\" is not supported by this release; run the newer release")]
    UnknownCommand { name: String },
    /// The encoding format is newer than this release supports.
    #[error(
        "stored command uses format {found}, but this release supports up to {FORMAT}; run the newer release"
    )]
    Newer {
        /// Format version found in the entry.
        found: u16,
    },
}

impl Command {
    /// Encodes this command as an [`Envelope`] with `annotations`, without taking ownership.
    pub fn encode_entry(
        &self,
        format: u16,
        now: u64,
        request_id: RequestId,
        annotations: Annotations,
    ) -> Result<Vec<u8>, EnvelopeError> {
        let Annotations { wall_clock, first_attempt_index, accessor } = annotations;
        let stored = StoredEnvelope {
            format,
            now,
            request_id,
            command: self,
            wall_clock,
            first_attempt_index,
            accessor,
        };
        msgpack::write(Vec::with_capacity(INITIAL_CAPACITY), &stored)
            .map_err(|error| EnvelopeError::Damaged(error.to_string()))
    }
}

impl Envelope {
    /// Encodes the envelope for the log.
    ///
    /// # Errors
    /// Fails only if a value cannot be serialized.
    pub fn encode(&self) -> Result<Vec<u8>, EnvelopeError> {
        self.command.encode_entry(self.format, self.now, self.request_id, Annotations::default())
    }

    /// Decodes the output of [`Self::encode`] from this or an earlier release.
    pub fn decode(bytes: &[u8]) -> Result<Self, EnvelopeError> {
        Self::decode_annotated(bytes).map(|(envelope, _)| envelope)
    }

    /// Decodes the output of [`Command::encode_entry`].
    pub fn decode_annotated(bytes: &[u8]) -> Result<(Self, Annotations), EnvelopeError> {
        #[derive(Deserialize)]
        struct Version {
            format: u16,
        }
        let damaged = |error| EnvelopeError::Damaged(msgpack::describe_error(&error));
        let read = msgpack::read::<StoredEnvelope<Command>>(bytes).map(|stored| {
            let StoredEnvelope {
                format,
                now,
                request_id,
                command,
                wall_clock,
                first_attempt_index,
                accessor,
            } = stored;
            (
                Self { format, now, request_id, command },
                Annotations { wall_clock, first_attempt_index, accessor },
            )
        });
        if let Ok((envelope, _)) = &read
            && envelope.format <= FORMAT
        {
            return read.map_err(damaged);
        }
        let Version { format } = msgpack::read(bytes).map_err(damaged)?;
        if format > FORMAT {
            return Err(EnvelopeError::Newer { found: format });
        }
        read.map_err(|error| match unknown_command_name(bytes) {
            Some(name) => EnvelopeError::UnknownCommand { name },
            None => damaged(error),
        })
    }
}

/// Returns the command's name if this release does not support it.
fn unknown_command_name(bytes: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Tagged {
        WithFields(BTreeMap<String, IgnoredAny>),
        #[serde(rename = "Alone")]
        NameOnly(String),
    }
    #[derive(Deserialize)]
    struct Head {
        command: Tagged,
    }
    let head: Head = msgpack::read(bytes).ok()?;
    let name = match head.command {
        Tagged::WithFields(fields) => fields.into_keys().next()?,
        Tagged::NameOnly(name) => name,
    };
    let is_plain = name.len() <= 64 && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (is_plain && !Command::NAMES.contains(&name.as_str())).then_some(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_bytes::ByteBuf;

    use super::*;

    /// An envelope as a future release might write it.
    #[derive(Serialize)]
    struct FutureEnvelope<C> {
        format: u16,
        now: u64,
        request_id: RequestId,
        command: C,
    }

    fn future_envelope<C: Serialize>(format: u16, command: C) -> Vec<u8> {
        let future_envelope =
            FutureEnvelope { format, now: 5, request_id: RequestId(1, 2), command };
        rmp_serde::to_vec_named(&future_envelope).unwrap()
    }

    #[test]
    fn distinguishes_newer_release_from_corruption() {
        let put = BTreeMap::from([("FoldSpace", BTreeMap::from([("by", 1)]))]);
        let unknown = EnvelopeError::UnknownCommand { name: "FoldSpace".into() };
        assert_eq!(Envelope::decode(&future_envelope(FORMAT, &put)), Err(unknown.clone()));
        assert_eq!(Envelope::decode(&future_envelope(FORMAT, "FoldSpace")), Err(unknown.clone()));
        assert_eq!(
            unknown.to_string(),
            "stored command \"FoldSpace\" is not supported by this release; run the newer release"
        );
        let newer = EnvelopeError::Newer { found: FORMAT + 1 };
        assert_eq!(Envelope::decode(&future_envelope(FORMAT + 1, &put)), Err(newer));
        let malformed = BTreeMap::from([("KvPut", 7)]);
        assert!(matches!(
            Envelope::decode(&future_envelope(FORMAT, malformed)),
            Err(EnvelopeError::Damaged(_))
        ));
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
            name in ".{0,80}",
            body in prop::collection::vec(any::<u8>(), 0..50),
        ) {
            let _ = Envelope::decode(&bytes);
            let command = BTreeMap::from([(name, ByteBuf::from(body))]);
            prop_assert!(Envelope::decode(&future_envelope(FORMAT, command)).is_err());
        }
    }
}
