//! `cargo xtask package`: builds the release `.deb`, `.rpm` and `.tar.gz`, and their checksums.
//!
//! `contents` lists the files, `release` holds the metadata, and `tarball`, `deb` and `rpm` write
//! the archives. No distribution's tools are needed, so any build machine can package.

mod contents;
mod deb;
mod executable;
mod notices;
mod release;
mod rpm;
mod tarball;

#[cfg(test)]
mod tests;

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;

use product_tests::binary;
use product_tests::project::root;
use product_tests::toolchain::Toolchain;
use sha2::{Digest, Sha256};

use crate::arguments;
use contents::Contents;
use executable::Executable;
use release::Release;
use tarball::Member;

const USAGE: &str = "cargo xtask package [--target=amd64|arm64 | --binary=PATH]";

/// The origin of the binary to package.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    /// An optimized build for this architecture.
    Build(&'static str),
    File(PathBuf),
}

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let (binary, must_be_portable) = match parse_source(args)? {
        Source::File(path) => (path, false),
        Source::Build(machine) => {
            let toolchain = Toolchain::prepare(machine)?;
            (binary::build_optimized_with(&toolchain)?, toolchain.is_portable())
        }
    };
    let portability = check_portability(&read_binary(&binary)?.0.executable, must_be_portable)?;
    write_archives(&binary, &root().join("target/package"))?;
    println!("{portability}");
    Ok(())
}

/// Returns a sentence about the C library that the binary needs.
fn check_portability(executable: &Executable, must_be_portable: bool) -> Result<String, String> {
    match executable.glibc_version() {
        None => Ok("The binary does not need glibc.".to_owned()),
        Some(version) if executable.is_portable() => {
            Ok(format!("The binary needs glibc {version} or newer."))
        }
        Some(version) if must_be_portable => Err(format!(
            "the binary needs glibc {version}, although it was built for an older one; remove any \
             linker settings from RUSTFLAGS and cargo's configuration"
        )),
        Some(version) => Ok(format!(
            "Warning: these packages are not portable, because the binary needs glibc {version} \
             or newer. See docs/start/install.md."
        )),
    }
}

fn read_binary(binary: &Path) -> Result<(Release, Vec<u8>), String> {
    let bytes = std::fs::read(binary).map_err(|e| format!("{}: {e}", binary.display()))?;
    let release =
        Release::from_binary(&bytes).map_err(|e| format!("{} is {e}", binary.display()))?;
    Ok((release, bytes))
}

/// Writes the archives of `binary` to `folder`, and returns the path of the `.deb`.
pub(crate) fn write_archives(binary: &Path, folder: &Path) -> Result<PathBuf, String> {
    let (release, bytes) = read_binary(binary)?;
    if let Some(size) = executable::code_size(&bytes) {
        println!("{}", describe_code_size(size));
    }
    let mut contents = Contents::read()?;
    let manual = if release.executable.machine == ARCH {
        generate_manual(binary)?
    } else {
        generate_manual(&binary::path(binary::Build::Plain)?)?
    };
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

fn parse_source(args: &[String]) -> Result<Source, String> {
    match arguments::parse(args, &[], USAGE)?.as_slice() {
        [] => Ok(Source::Build(ARCH)),
        [("--binary", Some(path))] => Ok(Source::File(PathBuf::from(path))),
        [("--target", Some(target))] => match target.trim_end_matches("-unknown-linux-gnu") {
            "amd64" | "x86_64" => Ok(Source::Build("x86_64")),
            "arm64" | "aarch64" => Ok(Source::Build("aarch64")),
            _ => Err(arguments::unexpected_argument_error(target, USAGE)),
        },
        [(name, _), ..] => Err(arguments::unexpected_argument_error(name, USAGE)),
    }
}

/// Generates the man page by running the binary.
fn generate_manual(binary: &Path) -> Result<Vec<u8>, String> {
    let path = binary.canonicalize().map_err(|e| format!("{}: {e}", binary.display()))?;
    let output = Command::new(path).arg("-manual").output();
    let output = output.map_err(|e| format!("cannot run {}: {e}", binary.display()))?;
    if output.status.success() && output.stdout.starts_with(b".TH") {
        Ok(output.stdout)
    } else {
        Err(format!("{} -manual did not print a manual page", binary.display()))
    }
}

/// Builds the archives and returns them with their file names.
fn build_archives(
    release: &Release,
    binary: &[u8],
    mut contents: Contents,
) -> Result<[(String, Vec<u8>); 3], String> {
    contents.add("usr/bin/consul", "consul", 0o755, binary);
    let script = |name: &&str| {
        let bytes = contents::read(&format!("packaging/debian/{name}"))?;
        Ok(Member::new(*name, 0o755, bytes))
    };
    let scripts = deb::MAINTAINER_SCRIPTS.iter().map(script).collect::<Result<Vec<_>, String>>()?;
    let debian = deb::write(release, &contents.deb_files, &scripts)?;
    let red_hat = rpm::write(release, &contents.deb_files)?;

    let folder = format!("proconsul-{}-linux-{}", release.version, release.executable.machine);
    for member in &mut contents.tarball_files {
        member.path = format!("{folder}/{}", member.path);
    }
    let tarball = tarball::write(&contents.tarball_files, release.date)
        .map_err(|e| format!("cannot write the .tar.gz: {e}"))?;
    Ok([
        (deb::file_name(release), debian),
        (rpm::file_name(release), red_hat),
        (format!("{folder}.tar.gz"), tarball),
    ])
}

/// Writes the file, and beside it a checksum for `sha256sum --check`.
fn write_archive(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), String> {
    let path = folder.join(name);
    let written = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, bytes));
    written.map_err(|e| format!("{}: {e}", path.display()))?;
    let checksum = folder.join(format!("{name}.sha256"));
    std::fs::write(&checksum, format!("{:x}  {name}\n", Sha256::digest(bytes)))
        .map_err(|e| format!("{}: {e}", checksum.display()))?;
    let megabytes = bytes.len().div_ceil(1_000_000);
    println!("{} ({megabytes} MB)", path.display());
    Ok(())
}
