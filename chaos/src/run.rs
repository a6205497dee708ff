//! One run: setup, rounds of faults under load, and the final checks.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use product_tests::peers::exported_services_entry;
use product_tests::poll;
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::catalog;
use crate::faults::Fault;
use crate::kv::KvLoad;
use crate::memory::{self, Samples};
use crate::node::{Cluster, Node};
use crate::testbed::Testbed;

/// Maximum time to recover from a fault. It covers a gossip reconnect and a full anti-entropy sync.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(150);

const RECOVERY_POLL_INTERVAL: Duration = Duration::from_millis(400);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const WORKERS_PER_AGENT: usize = 2;

pub(crate) fn run(duration: Duration, seed: u64, binary: &Path) -> Result<(), String> {
    let launched = Instant::now();
    let scratch = Scratch::new("run").map_err(|e| format!("cannot create a directory: {e}"))?;
    // The process outside the namespaces removes the directory.
    scratch.keep_dir().map_err(|e| e.to_string())?;
    let mut testbed = Testbed::start(&scratch, binary)?;
    peer().map_err(|error| testbed.check_running().err().unwrap_or(error))?;

    let mut random = Random::seeded(seed);
    let start = Instant::now();
    let loads = Cluster::ALL.map(|cluster| KvLoad::new(cluster, start));
    let pids = testbed.long_lived_pids();
    let mut samples: Vec<Samples> = pids.iter().map(|_| Samples::default()).collect();
    let stop = &AtomicBool::new(false);
    let rounds = std::thread::scope(|scope| {
        for load in &loads {
            for node in load.cluster.nodes().repeat(WORKERS_PER_AGENT) {
                let random = Random::seeded(random.next_u64());
                scope.spawn(move || load.run_worker(node, random, stop));
            }
            let random = Random::seeded(random.next_u64());
            scope.spawn(move || catalog::run_load(load.cluster, random, stop));
            scope.spawn(move || load.run_cleanup(stop));
        }
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let processes = pids.iter().zip(&mut samples);
                processes.for_each(|((_, pid), samples)| samples.take(*pid, start.elapsed()));
                std::thread::sleep(SAMPLE_INTERVAL);
            }
        });
        let rounds = run_rounds(&mut testbed, &mut random, start, duration);
        stop.store(true, Ordering::Relaxed);
        rounds
    });

    println!();
    let mut passed = report("faults", rounds);
    for load in loads {
        let cluster = load.cluster;
        let instances = wait(|| catalog::compare(cluster));
        let equal = instances.map(|count| format!("{count} instances, equal on all 8 agents"));
        passed &= report(&format!("catalog of {cluster}"), equal);
        let last_reads = wait(|| load.read_live_keys());
        let history = load.into_history();
        let file = format!("{cluster}-history.txt");
        scratch.write(&file, &history.render()).map_err(|e| format!("{file}: {e}"))?;
        let checked = history.check().and_then(|summary| last_reads.map(|()| summary));
        passed &= report(&format!("history of {cluster}"), checked);
    }
    let healthy = wait(|| Cluster::ALL.into_iter().try_for_each(check_members));
    passed &= report("members", healthy.map(|()| "all healthy, 3 voters each".to_owned()));
    let intact = testbed.check_running().and_then(|()| testbed.check_logs());
    passed &= report("processes", intact.map(|()| "no exit or panic".to_owned()));
    for ((node, _), samples) in pids.iter().zip(&samples) {
        passed &= report(&format!("memory of {node}"), samples.check(duration));
    }
    drop(testbed);
    if let Some(seconds) = memory::cpu_seconds() {
        println!("The run used {:.2} cores.", seconds / launched.elapsed().as_secs_f64());
    }
    passed.then_some(()).ok_or_else(|| "At least one check failed.".to_owned())
}

fn report(subject: &str, outcome: Result<String, String>) -> bool {
    match &outcome {
        Ok(summary) => println!("ok      {subject}: {summary}"),
        Err(cause) => println!("FAILED  {subject}: {cause}"),
    }
    outcome.is_ok()
}

