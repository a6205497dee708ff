//! Full disks: a file size limit for failing writes, and a small file system for low space.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::binary::{self, Build};
use product_tests::mesh::MeshCluster;
use product_tests::namespace::{self, shell};
use product_tests::poll;
use product_tests::scratch::Scratch;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::cluster::{PROMETHEUS, read_gauge};
use super::report::{self, Expected, Report, STEP_TIMEOUT};

/// Restarts a server so that it ignores SIGXFSZ, which a real full disk would not send.
pub(super) fn prepare(cluster: &mut MeshCluster, node: &str) {
    let Agent { spec, token, .. } = cluster.datacenter.agent(node);
    let (spec, token) = (spec.clone(), token.clone());
    cluster.datacenter.kill(node);
    let mut server = Agent::launch_with_prelude(&cluster.scratch, spec, "trap '' XFSZ").unwrap();
    server.token = token;
    server.wait_for_leader().unwrap();
    cluster.datacenter.put_back(server);
}

/// Makes every write of a [prepared](prepare) server fail.
pub(super) fn fill(server: &Agent) {
    limit_file_size(server, Some(0));
}

pub(super) fn free(server: &Agent) {
    limit_file_size(server, getrlimit(Resource::Fsize).maximum);
}

fn limit_file_size(server: &Agent, bytes: Option<u64>) {
    let process = Pid::from_raw(i32::try_from(server.process.id()).unwrap()).unwrap();
    let limit = Rlimit { current: bytes, maximum: getrlimit(Resource::Fsize).maximum };
    prlimit(Some(process), Resource::Fsize, limit).unwrap();
}

/// Unlike [`report::wait_until_healthy`], this does not ignore `disk.low`.
fn wait_for_no_finding(server: &Agent) {
    poll::until(STEP_TIMEOUT, || Report::run(server, "doctor", "")?.expect_healthy()).unwrap();
}

#[test]
fn doctor_warns_of_a_disk_that_is_99_percent_full() {
    namespace::isolate_unprivileged(|| {
        let scratch = Scratch::new("faults-disk").unwrap();
        let data_dir = scratch.path("server-data");
        let quoted = format!("'{}'", data_dir.display());
        shell(&format!("mkdir {quoted}; mount -t tmpfs -o size=200m,mode=700 tmpfs {quoted}"));
        let mut spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), "server", "dc1");
        PROMETHEUS.clone_into(&mut spec.extra_hcl);
        let server = Agent::start(&scratch, spec).unwrap();
        wait_for_no_finding(&server);

        let space = rustix::fs::statvfs(&data_dir).unwrap();
        let filler = (space.f_bavail - space.f_blocks / 100) * space.f_frsize;
        shell(&format!("head -c {filler} /dev/zero > {quoted}/filler"));
        let texts = ["the disk of server is almost full", "Free space"];
        report::wait_for(&server, "doctor", &Expected::new("warning", "disk.low", &texts)).unwrap();
        assert_eq!(read_gauge(&server, r#"doctor_findings{code="disk.low"}"#), Some(1));

        shell(&format!("rm {quoted}/filler"));
        wait_for_no_finding(&server);
        drop(server);
        shell(&format!("umount --lazy {quoted}"));
    });
}
