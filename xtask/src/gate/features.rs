//! Checks that `cargo test -p X` compiles nothing that the workspace's build has compiled with
//! other features. `tests/features/Cargo.toml` explains the mechanism.

use std::collections::{BTreeMap, BTreeSet};

use product_tests::project;

/// Returns each package's sets of features. It has two if build scripts use it with other features.
fn resolve(selection: &[&str]) -> BTreeMap<String, BTreeSet<String>> {
    let mut cargo = std::process::Command::new(env!("CARGO"));
    cargo.args(["tree", "--frozen", "--prefix=none", "--format={p}|{f}", "--manifest-path"]);
    let output = cargo.arg(project::path("Cargo.toml")).args(selection).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut packages: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        if let Some((package, features)) = line.trim_end_matches(" (*)").split_once('|') {
            packages.entry(package.to_owned()).or_default().insert(features.to_owned());
        }
    }
    packages
}

#[test]
#[ignore = "release: harness"]
fn each_crate_resolves_the_features_of_the_workspace() {
    project::path("Cargo.lock");
    let workspace = resolve(&["--workspace"]);
    let root = project::path("Cargo.toml").with_file_name("").display().to_string();
    let mut problems = Vec::new();
    for member in workspace.keys() {
        let Some((name, dir)) = member.split_once(&format!(" ({root}")) else { continue };
        let name = name.split(' ').next().unwrap();
        let manifest = project::path(format!("{}/Cargo.toml", dir.trim_end_matches(')')));
        let manifest = manifest.display().to_string();
        for (package, features) in resolve(&["--package", name]) {
            if !features.is_subset(&workspace[&package]) {
                let is_member = package.contains(&root);
                let place = if is_member { &manifest } else { "tests/features/Cargo.toml" };
                let expected = &workspace[&package];
                problems.push(format!("{name} needs {package} with {expected:?} in {place}"));
            }
        }
    }
    assert!(workspace.keys().any(|member| member.contains(&root)), "no member is in {root}");
    assert!(problems.is_empty(), "add these as dev-dependencies:\n{}", problems.join("\n"));
}
