//! Vault: authenticated requests, and the PKI mounts of the CA provider.
//!
//! An error is one line with its cause and fix. It names Vault's address and the API path, and
//! never a token or a login credential.

mod client;
mod login;
mod mount;
mod transport;

pub use client::{TokenLease, VaultClient};
pub use mount::{CaSubject, PkiMount};
pub use transport::variables_in_use;
