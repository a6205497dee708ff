//! Checks that workspace crates depend only on lower layers.

use super::Finding;
use super::files::SourceFile;

/// The workspace packages, lowest layer first. Each package is paired with the workspace packages
/// that it may list under `[dependencies]`.
const LAYERS: &[(&str, &[&str])] = &[
    ("throttle", &[]),
    ("wire-format", &[]),
    ("syntax", &[]),
    ("model", &["syntax"]),
    ("auth", &["syntax", "model"]),
    ("config", &["syntax", "model", "auth"]),
    ("wire", &["wire-format"]),
    ("state", &["wire-format", "syntax", "model", "auth"]),
    ("consul-format", &["syntax", "model", "state"]),
    ("peering", &["throttle", "syntax", "model", "wire", "state"]),
    ("mesh", &["wire-format", "syntax", "model", "auth", "state"]),
    ("troubleshoot", &["syntax", "model", "config", "state", "consul-format", "peering", "mesh"]),
    ("migration", &["model"]),
    ("xds", &["wire-format", "syntax", "model", "mesh"]),
    ("dns", &["model", "config", "state"]),
    ("ui", &["syntax", "model", "state", "mesh", "troubleshoot"]),
    ("gossip", &["wire-format", "syntax", "model"]),
    ("log-lines", &["syntax"]),
    ("failures", &[]),
    ("durable-file", &[]),
    ("connector", &[]),
    ("profiles", &[]),
    ("wire-grpc", &["wire"]),
    ("pki", &["model", "auth"]),
    ("tls-files", &["syntax", "model", "config", "pki"]),
    ("cloud", &["throttle", "syntax", "model", "auth", "config", "connector", "pki"]),
    ("proxy", &["throttle", "wire-format", "model", "mesh", "connector", "pki"]),
    ("proxy-session", &["throttle", "model", "mesh", "proxy"]),
    ("metrics", &[]),
    ("rpc", &["throttle", "model", "pki", "failures"]),
    ("serf", &["throttle", "model", "gossip", "metrics", "failures"]),
    ("raft", &["throttle", "model", "state", "metrics", "failures", "durable-file"]),
    (
        "server",
        &[
            "throttle",
            "syntax",
            "model",
            "auth",
            "wire",
            "state",
            "consul-format",
            "peering",
            "mesh",
            "troubleshoot",
            "migration",
            "connector",
            "durable-file",
            "wire-grpc",
            "pki",
            "cloud",
            "metrics",
            "rpc",
            "raft",
            "failures",
        ],
    ),
    ("checks", &["syntax", "model", "config", "connector", "pki", "failures"]),
    (
        "proxy-config",
        &[
            "throttle",
            "model",
            "config",
            "state",
            "mesh",
            "troubleshoot",
            "xds",
            "pki",
            "metrics",
            "server",
            "checks",
            "failures",
        ],
    ),
    (
        "local-state",
        &[
            "throttle",
            "model",
            "config",
            "state",
            "consul-format",
            "mesh",
            "troubleshoot",
            "checks",
            "proxy-config",
            "failures",
            "durable-file",
        ],
    ),
    (
        "agent",
        &[
            "throttle",
            "wire-format",
            "syntax",
            "model",
            "config",
            "wire",
            "state",
            "consul-format",
            "mesh",
            "troubleshoot",
            "migration",
            "xds",
            "dns",
            "log-lines",
            "durable-file",
            "connector",
            "pki",
            "tls-files",
            "cloud",
            "metrics",
            "rpc",
            "serf",
            "raft",
            "server",
            "checks",
            "proxy-config",
            "local-state",
            "failures",
        ],
    ),
    (
        "http-api",
        &[
            "wire-format",
            "syntax",
            "model",
            "config",
            "state",
            "mesh",
            "troubleshoot",
            "ui",
            "log-lines",
            "connector",
            "profiles",
            "metrics",
            "server",
            "checks",
            "proxy-config",
            "local-state",
            "agent",
            "failures",
        ],
    ),
    (
        "consul-rpc",
        &[
            "throttle",
            "wire-format",
            "syntax",
            "model",
            "config",
            "wire",
            "state",
            "consul-format",
            "peering",
            "mesh",
            "xds",
            "pki",
            "metrics",
            "rpc",
            "server",
            "agent",
            "http-api",
            "failures",
        ],
    ),
    (
        "cli",
        &[
            "syntax",
            "model",
            "auth",
            "config",
            "state",
            "consul-format",
            "mesh",
            "troubleshoot",
            "migration",
            "xds",
            "log-lines",
            "durable-file",
            "connector",
            "rpc",
            "profiles",
            "pki",
            "tls-files",
            "cloud",
            "proxy",
            "proxy-session",
            "raft",
        ],
    ),
    (
        "consul",
        &[
            "model",
            "config",
            "log-lines",
            "profiles",
            "server",
            "checks",
            "agent",
            "http-api",
            "consul-rpc",
            "cli",
        ],
    ),
    ("project", &[]),
    ("test-features", &[]),
    ("product-tests", &["project"]),
    ("recordings", &["project"]),
    (
        "fuzz",
        &[
            "syntax",
            "model",
            "config",
            "wire",
            "state",
            "peering",
            "dns",
            "gossip",
            "connector",
            "pki",
            "rpc",
            "raft",
            "local-state",
            "agent",
            "http-api",
            "consul-rpc",
            "cli",
            "product-tests",
        ],
    ),
    ("fuzz-libfuzzer", &["fuzz"]),
    (
        "sim",
        &[
            "syntax",
            "migration",
            "model",
            "state",
            "mesh",
            "metrics",
            "pki",
            "raft",
            "rpc",
            "server",
        ],
    ),
    ("bench", &["gossip", "model", "pki", "rpc", "wire", "xds", "product-tests"]),
    ("chaos", &["product-tests"]),
    ("xtask", &["product-tests"]),
];

