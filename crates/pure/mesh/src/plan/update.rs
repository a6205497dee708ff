//! The messages that keep a proxy's configuration current, and their wire format.

use std::{sync::Arc, time::Duration};

use model::Secret;
use serde::{Deserialize, Serialize, Serializer};

use super::{Endpoints, EndpointsQuery, Identity, Plan};

/// The parts of a proxy's configuration that changed since the previous update.
///
/// The first update has a plan. An update with a plan also has the endpoints and leaves that the
/// previous plan did not name, so the receiver's state is complete after each update. The receiver
/// forgets those that the new plan does not name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    pub plan: Option<Arc<Plan>>,
    pub endpoints: Vec<(EndpointsQuery, Arc<Endpoints>)>,
    /// `None` if the leaf cannot be obtained, for example for lack of a permission. The filter
    /// chains and clusters that need it then carry no traffic.
    pub leaves: Vec<(Identity, Option<Arc<Leaf>>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The leaf, followed by its intermediates.
    pub chain_pem: String,
    pub key_pem: Secret<String>,
}

/// One line of the stream at `/v1/agent/connect/proxy-config`.
///
/// A message can hold private keys, so it does not implement `Serialize`. Only
/// [`Self::encode_with_keys`] reveals them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Update(Update),
    /// Sent after [`Self::HEARTBEAT_INTERVAL`] without another message, also before the first
    /// update.
    Heartbeat,
    /// The last message. A stream that ends without it was interrupted, and the proxy keeps its
    /// configuration.
    Error(StreamError),
}

/// The built-in proxy's report to `/v1/agent/connect/proxy-ack`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Acknowledgement {
    /// The random number with which the proxy opened the stream.
    pub stream: u64,
    /// Number of the stream's updates that the proxy has applied.
    pub updates: u64,
    /// Reason that a listener is not open.
    pub error: Option<String>,
}

/// Reason that a proxy is no longer entitled to a configuration. If its token was rejected, the
/// proxy must stop admitting callers until a new stream delivers an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StreamError {
    /// The token lacks `service:write` on the proxy's service.
    #[error("{0}")]
    Denied(String),
    /// The token was deleted or has expired.
    #[error("{0}")]
    UnknownToken(String),
    /// The proxy keeps its configuration, so that it can finish its calls after a deregistration.
    #[error("{0}")]
    NotRegistered(String),
}

/// A line that is not a [`Message`]. The error omits the line's content, which may be a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the agent sent an invalid configuration message (at byte {offset}); run the proxy and the \
     agent from the same release"
)]
pub struct DecodeError {
    offset: usize,
}

#[derive(Serialize, Deserialize)]
enum WireMessage {
    #[serde(rename_all = "PascalCase")]
    Update {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        plan: Option<Arc<Plan>>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        endpoints: Vec<(EndpointsQuery, Arc<Endpoints>)>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        leaves: Vec<(Identity, Option<WireLeaf>)>,
    },
    Heartbeat,
    Error(StreamError),
}

#[derive(Serialize, Deserialize)]
struct WireLeaf {
    #[serde(rename = "CertPEM")]
    chain_pem: String,
    #[serde(rename = "PrivateKeyPEM", serialize_with = "expose")]
    key_pem: Secret<String>,
}

fn expose<S: Serializer>(key: &Secret<String>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(key.expose())
}

impl Message {
    pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
    /// Maximum length of a line that a receiver must accept, in bytes.
    pub const MAX_BYTES: usize = 64 << 20;

    /// Encodes the message as one line of JSON, including the newline and any private keys.
    ///
    /// # Errors
    /// Fails if the plan has no JSON representation, which is a bug.
    pub fn encode_with_keys(self) -> serde_json::Result<Vec<u8>> {
        let to_wire = |leaf: Arc<Leaf>| {
            let Leaf { chain_pem, key_pem } = Arc::unwrap_or_clone(leaf);
            WireLeaf { chain_pem, key_pem }
        };
        let mut line = serde_json::to_vec(&match self {
            Self::Update(Update { plan, endpoints, leaves }) => {
                let leaves = leaves.into_iter().map(|(id, leaf)| (id, leaf.map(to_wire))).collect();
                WireMessage::Update { plan, endpoints, leaves }
            }
            Self::Heartbeat => WireMessage::Heartbeat,
            Self::Error(error) => WireMessage::Error(error),
        })?;
        line.push(b'\n');
        Ok(line)
    }

    /// Decodes one line, with or without its newline.
    ///
    /// # Errors
    /// Fails if the line is not a message.
    pub fn decode(line: &[u8]) -> Result<Self, DecodeError> {
        let from_wire = |WireLeaf { chain_pem, key_pem }| Arc::new(Leaf { chain_pem, key_pem });
        let decoded = serde_json::from_slice(line);
        Ok(match decoded.map_err(|error| DecodeError { offset: error.column() })? {
            WireMessage::Update { plan, endpoints, leaves } => {
                let leaves = leaves.into_iter().map(|(id, leaf)| (id, leaf.map(from_wire)));
                Self::Update(Update { plan, endpoints, leaves: leaves.collect() })
            }
            WireMessage::Heartbeat => Self::Heartbeat,
            WireMessage::Error(error) => Self::Error(error),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::plan::UpstreamError;

    fn update() -> Message {
        let leaf = Leaf { chain_pem: "a\nb\n".into(), key_pem: Secret::new("hunter2".into()) };
        let gateway = |partition: &str| Identity::MeshGateway { partition: partition.into() };
        let endpoints = Arc::new(Endpoints::unavailable(UpstreamError::NoInstance));
        Message::Update(Update {
            plan: None,
            endpoints: vec![(EndpointsQuery::Servers, endpoints)],
            leaves: vec![(gateway("a"), Some(Arc::new(leaf))), (gateway("b"), None)],
        })
    }

    #[test]
    fn each_message_round_trips_as_one_line() {
        let denied = Message::Error(StreamError::Denied("two\nlines".into()));
        for message in [update(), Message::Heartbeat, denied] {
            let line = message.clone().encode_with_keys().unwrap();
            assert_eq!(line.iter().position(|byte| *byte == b'\n'), Some(line.len() - 1));
            assert_eq!(Message::decode(&line), Ok(message));
        }
    }

    #[test]
    fn keys_stay_out_of_debug_output_and_errors() {
        let error = Message::decode(br#"{"Update":{"Leaves":"hunter2"}}"#).unwrap_err();
        assert!(!format!("{:?} {error} {error:?}", update()).contains("hunter2"));
    }

    proptest! {
        #[test]
        fn damaged_lines_never_panic(position in any::<prop::sample::Index>(), byte: u8) {
            let mut line = update().encode_with_keys().unwrap();
            let position = position.index(line.len() - 1);
            prop_assert!(Message::decode(&line[..position]).is_err());
            line[position] = byte;
            let _ = Message::decode(&line);
        }
    }
}
