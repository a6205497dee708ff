//! References from stored configuration to other objects, and the queries that find those which
//! lead nowhere.
//!
//! A [`Reference`] to a missing object is no error, because the object may be created later. The
//! response to a write warns of it ([`CheckReferences`]), and so does `consul doctor`
//! ([`CheckConfiguration`]). Both use the lists in [`Reference`], and the same wording.

mod certificates;
mod check;
mod list;
mod partition_exports;

pub use certificates::{CertificateRole, StoredCertificate, gateway_certificates};
pub use check::{CheckConfiguration, CheckReferences, ConfigurationFacts, Missing, MissingKind};
pub use list::Reference;
pub use partition_exports::{PartitionExport, PartitionExportList};
