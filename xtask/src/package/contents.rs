//! What lies beside the binary, and where: in a system that the `.deb` is installed on, and in the
//! folder that the `.tar.gz` unpacks to.

use std::path::Path;

use super::tarball::{self, Member};

/// A file of the project, its place below `/`, and its place in the folder.
const FILES: &[(&str, &str, &str)] = &[
    (
        "packaging/linux/consul.service",
        "usr/lib/systemd/system/consul.service",
        "systemd/consul.service",
    ),
    // Beginnings of a configuration: the script `postinst` puts them into /etc/consul.d where
    // there is none. As files of the package itself, dpkg would ask about each that was changed,
    // and an installation without a person would end there.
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
    ("CHANGELOG.md", "usr/share/doc/proconsul/CHANGELOG.md", "CHANGELOG.md"),
];

/// The files of both archives.
#[derive(Debug, Clone, Default)]
pub(super) struct Contents {
    /// Below `/`.
    pub(super) installed: Vec<Member>,
    /// Below the folder.
    pub(super) unpacked: Vec<Member>,
}

impl Contents {
    /// What the project's files give; `root` is the project's folder.
    pub(super) fn read(root: &Path) -> Result<Self, String> {
        let mut contents = Self::default();
        // Debian has the text of the licence already, and wants a file that says which one it is.
        let copyright = read(root, "packaging/debian/copyright")?;
        contents.installed.push(Member::new("usr/share/doc/proconsul/copyright", 0o644, copyright));
        contents.unpacked.push(Member::new("LICENSE", 0o644, read(root, "LICENSE")?));
        for (source, installed, unpacked) in FILES {
            contents.add(installed, unpacked, 0o644, &read(root, source)?);
        }
        // Debian Policy 12.7.
        let changelog = tarball::gzip(&read(root, "CHANGELOG.md")?)
            .map_err(|e| format!("cannot compress the changelog: {e}"))?;
        let path = "usr/share/doc/proconsul/changelog.gz";
        contents.installed.push(Member::new(path, 0o644, changelog));
        // The manual keeps its layout, so that relative links work in both archives.
        for page in files_below(root, "docs")? {
            let installed = format!("usr/share/doc/proconsul/{page}");
            contents.add(&installed, &page, 0o644, &read(root, &page)?);
        }
        Ok(contents)
    }

    pub(super) fn add(&mut self, installed: &str, unpacked: &str, mode: u32, bytes: &[u8]) {
        self.installed.push(Member::new(installed, mode, bytes));
        self.unpacked.push(Member::new(unpacked, mode, bytes));
    }
}

/// A file of the project.
pub(super) fn read(root: &Path, name: &str) -> Result<Vec<u8>, String> {
    std::fs::read(root.join(name)).map_err(|e| format!("{name}: {e}"))
}

/// Lists `directory` recursively. Paths are relative to `root`, and sorted for reproducibility.
fn files_below(root: &Path, directory: &str) -> Result<Vec<String>, String> {
    let failed = |e: std::io::Error| format!("{directory}: {e}");
    let mut files = Vec::new();
    for entry in std::fs::read_dir(root.join(directory)).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if entry.file_type().map_err(failed)?.is_dir() {
            files.extend(files_below(root, &path)?);
        } else if path.ends_with(".md") || path.ends_with(".png") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
