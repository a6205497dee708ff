//! Clients of the AWS, Kubernetes and Vault APIs: cloud auto-join for the agent, AWS credentials
//! and request signing for `consul login`, and the calls of the Vault CA provider.
//!
//! [`discover`] turns a `provider=...` value of `retry_join` into addresses. Environment variables
//! come only from the [`Environment`] argument, so a test can point every endpoint at a mock.
//! Errors omit credentials. Except for Vault's, they also omit response bodies and URL paths.

mod environment;
mod request;
mod tls;

pub mod aws;
mod kubernetes;
pub mod vault;

mod discover;

pub use discover::discover;
pub use environment::Environment;
