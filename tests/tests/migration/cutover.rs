//! The cutover of three servers from a mock of Consul's leader, and the fence of a single server.

use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::{Arc, Mutex},
    thread,
};

use product_tests::{
    agent::{Agent, AgentSpec},
    binary::{self, Build},
    cluster::Datacenter,
    http,
    scratch::Scratch,
};
use rmpv::Value as Packed;
use serde_json::{Value, json};

const TOKEN: &str = "aaaaaaaa-0000-4000-8000-00000000000a";
const STATUS: &str = "/v1/operator/migration";
const SERVERS: [&str; 3] = ["amber-s1", "amber-s2", "amber-s3"];
const NODE_IDS: [&str; 3] = [
    "00000000-0000-4000-8000-000000000001",
    "00000000-0000-4000-8000-000000000002",
    "00000000-0000-4000-8000-000000000003",
];

/// The RPC port of the third server.
#[derive(Default)]
struct MockLeader {
    peers: Vec<String>,
    archive: Vec<u8>,
    has_stepped_down: bool,
    has_revoked_token: bool,
    is_stopped: bool,
    snapshots: usize,
}

impl MockLeader {
    fn respond(&self, method: &str, request: &Value) -> Value {
        match method {
            "Status.Leader" => json!(if self.has_stepped_down { "" } else { &self.peers[2] }),
            "Status.Peers" => json!(self.peers),
            "KVS.Get" => json!({"Entries": [{"Key": request["Token"]}]}),
            "Status.RaftStats" => json!({"LastTerm": 2}),
            "Operator.RaftGetConfiguration" => {
                let voter = |(address, id)| json!({"Address": address, "ID": id, "Voter": true});
                json!({"Servers": self.peers.iter().zip(NODE_IDS).map(voter).collect::<Value>()})
            }
            // Any other token may write the resource of its name.
            "ACL.Authorize" => {
                let mut checks = request["Requests"].clone();
                for check in checks.as_array_mut().unwrap() {
                    let is_management = request["Token"] == TOKEN && !self.has_revoked_token;
                    check["Allow"] = json!(is_management || request["Token"] == check["Resource"]);
                }
                checks
            }
            _ => json!({}),
        }
    }
}

fn serve(mock: &Mutex<MockLeader>, mut stream: &TcpStream) -> Option<()> {
    let read = |stream: &TcpStream| rmp_serde::from_read::<_, Value>(stream).ok();
    let header = pack(&json!({"Error": "", "Index": 138}));
    let mut protocol = [0];
    stream.read_exact(&mut protocol).ok()?;
    if protocol == [5] {
        read(stream).filter(|it| it["Token"] == TOKEN && it["AllowStale"] == true)?;
        mock.lock().unwrap().snapshots += 1;
        let archive = mock.lock().unwrap().archive.clone();
        return stream.write_all(&[header, archive].concat()).ok();
    }
    loop {
        let call = read(stream)?;
        let request = read(stream)?;
        let body = mock.lock().unwrap().respond(call["ServiceMethod"].as_str()?, &request);
        stream.write_all(&[header.clone(), pack(&body)].concat()).ok()?;
    }
}

fn pack(value: &Value) -> Vec<u8> {
    rmp_serde::to_vec(value).unwrap()
}

/// Tells `agent` through gossip that `server` is alive and runs Consul.
fn announce(server: &AgentSpec, agent: &Agent) {
    let port = server.server_port.to_string();
    let tags = json!({"role": "consul", "dc": "amber", "id": NODE_IDS[2], "port": port});
    announce_member(&server.node, server.serf_lan_port, &tags, agent);
}

pub(crate) fn announce_member(node: &str, port: u16, tags: &Value, agent: &Agent) {
    let fields = [
        ("Incarnation", Packed::from(1)),
        ("Node", node.into()),
        ("Addr", Packed::Binary(vec![127, 0, 0, 1])),
        ("Port", port.into()),
        ("Meta", Packed::Binary([vec![0xff], pack(tags)].concat())),
        ("Vsn", Packed::Binary(vec![1, 5, 2, 2, 5, 4])),
    ];
    let mut alive = vec![4];
    let fields = Packed::Map(fields.map(|(name, value)| (name.into(), value)).into());
    rmpv::encode::write_value(&mut alive, &fields).unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.send_to(&alive, ("127.0.0.1", agent.spec.serf_lan_port)).unwrap();
}

