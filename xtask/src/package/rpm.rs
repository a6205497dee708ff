//! Writes an RPM package, with the files and the maintainer scripts of the Debian package.

use std::collections::BTreeSet;

use rpm::{BuildConfig, CompressionWithLevel, Dependency, FileOptions, PackageBuilder, Scriptlet};

use super::contents;
use super::release::{COMPATIBLE_VERSION, Release};
use super::tarball::Member;

const SUMMARY: &str = "Service discovery and cluster peering, a drop-in consul";

/// The scripts' programs, and `/bin/kill` for reloads.
const REQUIREMENTS: [&str; 4] = ["coreutils", "findutils", "/usr/sbin/useradd", "util-linux"];

/// Older versions lack `@system-service`, and before 232 would run the sidecars as root.
const OLDEST_SYSTEMD: &str = "239";

/// rpm passes the number of versions that remain installed. These lines convert it to dpkg's
/// arguments.
const ON_INSTALL: &str = r#"if [ "$1" = 1 ]; then set -- configure; else set -- configure old; fi"#;
const ON_REMOVAL: &str = r#"if [ "$1" = 0 ]; then set -- remove; else set -- upgrade; fi"#;

pub(super) fn file_name(release: &Release) -> String {
    format!("proconsul-{}-1.{}.rpm", release.version, release.executable.machine)
}

pub(super) fn write(release: &Release, files: &[Member]) -> Result<Vec<u8>, String> {
    let failed = |e: rpm::Error| format!("cannot write the .rpm: {e}");
    let date = u32::try_from(release.date).map_err(|_| "an .rpm cannot have a date after 2106")?;
    let config = BuildConfig::v4().compression(CompressionWithLevel::Gzip(6)).source_date(date);
    let machine = release.executable.machine;
    let mut package =
        PackageBuilder::new("proconsul", &release.version, "Apache-2.0", machine, SUMMARY);
    // Without `Obsoletes`, a routine upgrade never replaces HashiCorp's package.
    package
        .using_config(config)
        .release("1")
        .provides(Dependency::eq("consul", COMPATIBLE_VERSION))
        .conflicts(Dependency::any("consul"))
        .conflicts(Dependency::less("systemd", OLDEST_SYSTEMD))
        .recommends(Dependency::any("ca-certificates"))
        .recommends(Dependency::any("python3"))
        .post_install_script(scriptlet(ON_INSTALL, "postinst")?)
        .pre_uninstall_script(scriptlet(ON_REMOVAL, "prerm")?)
        .post_uninstall_script(scriptlet(ON_REMOVAL, "postrm")?);
    for name in REQUIREMENTS {
        package.requires(Dependency::any(name));
    }
    if let Some(version) = release.executable.glibc_version() {
        package.requires(Dependency::greater_eq("glibc", version));
        package.requires(Dependency::any("libgcc_s.so.1()(64bit)"));
    }
    let licence = contents::read("LICENSE")?;
    let licence = Member::new("usr/share/licenses/proconsul/LICENSE", 0o644, licence);
    let mut directories = BTreeSet::new();
    for file in files.iter().chain([&licence]) {
        // Only Debian's zsh reads `vendor-completions`.
        let path = format!("/{}", file.path.replace("/vendor-completions/", "/site-functions/"));
        directories.extend(path.match_indices('/').map(|(end, _)| path[..end].to_owned()));
        let mode = u16::try_from(file.mode).map_err(|e| format!("the mode of {path}: {e}"))?;
        let options = FileOptions::new(path).permissions(mode);
        package.with_file_contents(file.bytes.as_slice(), options).map_err(failed)?;
    }
    // rpm removes only the directories that a package lists. The others belong to the system.
    for directory in directories.into_iter().filter(|path| path.contains("consul")) {
        package.with_dir_entry(FileOptions::dir(directory).permissions(0o755)).map_err(failed)?;
    }
    let mut bytes = Vec::new();
    package.build().and_then(|built| built.write(&mut bytes)).map_err(failed)?;
    Ok(bytes)
}

fn scriptlet(first_line: &str, name: &str) -> Result<Scriptlet, String> {
    let script = contents::read(&format!("packaging/debian/{name}"))?;
    let script = format!("{first_line}\n{}", String::from_utf8_lossy(&script));
    Ok(Scriptlet::new(script).prog(vec!["/bin/sh"]))
}
