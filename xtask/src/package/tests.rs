//! Tests the archives by reading them back as dpkg and tar would, and with `rpm`.

use std::collections::BTreeMap;
use std::io::Read;
use std::process::{Command, Stdio};

use flate2::read::GzDecoder;
use product_tests::ecosystem;
use product_tests::scratch::Scratch;

use super::rpm::write as write_rpm;
use super::*;

/// The owner, group, mode and content of each archive entry, keyed by path. Directories have no
/// content.
type Files = BTreeMap<String, (u64, u64, u32, Option<Vec<u8>>)>;

fn sample_release() -> Release {
    let symbol_versions =
        BTreeMap::from([("GCC".to_owned(), vec![4, 2, 0]), ("GLIBC".to_owned(), vec![2, 34])]);
    let executable =
        Executable { machine: "x86_64", debian_architecture: "amd64", symbol_versions };
    Release { version: "1.2.3".to_owned(), date: 1_700_000_000, executable }
}

fn build_sample_archives() -> [(String, Vec<u8>); 3] {
    let contents = Contents::read().unwrap();
    build_archives(&sample_release(), b"the binary", contents).unwrap()
}

fn unpack(tar_gz: &[u8]) -> Files {
    let mut archive = tar::Archive::new(GzDecoder::new(tar_gz));
    let entries = archive.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let header = entry.header();
        assert_eq!(header.mtime().unwrap(), 1_700_000_000);
        assert_eq!(header.username().unwrap(), Some("root"));
        let (user, group) = (header.uid().unwrap(), header.gid().unwrap());
        let (mode, is_file) = (header.mode().unwrap(), header.entry_type().is_file());
        let path = entry.path().unwrap().to_string_lossy().trim_end_matches('/').to_owned();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        (path, (user, group, mode, is_file.then_some(bytes)))
    });
    entries.collect()
}

/// Returns the control files and the data files of a `.deb`.
fn unpack_deb(bytes: &[u8]) -> (Files, Files) {
    let mut archive = ar::Archive::new(bytes);
    let mut parts = Vec::new();
    while let Some(entry) = archive.next_entry() {
        let mut entry = entry.unwrap();
        let name = String::from_utf8(entry.header().identifier().to_vec()).unwrap();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        parts.push((name, bytes));
    }
    // dpkg requires this order.
    let names: Vec<&str> = parts.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["debian-binary", "control.tar.gz", "data.tar.gz"]);
    assert_eq!(parts[0].1, b"2.0\n");
    (unpack(&parts[1].1), unpack(&parts[2].1))
}

#[test]
fn deb_uses_consul_paths_and_root_ownership() {
    let [(name, deb), ..] = build_sample_archives();
    assert_eq!(name, "proconsul_1.2.3_amd64.deb");
    let (_, files) = unpack_deb(&deb);
    for (path, (user, group, mode, bytes)) in &files {
        let expected = if bytes.is_none() || path == "usr/bin/consul" { 0o755 } else { 0o644 };
        assert_eq!((*user, *group, *mode), (0, 0, expected), "{path}");
        // dpkg creates only directories that have their own entry.
        if let Some((parent, _)) = path.rsplit_once('/') {
            assert!(files.contains_key(parent), "{path}");
        }
    }
    assert_eq!(files["usr/bin/consul"].3.as_deref(), Some(&b"the binary"[..]));
    let unit = files["usr/lib/systemd/system/consul.service"].3.clone().unwrap();
    let unit = String::from_utf8(unit).unwrap();
    for line in [
        "Type=notify",
        "User=consul",
        "Group=consul",
        "RestartSec=1",
        "StartLimitIntervalSec=0",
        "LogsDirectory=consul",
        "RuntimeDirectory=consul",
        "EnvironmentFile=-/etc/consul.d/consul.env",
        "ExecStart=/usr/bin/consul agent -config-dir=/etc/consul.d/",
    ] {
        assert!(unit.lines().any(|l| l == line), "{line}");
    }
    let mut changelog = String::new();
    let compressed = files["usr/share/doc/proconsul/changelog.gz"].3.as_deref().unwrap();
    GzDecoder::new(compressed).read_to_string(&mut changelog).unwrap();
    assert_eq!(
        changelog,
        std::fs::read_to_string(product_tests::project::path("CHANGELOG.md")).unwrap()
    );
    // The package must not ship files under /etc or /opt, because upgrades would overwrite the
    // user's edits.
    assert!(!files.keys().any(|path| path.starts_with("etc") || path.starts_with("opt")));
}

