//! The messages that keep a proxy's configuration current, and their wire format.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use model::{Secret, Str, tunnel::TunnelStatus};
use serde::{Deserialize, Serialize, Serializer};

use super::{Endpoints, EndpointsDelta, EndpointsQuery, Identity, Plan, RemovedHosts};

/// The parts of a proxy's configuration that changed since the previous update.
///
/// The first update has a plan. An update with a plan also has the endpoints and leaf certificates
/// that the previous plan did not name, so the receiver's state is complete after each update. The
/// receiver drops the endpoints and certificates that the new plan does not name. A proxy that
/// resumes an earlier stream keeps its certificates until an update mentions them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    pub plan: Option<Arc<Plan>>,
    pub endpoints: Vec<(EndpointsQuery, Arc<Endpoints>)>,
    /// `None` if the leaf cannot be obtained, for example for lack of a permission. The filter
    /// chains and clusters that need it then carry no traffic.
    pub leaves: Vec<(Identity, Option<Arc<Leaf>>)>,
    /// Replaces the previous lists. Each stream's first update has them, unless the agent is from a
    /// release that knows no removals.
    pub removed_hosts: Option<Arc<RemovedHosts>>,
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
/// [`Self::encode_with_keys`] and [`DeltaCodec::encode_with_keys`] reveal them.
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
    /// [`RemovedHosts::index`] of the applied lists. A proxy that ignores them omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removals_index: Option<u64>,
    /// `true` if the proxy was told to exit.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// Number of the proxy's other processes, which exist during and after a reload.
    pub other_processes: usize,
}

/// A built-in mesh gateway's report to `/v1/agent/connect/proxy-tunnels`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TunnelReport {
    /// IDs of the peerings that can be called through this gateway.
    pub sites: BTreeSet<Str>,
    pub statuses: Vec<TunnelStatus>,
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

/// A line that yields no [`Message`]. The error omits the line's content, which may be a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error(
        "the agent sent an invalid configuration message (at byte {offset}); run the proxy and \
         the agent from the same release"
    )]
    Invalid { offset: usize },
    #[error("a change of endpoints does not fit the proxy's copy, so all are read again")]
    DeltaMismatch,
}

/// One end of a stream on which changed endpoints are sent as deltas.
///
/// Both ends hold the last version of each list of the current plan, which shares its memory with
/// the version in use. Deltas exist only on the wire: an [`Update`] always has whole lists.
#[derive(Debug, Default)]
pub struct DeltaCodec {
    bases: Bases,
}

type Bases = BTreeMap<EndpointsQuery, Arc<Endpoints>>;

impl DeltaCodec {
    /// Like [`Message::encode_with_keys`], with deltas for the lists that were sent before.
    ///
    /// # Errors
    /// Fails if the plan has no JSON representation, which is a bug.
    pub fn encode_with_keys(&mut self, message: &Message) -> serde_json::Result<Vec<u8>> {
        let line = message.clone().encode_against(&self.bases)?;
        self.record(message);
        Ok(line)
    }

    /// Like [`Message::decode`], and applies the deltas.
    ///
    /// # Errors
    /// Fails if the line is not a message, or a delta does not fit. The stream must then be closed.
    pub fn decode(&mut self, line: &[u8]) -> Result<Message, DecodeError> {
        let message = Message::decode_against(line, &self.bases)?;
        self.record(&message);
        Ok(message)
    }

    fn record(&mut self, message: &Message) {
        let Message::Update(update) = message else { return };
        if let Some(plan) = &update.plan {
            let queries = plan.endpoints_queries();
            self.bases.retain(|query, _| queries.contains(query));
        }
        self.bases.extend(update.endpoints.iter().cloned());
    }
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
        endpoint_deltas: Vec<(EndpointsQuery, EndpointsDelta)>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        leaves: Vec<(Identity, Option<WireLeaf>)>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        removed_hosts: Option<Arc<RemovedHosts>>,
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
    /// Response header of a stream whose agent tells a retired process from the active one.
    pub const RELOAD_HEADER: &str = "x-consul-proxy-reload";
    /// Response header of a stream whose agent applies named ports and `caller_header`.
    pub const PORTS_HEADER: &str = "x-consul-proxy-ports";
    pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
    /// Maximum length of a line that a receiver must accept, in bytes.
    pub const MAX_BYTES: usize = 64 << 20;

    /// Encodes the message as one line of JSON, including the newline and any private keys.
    ///
    /// # Errors
    /// Fails if the plan has no JSON representation, which is a bug.
    pub fn encode_with_keys(self) -> serde_json::Result<Vec<u8>> {
        self.encode_against(&Bases::new())
    }

