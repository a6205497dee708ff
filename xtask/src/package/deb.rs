//! Writes a Debian package: an `ar` archive of the format version, control files and data.

use std::fmt::Write as _;

use super::release::Release;
use super::tarball::{self, Member};

/// The maintainer scripts in `packaging/debian/`, which dpkg runs.
pub(super) const MAINTAINER_SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// Template of the control file.
///
/// The package is named `proconsul` rather than `consul` (HashiCorp's package), so that a routine
/// upgrade never swaps one for the other. Installing `proconsul` explicitly replaces the `consul`
/// package.
const CONTROL_TEMPLATE: &str = "\
Package: proconsul
Version: @VERSION@
Architecture: @ARCHITECTURE@
Maintainer: Proconsul <proconsul@example.invalid>
Installed-Size: @SIZE@
Depends: @DEPENDS@
Recommends: ca-certificates, python3
Provides: consul (= @COMPATIBLE@)
Conflicts: consul
Replaces: consul
Section: net
Priority: optional
Description: service discovery and cluster peering, a drop-in consul
 An agent that tracks services, their health and their configuration, serves
 them over HTTP and DNS, and shares services with other clusters: two clusters
 exchange one token, and each sees what the other exports.
 .
 It is compatible with the commands, files, clients and peers of HashiCorp
 Consul @COMPATIBLE@.
";

/// Returns the package's file name.
pub(super) fn file_name(release: &Release) -> String {
    format!("proconsul_{}_{}.deb", release.version, release.executable.debian_architecture)
}

/// Builds the package. `scripts` are the maintainer scripts.
pub(super) fn write(
    release: &Release,
    files: &[Member],
    scripts: &[Member],
) -> Result<Vec<u8>, String> {
    let failed = |e| format!("cannot write the .deb: {e}");
    let mut control_files = scripts.to_vec();
    control_files.push(Member::new("control", 0o644, render_control(release, files)?));
    let mut archive = ar::Builder::new(Vec::new());
    for (name, bytes) in [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", tarball::write(&control_files, release.date).map_err(failed)?),
        ("data.tar.gz", tarball::write(files, release.date).map_err(failed)?),
    ] {
        let mut header = ar::Header::new(name.into(), bytes.len() as u64);
        header.set_mode(0o100_644);
        header.set_mtime(release.date);
        archive.append(&header, bytes.as_slice()).map_err(failed)?;
    }
    archive.into_inner().map_err(failed)
}

fn render_control(release: &Release, files: &[Member]) -> Result<String, String> {
    let kilobytes: usize = files.iter().map(|file| file.bytes.len().div_ceil(1024)).sum();
    // `passwd` creates the service user; `procps` provides /bin/kill for reloads.
    let mut depends = "passwd, procps".to_owned();
    for package in release.executable.debian_packages()? {
        // Writing to a string cannot fail.
        let _ = write!(depends, ", {package}");
    }
    let control = CONTROL_TEMPLATE
        .replace("@VERSION@", &release.version)
        .replace("@ARCHITECTURE@", release.executable.debian_architecture)
        .replace("@SIZE@", &kilobytes.to_string())
        .replace("@DEPENDS@", &depends)
        .replace("@COMPATIBLE@", super::release::COMPATIBLE_VERSION);
    Ok(control)
}
