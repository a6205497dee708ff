//! The image and the Compose file under Podman. The scenarios are in `tests/containers`.

use std::process::Command;
use std::time::Duration;

use product_tests::scratch::Scratch;
use product_tests::{binary, containers, project};

/// Limit for the build, and for all scenarios. Each command has a shorter one.
const TIMEOUT: Duration = Duration::from_mins(25);

#[test]
#[ignore = "release: containers"]
fn image_from_the_archive_keeps_peered_clusters_when_containers_are_replaced() {
    let python = containers::prepare_compose().unwrap();
    let base = containers::prepare_base().unwrap();
    let archive = binary::required_path(containers::ARCHIVE_ENV);
    // The archive is made from these files, so they are inputs of the test.
    drop(project::path("packaging"));
    let scratch = Scratch::new("containers").unwrap();
    for (step, network) in [("build", None), ("run", Some("--net"))] {
        let mut command = Command::new("unshare");
        command.args(network).args(["--pid", "--kill-child", "--mount-proc"]);
        // The shell remains PID 1, and reaps Podman's orphans.
        command.args(["sh", "-c", r#""$@"; exit $?"#, "sh"]).arg(&python).arg("-Bu");
        command.arg(project::path("tests/containers/main.py")).arg(step);
        command.arg(scratch.path("podman")).args([&archive, &base]);
        let mut process = scratch.spawn(step, command).unwrap();
        assert!(process.wait(TIMEOUT).is_ok_and(|status| status.success()), "{}", process.log());
    }
}
