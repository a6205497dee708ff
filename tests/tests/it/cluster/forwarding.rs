//! Requests through followers and client agents while the leader fails.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

use product_tests::agent::Agent;
use product_tests::cluster::Datacenter;
use product_tests::http;
use product_tests::scratch::Scratch;

use crate::consul_binary;

/// Lets a request outlast an election on a loaded machine.
const LONG_HOLD: &str = "performance { rpc_hold_timeout = \"25s\" }\n";
const MODES: [&str; 2] = ["", "&consistent"];

/// Increments a counter with check-and-set until `stop`. A lost write shows in the next read, and a
/// write that is applied twice fails its own check.
fn increment(port: u16, key: &str, count: &AtomicUsize, stop: &AtomicBool) -> Result<(), String> {
    let mut index = "0".to_owned();
    while !stop.load(SeqCst) {
        let value = (count.load(SeqCst) + 1).to_string();
        let written = http::request(port, "PUT", &format!("/v1/kv/{key}?cas={index}"), &value)?;
        let mode = MODES[count.load(SeqCst) % 2];
        let read = http::request(port, "GET", &format!("/v1/kv/{key}?raw{mode}"), "")?;
        if written.body.trim() != "true" || read.body != value {
            return Err(format!("{key} = {value}: {written:?}, then {read:?}"));
        }
        read.header("x-consul-index").unwrap().clone_into(&mut index);
        count.fetch_add(1, SeqCst);
    }
    Ok(())
}

/// Stops the writers also if the test panics, because their scope waits for them.
struct StopOnDrop<'s>(&'s AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Runs `fault` while every agent but the leader serves a counter and a blocking query.
fn under_load(dc: &mut Datacenter, round: &str, fault: impl FnOnce(&mut Datacenter, &str)) {
    let leader = dc.leader().spec.node.clone();
    let others = dc.agents().filter(|agent| agent.spec.node != leader);
    let loads: Vec<_> = others.map(|agent| (agent.spec.http_port, AtomicUsize::new(0))).collect();
    let (stop, watched) = (&AtomicBool::new(false), &format!("/v1/kv/{round}-watched"));
    dc.leader().request_json("PUT", watched, "before").unwrap();
    let index = dc.leader().request("GET", watched, "").unwrap();
    let blocking = &format!("{watched}?raw&index={}", index.header("x-consul-index").unwrap());
    thread::scope(|scope| {
        let running = StopOnDrop(stop);
        let mut writers = Vec::new();
        let mut readers = Vec::new();
        for (port, count) in &loads {
            writers.push(
                scope.spawn(move || increment(*port, &format!("{round}-{port}"), count, stop)),
            );
            readers.push(scope.spawn(move || http::request(*port, "GET", blocking, "")));
        }
        let progress = |dc: &Datacenter| {
            let targets: Vec<_> = loads.iter().map(|(_, count)| count.load(SeqCst) + 10).collect();
            dc.wait("every writer has progressed", || {
                let reached =
                    loads.iter().zip(&targets).all(|((_, now), to)| now.load(SeqCst) >= *to);
                let has_failed = writers.iter().any(|writer| writer.is_finished());
                (reached || has_failed).then_some(()).ok_or_else(|| format!("{loads:?}"))
            });
        };
        progress(dc);
        fault(dc, &leader);
        progress(dc);
        drop(running);
        dc.leader().request_json("PUT", watched, "after").unwrap();
        for writer in writers {
            writer.join().unwrap().unwrap_or_else(|error| panic!("{error}\n{}", dc.log_tails()));
        }
        for reader in readers {
            assert_eq!(reader.join().unwrap().unwrap().body, "after");
        }
    });
}

fn read(agent: &Agent, path: &str) -> http::HttpReply {
    agent.request("GET", path, "").unwrap()
}

/// Covers cluster/C-2, cluster/C-12 and cluster/C-13.
#[test]
fn no_request_fails_when_the_leader_is_paused_or_killed() {
    let scratch = Scratch::new("forwarding-failover").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, LONG_HOLD);
    dc.add_client("dc1-c1", "");

    let mut paused = None;
    under_load(&mut dc, "pause", |dc, leader| {
        paused.insert(dc.take(leader)).process.send_signal("STOP").unwrap();
    });
    let paused = paused.unwrap();
    thread::scope(|scope| {
        // The requests wait in the listener's queue, and race with the news of the election.
        let port = paused.spec.http_port;
        let path = |mode| format!("/v1/kv/pause-watched?raw{mode}");
        let reads =
            MODES.map(|mode| scope.spawn(move || http::request(port, "GET", &path(mode), "")));
        paused.process.send_signal("CONT").unwrap();
        for read in reads {
            assert_eq!(read.join().unwrap().unwrap().body, "after");
        }
    });
    dc.put_back(paused);

    dc.wait_for_voters(3);
    under_load(&mut dc, "kill", Datacenter::kill);
}

/// Covers cluster/C-11 and cluster/C-25.
#[test]
fn follower_reports_its_staleness_and_serves_snapshots() {
    let scratch = Scratch::new("forwarding-stale").unwrap();
    let hcl = "discovery_max_stale = \"1h\"\nperformance { rpc_hold_timeout = \"3s\" }\n";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, hcl);
    let follower = dc.followers()[0];
    for (query, mode) in [
        ("", "stale"),
        ("?leader", "leader"),
        ("?consistent", "consistent"),
        ("?max_stale=1ns", "leader"),
    ] {
        let reply = read(follower, &format!("/v1/catalog/nodes{query}"));
        assert_eq!(reply.header("x-consul-effective-consistency"), Some(mode), "{query}");
        assert_eq!(reply.header("x-consul-knownleader"), Some("true"));
    }

    let file = scratch.path("saved.snap");
    for (value, action) in [("saved", "save"), ("later", "restore")] {
        follower.request_json("PUT", "/v1/kv/key", value).unwrap();
        let output = follower.cli(&["snapshot", action, file.to_str().unwrap()]).unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(read(follower, "/v1/kv/key?raw").body, "saved");
    assert_eq!(read(follower, "/v1/catalog/service/consul").json().as_array().unwrap().len(), 3);
    dc.assert_equal_state();

    let survivor = follower.spec.node.clone();
    for node in dc.specs.keys().filter(|node| **node != survivor).cloned().collect::<Vec<_>>() {
        dc.kill(&node);
    }
    let survivor = dc.agent(&survivor);
    let stale = dc.wait("the follower knows that it has no leader", || {
        let reply = read(survivor, "/v1/kv/key?raw&stale");
        let has_noticed = reply.header("x-consul-knownleader") == Some("false");
        if has_noticed { Ok(reply) } else { Err(format!("{reply:?}")) }
    });
    assert!(stale.body == "saved" && stale.header("x-consul-lastcontact") != Some("0"));
    assert!(survivor.cli(&["catalog", "services", "-stale"]).unwrap().status.success());
    let bounded = read(survivor, "/v1/kv/key?max_stale=1ms");
    assert_eq!((bounded.status, &*bounded.body), (500, "No cluster leader"));
}
