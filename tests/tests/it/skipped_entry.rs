//! Recovery from a log entry that stops every server, by the procedure of the manual as printed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Output;

use product_tests::agent::{Role, consul_command};
use product_tests::binary::{self, Build};
use product_tests::cluster::{Datacenter, FAST_TIMERS, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;

use crate::cluster::recovery_manual::{blocks, run, run_with_outputs, wait_for_writes, write};

const SERVERS: [&str; 3] = ["dc1-s1", "dc1-s2", "dc1-s3"];
/// The key whose write the failpoints do not survive.
const POISON: &str = "poison";
const PANICKED: &str = "has panicked";
const BLAMED: &str = "times while applying log entry ";

fn failpoints_binary() -> PathBuf {
    binary::path(Build::Failpoints).unwrap_or_else(|error| panic!("{error}"))
}

/// Plants a `panic` or an `abort` for the server's next starts.
fn plant(dc: &mut Datacenter, node: &str, failure: &str) {
    let failpoint = format!("raft-apply-{failure}=return({POISON})");
    dc.specs.get_mut(node).unwrap().env = vec![("FAILPOINTS".to_owned(), failpoint)];
}

fn log_of(scratch: &Scratch, node: &str) -> String {
    product_tests::log::read(&scratch.path(&format!("{node}.log")))
}

/// Returns the index of the entry that a server's log blames.
fn blamed_index(log: &str) -> Option<u64> {
    let (_, rest) = log.split_once(BLAMED)?;
    let (index, rest) = rest.split_once('\n')?.0.split_once(' ').unwrap();
    assert!(rest.starts_with("(KvPut, written at 20"), "{rest}");
    assert!(rest.contains(&format!("raft recover -skip-entry {index}`")), "{rest}");
    Some(index.parse().unwrap())
}

/// Restarts the servers until one blames an entry. The others may never learn that it is committed.
fn restart_until_blamed(scratch: &Scratch, dc: &mut Datacenter, nodes: &[&str]) -> u64 {
    let logs = || nodes.iter().map(|node| log_of(scratch, node));
    let panics = || logs().map(|log| log.matches(PANICKED).count()).sum::<usize>();
    // By then, one server has panicked twice before its start.
    for _ in 0..nodes.len() + 2 {
        nodes.iter().for_each(|node| dc.kill(node));
        let before = panics();
        nodes.iter().for_each(|node| dc.launch(node));
        dc.wait("a server panics", || (panics() > before).then_some(()).ok_or_else(String::new));
        if let Some(index) = logs().find_map(|log| blamed_index(&log)) {
            return index;
        }
    }
    panic!("no server blames an entry\n{}", dc.log_tails());
}

/// Runs the first two steps of the manual. Returns the chosen server and the remaining step.
fn skip_as_printed(scratch: &Scratch, dc: &mut Datacenter, index: u64) -> (&'static str, String) {
    let [show, skip, reset] = <[String; 3]>::try_from(blocks("Skip an entry")).unwrap();
    let candidates = SERVERS.into_iter().filter_map(|node| {
        let shown = run_with_outputs(scratch, dc, node, &show).pop().unwrap().stderr;
        let shown = String::from_utf8(shown).unwrap();
        let number_after = |text: &str| {
            let rest = shown.split_once(text)?.1;
            rest.split([' ', '.']).next()?.parse::<u64>().ok()
        };
        let end = (number_after("in term ").unwrap(), number_after("at index ").unwrap());
        (number_after("entries up to ") < Some(index)).then_some((end, node))
    });
    let (_, chosen) = candidates.max().unwrap();
    let printed = run(scratch, dc, chosen, &skip.replace("1234", &index.to_string()));
    let omitted = printed.lines().find(|it| it.starts_with(&format!("Omitted log entry {index} ")));
    assert!(omitted.is_some_and(|it| it.ends_with(": key \"poison\"")), "{printed}");
    assert!(dc.data_dir(chosen).join(format!("raft/skipped/{index}/raft.db")).exists());
    dc.agent(chosen).wait_for("/v1/status/leader", "a leader", |leader| leader != "");
    (chosen, reset)
}

/// Waits for three voters with `keys` and new writes, and without the omitted write.
fn assert_recovered(dc: &Datacenter, keys: &BTreeSet<String>) {
    wait_for_writes(dc, &(keys | &write(dc, "recovered")));
    dc.wait_for_voters(SERVERS.len());
    dc.assert_equal_state();
    for agent in dc.agents() {
        let status = || agent.request("GET", "/v1/kv/poison?stale", "").map(|it| it.status);
        assert_eq!(dc.wait("the agent responds", status), 404, "{}", agent.spec.node);
    }
}

fn recover(dc: &Datacenter, node: &str, index: u64, failpoints: &str) -> Output {
    consul_command(&failpoints_binary())
        .args(["operator", "raft", "recover", "-yes", "-skip-entry", &index.to_string()])
        .arg("-data-dir")
        .arg(dc.data_dir(node))
        .env("FAILPOINTS", failpoints)
        .output()
        .unwrap()
}

#[test]
fn manual_restores_a_cluster_whose_servers_panic_at_one_entry() {
    let scratch = Scratch::new("skip-panic").unwrap();
    let mut dc = Datacenter::new(&scratch, &failpoints_binary(), "dc1", 3, FAST_TIMERS);
    SERVERS.iter().for_each(|node| plant(&mut dc, node, "panic"));
    dc.launch_all();
    dc.wait_for_voters(3);
    dc.add_client("client", "");
    let keys = write(&dc, "before");
    let leader = dc.leader();
    let reply = leader.request("PUT", "/v1/kv/poison", "");
    assert!(!reply.is_ok_and(|reply| reply.status == 200));
    leader.process.wait_for_log(PANICKED, 1);
    let index = restart_until_blamed(&scratch, &mut dc, &SERVERS);

    let (chosen, reset) = skip_as_printed(&scratch, &mut dc, index);
    for node in SERVERS.into_iter().filter(|node| *node != chosen) {
        run(&scratch, &mut dc, node, &reset);
    }
    assert_recovered(&dc, &keys);
}

/// The first server runs `survivor`, which can apply the entry.
fn recover_after_one_server_has_applied(name: &str, survivor: &Path, hcl: &str) {
    let scratch = Scratch::new(name).unwrap();
    let hcl = format!("{FAST_TIMERS}{hcl}");
    let mut dc = Datacenter::new(&scratch, &failpoints_binary(), "dc1", 3, &hcl);
    let [applied, failing @ ..] = SERVERS;
    dc.specs.get_mut(applied).unwrap().binary = survivor.to_owned();
    dc.launch_all();
    dc.wait_for_voters(3);
    let before = write(&dc, "before");
    dc.wait("the write succeeds", || dc.leader().request_json("PUT", "/v1/kv/poison", ""));
    let keys = &before | &write(&dc, "after");
    wait_for_writes(&dc, &keys);
    // Without a snapshot, the next start meets the entry again.
    failing.iter().for_each(|node| plant(&mut dc, node, "panic"));
    let index = restart_until_blamed(&scratch, &mut dc, &failing);

    let (chosen, reset) = skip_as_printed(&scratch, &mut dc, index);
    let rejected = recover(&dc, applied, index, "");
    let error = String::from_utf8_lossy(&rejected.stderr);
    assert!(error.contains(&format!("already includes entry {index};")), "{rejected:?}");
    assert_eq!(rejected.status.code(), Some(1));

    dc.launch(applied);
    dc.wait_for_log(chosen, "not adding Raft peer", 1);
    dc.wait_for_log(applied, "move the raft directory out of its data_dir", 1);
    assert_eq!(dc.agent(applied).request_json("GET", "/v1/status/leader", "").unwrap(), "");
    assert_eq!(dc.agent(applied).request("GET", "/v1/kv/poison?stale", "").unwrap().status, 200);
    dc.kill(applied);
    // Only servers of one release compare their states.
    dc.specs.get_mut(applied).unwrap().binary = failpoints_binary();

    for node in SERVERS.into_iter().filter(|node| *node != chosen) {
        run(&scratch, &mut dc, node, &reset);
    }
    assert_recovered(&dc, &keys);
}

#[test]
fn server_that_applied_the_entry_follows_only_after_its_reset_and_later_writes_remain() {
    recover_after_one_server_has_applied("skip-applied", &failpoints_binary(), "");
}

#[test]
#[ignore = "release: upgrade"]
fn server_of_the_last_release_follows_only_after_its_reset() {
    let hcl = "raft_max_apply_version = 10\n";
    recover_after_one_server_has_applied("skip-release", &binary::last_release(), hcl);
}

#[test]
fn single_server_names_an_entry_after_two_aborts_and_the_skip_survives_interruptions() {
    let scratch = Scratch::new("skip-abort").unwrap();
    let mut dc = Datacenter::new(&scratch, &failpoints_binary(), "dc1", 0, "");
    let node = SERVERS[0];
    dc.define(node, Role::Bootstrap);
    plant(&mut dc, node, "abort");
    dc.launch(node);
    let mut keys = write(&dc, "first");
    for round in ["second", "third"] {
        dc.kill(node);
        dc.launch(node);
        keys.extend(write(&dc, round));
    }
    let _ = dc.agent(node).request("PUT", "/v1/kv/poison", &"x".repeat(5_000));
    for deaths in 1..=3 {
        assert_eq!(dc.take(node).process.wait(WAIT_TIMEOUT).unwrap().code(), None);
        // The kills above count for nothing, so only the start after two aborts names the entry.
        assert_eq!(log_of(&scratch, node).contains(BLAMED), deaths == 3, "{}", dc.log_tails());
        if deaths < 3 {
            dc.launch(node);
        }
    }
    let index = blamed_index(&log_of(&scratch, node)).unwrap();

    let completed = (0..20).position(|syncs| {
        recover(&dc, node, index, &format!("raft-file-sync={syncs}*off->panic")).status.success()
    });
    assert!(completed > Some(2), "{completed:?}");
    let repeated = recover(&dc, node, index, "");
    assert!(repeated.status.success(), "{repeated:?}");
    assert!(String::from_utf8_lossy(&repeated.stderr).contains("already skipped"), "{repeated:?}");
    dc.launch(node);
    wait_for_writes(&dc, &(&keys | &write(&dc, "recovered")));
    assert_eq!(log_of(&scratch, node).matches(BLAMED).count(), 1);
}
