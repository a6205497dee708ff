//! Tests with a real Vault, Kubernetes API server and container root file system.
//! `cargo xtask test --ecosystem` runs them.

mod image;
mod kubernetes;
pub(crate) mod vault;
