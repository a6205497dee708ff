//! Sends the same requests through Consul's client agents on Consul's servers and on Proconsul's,
//! and compares the responses. The known differences are in
//! `tests/data/golden/consul-clients/differences.md`.

mod comparison;
mod permissions;
mod script;

use std::collections::BTreeSet;
use std::time::Duration;

use product_tests::poll::{self, WAIT_TIMEOUT};

use crate::names::NameSet;
use crate::servers::MANAGEMENT_TOKEN;
use crate::step::Cluster;
use crate::{barrier, data};
use comparison::{Comparison, Side};

#[test]
#[ignore = "release: consul"]
fn walkthrough_matches_consul_servers() {
    let mut comparison = Comparison::start("Walkthrough", None);
    for step in data::load_steps(NameSet::A).unwrap() {
        for barrier in barrier::barriers_before(&step.id) {
            for side in &comparison.sides {
                // Consul sometimes keeps a terminated peering's certificates. A side that misses a
                // barrier for another reason shows in the comparison.
                drop(barrier.wait_at_most(Duration::from_secs(15), &side.pair, NameSet::A));
            }
        }
        comparison.run_step(&step);
    }
    comparison.finish();
}

#[test]
#[ignore = "release: consul"]
fn permissions_match_consul_servers() {
    let mut comparison = Comparison::start("Permissions", Some("deny"));
    permissions::run(&mut comparison);
    comparison.finish();
}

#[test]
#[ignore = "release: consul"]
fn generated_requests_match_consul_servers() {
    let mut comparison = Comparison::start("Generated requests", None);
    for line in script::generate("requests.txt") {
        comparison.run_line("generated", &line, &[("anonymous", "")], None);
    }
    comparison.finish();
}

#[test]
#[ignore = "release: consul"]
fn idle_agent_repeats_no_registration() {
    let side = Side::on_proconsul(Some("allow"));
    for line in script::generate("registrations.txt") {
        side.prepare(&line);
    }
    side.wait_for("/v1/health/state/any", "caf\\ufffd");
    // Central config and first check results still cause registrations during the early syncs.
    let mut repeated = BTreeSet::new();
    for round in 0..4 {
        repeated = full_sync(&side, round);
        if repeated.is_empty() {
            return;
        }
    }
    panic!("registered again by every sync: {repeated:#?}");
}

/// Makes the agent compare its rows with the catalog, and returns those that it then sent.
fn full_sync(side: &Side, round: usize) -> BTreeSet<String> {
    let start = side.pair.log(Cluster::Alpha).len();
    // Only a full sync removes this service, and a new default token starts one.
    side.prepare(
        r#"PUT /v1/catalog/register {"Node": "alpha-node", "SkipNodeUpdate": true, "Service": {"Service": "marker"}}"#,
    );
    let token = if round.is_multiple_of(2) { MANAGEMENT_TOKEN } else { "" };
    side.prepare(&format!(r#"PUT /v1/agent/token/default {{"Token": "{token}"}}"#));
    let log = || side.pair.log(Cluster::Alpha).split_off(start);
    let has_synced = || log().contains("service=marker").then_some(()).ok_or("no full sync");
    poll::until(WAIT_TIMEOUT, has_synced).unwrap();
    // The sync holds the lock that this read needs.
    side.prepare("GET /v1/agent/services");
    let log = log();
    log.lines().filter_map(|line| Some(line.split_once("agent: Sync")?.1.to_owned())).collect()
}
