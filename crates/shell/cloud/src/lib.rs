//! Clients of the AWS and Kubernetes APIs: cloud auto-join for the agent, and AWS credentials and
//! request signing for `consul login`.
//!
//! [`discover`] turns a `provider=...` value of `retry_join` into addresses. Environment variables
//! come only from the [`Environment`] argument, so a test can point every endpoint at a mock.
//! Errors omit credentials, response bodies and URL paths.

mod environment;
mod request;

pub mod aws;
mod kubernetes;

mod discover;

pub use discover::discover;
pub use environment::Environment;
