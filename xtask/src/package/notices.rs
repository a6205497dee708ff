//! Collects the licence texts of all linked dependencies, which must ship with the binary.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

use product_tests::project::root;
use serde_json::Value;

/// Lowercase file name prefixes of licence files.
const LICENCE_FILE_PREFIXES: [&str; 6] =
    ["licen", "copying", "notice", "copyright", "unlicense", "authors"];

/// Maps each licence text to the packages that use it.
type LicenceTexts = BTreeMap<String, BTreeSet<String>>;

/// Builds the third-party licence notices, listing each distinct licence text once.
pub(super) fn collect(machine: &str) -> Result<String, String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version=1", "--locked", "--features=consul/jemalloc"])
        .arg(format!("--filter-platform={machine}-unknown-linux-gnu"))
        .current_dir(root())
        .output()
        .map_err(|e| format!("cannot start cargo: {e}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    }
    let metadata = serde_json::from_slice(&output.stdout)
        .map_err(|e| format!("cargo metadata returned invalid JSON: {e}"))?;
    let apache = super::contents::read("LICENSE")?;
    let packages = linked_packages(&metadata, "consul").into_iter().map(Package::read);
    let packages = packages.collect::<Result<Vec<_>, String>>()?;
    let texts = group_by_licence_text(&packages, String::from_utf8_lossy(&apache).trim())?;
    // Credits the code that is part of this repository, and so of no package.
    let notice = super::contents::read("NOTICE")?;
    Ok(format!("{}\n{}", render_document(&texts), String::from_utf8_lossy(&notice)))
}

/// Returns the third-party packages that are linked into `program`.
fn linked_packages<'a>(metadata: &'a Value, program: &str) -> Vec<&'a Value> {
    let list = |value: &'a Value| value.as_array().map(Vec::as_slice).unwrap_or_default();
    let by_id = |values: &'a [Value]| -> BTreeMap<&'a str, &'a Value> {
        values.iter().filter_map(|value| Some((value["id"].as_str()?, value))).collect()
    };
    let packages = by_id(list(&metadata["packages"]));
    let nodes = by_id(list(&metadata["resolve"]["nodes"]));
    let is_program = |package: &&&Value| package["name"] == program && package["source"].is_null();
    let mut pending: Vec<&str> =
        packages.values().filter(is_program).filter_map(|package| package["id"].as_str()).collect();
    let mut seen: BTreeSet<&str> = pending.iter().copied().collect();
    while let Some(id) = pending.pop() {
        let dependencies = nodes.get(id).map(|node| list(&node["deps"])).unwrap_or_default();
        for dependency in dependencies {
            // A null `kind` marks a normal dependency. Build and dev dependencies have other kinds
            // and are not linked.
            let is_linked =
                list(&dependency["dep_kinds"]).iter().any(|kind| kind["kind"].is_null());
            if let Some(id) = dependency["pkg"].as_str().filter(|id| is_linked && seen.insert(id)) {
                pending.push(id);
            }
        }
    }
    let linked = packages.into_iter().filter(|(id, _)| seen.contains(id));
    linked.map(|(_, package)| package).filter(|package| !package["source"].is_null()).collect()
}

/// A dependency and the contents of its licence files.
#[derive(Debug, Default)]
struct Package {
    name: String,
    version: String,
    /// The licence, as an SPDX expression.
    licence: String,
    repository: String,
    files: Vec<String>,
}

impl Package {
    fn read(metadata: &Value) -> Result<Self, String> {
        let field = |name: &str| metadata[name].as_str().unwrap_or_default().to_owned();
        let manifest = PathBuf::from(field("manifest_path"));
        let folder = manifest.parent().unwrap_or(&manifest);
        let failed = |e| format!("{}: {e}", folder.display());
        let mut files = Vec::new();
        for file in std::fs::read_dir(folder).map_err(failed)? {
            let path = file.map_err(failed)?.path();
            let file = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
            if path.is_file() && LICENCE_FILE_PREFIXES.iter().any(|prefix| file.starts_with(prefix))
            {
                let text = std::fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))?;
                files.push(String::from_utf8_lossy(&text).replace("\r\n", "\n").trim().to_owned());
            }
        }
        let [name, version, licence, repository] =
            ["name", "version", "license", "repository"].map(field);
        Ok(Self { name, version, licence, repository, files })
    }
}

