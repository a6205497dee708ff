//! A quick subset of the simulation, and tests of its checks.
//!
//! A test build does not seed `select!`, so a seed has the same faults in every run but not exactly
//! the same interleaving.

mod regressions;

use std::time::Duration;

use server::Consistency::{self, Consistent, Default as DefaultMode, Stale};

use crate::{
    Check, PLANTED_BUGS, Scenario, Settings,
    checks::verify_register,
    history::{Moment, Outcome, Read, Write},
    plan::AgentId,
    register::{Register, Version},
};

const KEY: Register = Register::Shared(0);

fn assert_passes(seed: u64) {
    let report = crate::run(seed, &Settings::default());
    assert_eq!(report.violation, None, "replay with cargo xtask sim --seed={seed}");
    for name in ["writes acknowledged", "reads", "blocking queries", "session renewals"] {
        assert!(report.counts.0.get(name) > Some(&10), "too few {name}: {:?}", report.counts);
    }
}

#[test]
fn three_servers_survive_faults() {
    assert_passes(1);
}

#[test]
#[ignore = "release: seeds"]
fn five_servers_survive_faults() {
    assert_passes(4);
}

#[test]
fn peered_clusters_survive_faults() {
    assert_passes(5);
}

fn assert_scenario_passes(scenario: Scenario, seeds: impl IntoIterator<Item = u64>) {
    for seed in seeds {
        let report = crate::run(seed, &Settings { scenario, ..Settings::default() });
        assert_eq!(report.violation, None, "replay with {} --seed={seed}", scenario.command());
    }
}

#[test]
fn cluster_survives_operator_actions() {
    assert_scenario_passes(Scenario::Operator, [1]);
}

#[test]
#[ignore = "release: seeds"]
fn cluster_survives_operator_actions_of_more_seeds() {
    assert_scenario_passes(Scenario::Operator, 2..=3);
}

#[test]
fn cluster_survives_faults_of_storage() {
    // A bad bit in the leader's log, a copy of a differing leader, and the first server's image.
    assert_scenario_passes(Scenario::Storage, [35, 29, 55]);
}

#[test]
#[ignore = "release: seeds"]
fn cluster_survives_each_single_fault_of_storage() {
    assert_scenario_passes(Scenario::Storage, 56..=62);
}

#[test]
fn patched_results_equal_full_reads() {
    // This seed has a staged import.
    assert_scenario_passes(Scenario::Deltas, [21]);
}

#[test]
#[ignore = "release: seeds"]
fn patched_results_equal_full_reads_in_every_topology() {
    assert_scenario_passes(Scenario::Deltas, 14..=20);
}

#[test]
#[ignore = "release: harness"]
fn planted_bugs_are_caught() {
    // The search starts at seeds whose faults are known to expose each bug.
    for ((bug, check), first_seed) in
        PLANTED_BUGS.into_iter().zip([3, 1, 1, 1, 2, 2, 1, 1, 6, 35, 29])
    {
        crate::catch(bug, check, first_seed).unwrap();
    }
}

const fn at(order: i64) -> Moment {
    Moment { order, time: Duration::ZERO }
}

const fn write(value: u64, call: i64, outcome: Outcome) -> Write {
    Write { register: KEY, value, expected: None, call: at(call), outcome }
}

/// Returns a read at an agent of its own, of a value that was written at index `value`.
const fn read(consistency: Consistency, value: u64, call: i64) -> Read {
    let agent = AgentId { cluster: 1, number: call as u8, is_server: true };
    Read {
        register: KEY,
        process: (agent, Duration::ZERO),
        consistency,
        version: Version { value, modify_index: value },
        call: at(call),
        end: at(call + 1),
    }
}

fn failed_check(writes: &[Write], reads: &[Read]) -> Option<Check> {
    verify_register(KEY, writes, reads).err().map(|violation| violation.check)
}

#[test]
fn only_a_stale_read_may_miss_an_acknowledged_write() {
    let writes = [write(1, 1, Outcome::Applied(at(2))), write(2, 3, Outcome::Applied(at(4)))];
    let checks =
        [Consistent, DefaultMode, Stale].map(|it| failed_check(&writes, &[read(it, 1, 5)]));
    assert_eq!(checks, [Some(Check::Linearizability), Some(Check::Freshness), None]);
}

#[test]
fn unanswered_write_may_take_effect_late_but_not_be_undone() {
    let writes = [write(1, 1, Outcome::Unknown)];
    let reads = [read(Consistent, 0, 2), read(Consistent, 1, 4), read(Consistent, 0, 6)];
    assert_eq!(failed_check(&writes, &reads[..2]), None);
    assert_eq!(failed_check(&writes, &reads), Some(Check::Linearizability));
}

#[test]
fn two_winners_of_a_check_and_set_are_not_linearizable() {
    let cas = |value, outcome| Write { expected: Some(0), ..write(value, 1, outcome) };
    let winner = cas(1, Outcome::Applied(at(5)));
    assert_eq!(failed_check(&[winner, cas(2, Outcome::Mismatch(at(6)))], &[]), None);
    let both = [winner, cas(2, Outcome::Applied(at(6)))];
    assert_eq!(failed_check(&both, &[]), Some(Check::Linearizability));
}

#[test]
fn failed_write_must_stay_invisible() {
    let writes = [write(1, 1, Outcome::Failed)];
    assert_eq!(failed_check(&writes, &[read(Stale, 1, 2)]), Some(Check::AtMostOnce));
}

#[test]
fn reads_at_one_agent_must_not_go_backwards() {
    let (writes, first) = ([write(1, 1, Outcome::Unknown)], read(Stale, 1, 2));
    let second = Read { process: first.process, ..read(Stale, 0, 4) };
    assert_eq!(failed_check(&writes, &[first, second]), Some(Check::Freshness));
}