#[test]
fn every_proxy_unit_reloads_and_restarts_promptly() {
    let [(_, deb), ..] = build_sample_archives();
    let (_, files) = unpack_deb(&deb);
    for name in ["consul-proxy@", "consul-sidecar@", "consul-gateway"] {
        let path = format!("usr/lib/systemd/system/{name}.service");
        let unit = String::from_utf8(files[&path].3.clone().unwrap()).unwrap();
        for line in [
            "ExecReload=/usr/bin/consul connect reload -pid $MAINPID",
            "KillMode=mixed",
            "RestartSec=500ms",
            "StartLimitIntervalSec=0",
        ] {
            assert!(unit.lines().any(|it| it == line), "{name}: {line}");
        }
    }
}

#[test]
fn deb_replaces_consul_and_declares_dependencies() {
    let [(_, deb), ..] = build_sample_archives();
    let (control_files, files) = unpack_deb(&deb);
    let control = String::from_utf8(control_files["control"].3.clone().unwrap()).unwrap();
    for field in [
        "Package: proconsul",
        "Version: 1.2.3",
        "Architecture: amd64",
        "Depends: passwd, procps, libgcc-s1, libc6 (>= 2.34)",
        "Provides: consul (= 1.22.0)",
        "Recommends: ca-certificates, python3",
        "Conflicts: consul",
        "Replaces: consul",
    ] {
        assert!(control.lines().any(|line| line == field), "{field}\n{control}");
    }
    assert!(!control.contains('@') || control.matches('@').count() == 1, "{control}");
    let size = control.lines().find_map(|line| line.strip_prefix("Installed-Size: "));
    let bytes: usize = files.values().filter_map(|file| file.3.as_ref()).map(Vec::len).sum();
    assert!(size.unwrap().parse::<usize>().unwrap() >= bytes / 1024);
}

#[test]
fn packaged_docs_have_no_broken_links() {
    let [(_, deb), ..] = build_sample_archives();
    let (_, files) = unpack_deb(&deb);
    for (path, file) in files.iter().filter(|(path, _)| path.ends_with(".md")) {
        let text = String::from_utf8(file.3.clone().unwrap()).unwrap();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(['#', ')']).next()) {
            let is_page = (link.ends_with(".md") || link.ends_with(".png")) && !link.contains(':');
            let exists = files.contains_key(&resolve_link(path, link));
            assert!(exists || !is_page, "{path}: {link}");
        }
    }
}

#[test]
fn index_lists_every_packaged_page_and_no_design_note_is_packaged() {
    let [(_, deb), ..] = build_sample_archives();
    let (_, files) = unpack_deb(&deb);
    let index = std::fs::read_to_string(product_tests::project::path("docs/README.md")).unwrap();
    let pages = files.keys().filter_map(|path| path.split_once("/doc/proconsul/docs/"));
    let pages: Vec<_> = pages.map(|(_, page)| page).filter(|page| page.ends_with(".md")).collect();
    assert!(pages.contains(&"README.md"), "{pages:?}");
    for page in pages.into_iter().filter(|page| *page != "README.md") {
        assert!(!page.starts_with("internals/"), "{page} is for contributors");
        assert!(index.contains(&format!("]({page})")), "docs/README.md does not list {page}");
    }
}

/// Resolves a relative `link` against the directory of `page`.
fn resolve_link(page: &str, link: &str) -> String {
    let mut segments: Vec<&str> = page.split('/').collect();
    segments.pop();
    for segment in link.split('/') {
        if segment == ".." {
            segments.pop();
        } else {
            segments.push(segment);
        }
    }
    segments.join("/")
}

#[test]
fn maintainer_scripts_are_valid_executable_shell() {
    let [(_, deb), ..] = build_sample_archives();
    let (control_files, _) = unpack_deb(&deb);
    for name in deb::MAINTAINER_SCRIPTS {
        let (_, _, mode, bytes) = &control_files[name];
        assert_eq!(*mode, 0o755, "{name}");
        let mut shell = Command::new("sh").arg("-n").stdin(Stdio::piped()).spawn().unwrap();
        let mut input = shell.stdin.take().unwrap();
        std::io::Write::write_all(&mut input, bytes.as_deref().unwrap()).unwrap();
        drop(input);
        assert!(shell.wait().unwrap().success(), "{name}");
    }
}

#[test]
fn tarball_has_one_top_level_directory_with_binary() {
    let [.., (name, bytes)] = build_sample_archives();
    assert_eq!(name, "proconsul-1.2.3-linux-x86_64.tar.gz");
    let files = unpack(&bytes);
    let folder = name.trim_end_matches(".tar.gz");
    assert!(files.keys().all(|path| path.split('/').next() == Some(folder)));
    assert_eq!(files[&format!("{folder}/consul")].2, 0o755);
    for name in ["LICENSE", "CHANGELOG.md", "consul.d/consul.hcl", "systemd/consul.service"] {
        assert!(files.contains_key(&format!("{folder}/{name}")), "{name}");
    }
}

