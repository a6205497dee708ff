//! The container image, started as the Helm chart starts it.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::binary::{self, Build};
use product_tests::project;
use product_tests::scratch::Scratch;
use product_tests::{ecosystem, namespace, poll};
use serde_json::json;

const ENTRYPOINT: &str = "/usr/local/bin/docker-entrypoint.sh";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs in the container as a script check, and describes it.
const INSPECTION: &str = r#"
for tool in sh cp mv cat sed grep tee curl; do command -v $tool >/dev/null || echo "no $tool"; done
echo "init $(cat /proc/1/comm), user $(id -un) $(id -u):$(id -g)"
touch /tmp/file 2>&1 | grep -o 'Read-only'
orphan=$(sh -c 'tail -f /dev/null >/dev/null 2>&1 & echo $!')
kill $orphan
while [ -e /proc/$orphan ]; do :; done
echo reaped
"#;

fn container(image: &Path, scratch: &Scratch, consul: &Path) -> Command {
    let mut bwrap = Command::new("bwrap");
    bwrap.args(["--unshare-user", "--uid", "100", "--gid", "1000", "--cap-drop", "ALL"]);
    bwrap.args(["--unshare-pid", "--as-pid-1", "--die-with-parent"]);
    bwrap.args(["--clearenv", "--setenv", "PATH", "/usr/local/bin:/usr/bin"]);
    for (mode, source, target) in [
        ("--ro-bind", image, "/"),
        ("--ro-bind", consul, "/usr/bin/consul"),
        ("--ro-bind", project::path("packaging/container/entrypoint.sh").as_path(), ENTRYPOINT),
        ("--ro-bind", scratch.path("config").as_path(), "/consul/config"),
        ("--bind", scratch.path("data").as_path(), "/consul/data"),
    ] {
        bwrap.arg(mode).arg(source).arg(target);
    }
    bwrap.args(["--proc", "/proc", "--dev", "/dev", "/bin/sh", "-ec"]);
    bwrap.arg(format!("exec {ENTRYPOINT} consul agent -config-dir=/consul/config"));
    bwrap
}

#[test]
#[ignore = "release: ecosystem"]
fn entrypoint_runs_as_pid_1_and_user_100_on_a_read_only_root() {
    let image = ecosystem::prepare_image_root().unwrap();
    let consul = binary::path(Build::Plain).unwrap();
    namespace::isolate(|| {
        let scratch = Scratch::new("image").unwrap();
        for dir in ["config", "data"] {
            std::fs::create_dir(scratch.path(dir)).unwrap();
        }
        let mut spec = AgentSpec::new(&consul, "image", "dc1");
        spec.extra_hcl = "enable_local_script_checks = true\nleave_on_terminate = true".to_owned();
        scratch.write("config/agent.hcl", &spec.render_config(Path::new("/consul/data"))).unwrap();
        let check = json!({"name": "image", "args": ["sh", "-c", INSPECTION], "interval": "1s"});
        scratch.write("config/check.json", &json!({"check": check}).to_string()).unwrap();
        let process = scratch.spawn("image", container(&image, &scratch, &consul)).unwrap();
        let mut agent = Agent::attach(&scratch, spec, process);
        agent.wait_for_leader().unwrap();

        poll::until(TIMEOUT, || {
            let checks = agent.request_json("GET", "/v1/agent/checks", "")?;
            let expected = "init tini, user consul 100:1000\nRead-only\nreaped\n";
            if checks["image"]["Output"] == expected { Ok(()) } else { Err(checks.to_string()) }
        })
        .unwrap();
        // A snapshot must not need a writable /tmp.
        assert_eq!(agent.request("PUT", "/v1/kv/key", "value").unwrap().status, 200);
        let archive = scratch.path("backup.snap").display().to_string();
        for verb in ["save", "restore"] {
            let output = agent.cli(&["snapshot", verb, &archive]).unwrap();
            assert!(output.status.success(), "{output:?}");
        }

        // The kubelet signals only PID 1, which is bwrap's child.
        namespace::shell(&format!("pkill -TERM --parent {}", agent.process.id()));
        assert!(agent.process.wait(TIMEOUT).unwrap().success(), "{}", agent.process.log());
    });
}
