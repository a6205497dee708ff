//! The `file-system-certificate` config entry.

use super::{InvalidEntry, settings::entry, validation::validate_entry_meta};
use crate::Str;

entry! {
    /// A certificate that an API gateway loads from its local file system.
    pub struct FileSystemCertificate {
        /// Path of the certificate file.
        certificate: Str as "Certificate",
        /// Path of the private key file.
        private_key: Str as "PrivateKey",
    }
}

impl FileSystemCertificate {
    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        validate_entry_meta(&self.meta)
    }
}
