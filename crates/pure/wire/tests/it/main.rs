//! Tests of the messages against recordings of Consul servers.

mod decoded_json;
mod recordings;
