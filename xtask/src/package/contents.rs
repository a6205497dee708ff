//! The files shipped with the binary, and their paths in the `.deb` and the `.tar.gz`.

use product_tests::project;

use super::tarball::{self, Member};

/// Packaged files, as (source path, installed path relative to `/`, path in the tarball).
const FILES: &[(&str, &str, &str)] = &[
    (
        "packaging/linux/consul.service",
        "usr/lib/systemd/system/consul.service",
        "systemd/consul.service",
    ),
    (
        "packaging/linux/consul-gateway.service",
        "usr/lib/systemd/system/consul-gateway.service",
        "systemd/consul-gateway.service",
    ),
    (
        "packaging/linux/consul-sidecar@.service",
        "usr/lib/systemd/system/consul-sidecar@.service",
        "systemd/consul-sidecar@.service",
    ),
    (
        "packaging/linux/consul-proxy@.service",
        "usr/lib/systemd/system/consul-proxy@.service",
        "systemd/consul-proxy@.service",
    ),
    (
        "packaging/linux/consul-example.service",
        "usr/lib/systemd/system/consul-example.service",
        "systemd/consul-example.service",
    ),
    (
        "packaging/linux/hardening.conf",
        "usr/lib/systemd/system/consul.service.d/hardening.conf",
        "systemd/consul.service.d/hardening.conf",
    ),
    // The initial configuration. `postinst` copies these files to /etc/consul.d if they are absent.
    // They are not dpkg conffiles, because dpkg prompts about each modified conffile and that would
    // block unattended installs.
    ("packaging/linux/consul.hcl", "usr/share/proconsul/consul.hcl", "consul.d/consul.hcl"),
    ("packaging/linux/consul.env", "usr/share/proconsul/consul.env", "consul.d/consul.env"),
    (
        "packaging/completion/consul.bash",
        "usr/share/bash-completion/completions/consul",
        "completion/consul.bash",
    ),
    (
        "packaging/completion/_consul",
        "usr/share/zsh/vendor-completions/_consul",
        "completion/_consul",
    ),
    (
        "packaging/completion/consul.fish",
        "usr/share/fish/vendor_completions.d/consul.fish",
        "completion/consul.fish",
    ),
    (
        "packaging/grafana/peering.json",
        "usr/share/proconsul/grafana/peering.json",
        "grafana/peering.json",
    ),
    (
        "packaging/grafana/cluster.json",
        "usr/share/proconsul/grafana/cluster.json",
        "grafana/cluster.json",
    ),
    (
        "packaging/prometheus/alerts.yml",
        "usr/share/proconsul/prometheus/alerts.yml",
        "prometheus/alerts.yml",
    ),
    ("CHANGELOG.md", "usr/share/doc/proconsul/CHANGELOG.md", "CHANGELOG.md"),
];

/// Files for containers, with their modes. They keep their paths in the tarball, so that the same
/// commands work there and in the repository.
const CONTAINER_FILES: [(&str, u32); 4] = [
    ("packaging/Containerfile", 0o644),
    ("packaging/compose.yaml", 0o644),
    ("packaging/container/entrypoint.sh", 0o755),
    ("packaging/helm/values.yaml", 0o644),
];

/// The pages for contributors, which are not packaged.
const DESIGN_NOTES: &str = "docs/internals";

/// The files to include in the `.deb` and the `.tar.gz`.
#[derive(Debug, Clone, Default)]
pub(super) struct Contents {
    /// Files of the `.deb` and the `.rpm`, relative to `/`.
    pub(super) deb_files: Vec<Member>,
    /// Files of the tarball, relative to its top-level directory.
    pub(super) tarball_files: Vec<Member>,
}

impl Contents {
    pub(super) fn read() -> Result<Self, String> {
        let mut contents = Self::default();
        // Debian ships the licence text itself and requires a copyright file that refers to it.
        let copyright = read("packaging/debian/copyright")?;
        contents.deb_files.push(Member::new("usr/share/doc/proconsul/copyright", 0o644, copyright));
        contents.tarball_files.push(Member::new("LICENSE", 0o644, read("LICENSE")?));
        for (source, installed, unpacked) in FILES {
            contents.add(installed, unpacked, 0o644, &read(source)?);
        }
        for (path, mode) in CONTAINER_FILES {
            contents.tarball_files.push(Member::new(path, mode, read(path)?));
        }
        // Debian Policy 12.7 requires a compressed changelog.
        let changelog = tarball::gzip(&read("CHANGELOG.md")?)
            .map_err(|e| format!("cannot compress the changelog: {e}"))?;
        let path = "usr/share/doc/proconsul/changelog.gz";
        contents.deb_files.push(Member::new(path, 0o644, changelog));
        // Keep the directory layout of `docs`, so that relative links work in both archives.
        for page in list_doc_files("docs")? {
            let installed = format!("usr/share/doc/proconsul/{page}");
            contents.add(&installed, &page, 0o644, &read(&page)?);
        }
        Ok(contents)
    }

    pub(super) fn add(&mut self, installed: &str, unpacked: &str, mode: u32, bytes: &[u8]) {
        self.deb_files.push(Member::new(installed, mode, bytes));
        self.tarball_files.push(Member::new(unpacked, mode, bytes));
    }
}

/// Reads the file `name`, relative to the project root.
pub(super) fn read(name: &str) -> Result<Vec<u8>, String> {
    std::fs::read(project::path(name)).map_err(|e| format!("{name}: {e}"))
}

/// Lists the manual's Markdown and PNG files under `directory`, recursively. Paths are relative to
/// the project root, and sorted for reproducibility.
fn list_doc_files(directory: &str) -> Result<Vec<String>, String> {
    let failed = |e: std::io::Error| format!("{directory}: {e}");
    let mut files = Vec::new();
    for entry in std::fs::read_dir(project::path(directory)).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if path == DESIGN_NOTES {
            continue;
        }
        if entry.file_type().map_err(failed)?.is_dir() {
            files.extend(list_doc_files(&path)?);
        } else if path.ends_with(".md") || path.ends_with(".png") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
