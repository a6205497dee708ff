//! A follower whose state differs is named, serves no wrong read from then on, and is repaired.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use product_tests::agent::Agent;
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::scratch::Scratch;
use product_tests::{dns, ports};
use serde_json::{Value, json};

use super::damaged_files::stop;
use crate::consul_binary;

const TOKEN: &str = "7e57f00d-0000-4000-8000-0000000000c0";
/// A KV value and a node's address, each with the planted text of the same length.
pub(super) const VALUES: [&str; 2] = ["right-value", "wrong-value"];
const ADDRESSES: [&str; 2] = ["10.7.7.1", "10.7.7.2"];
/// A query for the A record of `far.node.consul`.
const DNS_QUERY: &[u8] = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x03far\x04node\x06consul\0\0\x01\0\x01";
const SERVFAIL: u8 = 2;
/// Position of the checksum in the header of a snapshot file. It covers all other bytes.
const CHECKSUM: std::ops::Range<usize> = 24..28;

fn start(scratch: &Scratch) -> Datacenter {
    let hcl = format!(
        "{FAST_TIMERS}telemetry {{ prometheus_retention_time = \"1h\"  disable_hostname = true }}
         acl {{ enabled = true  default_policy = \"deny\"
         tokens {{ initial_management = \"{TOKEN}\"  agent = \"{TOKEN}\"  dns = \"{TOKEN}\" }} }}\n"
    );
    let mut dc = Datacenter::new(scratch, &consul_binary(), "dc1", 3, &hcl);
    dc.specs.values_mut().for_each(|spec| spec.dns_port = Some(ports::free_port()));
    dc.set_token(TOKEN);
    dc.launch_all();
    dc.wait_for_voters(3);
    dc.add_client("client", "");
    dc
}

fn crc32(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _: u8| (crc >> 1) ^ if crc & 1 == 1 { 0xedb8_8320 } else { 0 };
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

/// Replaces the first occurrence of each text in the newest snapshot of a stopped server.
pub(super) fn plant_difference(raft: &Path, changes: &[[&str; 2]]) {
    let names = fs::read_dir(raft).unwrap().map(|file| file.unwrap().file_name());
    let indexes =
        names.filter_map(|it| it.to_str()?.strip_prefix("snapshot-")?.parse::<u64>().ok());
    let path = raft.join(format!("snapshot-{}", indexes.max().unwrap()));
    let mut bytes = fs::read(&path).unwrap();
    for [right, wrong] in changes {
        let start = bytes.windows(right.len()).position(|it| it == right.as_bytes()).unwrap();
        bytes[start..start + wrong.len()].copy_from_slice(wrong.as_bytes());
    }
    let checksum = crc32(&[&bytes[..CHECKSUM.start], &bytes[CHECKSUM.end..]].concat());
    bytes[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
    fs::write(path, bytes).unwrap();
}

/// Reads the key. Any status but 500 is a response, so that a missing key counts as a wrong read.
fn read(agent: &Agent, mode: &str) -> Result<String, String> {
    let reply = agent.request("GET", &format!("/v1/kv/key?raw{mode}"), "")?;
    if reply.status == 500 { Err(reply.body) } else { Ok(reply.body) }
}

/// Looks up the node. A response without either address yields an empty text.
fn look_up(agent: &Agent) -> Result<&'static str, String> {
    let response = dns::query_udp(agent.spec.dns_port.unwrap(), DNS_QUERY).unwrap();
    if response[3] & 0xf == SERVFAIL {
        return Err("SERVFAIL".to_owned());
    }
    let is_answer = |address: &&str| {
        let octets = address.parse::<Ipv4Addr>().unwrap().octets();
        response.windows(4).any(|window| window == octets)
    };
    Ok(ADDRESSES.into_iter().find(is_answer).unwrap_or_default())
}

/// Runs a command with JSON output on the client agent, and returns its exit code and output.
fn run(dc: &Datacenter, command: &str) -> Result<(Option<i32>, Value), String> {
    let arguments: Vec<&str> = command.split(' ').chain(["-format=json"]).collect();
    let output = dc.agent("client").cli(&arguments)?;
    let json = serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
    Ok((output.status.code(), json))
}

/// Waits until the doctor exits with 0 and has these findings about servers, and returns them.
pub(super) fn wait_for_findings(dc: &Datacenter, expected: &[&str]) -> String {
    dc.wait(&format!("the doctor reports {expected:?}"), || {
        let (exit, report) = run(dc, "doctor")?;
        let mut findings: Vec<&Value> = report["Findings"].as_array().unwrap().iter().collect();
        findings.retain(|it| it["Code"].as_str().unwrap().starts_with("server."));
        let codes: Vec<&str> = findings.iter().map(|it| it["Code"].as_str().unwrap()).collect();
        let is_expected = exit == Some(0) && codes == expected;
        is_expected.then(|| json!(findings).to_string()).ok_or_else(|| report.to_string())
    })
}

fn metrics(agent: &Agent) -> String {
    agent.request("GET", "/v1/agent/metrics?format=prometheus", "").unwrap().body
}

#[test]
fn planted_difference_is_reported_and_repaired_without_another_wrong_read() {
    let scratch = Scratch::new("state-comparison").unwrap();
    let mut dc = start(&scratch);
    let node = json!({"Node": "far", "Address": ADDRESSES[0]}).to_string();
    for (path, body) in [("/v1/catalog/register", &*node), ("/v1/kv/key", VALUES[0])] {
        dc.wait("the data is written", || dc.leader().request_json("PUT", path, body));
    }
    // This also postpones the scheduled comparison, which could repair the follower too early.
    dc.assert_equal_state();
    let leader = dc.leader().spec.node.clone();
    let [name, third] = [0, 1].map(|index| dc.followers()[index].spec.node.clone());
    stop(&mut dc, &name);
    let raft = dc.data_dir(&name).join("raft");
    plant_difference(&raft, &[VALUES, ADDRESSES]);
    // The follower misses a write, so it cannot be elected. Without the third server no state has
    // a majority, so the comparison after its restart does not repair it yet.
    dc.wait("a write succeeds", || dc.leader().request_json("PUT", "/v1/kv/missed", ""));
    dc.kill(&third);
    dc.launch(&name);
    let disputed = [&leader, &name].map(|node| dc.data_dir(node).join("raft/snapshot-disputed"));
    dc.wait("the restart causes a comparison", || {
        disputed.iter().all(|path| path.exists()).then_some(()).ok_or_else(String::new)
    });
    let follower = dc.agent(&name);
    assert_eq!(dc.wait("the follower serves reads", || read(follower, "&stale")), VALUES[1]);
    assert_eq!(dc.wait("the follower serves DNS", || look_up(follower)), ADDRESSES[1]);
    // Each of these results doubles the delay of the next scheduled comparison.
    for _ in 0..4 {
        dc.wait("a comparison ends", || run(&dc, "operator raft compare"));
    }

    dc.launch(&third);
    let follower = dc.agent(&name);
    let client = dc.agent("client");
    let comparison = dc.wait("a comparison covers all servers", || {
        let (exit, comparison) = run(&dc, "operator raft compare")?;
        assert_ne!(exit, Some(0), "{comparison}");
        let is_decided = exit == Some(1) && comparison["HasMajority"] == true;
        if is_decided { Ok(comparison) } else { Err(comparison.to_string()) }
    });
    let servers = comparison["Servers"].as_array().unwrap().iter();
    let differing: Vec<&Value> = servers.filter(|it| it["Status"] != "equal").collect();
    let expected =
        json!({"Name": name, "Status": "different", "Tables": ["kv", "nodes"], "Reason": ""});
    assert_eq!(differing, [&expected]);
    dc.wait("the follower is repaired", || {
        let values = ["&stale", ""].map(|mode| read(follower, mode));
        let address = look_up(follower);
        assert!(values.iter().flatten().all(|value| value == VALUES[0]), "{values:?}");
        assert!(address.iter().all(|address| *address == ADDRESSES[0]), "{address:?}");
        for mode in ["&stale", ""] {
            assert_eq!(read(client, mode).as_deref(), Ok(VALUES[0]));
        }
        values.into_iter().try_for_each(|value| value.map(drop)).and_then(|()| address.map(drop))
    });

    disputed.iter().for_each(|path| fs::remove_file(path).unwrap());
    let findings = wait_for_findings(&dc, &["server.repaired"]);
    assert!(findings.contains(&name) && findings.contains("tables kv, nodes"), "{findings}");
    let series = format!("consul_raft_comparison_repaired{{server=\"{name}\",table=\"kv\"}} 1");
    assert!(metrics(follower).contains(&series), "{}", metrics(follower));
    assert_eq!(run(&dc, "operator raft compare").unwrap().0, Some(0));
    fs::remove_file(raft.join("snapshot-diverged")).unwrap();
    wait_for_findings(&dc, &[]);
    assert!(metrics(follower).contains("consul_raft_comparison_repaired 0"));
}
