//! Allow-lists and suspensions that change while services are replicated. Side 1 imports.

use model::import_quota::{ImportLimits, ImportQuotaConfig};
use model::peering::PeeringTerms;
use peering::LinkStatus;
use serde_json::json;
use state::{APPLY_VERSION, Command, Reply};

use crate::quotas::WITHOUT_QUOTAS;
use crate::scenario::DEFAULT_STEPS;
use crate::side::parse_command;
use crate::simulation::Simulation;

const NAMES: [&str; 6] = ["web", "api", "DB", "team/web", "team/API", "team/db"];

fn set_terms(sim: &mut Simulation, side: usize, imports: Option<&[&str]>, suspended: bool) {
    let (name, partition) = sim.peer_name_and_partition(side);
    let imports = imports.map(|names| names.iter().map(|name| (*name).into()).collect());
    let terms = PeeringTerms { imports, suspended, ..PeeringTerms::new(partition, name.into()) };
    let reply = sim.sides[side].apply(Command::PeeringTermsPut { terms, cas: None }, sim.now);
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    sim.last_activity = sim.now;
}

fn status(sim: &Simulation, side: usize) -> LinkStatus {
    let process = sim.sides[side].process.as_ref().unwrap();
    process.pumps.values().next().unwrap().link.status().clone()
}

fn stored(sim: &Simulation, side: usize) -> Vec<String> {
    let side = &sim.sides[side];
    let names = side.store.imported_names(&side.partition, &side.peer_name);
    names.iter().map(ToString::to_string).collect()
}

/// Waits until the stream is idle, and asserts that both sides have a proof of correct imports.
fn settle(sim: &mut Simulation, context: &str) {
    sim.run_until_quiet(1_200_000).unwrap_or_else(|error| panic!("{context}: {error}"));
    // A stream counts as idle while a stalled network holds only heartbeats, and so the proofs.
    let stalled_until = sim.net.stalled_until[0].max(sim.net.stalled_until[1]);
    sim.run_until(stalled_until);
    assert_eq!((sim.check_invariants(), sim.failed_proofs()), (Ok(()), 0), "{context}");
    for side in [0, 1] {
        let status = status(sim, side);
        let is_proven = status.verified.is_some() && !status.proof_withheld;
        assert!(is_proven && status.received_all && !status.pruning, "{context}: {status:?}");
    }
}

/// Registers a service that is large enough for comparisons and for deltas of several parts.
fn deploy(sim: &mut Simulation, name: &str, port: u16) {
    for node in ["a", "b", "c"] {
        let command = json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": node, "Address": "10.0.0.1", "Datacenter": "east"},
            "service": {"ID": name, "Service": name, "Port": port, "Tags": ["x".repeat(20_000)]},
        }});
        sim.sides[0].local_write(parse_command(command), sim.now);
    }
    sim.last_activity = sim.now;
}

fn exporting_api_and_db() -> Simulation {
    let mut sim = Simulation::at_version(1, APPLY_VERSION);
    deploy(&mut sim, "api", 1);
    deploy(&mut sim, "db", 1);
    let services = json!([{"Name": "*", "Consumers": [{"Peer": "to-west"}]}]);
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    let command = parse_command(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    sim.sides[0].local_write(command, sim.now);
    sim
}

#[test]
fn narrowing_keeps_the_stream_and_only_a_missing_service_restarts_it() {
    for abilities in [None, Some(WITHOUT_QUOTAS)] {
        let mut sim = exporting_api_and_db();
        sim.abilities = abilities;
        settle(&mut sim, "without terms");
        let dials = sim.dialed_at.len();
        let steps = [
            (Some(&["API"][..]), false, &["api"][..], 0),
            (Some(&["api", "absent"][..]), false, &["api"][..], 0),
            (Some(&["api", "db"][..]), false, &["api", "db"][..], 1),
            (None, true, &[][..], 1),
            (None, false, &["api", "db"][..], 2),
        ];
        for (port, (imports, suspended, expected, restarts)) in (2..).zip(steps) {
            let context = format!("{abilities:?} {imports:?} {suspended}");
            // The terms change while updates of both services are under way.
            deploy(&mut sim, "api", port);
            deploy(&mut sim, "db", port);
            sim.run_until(sim.now + sim.net.latency[1] + 10);
            set_terms(&mut sim, 1, imports, suspended);
            settle(&mut sim, &context);
            deploy(&mut sim, "db", port + 100);
            settle(&mut sim, &context);
            assert_eq!(stored(&sim, 1), expected, "{context}");
            assert_eq!(sim.dialed_at.len() - dials, restarts, "{context}");
        }
    }
}

#[test]
fn excluding_a_service_that_exceeds_the_quota_restores_the_proofs() {
    let mut sim = exporting_api_and_db();
    let default = ImportLimits { max_instances: Some(3), ..ImportLimits::default() };
    let config = ImportQuotaConfig { default, ..ImportQuotaConfig::default() };
    sim.sides[1].apply(Command::ImportQuotaPut { config, cas: None }, sim.now);
    sim.run_until(sim.now + 20_000);
    assert!(status(&sim, 1).over_quota.is_some());
    let complete = stored(&sim, 1).remove(0);
    set_terms(&mut sim, 1, Some(&[&complete]), false);
    settle(&mut sim, "after the narrowing");
    assert_eq!(status(&sim, 1).over_quota, None);
}

fn change_terms_at_random(seeds: std::ops::Range<u64>) {
    let mut partial_imports = 0;
    for seed in seeds {
        let mut sim = Simulation::at_version(seed, APPLY_VERSION);
        sim.abilities = (seed % 4 == 3).then_some(WITHOUT_QUOTAS);
        for step in 1..=2 * DEFAULT_STEPS {
            // Half of the runs have no faults, so that a reconnect cannot mask a lost service.
            sim.run_random_step(seed % 2 == 0);
            if sim.rng.one_in(3) {
                let names: Vec<&str> = NAMES.into_iter().filter(|_| sim.rng.one_in(2)).collect();
                let imports = (!sim.rng.one_in(6)).then_some(names.as_slice());
                let suspended = sim.rng.one_in(8);
                let side = sim.rng.pick_side();
                set_terms(&mut sim, side, imports, suspended);
            }
            let longest = sim.rng.pick(&[1, 60, 60, 3_000]);
            let until = sim.now + sim.rng.below(longest);
            sim.run_until(until);
            if step % 16 == 0 {
                sim.heal_network();
                sim.import_failure_odds = None;
                settle(&mut sim, &format!("seed {seed}, step {step}"));
                let listed = status(&sim, 1).imported.display_names().len();
                partial_imports += usize::from((1..listed).contains(&stored(&sim, 1).len()));
            }
        }
    }
    assert!(partial_imports >= 10, "only {partial_imports} checks had a partial import");
}

#[test]
fn random_allow_lists_converge_with_proofs_intact() {
    change_terms_at_random(0..40);
}

#[test]
#[ignore = "release: seeds"]
fn more_random_allow_lists_converge_with_proofs_intact() {
    change_terms_at_random(40..600);
}