/// Groups packages by licence text.
///
/// A package without a licence file uses the files of another package with the same repository and
/// licence. If there is no such package, the Apache licence text is used, provided that the
/// package's SPDX expression allows it.
fn group_by_licence_text(packages: &[Package], apache: &str) -> Result<LicenceTexts, String> {
    let mut texts = LicenceTexts::new();
    for package in packages {
        let Package { name, version, licence, repository, .. } = package;
        let siblings = packages.iter().filter(|other| {
            !repository.is_empty() && other.repository == *repository && other.licence == *licence
        });
        let mut notices = match [package].into_iter().chain(siblings).find(|p| !p.files.is_empty())
        {
            Some(source) => source.files.clone(),
            None if licence.contains("Apache-2.0") && !licence.contains("AND") => {
                vec![apache.to_owned()]
            }
            None => {
                return Err(format!("{name} {version} ({licence}) has no licence text to ship"));
            }
        };
        // Section 3.2(a) of the MPL 2.0 requires stating where the source code is available.
        if licence.contains("MPL-2.0") {
            notices.push(format!(
                "This package is used unmodified. Its source code is available under the Mozilla \
                 Public License 2.0 at\nhttps://crates.io/crates/{name}/{version} and {repository}"
            ));
        }
        for notice in notices {
            texts.entry(notice).or_default().insert(format!("{name} {version}"));
        }
    }
    Ok(texts)
}

fn render_document(texts: &LicenceTexts) -> String {
    let mut document =
        "Proconsul contains the following packages, under these licences.\n".to_owned();
    for (text, packages) in texts {
        let packages: Vec<&str> = packages.iter().map(String::as_str).collect();
        document.extend(["\n", &"=".repeat(78), "\n", &packages.join(", "), "\n\n", text, "\n"]);
    }
    document
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn excludes_build_and_dev_dependencies() {
        let package = |id: &str, source: Value| json!({"id": id, "name": id, "source": source});
        let needs = |id: &str, kind: Value| json!({"pkg": id, "dep_kinds": [{"kind": kind}]});
        let metadata = json!({
            "packages": [
                package("consul", Value::Null), package("model", Value::Null),
                package("serde", json!("r")), package("cc", json!("r")), package("tar", json!("r")),
            ],
            "resolve": {"nodes": [
                {"id": "consul", "deps": [needs("model", Value::Null), needs("cc", json!("build"))]},
                {"id": "model", "deps": [needs("serde", Value::Null), needs("tar", json!("dev"))]},
                {"id": "serde", "deps": []},
            ]},
        });
        let names: Vec<&Value> =
            linked_packages(&metadata, "consul").iter().map(|p| &p["name"]).collect();
        assert_eq!(names, ["serde"]);
    }

    #[test]
    fn every_package_gets_a_licence_text_and_mpl_packages_name_their_source() {
        let package = |name: &str, licence: &str, repository: &str, files: &[&str]| Package {
            name: name.to_owned(),
            version: "1.0".to_owned(),
            licence: licence.to_owned(),
            repository: repository.to_owned(),
            files: files.iter().map(|text| (*text).to_owned()).collect(),
        };
        let packages = [
            package("tonic-prost", "MIT", "grpc", &[]),
            package("tonic", "MIT", "grpc", &["MIT text"]),
            package("openraft", "MIT OR Apache-2.0", "raft", &[]),
            package("imbl", "MPL-2.0+", "imbl", &["MPL text"]),
        ];
        let document = render_document(&group_by_licence_text(&packages, "Apache text").unwrap());
        for expected in [
            "tonic 1.0, tonic-prost 1.0\n\nMIT text\n",
            "openraft 1.0\n\nApache text\n",
            "imbl 1.0\n\nMPL text\n",
            "https://crates.io/crates/imbl/1.0",
        ] {
            assert!(document.contains(expected), "{expected}: {document}");
        }
        let error = group_by_licence_text(&packages[..1], "Apache text").unwrap_err();
        assert_eq!(error, "tonic-prost 1.0 (MIT) has no licence text to ship");
    }

    #[test]
    fn lists_each_text_once_with_all_its_packages() {
        let packages = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let texts = LicenceTexts::from([
            ("MIT".to_owned(), packages(&["b 1.0", "a 2.0"])),
            ("Other".to_owned(), packages(&["c 3.0"])),
        ]);
        let document = render_document(&texts);
        assert!(document.contains("a 2.0, b 1.0\n\nMIT\n"), "{document}");
        assert_eq!(document.matches("MIT").count(), 1);
    }
}
