//! Clusters that are peered with Consul or share a gossip pool with it.
//!
//! `CONSUL_ORACLE_SECONDS` sets the time for which a shared pool is watched for suspicions (20).

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use product_tests::agent::{Agent, Role};
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::peers::exported_services_entry;
use product_tests::scratch::Scratch;
use product_tests::{binary, log, mirror, poll};
use serde_json::{Value, json};

use crate::consul_binary;

/// Keeps Consul from contacting HashiCorp's update service.
const OFFLINE: &str = "disable_update_check = true\n";
const ENCRYPT: &str = "encrypt = \"Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTEuPT09PT09PT0=\"\n";
const ALIVE: u64 = 1;

/// Log fragments of either implementation that show doubt about a member, or a garbled message.
const SUSPICIONS: [&str; 7] = [
    "suspect",
    "refuting",
    "eventmemberfailed",
    "not over udp",
    "but udp probes failed",
    "[err] memberlist",
    "[error] agent.client.memberlist",
];

fn strings(rows: &Value, field: &str) -> BTreeSet<String> {
    let rows = rows.as_array().into_iter().flatten();
    rows.filter_map(|row| row[field].as_str().map(str::to_owned)).collect()
}

/// One side of a peering. Its datacenter name is also the peer's name for the peering.
struct Side {
    name: &'static str,
    is_proconsul: bool,
    dc: Datacenter,
}

impl Side {
    fn start(scratch: &Scratch, name: &'static str, oracle: Option<&Path>) -> Self {
        let binary = oracle.map_or_else(consul_binary, Path::to_owned);
        let dc = Datacenter::start(scratch, &binary, name, 3, OFFLINE);
        Self { name, is_proconsul: oracle.is_none(), dc }
    }

    /// Sends a request to a follower, and retries because Consul fails it during an election.
    fn send(&self, method: &str, path: &str, body: &str) -> Value {
        let attempt = || self.dc.followers()[0].request_json(method, path, body);
        self.dc.wait(&format!("{method} {path} succeeds"), attempt)
    }

    /// Changes a service, and waits until every server of `importer` has the change.
    fn assert_exports_to(&self, importer: &Self, port: u16) {
        let service = format!("{}-web", self.name);
        let body = json!({
            "Node": "external",
            "Address": "192.0.2.1",
            "Service": {"Service": service, "Port": port},
        });
        self.send("PUT", "/v1/catalog/register", &body.to_string());
        for server in importer.dc.servers() {
            importer.dc.wait(&format!("{} imports port {port}", server.spec.node), || {
                let path = format!("/v1/health/service/{service}?peer={}", self.name);
                let rows = server.request_json("GET", &path, "")?;
                if rows[0]["Service"]["Port"] != port {
                    return Err(format!("it imports {rows}"));
                }
                mirror::check_service(self.dc.leader(), server, self.name, &service)?;
                let reply = server.request("GET", &format!("/v1/peering/{}", self.name), "")?;
                let state = reply.header("x-consul-peer-state");
                let is_active = reply.status == 200
                    && reply.json()["State"] == "ACTIVE"
                    && (!importer.is_proconsul || state == Some("ACTIVE"));
                is_active.then_some(()).ok_or_else(|| format!("{state:?} {}", reply.body))
            });
        }
    }

    fn restart(&mut self, node: &str) {
        self.dc.launch(node);
        // Consul's `/v1/status/peers` also lists a server that has rejoined as a non-voter.
        self.dc.wait("all servers vote", || {
            let raft = self.send("GET", "/v1/operator/raft/configuration", "");
            let servers = raft["Servers"].as_array().into_iter().flatten();
            let voters = servers.filter(|server| server["Voter"] == true).count();
            (voters == 3).then_some(()).ok_or_else(|| raft.to_string())
        });
    }

    fn transfer_leadership(&self) {
        let old = &self.dc.leader().spec.node;
        self.dc.wait("another server leads", || {
            if self.dc.leader().spec.node != *old {
                return Ok(());
            }
            let reply = self.dc.agent(old).request("POST", "/v1/operator/raft/transfer-leader", "");
            Err(format!("the transfer returned {}", reply?.body))
        });
    }
}

