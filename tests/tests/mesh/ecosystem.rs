//! Tests with a real Vault, Kubernetes API server and container root file system.
//! `cargo xtask test --ecosystem` runs them, except those of the release part `containers`.

mod containers;
mod image;
mod kubernetes;
pub(crate) mod vault;
