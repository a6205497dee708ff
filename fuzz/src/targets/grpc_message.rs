//! Fuzzes the protobuf messages of the peer stream and secret exchange (`wire`).

use wire::{
    Message,
    peering::{PeeringServerAddresses, PeeringTrustBundle},
    peerstream::{
        ExchangeSecretRequest, ExchangeSecretResponse, ExportedService, ExportedServiceList,
        LeaderAddress, ReplicationMessage,
    },
    status::Status,
};

use crate::law;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "type.googleapis.com/hashicorp.consul.internal.peerstream.ExportedService",
    "type.googleapis.com/hashicorp.consul.internal.peerstream.ExportedServiceList",
    "type.googleapis.com/hashicorp.consul.internal.peering.PeeringTrustBundle",
    "type.googleapis.com/hashicorp.consul.internal.peering.PeeringServerAddresses",
    "00000001",
    "\x0a",
    "\x12",
    "\x1a",
    "\x22",
    "\x7f",
];

/// One round-trip check per message type.
const READERS: &[fn(&[u8])] = &[
    read::<ReplicationMessage>,
    read::<ExportedService>,
    read::<ExportedServiceList>,
    read::<PeeringTrustBundle>,
    read::<PeeringServerAddresses>,
    read::<ExchangeSecretRequest>,
    read::<ExchangeSecretResponse>,
    read::<LeaderAddress>,
    read::<Status>,
];

/// Checks that a decoded message round-trips. The first byte selects the message type.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    if let Some((read, rest)) = law::choice(data, READERS) {
        read(rest);
    }
}

fn read<M: Message + Default + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    match M::decode(bytes) {
        Ok(message) => {
            let written = message.encode_to_vec();
            // Re-encoding may change the size of varints, but strings and lists cannot grow.
            law::assert_bounded("a message", written.len(), bytes);
            let again = M::decode(written.as_slice()).expect("a re-encoded message decodes");
            // Compare bytes rather than messages, because NaN does not equal itself.
            assert_eq!(again.encode_to_vec(), written);
        }
        Err(error) => law::one_line(&error.to_string(), bytes),
    }
}
