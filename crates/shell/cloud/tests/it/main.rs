//! Tests cloud auto-join against mocks on loopback. No test may reach a real endpoint.

mod aws;
mod kubernetes;
mod mock;