fn assert_peering_survives_elections(mut sides: [Side; 2]) {
    let [acceptor, dialer] = &sides;
    for (side, peer) in [(acceptor, dialer), (dialer, acceptor)] {
        side.send("PUT", "/v1/config", &exported_services_entry(&["*"], &[peer.name]));
    }
    let request = json!({"PeerName": dialer.name}).to_string();
    // Consul's servers get their certificates some time after the election.
    dialer.dc.wait("the peering is established", || {
        let token = acceptor.send("POST", "/v1/peering/token", &request);
        let body = json!({"PeerName": acceptor.name, "PeeringToken": token["PeeringToken"]});
        dialer.dc.followers()[0].request_json("POST", "/v1/peering/establish", &body.to_string())
    });
    let mut port = 80;
    let mut assert_replicates = |[acceptor, dialer]: &[Side; 2]| {
        port += 1;
        acceptor.assert_exports_to(dialer, port);
        dialer.assert_exports_to(acceptor, port);
    };
    assert_replicates(&sides);

    for index in 0..2 {
        let killed = sides[index].dc.kill_leader();
        assert_replicates(&sides);
        sides[index].restart(&killed);
        // The former leader stays reachable, and must send the dialer elsewhere.
        sides[index].transfer_leadership();
        assert_replicates(&sides);
    }
    for side in &mut sides {
        side.dc.kill_leader();
    }
    assert_replicates(&sides);
    for agent in sides.iter().flat_map(|side| side.dc.agents()) {
        assert_eq!(log::find_panic_line(&agent.process.log()), None);
    }
}

#[test]
#[ignore = "release: consul"]
fn peering_dialed_by_proconsul_survives_elections() {
    let oracle = binary::oracle();
    let scratch = Scratch::new("cluster-dials-consul").unwrap();
    let acceptor = Side::start(&scratch, "east", Some(&oracle));
    assert_peering_survives_elections([acceptor, Side::start(&scratch, "west", None)]);
}

#[test]
#[ignore = "release: consul"]
fn peering_dialed_by_consul_survives_elections() {
    let oracle = binary::oracle();
    let scratch = Scratch::new("cluster-consul-dials").unwrap();
    let dialer = Side::start(&scratch, "west", Some(&oracle));
    assert_peering_survives_elections([Side::start(&scratch, "east", None), dialer]);
}

fn launch_consul(dc: &mut Datacenter, oracle: &Path, node: &str, role: Role) {
    oracle.clone_into(&mut dc.define(node, role).binary);
    dc.launch(node);
}

/// Waits until every running agent lists exactly the running agents as alive.
fn wait_for_pool(dc: &Datacenter) {
    let expected: BTreeSet<String> = dc.agents().map(|agent| agent.spec.node.clone()).collect();
    for agent in dc.agents() {
        dc.wait(&format!("{} lists {expected:?}", agent.spec.node), || {
            let members = agent.request_json("GET", "/v1/agent/members", "")?;
            let members = members.as_array().into_iter().flatten();
            let alive =
                strings(&members.filter(|it| it["Status"] == ALIVE).cloned().collect(), "Name");
            (alive == expected).then_some(()).ok_or_else(|| format!("it lists {alive:?}"))
        });
    }
}

fn find_suspicion(agent: &Agent) -> Option<String> {
    let log = agent.process.log().to_lowercase();
    let line = log.lines().find(|line| SUSPICIONS.iter().any(|text| line.contains(text)))?;
    Some(format!("{}: {line}", agent.spec.node))
}