    fn encode_against(self, bases: &Bases) -> serde_json::Result<Vec<u8>> {
        let to_wire = |leaf: Arc<Leaf>| {
            let Leaf { chain_pem, key_pem } = Arc::unwrap_or_clone(leaf);
            WireLeaf { chain_pem, key_pem }
        };
        let mut line = serde_json::to_vec(&match self {
            Self::Update(Update { plan, endpoints: changed, leaves, removed_hosts }) => {
                let mut endpoints = Vec::new();
                let mut endpoint_deltas = Vec::new();
                for (query, new) in changed {
                    match bases.get(&query).and_then(|old| new.delta_since(old)) {
                        Some(delta) => endpoint_deltas.push((query, delta)),
                        None => endpoints.push((query, new)),
                    }
                }
                let leaves = leaves.into_iter().map(|(id, leaf)| (id, leaf.map(to_wire))).collect();
                WireMessage::Update { plan, endpoints, endpoint_deltas, leaves, removed_hosts }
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
        Self::decode_against(line, &Bases::new())
    }

    fn decode_against(line: &[u8], bases: &Bases) -> Result<Self, DecodeError> {
        let from_wire = |WireLeaf { chain_pem, key_pem }| Arc::new(Leaf { chain_pem, key_pem });
        let decoded = serde_json::from_slice(line);
        Ok(match decoded.map_err(|error| DecodeError::Invalid { offset: error.column() })? {
            WireMessage::Update { plan, mut endpoints, endpoint_deltas, leaves, removed_hosts } => {
                for (query, delta) in endpoint_deltas {
                    let new = bases.get(&query).and_then(|old| old.patched(&delta));
                    endpoints.push((query, Arc::new(new.ok_or(DecodeError::DeltaMismatch)?)));
                }
                let leaves = leaves.into_iter().map(|(id, leaf)| (id, leaf.map(from_wire)));
                Self::Update(Update { plan, endpoints, leaves: leaves.collect(), removed_hosts })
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
    use crate::plan::{Endpoint, Health, UpstreamError};

    fn update() -> Message {
        let leaf = Leaf { chain_pem: "a\nb\n".into(), key_pem: Secret::new("hunter2".into()) };
        let gateway = |partition: &str| Identity::MeshGateway { partition: partition.into() };
        let endpoints = Arc::new(Endpoints::unavailable(UpstreamError::NoInstance));
        Message::Update(Update {
            plan: None,
            endpoints: vec![(EndpointsQuery::Servers, endpoints)],
            leaves: vec![(gateway("a"), Some(Arc::new(leaf))), (gateway("b"), None)],
            removed_hosts: Some(Arc::new(RemovedHosts { index: 7, ..RemovedHosts::default() })),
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

    fn with_ports(ports: &[u16]) -> Message {
        let health = Health::Healthy;
        let endpoint =
            |&port: &u16| Endpoint { address: "h".into(), port, weight: 1, health, locality: None };
        let found = Endpoints::new(ports.iter().map(endpoint).collect(), None);
        let endpoints = vec![(EndpointsQuery::Servers, Arc::new(found))];
        Message::Update(Update { endpoints, ..Update::default() })
    }

    /// Returns a line with a whole list, and two with deltas.
    fn lines() -> [Vec<u8>; 3] {
        let mut sender = DeltaCodec::default();
        [[1, 2, 3], [2, 3, 4], [3, 4, 5]]
            .map(|ports| sender.encode_with_keys(&with_ports(&ports)).unwrap())
    }

    #[test]
    fn delta_keeps_its_format_and_digest() {
        let expected = concat!(
            r#"{"Update":{"EndpointDeltas":[["Servers",{"Upserts":[{"Address":"h","Port":4,"#,
            r#""Weight":1,"Health":"Healthy"}],"Removals":[["h",1]],"Error":null,"#,
            r#""Digest":9359553339100089416}]]}}"#,
        );
        assert_eq!(String::from_utf8_lossy(&lines()[1]).trim_end(), expected);
    }

    #[test]
    fn replacing_one_of_10000_endpoints_takes_under_256_bytes() {
        let ports: Vec<u16> = (0..=10_000).collect();
        let mut sender = DeltaCodec::default();
        let mut receiver = DeltaCodec::default();
        let [whole, delta] = [&ports[..10_000], &ports[1..]].map(|ports| {
            let line = sender.encode_with_keys(&with_ports(ports)).unwrap();
            assert_eq!(receiver.decode(&line), Ok(with_ports(ports)));
            line.len()
        });
        assert!(whole > 500_000 && delta < 256, "{whole}, {delta}");
    }

    #[test]
    fn delta_without_its_base_is_rejected() {
        let [whole, first, second] = lines();
        let mut receiver = DeltaCodec::default();
        assert_eq!(receiver.decode(&first), Err(DecodeError::DeltaMismatch));
        receiver.decode(&whole).unwrap();
        assert_eq!(receiver.decode(&second), Err(DecodeError::DeltaMismatch));
        assert_eq!(receiver.decode(&first), Ok(with_ports(&[2, 3, 4])));
    }

    #[test]
    fn damaged_delta_never_yields_other_endpoints() {
        let [whole, delta, _] = lines();
        // A damaged field name makes the field unknown, which leaves an empty update.
        let allowed = [with_ports(&[2, 3, 4]), Message::Update(Update::default())];
        for position in 0..delta.len() {
            for byte in *b"0123h\",]" {
                let mut receiver = DeltaCodec::default();
                receiver.decode(&whole).unwrap();
                let mut line = delta.clone();
                line[position] = byte;
                assert!(receiver.decode(&line).ok().is_none_or(|it| allowed.contains(&it)));
            }
        }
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