/// Returns stopped servers that appear to have Consul's data, and a snapshot that lists them.
fn define_standbys(scratch: &Scratch) -> (Datacenter, Vec<u8>) {
    // The mock responds to no gossip, and must not be declared failed.
    let hcl = format!(
        "performance {{ raft_multiplier = 2 }} autopilot {{ server_stabilization_time = \"1s\" }}
         gossip_lan {{ suspicion_mult = 200 }}
         acl {{ enabled = true default_policy = \"deny\"
           tokens {{ initial_management = \"{TOKEN}\" }} }}\n"
    );
    let binary = binary::path(Build::Plain).unwrap();
    let mut cluster = Datacenter::new(scratch, &binary, "amber", 3, &hcl);
    cluster.set_token(TOKEN);
    for (node, id) in SERVERS.into_iter().zip(NODE_IDS) {
        cluster.specs.get_mut(node).unwrap().extra_hcl += &format!("node_id = \"{id}\"\n");
    }
    cluster.launch_all();
    cluster.wait("all servers are in the catalog", || {
        let servers = cluster.leader().request_json("GET", "/v1/catalog/service/consul", "")?;
        servers.get(2).map(drop).ok_or_else(|| servers.to_string())
    });
    cluster.leader().request_json("PUT", "/v1/kv/before", "").unwrap();
    let file = scratch.path("consul.snap");
    let saved = cluster
        .leader()
        .cli(&["snapshot", "save", "-format=consul", file.to_str().unwrap()])
        .unwrap();
    assert!(saved.status.success(), "{saved:?}");
    for node in SERVERS {
        // A restart appends to the log, whose old lines would satisfy a wait for a new one.
        fs::remove_file(cluster.agent(node).process.log_path()).unwrap();
        cluster.kill(node);
        let data = cluster.data_dir(node);
        fs::remove_dir_all(&data).unwrap();
        fs::create_dir_all(data.join("raft")).unwrap();
        fs::write(data.join("raft/peers.info"), "").unwrap();
    }
    (cluster, fs::read(file).unwrap())
}

#[test]
fn standbys_commit_only_with_an_authorized_token_and_after_the_leader_steps_down() {
    let scratch = Scratch::new("cutover").unwrap();
    let (mut cluster, archive) = define_standbys(&scratch);
    let [first, second, last] = SERVERS;
    let peers = SERVERS.map(|node| cluster.specs[node].server_address());
    let mock =
        Arc::new(Mutex::new(MockLeader { peers: peers.to_vec(), archive, ..Default::default() }));
    let listener = TcpListener::bind(&peers[2]).unwrap();
    let shared = Arc::clone(&mock);
    let acceptor = thread::spawn(move || {
        for stream in listener.incoming().take_while(|_| !shared.lock().unwrap().is_stopped) {
            let mock = Arc::clone(&shared);
            thread::spawn(move || serve(&mock, &stream.unwrap()));
        }
    });
    let wait_for_status = |cluster: &Datacenter, text: &str| {
        cluster.wait(text, || {
            announce(&cluster.specs[last], cluster.agent(first));
            let status = cluster.agent(first).request("GET", STATUS, "")?.body;
            status.contains(text).then_some(()).ok_or(status)
        });
    };

    cluster.launch(first);
    wait_for_status(&cluster, &format!("\"Source\":\"{}\"", peers[2]));
    let prepare = format!("{STATUS}/prepare");
    for (token, lacking) in [(None, "acl"), (Some("acl"), "operator"), (Some("operator"), "acl")] {
        let port = cluster.specs[first].http_port;
        let reply = http::request_with_token(token, port, "PUT", &prepare, "").unwrap();
        assert!(reply.status == 403 && reply.body.contains(lacking), "{reply:?}");
    }
    let obstacle = cluster.data_dir(first).join("import.tmp");
    fs::create_dir(&obstacle).unwrap();
    let reply = cluster.agent(first).request("PUT", &prepare, "").unwrap();
    assert!(reply.body.contains("check its free space"), "{reply:?}");
    fs::remove_dir(obstacle).unwrap();
    cluster.agent(first).request_json("PUT", &prepare, "").unwrap();

    cluster.launch(second);
    // The first standby may already suspect the mock, and gossip adds no suspected member.
    cluster.wait("the second standby knows Consul's server", || {
        announce(&cluster.specs[last], cluster.agent(second));
        let log = cluster.agent(second).process.log();
        log.contains(&format!("EventMemberJoin: {last}")).then_some(()).ok_or(log)
    });
    cluster.wait("the coordinator takes a snapshot after its rehearsal", || {
        (mock.lock().unwrap().snapshots > 2).then_some(()).ok_or_else(String::new)
    });
    assert!(cluster.data_dir(first).join("raft/peers.info").exists());
    // The fenced standby holds other calls, but relays a stale read with the caller's own token.
    let stale = json!({"Datacenter": "amber", "Key": "k", "Token": "own", "AllowStale": true});
    let mut consul = crate::rpc::client::Session::new(cluster.agent(first));
    let relayed = cluster.wait("a stale read is relayed", || consul.call("KVS.Get", &stale));
    assert_eq!(relayed["Entries"][0]["Key"], "own");
    mock.lock().unwrap().has_revoked_token = true;
    mock.lock().unwrap().has_stepped_down = true;
    cluster.wait("the second standby refuses, and the first forgets the token", || {
        let log = cluster.agent(first).process.log();
        let lines = ["cannot form the cluster: Permission denied", "no longer prepared"];
        lines.iter().all(|line| log.contains(line)).then_some(()).ok_or(log)
    });
    assert!(cluster.data_dir(second).join("raft/peers.info").exists());
    mock.lock().unwrap().has_revoked_token = false;
    cluster.agent(first).request_json("PUT", &prepare, "").unwrap();
    cluster.wait_for_voters(2);

    mock.lock().unwrap().is_stopped = true;
    drop(TcpStream::connect(&peers[2]));
    acceptor.join().unwrap();
    cluster.launch(last);
    let output = cluster.agent(first).cli(&["migrate", "run", "-timeout=2m"]).unwrap();
    assert!(output.status.success(), "{output:?}");
    for node in SERVERS {
        cluster.agent(node).request_json("GET", "/v1/kv/before?stale", "").unwrap();
        assert!(cluster.data_dir(node).join("raft.consul/peers.info").exists());
    }
    cluster.assert_equal_state();
}

#[test]
fn fence_of_a_single_server_is_skipped_with_a_warning() {
    let scratch = Scratch::new("fence").unwrap();
    fs::write(scratch.path("a.hcl"), "data_dir = \"/tmp\" bind_addr = \"127.0.0.1\"").unwrap();
    fs::write(scratch.path("zz-migrate-fence.json"), "never parsed").unwrap();
    let mut command = product_tests::agent::consul_command(&binary::path(Build::Plain).unwrap());
    let output = command.arg("validate").arg(scratch.dir()).output().unwrap();
    assert!(output.status.success() && format!("{output:?}").contains("delete it"), "{output:?}");
}