/// Peers the clusters through their client agents, and exports all services in both directions.
fn peer() -> Result<(), String> {
    for cluster in Cluster::ALL {
        wait(|| check_members(cluster))?;
        let exports = exported_services_entry(&["*"], &[cluster.peer().to_string()]);
        wait(|| cluster.client().send("PUT", "/v1/config", &exports))?;
    }
    let (acceptor, dialer) = (Cluster::East, Cluster::West);
    wait(|| {
        let body = json!({"PeerName": dialer.to_string()});
        let token = acceptor.client().send("POST", "/v1/peering/token", &body.to_string())?;
        let body = json!({"PeerName": acceptor.to_string(), "PeeringToken": token["PeeringToken"]});
        dialer.client().send("POST", "/v1/peering/establish", &body.to_string())
    })?;
    wait(check_recovered).map(drop)
}

/// Injects faults into both clusters at once, heals them and waits for recovery, until `duration`
/// has elapsed.
fn run_rounds(
    testbed: &mut Testbed,
    random: &mut Random,
    start: Instant,
    duration: Duration,
) -> Result<String, String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    let mut slowest = Duration::ZERO;
    let mut leaders = wait(check_recovered)?;
    while start.elapsed() < duration {
        std::thread::sleep(Duration::from_millis(1_000 + random.below(4_000)));
        let faults: Vec<Fault> =
            leaders.iter().flat_map(|leader| Fault::choose(random, *leader)).collect();
        let length = Duration::from_millis(500 + random.below(20_000));
        let names: Vec<String> = faults.iter().map(Fault::to_string).collect();
        let (minute, second) = (start.elapsed().as_secs() / 60, start.elapsed().as_secs() % 60);
        println!("{minute:02}:{second:02} for {length:.1?}: {}", names.join(", "));
        testbed.inject(&faults)?;
        std::thread::sleep(length);
        testbed.heal(&faults)?;

        let healed = Instant::now();
        let previous = leaders;
        leaders = wait(check_recovered)?;
        let recovery = healed.elapsed();
        slowest = slowest.max(recovery);
        faults.iter().for_each(|fault| *counts.entry(fault.kind()).or_default() += 1);
        *counts.entry("leader changes").or_default() +=
            leaders.iter().filter(|leader| !previous.contains(leader)).count();
        let resident = testbed.long_lived_pids().into_iter().filter_map(|(node, pid)| {
            Some(format!("{node} {:.1}", f64::from(memory::resident_kib(pid)?) / 1024.0))
        });
        let ([east, west], resident) = (leaders, resident.collect::<Vec<_>>().join(", "));
        println!("      recovered in {recovery:.1?}; leaders {east}, {west}; MiB: {resident}");
    }
    let counts: Vec<_> = counts.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    Ok(format!("{}; the slowest recovery took {slowest:.1?}", counts.join(", ")))
}

/// Checks that every agent accepts a write and reports an active peering. Returns the leaders.
fn check_recovered() -> Result<[Node; 2], String> {
    for node in Node::all() {
        node.send("PUT", "/v1/kv/recovered", "")?;
        let peering = node.get(&format!("/v1/peering/{}", node.cluster.peer()))?;
        if peering["State"] != "ACTIVE" {
            return Err(format!("{node} reports the peering as {}", peering["State"]));
        }
    }
    Ok([Cluster::East.leader()?, Cluster::West.leader()?])
}

fn check_members(cluster: Cluster) -> Result<(), String> {
    let voters = cluster.client().get("/v1/status/peers")?;
    if voters.as_array().map(Vec::len) != Some(cluster.servers().len()) {
        return Err(format!("the voters of {cluster} are {voters}"));
    }
    cluster.nodes().into_iter().try_for_each(|node| {
        let checks = node.get(&format!("/v1/health/node/{node}"))?;
        let mut rows = checks.as_array().into_iter().flatten();
        let is_alive = rows.any(|row| row["CheckID"] == "serfHealth" && row["Status"] == "passing");
        is_alive.then_some(()).ok_or_else(|| format!("the checks of {node} are {checks}"))
    })
}

/// Polls slowly, because an attempt takes many requests.
fn wait<T>(mut attempt: impl FnMut() -> Result<T, String>) -> Result<T, String> {
    let paced = || attempt().inspect_err(|_| std::thread::sleep(RECOVERY_POLL_INTERVAL));
    poll::until(RECOVERY_TIMEOUT, paced).map_err(|e| format!("after {RECOVERY_TIMEOUT:?}: {e}"))
}