#[test]
fn archives_are_reproducible() {
    assert_eq!(build_sample_archives(), build_sample_archives());
}

#[test]
fn sha256sum_accepts_only_an_intact_archive() {
    let scratch = Scratch::new("checksum").unwrap();
    write_archive(scratch.dir(), "a.rpm", b"intact").unwrap();
    let mut check = Command::new("sha256sum");
    check.args(["--check", "a.rpm.sha256"]).current_dir(scratch.dir());
    assert!(check.output().unwrap().status.success());
    scratch.write("a.rpm", "damaged").unwrap();
    assert!(!check.output().unwrap().status.success());
}

#[test]
fn newer_glibc_fails_a_portable_build_and_is_reported_for_any_other() {
    let mut executable = sample_release().executable;
    assert!(check_portability(&executable, true).unwrap_err().contains("glibc 2.34"));
    assert!(check_portability(&executable, false).unwrap().contains("not portable"));
    for (minor, is_portable) in [(3, true), (26, true), (27, false)] {
        executable.symbol_versions.insert("GLIBC".to_owned(), vec![2, minor]);
        assert_eq!(check_portability(&executable, true).is_ok(), is_portable, "{minor}");
    }
}

/// The root is Debian's, so rpm knows none of its packages, and must not check dependencies.
const RPM_LIFECYCLE: &str = r#"
cp -a "$BASE" root
rm root/usr/bin/dpkg-divert
mkdir -p root/run/systemd/system
printf '#!/bin/sh\necho "$*" >> /calls\n' > root/bin/systemctl
chmod +x root/bin/systemctl
in_root() { rpm --root "$PWD/root" --dbpath /var/lib/rpm "$@"; }
in_root --checksig new.rpm
in_root --query --package --requires new.rpm | grep 'glibc >= 2'
in_root --query --package --conflicts new.rpm | grep -x 'systemd < 239'
in_root --query --package --recommends new.rpm | grep -x python3

in_root --install --nodeps old.rpm
test "$(chroot root stat -c '%U %a' /etc/consul.d/consul.hcl)" = 'consul 640'
test "$(chroot root stat -c %U /opt/consul)" = consul
test "$(cat root/calls)" = daemon-reload
echo edited | tee root/etc/consul.d/consul.hcl > root/opt/consul/data

in_root --upgrade --nodeps new.rpm
in_root --verify --nodeps proconsul
chroot root consul version
test "$(grep -v daemon-reload root/calls)" = 'try-restart consul.service'

in_root --erase proconsul
grep -x 'stop consul.service' root/calls
test -z "$(find root/usr -name '*consul*')"
grep -x edited root/etc/consul.d/consul.hcl
grep -x edited root/opt/consul/data
chroot root id consul
"#;

#[test]
#[ignore = "release: package"]
fn rpm_installs_upgrades_and_removes_the_package_and_keeps_the_data() {
    let scratch = Scratch::new("rpm").unwrap();
    let (new, consul) = read_binary(&binary::required_path(binary::BINARY_ENV)).unwrap();
    let old = Release { version: "0.0.1".to_owned(), ..new.clone() };
    for (name, release, bytes) in [("old.rpm", old, Vec::new()), ("new.rpm", new, consul)] {
        let mut files = Contents::read().unwrap().deb_files;
        files.push(Member::new("usr/bin/consul", 0o755, bytes));
        std::fs::write(scratch.path(name), write_rpm(&release, &files).unwrap()).unwrap();
    }
    let mut shell = Command::new("sh");
    shell.args(["-exc", RPM_LIFECYCLE]).env("BASE", ecosystem::prepare_host_root().unwrap());
    let output = shell.current_dir(scratch.dir()).output().unwrap();
    let trace = String::from_utf8_lossy(&output.stderr);
    // rpm only warns if a script fails after the files have changed.
    assert!(output.status.success() && !trace.contains("scriptlet failed"), "{trace}");
}

#[test]
fn accepts_a_target_or_a_binary() {
    let parse = |line| parse_source(&arguments::split_args(line));
    assert_eq!(parse(""), Ok(Source::Build(ARCH)));
    assert_eq!(parse("--target=arm64"), Ok(Source::Build("aarch64")));
    assert_eq!(parse("--target x86_64-unknown-linux-gnu"), Ok(Source::Build("x86_64")));
    assert_eq!(parse("--binary x/consul"), Ok(Source::File(PathBuf::from("x/consul"))));
    for line in ["x", "--binary", "--version=1", "--target=mips", "--binary=a --target=arm64"] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn reports_code_size_rounded_up_to_megabytes() {
    assert_eq!(describe_code_size(42_000_000), "The binary has 42 MB of code.");
    assert_eq!(describe_code_size(42_000_001), "The binary has 43 MB of code.");
}
