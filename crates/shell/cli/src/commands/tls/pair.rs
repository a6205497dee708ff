//! Writes a certificate and its key to a pair of files, never overwriting existing ones.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use pki::CertAndKey;

use crate::environment::Environment;
use crate::input::describe_io_error;
use crate::report::Failure;

/// File names of a certificate and its key.
pub(super) struct CertFileNames {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl CertFileNames {
    /// Returns `BASE.pem` and `BASE-key.pem`.
    pub(super) fn from_base(base: &str) -> Self {
        Self { certificate: format!("{base}.pem"), key: format!("{base}-key.pem") }
    }

    /// Returns the name of the first file that already exists, if any.
    pub(super) fn find_existing(&self, environment: &Environment) -> Option<&str> {
        // A dangling symlink also counts as existing.
        let exists = |name: &&str| environment.resolve_path(name).symlink_metadata().is_ok();
        [self.certificate.as_str(), self.key.as_str()].into_iter().find(exists)
    }

    /// Writes both files or neither. The key is readable only by its owner.
    pub(super) fn write(
        &self,
        environment: &Environment,
        pair: &CertAndKey,
    ) -> Result<(), Failure> {
        let certificate = environment.resolve_path(&self.certificate);
        let key = environment.resolve_path(&self.key);
        write_new_file(&key, &self.key, 0o600, pair.private_key.expose())?;
        write_new_file(&certificate, &self.certificate, 0o644, &pair.certificate).inspect_err(
            |_| {
                // Remove the key just written; it is useless without its certificate.
                drop(std::fs::remove_file(&key));
            },
        )
    }
}

fn write_new_file(path: &Path, name: &str, mode: u32, text: &str) -> Result<(), Failure> {
    let write_error = |error: &std::io::Error| match error.kind() {
        ErrorKind::AlreadyExists => Failure::new(format!("{name} already exists.")),
        _ => Failure::new(format!("Error writing {name}: {}", describe_io_error(error))),
    };
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(mode).open(path);
    let mut file: File = file.map_err(|error| write_error(&error))?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.and_then(|()| durable_file::sync_parent(path)).map_err(|error| {
        drop(std::fs::remove_file(path));
        write_error(&error)
    })
}
