//! Tests of the protobuf messages against recorded traffic between Consul servers.

mod decoded_json;
mod recordings;
