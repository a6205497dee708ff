//! Upgrades two peered clusters from the last release, one agent at a time and under load.
//! `cargo xtask test --upgrade` runs these tests.
//!
//! Each cluster has default-deny ACLs, three servers, and a client agent with one built-in proxy of
//! each release. One cluster upgrades its servers first, and the other its client agent. While the
//! servers are mixed, one of each release leads in turn.

mod calls;
mod pool;
mod writes;

use product_tests::agent::{Agent, Role};
use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::mesh::{self, ClusterSpec, MeshCluster, Service, ServiceSpec};
use product_tests::scratch::Scratch;
use product_tests::{binary, log, print_notice};

use crate::consul_binary;
use calls::Calls;
use writes::Writes;

/// Timers under which no restart counts as a failure, even on a busy machine.
const SETTINGS: &str = r#"
leave_on_terminate = false
performance { raft_multiplier = 5  rpc_hold_timeout = "20s" }
gossip_lan { probe_interval = "5s"  probe_timeout = "3s" }
"#;

#[test]
#[ignore = "release: upgrade"]
fn loses_nothing_when_the_acceptor_is_upgraded_first() {
    upgrade_both(mesh::peer);
}

#[test]
#[ignore = "release: upgrade"]
fn loses_nothing_when_the_dialer_is_upgraded_first() {
    upgrade_both(|first, second| mesh::peer(second, first));
}

fn upgrade_both(peer: fn(&MeshCluster, &MeshCluster)) {
    let scratch = Scratch::new("upgrade").unwrap();
    let old = binary::last_release();
    let clusters = ["alpha", "beta"].map(|name| {
        let spec = ClusterSpec::new(name).with_binary(&old).with_hcl(SETTINGS);
        spec.with_acls().with_servers(3).with_client_agent().start(&scratch)
    });
    peer(&clusters[0], &clusters[1]);
    let probes = [(0, 1), (1, 0)].map(|(side, other)| {
        clusters[side].export(&["*"], &clusters[other].name);
        clusters[side].register(ServiceSpec::client("probe").without_sidecar())
    });
    let calls = Calls::start(&clusters, &old, &consul_binary());
    let writes = clusters.each_ref().map(Writes::start);
    let mut upgrade = Upgrade { calls, writes, probes, clusters };
    upgrade.verify("all agents run the last release");

    upgrade.upgrade_servers(0);
    upgrade.restart(0, "alpha-c1");
    upgrade.restart(1, "beta-c1");
    upgrade.upgrade_servers(1);

    // With the new apply version in force, a member can return and a new server can join.
    upgrade.restart(0, "alpha-s1");
    let alpha = &mut upgrade.clusters[0].datacenter;
    alpha.define("alpha-s4", Role::Server).binary = consul_binary();
    alpha.launch("alpha-s4");
    alpha.wait_for_voters(4);
    upgrade.verify("a new server has joined");
    for cluster in &upgrade.clusters {
        cluster.datacenter.assert_equal_state();
    }
}

struct Upgrade {
    calls: Calls,
    writes: [Writes; 2],
    /// An exported service of each cluster, whose health the test changes.
    probes: [Service; 2],
    clusters: [MeshCluster; 2],
}

impl Upgrade {
    fn upgrade_servers(&mut self, side: usize) {
        let [first, second, last] = [1, 2, 3].map(|n| format!("{}-s{n}", self.clusters[side].name));
        self.elect(side, &last);
        let released_version = self.raft_statistic(side, "apply_version");
        for node in [first, second] {
            self.restart(side, &node);
            self.elect(side, &node);
            assert_eq!(self.raft_statistic(side, "apply_version"), released_version);
            self.elect(side, &last);
        }
        self.restart(side, &last);
        self.clusters[side].datacenter.wait("the apply version is that of this build", || {
            let version = self.raft_statistic(side, "apply_version");
            let is_current = version == self.raft_statistic(side, "apply_version_max");
            is_current.then_some(()).ok_or(version)
        });
        self.verify("the apply version is that of this build");
        self.clusters[side].datacenter.assert_equal_state();
    }

    fn raft_statistic(&self, side: usize, name: &str) -> String {
        let leader = self.clusters[side].datacenter.leader();
        let description = leader.request_json("GET", "/v1/agent/self", "").unwrap();
        description["Stats"]["raft"][name].as_str().unwrap().to_owned()
    }

    /// Stops an agent with SIGTERM, and starts this build on its data.
    fn restart(&mut self, side: usize, node: &str) {
        let datacenter = &mut self.clusters[side].datacenter;
        let mut agent = datacenter.take(node);
        self.writes[side].avoid(Some(&agent));
        agent.process.send_signal("TERM").unwrap();
        agent.process.wait(WAIT_TIMEOUT).unwrap();
        assert_eq!(log::find_panic_line(&agent.process.log()), None);
        drop(agent);
        datacenter.specs.get_mut(node).unwrap().binary = consul_binary();
        datacenter.launch(node);
        datacenter.wait_for_voters(3);
        self.clusters[side].wait_for("/v1/operator/autopilot/state", |state| {
            state["Healthy"] == true && state["FailureTolerance"] == 1
        });
        self.writes[side].avoid(None);
        self.verify(&format!("{node} has restarted with this build"));
    }

    fn elect(&mut self, side: usize, node: &str) {
        let cluster = &self.clusters[side];
        let configuration = cluster.get("/v1/operator/raft/configuration");
        let mut servers = configuration["Servers"].as_array().unwrap().iter();
        let id = servers.find(|server| server["Node"] == node).unwrap()["ID"].as_str().unwrap();
        cluster.datacenter.wait(&format!("{node} leads"), || {
            if cluster.datacenter.leader().spec.node == node {
                return Ok(());
            }
            let path = format!("/v1/operator/raft/transfer-leader?id={id}");
            Err(format!("{:?}", cluster.agent().request_json("POST", &path, "")))
        });
        self.verify(&format!("{node} leads"));
    }

    /// Checks that nothing has been lost so far, and that changes still reach proxies and peers.
    fn verify(&mut self, stage: &str) {
        print_notice(stage);
        self.calls.verify(&self.clusters);
        for (side, cluster) in self.clusters.iter().enumerate() {
            for (verb, passing) in [("fail", 0), ("pass", 1)] {
                cluster.set_check(&self.probes[side], verb);
                let imported = format!("{}/probe", cluster.name);
                self.clusters[1 - side].wait_for_passing(&imported, passing);
            }
            self.writes[side].verify(cluster);
            for agent in cluster.datacenter.agents() {
                assert_eq!(log::find_panic_line(&agent.process.log()), None);
                cluster.datacenter.wait("the servers compare their state", || compare(agent));
            }
        }
    }
}

/// Panics if a comparison finds a difference.
fn compare(agent: &Agent) -> Result<(), String> {
    let comparison = agent.request_json("PUT", "/v1/operator/raft/compare", "")?;
    assert_ne!(comparison["Status"], "different", "{comparison}");
    Ok(())
}
