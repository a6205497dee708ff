//! `cargo xtask test --ecosystem`: the tests with a real Vault, Kubernetes API server and etcd.

use product_tests::binary::{self, BINARY_ENV};
use product_tests::project::root;
use product_tests::{ecosystem, mesh, namespace};

use super::build;
use crate::step;

/// The paths of HashiCorp's chart and programs, which this project neither ships nor builds.
const CHART_VARIABLES: [&str; 3] =
    ["CONSUL_K8S_CHART", "CONSUL_K8S_CONTROL_PLANE", "CONSUL_DATAPLANE"];

/// Filters for the tests that run only if all the given variables are set.
const OPTIONAL_TESTS: [(&str, &[&str]); 2] =
    [("ecosystem::kubernetes::chart", &CHART_VARIABLES), ("::oracle::", &["CONSUL_ORACLE"])];

pub(super) fn run() -> Result<(), String> {
    let path = step::run_timed("tools", || {
        namespace::prepare()?;
        mesh::envoy::prepare()?;
        ecosystem::prepare_image_root()?;
        ecosystem::prepare_programs()
    })?;
    let artifacts = step::run_timed("build", || build::run(&root()))?;
    let mut test = artifacts.end_to_end_command("mesh")?;
    test.args(["--ignored", "--test-threads=1", "ecosystem::"]).env("PATH", path);
    test.env(BINARY_ENV, binary::stash_binary(&artifacts.consul, "ecosystem")?);
    let is_unset = |name: &&str| std::env::var_os(name).is_none();
    let skipped = OPTIONAL_TESTS.iter().filter(|(_, variables)| variables.iter().any(is_unset));
    test.args(skipped.clone().flat_map(|(filter, _)| ["--skip", *filter]));
    step::run_timed("ecosystem", || step::execute(&mut test))?;
    for (filter, variables) in skipped {
        println!("Not run: the tests that match {filter}; set {}.", variables.join(", "));
    }
    Ok(())
}
