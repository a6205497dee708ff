//! Prepares Podman and a base image for the release part `containers`.

use std::path::PathBuf;
use std::process::Command;

use crate::programs::{install_as_root, is_installed, prepare_virtualenv, run};
use crate::project;

/// Environment variable with the path of the archive from which the image is built.
pub const ARCHIVE_ENV: &str = "CONSUL_ARCHIVE";

/// Installs Podman, and returns a Python interpreter that has `podman-compose`.
pub fn prepare_compose() -> Result<PathBuf, String> {
    if !is_installed("podman") || !is_installed("runc") {
        install_as_root(&["podman", "runc", "netavark", "aardvark-dns"])?;
    }
    let lock = project::path("tests/containers/requirements.txt");
    prepare_virtualenv(&lock, &project::path("target/ecosystem/compose"))
}

/// Returns a tar file of a minimal Debian, which replaces the base image, so that the test needs
/// no registry.
pub fn prepare_base() -> Result<PathBuf, String> {
    let dir = project::path("target/ecosystem/base");
    let base = dir.join("bookworm.tar");
    if base.is_file() {
        return Ok(base);
    }
    if !is_installed("mmdebstrap") {
        install_as_root(&["mmdebstrap"])?;
    }
    let failed = |error| format!("{}: {error}", dir.display());
    std::fs::create_dir_all(&dir).map_err(failed)?;
    let partial = dir.join("partial.tar");
    run(Command::new("mmdebstrap")
        .args(["--quiet", "--variant=minbase", "bookworm"])
        .arg(&partial))?;
    std::fs::rename(&partial, &base).map_err(failed)?;
    Ok(base)
}