#[test]
#[ignore = "release: consul"]
fn consul_clients_stay_in_the_pool_and_are_served() {
    let oracle = binary::oracle();
    let seconds = std::env::var("CONSUL_ORACLE_SECONDS").map_or(20, |text| text.parse().unwrap());
    let scratch = Scratch::new("cluster-consul-clients").unwrap();
    // The gossip timers keep their defaults.
    let mut dc =
        Datacenter::new(&scratch, &consul_binary(), "dc1", 3, &[OFFLINE, ENCRYPT].concat());
    dc.launch_all();
    dc.wait_for_voters(3);
    dc.add_client("proconsul", "");
    let leader = dc.leader().spec.node.clone();
    let clients = ["consul-1", "consul-2"];
    for node in clients {
        launch_consul(&mut dc, &oracle, node, Role::Client);
    }
    wait_for_pool(&dc);

    for client in clients.map(|node| dc.agent(node)) {
        // Consul uses MessagePack RPC, a snapshot stream and gRPC for these requests.
        for (method, path) in [
            ("GET", "/v1/catalog/nodes"),
            ("PUT", "/v1/kv/key"),
            ("GET", "/v1/snapshot"),
            ("GET", "/v1/peerings"),
        ] {
            dc.wait(&format!("{method} {path} succeeds"), || {
                let reply = client.request(method, path, "")?;
                (reply.status == 200).then_some(()).ok_or(reply.body)
            });
        }
    }

    let mut searched = 0;
    let suspicion = poll::until(Duration::from_secs(seconds), || {
        // Searching every log at the polling rate would load the machine and delay probes.
        let length = |agent: &Agent| agent.process.log_path().metadata().unwrap().len();
        let total: u64 = dc.agents().map(length).sum();
        if std::mem::replace(&mut searched, total) == total {
            return Err(());
        }
        dc.agents().find_map(find_suspicion).ok_or(())
    });
    assert_eq!(suspicion.ok(), None, "{}", dc.log_tails());
    wait_for_pool(&dc);

    // A real failure must produce the lines that were searched for, in both implementations.
    dc.kill("proconsul");
    for node in [&leader, clients[0]] {
        let suspicion = || find_suspicion(dc.agent(node)).ok_or_else(|| "it has not".to_owned());
        dc.wait(&format!("{node} logs the failure"), suspicion);
    }
}

/// Returns the addresses in an agent's own Raft configuration, including those of non-voters.
fn raft_addresses(agent: &Agent) -> Result<BTreeSet<String>, String> {
    let configuration = agent.request_json("GET", "/v1/operator/raft/configuration?stale", "")?;
    Ok(strings(&configuration["Servers"], "Address"))
}

#[test]
#[ignore = "release: consul"]
fn consul_server_never_enters_the_quorum() {
    const SERVERS: [&str; 3] = ["dc1-s1", "dc1-s2", "dc1-s3"];
    let oracle = binary::oracle();
    let scratch = Scratch::new("cluster-consul-server").unwrap();
    let hcl = [FAST_TIMERS, OFFLINE, ENCRYPT].concat();
    let mut dc = Datacenter::new(&scratch, &consul_binary(), "dc1", 3, &hcl);
    let expected = BTreeSet::from(SERVERS.map(|node| dc.specs[node].server_address()));
    let assert_excluded = |dc: &Datacenter, consul: &str| {
        // Autopilot has considered the member once the leader logs this.
        dc.wait(&format!("the leader rejects {consul}"), || {
            let logs = SERVERS.map(|node| dc.agent(node).process.log()).concat();
            let is_rejection =
                |line: &str| line.contains("is a Consul server") && line.contains(consul);
            logs.lines().any(is_rejection).then_some(()).ok_or_else(|| "it has not".to_owned())
        });
        for server in SERVERS.map(|node| dc.agent(node)) {
            dc.wait("a write succeeds", || server.request_json("PUT", "/v1/kv/key", consul));
            dc.wait("the server has a configuration", || {
                let addresses = raft_addresses(server)?;
                assert!(addresses.is_subset(&expected), "{addresses:?}");
                (addresses == expected).then_some(()).ok_or_else(|| format!("{addresses:?}"))
            });
        }
    };

    // With the Consul server, the pool has as many servers as each of them expects.
    dc.launch(SERVERS[0]);
    dc.launch(SERVERS[1]);
    launch_consul(&mut dc, &oracle, "expecting", Role::Expect(3));
    wait_for_pool(&dc);
    let reply = dc.agent(SERVERS[0]).request("PUT", "/v1/kv/key", "").unwrap();
    assert_eq!((reply.status, reply.body.trim()), (500, "No cluster leader"));
    dc.launch(SERVERS[2]);
    assert_excluded(&dc, "expecting");
    dc.kill("expecting");
    wait_for_pool(&dc);

    // A Consul leader tries to add every server that it sees to its own configuration.
    launch_consul(&mut dc, &oracle, "leading", Role::Bootstrap);
    wait_for_pool(&dc);
    let consul = dc.agent("leading");
    dc.wait("Consul accepts a write", || consul.request_json("PUT", "/v1/kv/own", ""));
    assert_excluded(&dc, "leading");
    let voters = consul.request_json("GET", "/v1/status/peers", "").unwrap();
    assert_eq!(voters, json!([consul.spec.server_address()]));
    assert_eq!(dc.agent(SERVERS[0]).request("GET", "/v1/kv/own", "").unwrap().status, 404);
}
