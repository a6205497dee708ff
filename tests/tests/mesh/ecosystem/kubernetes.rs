//! Logins with a real Kubernetes API server, and Consul's Helm chart with its control plane and
//! dataplane. The scenarios and their assertions are in `tests/kubernetes`.

use std::process::Command;
use std::time::Duration;

use product_tests::binary::{self, BINARY_ENV, Build};
use product_tests::scratch::Scratch;
use product_tests::{clients, project};

/// Limit for a whole scenario. Each of its steps has a shorter one, with a better message.
const TIMEOUT: Duration = Duration::from_hours(1);

/// Returns the command that runs a scenario in new network, mount and PID namespaces.
fn scenario(name: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--kill-child", "--mount-proc", "python3", "-Bu"]);
    command.arg(project::path("tests/kubernetes").join("main.py")).arg(name);
    // The scripts read these files, so they are inputs of the test.
    drop(["packaging/container/entrypoint.sh", "docs/start/kubernetes.md"].map(project::path));
    drop(project::path("packaging/helm/values.yaml"));
    command.env(BINARY_ENV, binary::path(Build::Plain).unwrap());
    command
}

fn assert_passes(mut scenario: Command) {
    let scratch = Scratch::new("kubernetes").unwrap();
    scenario.arg(scratch.dir());
    let mut process = scratch.spawn("scenario", scenario).unwrap();
    if !process.wait(TIMEOUT).is_ok_and(|status| status.success()) {
        scratch.keep_dir().unwrap();
        panic!("{}\nThe logs are in {}", process.log(), scratch.dir().display());
    }
}

#[test]
#[ignore = "release: ecosystem"]
fn grpc_login_accepts_only_valid_service_account_tokens() {
    let mut login = scenario("login");
    login.env("DATAPLANE_CLIENT", clients::build_dataplane().unwrap());
    assert_passes(login);
}

mod chart {
    use product_tests::ecosystem;
    use product_tests::mesh::envoy;

    use super::*;

    fn chart_scenario(name: &str) -> Command {
        let mut command = scenario(name);
        command.env("CONSUL_IMAGE_ROOT", ecosystem::prepare_image_root().unwrap());
        command.env("ENVOY_BINARY", envoy::binary());
        for variable in ecosystem::CHART_VARIABLES {
            command.env(variable, binary::required_path(variable));
        }
        command
    }

    #[test]
    #[ignore = "release: chart"]
    fn peering_from_custom_resources_carries_calls_while_servers_are_killed() {
        assert_passes(chart_scenario("peering"));
    }

    #[test]
    #[ignore = "release: chart"]
    fn default_values_carry_calls_without_acls_and_tls() {
        assert_passes(chart_scenario("defaults"));
    }

    #[test]
    #[ignore = "release: chart"]
    fn vault_signs_the_certificates_of_dataplanes() {
        assert_passes(chart_scenario("vault"));
    }
}
