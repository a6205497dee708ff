//! `cargo xtask package`: builds the release `.deb` and `.tar.gz`.
//!
//! `contents` lists the files, `release` holds the metadata, and `tarball` and `deb` write the
//! archives. No Debian tools are needed, so any build machine can package.

mod contents;
mod deb;
mod executable;
mod notices;
mod release;
mod tarball;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::process::Command;

use product_tests::binary;
use product_tests::project::root;

use crate::arguments;
use contents::Contents;
use release::Release;
use tarball::Member;

const USAGE: &str = "cargo xtask package [--binary=PATH]";

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let binary = match parse_binary_argument(args)? {
        Some(path) => path,
        None => binary::build_optimized()?,
    };
    write_archives(&binary, &root().join("target/package")).map(drop)
}

/// Writes both archives of `binary` to `folder`, and returns the path of the `.deb`.
pub(crate) fn write_archives(binary: &Path, folder: &Path) -> Result<PathBuf, String> {
    let bytes = std::fs::read(binary).map_err(|e| format!("{}: {e}", binary.display()))?;
    let release =
        Release::from_binary(&bytes).map_err(|e| format!("{} is {e}", binary.display()))?;
    if let Some(size) = executable::code_size(&bytes) {
        println!("{}", describe_code_size(size));
    }
    let mut contents = Contents::read()?;
    let manual = generate_manual(binary)?;
    let packed =
        tarball::gzip(&manual).map_err(|e| format!("cannot compress the manual page: {e}"))?;
    contents.deb_files.push(Member::new("usr/share/man/man1/consul.1.gz", 0o644, packed));
    contents.tarball_files.push(Member::new("consul.1", 0o644, manual));
    let notices = notices::collect(release.executable.machine)?;
    contents.add(
        "usr/share/doc/proconsul/third-party-licenses",
        "THIRD-PARTY-LICENSES",
        0o644,
        notices.as_bytes(),
    );
    for (name, bytes) in build_archives(&release, &bytes, contents)? {
        write_archive(folder, &name, &bytes)?;
    }
    Ok(folder.join(deb::file_name(&release)))
}

fn describe_code_size(bytes: u64) -> String {
    format!("The binary has {} MB of code.", bytes.div_ceil(1_000_000))
}

fn parse_binary_argument(args: &[String]) -> Result<Option<PathBuf>, String> {
    match arguments::parse(args, &[], USAGE)?.as_slice() {
        [] => Ok(None),
        [("--binary", Some(path))] => Ok(Some(PathBuf::from(path))),
        [(name, _), ..] => Err(arguments::unexpected_argument_error(name, USAGE)),
    }
}

/// Generates the man page by running the binary.
fn generate_manual(binary: &Path) -> Result<Vec<u8>, String> {
    let path = binary.canonicalize().map_err(|e| format!("{}: {e}", binary.display()))?;
    let output = Command::new(path).arg("-manual").output();
    let output = output.map_err(|e| {
        format!(
            "cannot run {}: {e}; package it on a machine of the same architecture",
            binary.display()
        )
    })?;
    if output.status.success() && output.stdout.starts_with(b".TH") {
        Ok(output.stdout)
    } else {
        Err(format!("{} -manual did not print a manual page", binary.display()))
    }
}

/// Builds both archives and returns them with their file names.
fn build_archives(
    release: &Release,
    binary: &[u8],
    mut contents: Contents,
) -> Result<[(String, Vec<u8>); 2], String> {
    contents.add("usr/bin/consul", "consul", 0o755, binary);
    let script = |name: &&str| {
        let bytes = contents::read(&format!("packaging/debian/{name}"))?;
        Ok(Member::new(*name, 0o755, bytes))
    };
    let scripts = deb::MAINTAINER_SCRIPTS.iter().map(script).collect::<Result<Vec<_>, String>>()?;
    let debian = deb::write(release, &contents.deb_files, &scripts)?;

    let folder = format!("proconsul-{}-linux-{}", release.version, release.executable.machine);
    for member in &mut contents.tarball_files {
        member.path = format!("{folder}/{}", member.path);
    }
    let tarball = tarball::write(&contents.tarball_files, release.date)
        .map_err(|e| format!("cannot write the .tar.gz: {e}"))?;
    Ok([(deb::file_name(release), debian), (format!("{folder}.tar.gz"), tarball)])
}

fn write_archive(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), String> {
    let path = folder.join(name);
    let written = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, bytes));
    written.map_err(|e| format!("{}: {e}", path.display()))?;
    let megabytes = bytes.len().div_ceil(1_000_000);
    println!("{} ({megabytes} MB)", path.display());
    Ok(())
}
