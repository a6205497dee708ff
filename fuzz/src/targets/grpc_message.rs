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

use crate::invariant;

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
const ROUND_TRIP_CHECKS: &[fn(&[u8])] = &[
    check_round_trip::<ReplicationMessage>,
    check_round_trip::<ExportedService>,
    check_round_trip::<ExportedServiceList>,
    check_round_trip::<PeeringTrustBundle>,
    check_round_trip::<PeeringServerAddresses>,
    check_round_trip::<ExchangeSecretRequest>,
    check_round_trip::<ExchangeSecretResponse>,
    check_round_trip::<LeaderAddress>,
    check_round_trip::<Status>,
];

/// Checks that a decoded message round-trips. The first byte selects the message type.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    if let Some((check, rest)) = invariant::select_by_first_byte(data, ROUND_TRIP_CHECKS) {
        check(rest);
    }
}

fn check_round_trip<M: Message + Default + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    match M::decode(bytes) {
        Ok(message) => {
            let encoded = message.encode_to_vec();
            // Re-encoding may change the size of varints, but strings and lists cannot grow.
            invariant::assert_bounded("a message", encoded.len(), bytes);
            let reparsed = M::decode(encoded.as_slice()).expect("a re-encoded message decodes");
            // Compare bytes rather than messages, because NaN does not equal itself.
            assert_eq!(reparsed.encode_to_vec(), encoded);
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), bytes),
    }
}
