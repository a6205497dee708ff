//! The exchange that precedes HTTP/2: a greeting from the client and a reply from the server.
//! If both carry a nonce, the client then sends its response to the challenge.
//!
//! Each message is a 16-bit big-endian length followed by MessagePack with named fields.

use std::io;

use model::Str;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    dial::Io,
    error::one_line,
    proof::{Mac, Nonce},
    trust::ClusterInfo,
};

/// The byte that selects this protocol. Consul assigns no meaning to it.
pub(crate) const RPC_BYTE: u8 = 0x40;
/// The byte that announces a TLS handshake, as in Consul.
pub(crate) const TLS_BYTE: u8 = 0x03;

const MIN_VERSION: u16 = 1;
const MAX_VERSION: u16 = 1;
const MAX_MESSAGE_BYTES: usize = 4096;
/// Nesting limit for unknown fields, which are skipped recursively.
const MAX_DEPTH: usize = 16;

/// An agent's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub datacenter: Str,
    pub node_id: Str,
    pub node_name: Str,
    pub is_server: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) min_version: u16,
    pub(crate) max_version: u16,
    pub(crate) hello: Hello,
    /// Present if the client is a server that holds a cluster secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) nonce: Option<Nonce>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Accepted {
        version: u16,
        hello: Hello,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        standing: Option<Standing>,
    },
    Rejected {
        reason: String,
        /// Set if the client's host was removed from the cluster.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_removed: bool,
    },
}

/// A server's cluster and its half of the challenge, as sent in its reply to a greeting. Servers
/// before 0.4.0 send none.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) cluster: ClusterInfo,
    /// The server's nonce for the challenge. Present if the client's greeting has a nonce.
    pub(crate) nonce: Option<Nonce>,
    /// The response to the challenge, if the server holds a cluster secret.
    pub(crate) response: Option<Mac>,
}

impl Greeting {
    pub(crate) fn new(hello: Hello) -> Self {
        Self { min_version: MIN_VERSION, max_version: MAX_VERSION, hello, nonce: None }
    }

    /// Returns the protocol version to use with `server`, or the reason to reject the client.
    pub(crate) fn negotiate(&self, server: &Hello) -> Result<u16, String> {
        let version = self.max_version.min(MAX_VERSION);
        if version < self.min_version.max(MIN_VERSION) {
            return Err(format!(
                "the agent speaks RPC versions {} to {} and the server {MIN_VERSION} to \
                 {MAX_VERSION}; upgrade the older of the two",
                self.min_version, self.max_version
            ));
        }
        if !self.hello.datacenter.eq_ignore_ascii_case(&server.datacenter) {
            return Err(format!(
                "the agent is in datacenter {:?} and the server in {:?}; correct datacenter or \
                 retry_join, or connect the datacenters with cluster peering",
                one_line(&self.hello.datacenter),
                &*server.datacenter
            ));
        }
        Ok(version)
    }
}

impl Reply {
    pub(crate) fn into_result(self) -> Result<(Hello, Option<Standing>), String> {
        match self {
            Self::Accepted { version: MIN_VERSION..=MAX_VERSION, hello, standing } => {
                Ok((hello, standing))
            }
            Self::Accepted { version, .. } => {
                Err(format!("the server chose the unsupported RPC version {version}"))
            }
            Self::Rejected { reason, .. } => Err(one_line(&reason)),
        }
    }
}

/// Writes `prefix` and `message` in one packet.
pub(crate) async fn write(
    io: &mut impl Io,
    prefix: &[u8],
    message: &impl Serialize,
) -> io::Result<()> {
    let encoded = rmp_serde::to_vec_named(message).map_err(io::Error::other)?;
    let length = u16::try_from(encoded.len()).map_err(io::Error::other)?;
    io.write_all(&[prefix, &length.to_be_bytes(), &encoded].concat()).await?;
    io.flush().await
}

pub(crate) async fn read<T: DeserializeOwned>(io: &mut impl Io) -> io::Result<T> {
    let length = usize::from(io.read_u16().await?);
    if length > MAX_MESSAGE_BYTES {
        let message = format!("handshake of {length} bytes exceeds {MAX_MESSAGE_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    let mut encoded = vec![0; length];
    io.read_exact(&mut encoded).await?;
    decode(&encoded)
}

fn decode<T: DeserializeOwned>(encoded: &[u8]) -> io::Result<T> {
    let mut decoder = rmp_serde::Deserializer::from_read_ref(encoded);
    decoder.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut decoder)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "malformed handshake"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn handshake_keeps_its_released_format() {
        fn encode<T: Serialize>(message: T) -> Vec<u8> {
            rmp_serde::to_vec_named(&message).unwrap()
        }
        fn check<T: Serialize + DeserializeOwned>(name: &str) {
            recordings::check(name, recordings::Format::MessagePack, encode::<T>, |bytes| {
                decode(bytes).map(encode::<T>).map_err(|error| error.to_string())
            });
        }
        check::<Greeting>("handshake.request");
        check::<Reply>("handshake.response");
    }

    #[test]
    fn negotiates_highest_shared_version() {
        let negotiate = |min_version, max_version| {
            let hello = Hello::default();
            Greeting { min_version, max_version, hello, nonce: None }.negotiate(&Hello::default())
        };
        assert_eq!(negotiate(1, 9), Ok(1));
        assert!(negotiate(2, 9).unwrap_err().contains("versions 2 to 9 and the server 1 to 1"));
        assert!(negotiate(0, 0).is_err());
    }

    #[test]
    fn deep_nesting_is_rejected() {
        let nested = [b"\x81\xa1x".as_slice(), &[0x91; 4000]].concat();
        assert!(decode::<Greeting>(&nested).is_err());
    }

    proptest! {
        #[test]
        fn damaged_greeting_never_panics(at: prop::sample::Index, bytes: Vec<u8>) {
            let mut encoded = rmp_serde::to_vec_named(&Greeting::new(Hello::default())).unwrap();
            encoded.truncate(at.index(encoded.len()));
            encoded.extend(bytes);
            let _ = decode::<Greeting>(&encoded);
            let _ = decode::<Reply>(&encoded);
            let _ = decode::<Mac>(&encoded);
        }
    }
}
