//! Loads and checks the certificates of the `tls` sections.
//!
//! [`TlsFiles::read`] fails for files with which an agent cannot start, such as a key of another
//! certificate. [`CertificateUses::problems`] reports the certificates that load but that the other
//! end of a connection would reject. `consul validate`, startup, reloads and `consul doctor` share
//! both.

mod files;
mod uses;
mod validity;

pub use files::{TlsFileError, TlsFiles};
pub use uses::{CertificateProblem, CertificateUses};
pub use validity::CertificateValidity;
