//! Details of a row's encoding that only Consul's client agents distinguish.
//!
//! Their anti-entropy compares Go values, so an agent registers a row again at every sync if the
//! catalog returns nil for an empty list, or an integer for a float. The hints let a server return
//! such a row as it was sent. They have no other meaning, and never appear in JSON.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Opaque hints, which the `consul-rpc` crate writes and reads. Most rows have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncodingHints(Option<Arc<ByteBuf>>);

impl EncodingHints {
    pub const NONE: Self = Self(None);

    pub fn new(bytes: Vec<u8>) -> Self {
        Self(Some(Arc::new(ByteBuf::from(bytes))))
    }

    pub fn bytes(&self) -> Option<&[u8]> {
        self.0.as_ref().map(|bytes| bytes.as_slice())
    }

    pub const fn is_none(&self) -> bool {
        self.0.is_none()
    }
}

/// Implements serde's traits for a row that derives them with `remote = "Self"`, omitting its
/// `encoding_hints` from human-readable formats.
macro_rules! hide_hints_from_json {
    ($row:ty) => {
        impl serde::Serialize for $row {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if self.encoding_hints.is_none() || !serializer.is_human_readable() {
                    return Self::serialize(self, serializer);
                }
                let plain = Self { encoding_hints: EncodingHints::NONE, ..self.clone() };
                Self::serialize(&plain, serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $row {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Self::deserialize(deserializer)
            }
        }
    };
}

pub(super) use hide_hints_from_json;