/// A package's name and the packages under its `[dependencies]`.
struct Manifest<'a> {
    name: &'a str,
    dependencies: Vec<(usize, &'a str)>,
}

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|f| f.path.ends_with("/Cargo.toml")) {
        let manifest = parse_manifest(&file.text);
        let Some((_, allowed)) = LAYERS.iter().find(|(name, _)| *name == manifest.name) else {
            findings
                .push(Finding::new(&file.path, "the package has no row in the table of layers"));
            continue;
        };
        for (line, name) in manifest.dependencies {
            let is_workspace_crate = LAYERS.iter().any(|(known, _)| *known == name);
            if is_workspace_crate && !allowed.contains(&name) {
                let text = format!(
                    "{} may not depend on {name}: crates may depend only on their listed lower \
                     layers",
                    manifest.name
                );
                findings.push(Finding::new(format!("{}:{line}", file.path), text));
            }
        }
    }
    findings
}

fn parse_manifest(text: &str) -> Manifest<'_> {
    let (mut section, mut manifest) = ("", Manifest { name: "", dependencies: Vec::new() });
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.starts_with('[') {
            section = line;
        } else if let Some((key, value)) = line.split_once('=') {
            let key = key.trim().split('.').next().unwrap_or_default();
            match section {
                "[package]" if key == "name" => manifest.name = value.trim().trim_matches('"'),
                "[dependencies]" => manifest.dependencies.push((number + 1, key)),
                _ => {}
            }
        }
    }
    manifest
}

/// Returns the names of the packages under `crates/pure/`.
pub(super) fn pure_packages(files: &[SourceFile]) -> Vec<&str> {
    let pure =
        |f: &&SourceFile| f.path.starts_with("crates/pure/") && f.path.ends_with("/Cargo.toml");
    files.iter().filter(pure).map(|f| parse_manifest(&f.text).name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(text: &str) -> Vec<String> {
        let files = [SourceFile::new("crates/pure/x/Cargo.toml", text)];
        check(&files).into_iter().map(|f| f.location).collect()
    }

    #[test]
    fn reports_dependency_on_higher_layer() {
        let text = "[package]\nname = \"model\"\n\n[dependencies]\nsyntax.workspace = true\nstate = { path = \"x\" }\nserde.workspace = true\n";
        assert_eq!(findings(text), ["crates/pure/x/Cargo.toml:6"]);
    }

    #[test]
    fn dev_dependencies_are_unrestricted() {
        let text = "[package]\nname = \"model\"\n[dev-dependencies]\nstate.workspace = true\n";
        assert_eq!(findings(text), Vec::<String>::new());
    }

    #[test]
    fn reports_package_missing_from_layers() {
        assert_eq!(findings("[package]\nname = \"newcomer\"\n").len(), 1);
    }

    #[test]
    fn layer_table_has_no_upward_dependency() {
        for (index, (name, imports)) in LAYERS.iter().enumerate() {
            for import in *imports {
                let lower = LAYERS[..index].iter().any(|(known, _)| known == import);
                assert!(lower, "{name} depends on {import}, which is not in a lower layer");
            }
        }
    }
}
