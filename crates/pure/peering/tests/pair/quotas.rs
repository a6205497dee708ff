//! Staged imports, quotas and the rate limit, also across elections and restores. Side 0 exports.

use std::collections::BTreeSet;

use model::catalog::{Deregistration, Registration};
use model::import_quota::{ImportLimits, ImportQuotaConfig};
use model::{NodeService, PeeringState, Scope};
use peering::LinkStatus;
use serde_json::json;
use state::{APPLY_VERSION, Command, IMPORT_PATCHES_VERSION, Reply, ServiceQuery, imports};
use wire::peerstream::replication_message::Abilities;

use crate::side::{Side, parse_command};
use crate::simulation::Simulation;

const SERVICES: [&str; 2] = ["api", "db"];
const MAX_INSTANCES: u64 = 8;
const CONSUL: Abilities = Abilities {
    namespaces: false,
    proofs: false,
    inquiries: false,
    quotas: false,
    deltas: false,
    removals: false,
    tunnels: false,
};
pub(crate) const WITHOUT_QUOTAS: Abilities = Abilities { namespaces: true, proofs: true, ..CONSUL };

/// Returns peered clusters whose importer checks for partial updates after every log entry.
fn peered(seed: u64, version: u32, abilities: Option<Abilities>) -> Simulation {
    let mut sim = Simulation::at_version(seed, version);
    sim.abilities = abilities;
    sim.sides[1].after_apply = assert_no_partial_update;
    export(&mut sim, &SERVICES);
    sim.run_until_quiet(60_000).unwrap();
    sim
}

/// [`deploy`] gives all instances of a service the same port, so readers must never see two.
fn assert_no_partial_update(side: &Side) {
    for name in SERVICES {
        let ports: BTreeSet<u16> = imported_ports(side, name).into_iter().collect();
        assert!(ports.len() <= 1, "partial update of {name}: {ports:?}");
    }
}

fn imported_ports(side: &Side, name: &str) -> Vec<u16> {
    let instances = side.store.query(&ServiceQuery {
        scope: Scope::peer(&side.partition, &side.peer_name),
        namespace: "default".into(),
        name: name.into(),
        connect: false,
        tags: Vec::new(),
    });
    instances.iter().map(|instance| instance.service.port).collect()
}

fn export(sim: &mut Simulation, names: &[&str]) {
    let services =
        names.iter().map(|name| json!({"Name": name, "Consumers": [{"Peer": "to-west"}]}));
    let services: Vec<_> = services.collect();
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    let command = parse_command(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    sim.sides[0].local_write(command, sim.now);
}

/// Replaces all instances of a service before the exporter runs again, as a transaction would.
fn deploy(sim: &mut Simulation, name: &str, count: u64, port: u16, tag_bytes: usize) {
    for number in 0..MAX_INSTANCES {
        let scope = Scope::local("default");
        let node = format!("node-{number}");
        let command = if number < count {
            let mut service = NodeService::new(name.into(), name.into());
            service.port = port;
            service.tags = ["x".repeat(tag_bytes).into()].into();
            let node = json!({"Node": node, "Address": "10.0.0.1", "Datacenter": "east"});
            Command::Register(Registration {
                scope,
                node: serde_json::from_value(node).unwrap(),
                skip_node_update: false,
                service: Some(service),
                checks: Vec::new(),
            })
        } else {
            Command::Deregister(Deregistration {
                scope,
                node: node.into(),
                namespace: "default".into(),
                service_id: name.into(),
                check_id: "".into(),
            })
        };
        sim.sides[0].local_write(command, sim.now);
    }
}

fn set_limits(sim: &mut Simulation, default: ImportLimits) {
    let config = ImportQuotaConfig { default, ..ImportQuotaConfig::default() };
    sim.sides[1].apply(Command::ImportQuotaPut { config, cas: None }, sim.now);
}

fn limit_instances(sim: &mut Simulation, max_instances: Option<u64>) {
    set_limits(sim, ImportLimits { max_instances, ..ImportLimits::default() });
}

fn status(sim: &Simulation, side: usize) -> LinkStatus {
    let process = sim.sides[side].process.as_ref().unwrap();
    process.pumps.values().next().unwrap().link.status().clone()
}

fn run_for(sim: &mut Simulation, millis: u64) {
    sim.run_until(sim.now + millis);
}

fn assert_recovered(sim: &Simulation, context: &str) {
    assert_eq!((sim.check_invariants(), sim.failed_proofs()), (Ok(()), 0), "{context}");
    let importer = status(sim, 1);
    assert!(importer.over_quota.is_none() && importer.received_all, "{context}");
    assert!(!importer.supports_proofs || !importer.proof_withheld, "{context}");
    assert_eq!(status(sim, 0).quota_at_peer.and_then(|quota| quota.rejected), None, "{context}");
}

#[test]
fn rejected_instances_arrive_from_every_kind_of_exporter() {
    for abilities in [None, Some(WITHOUT_QUOTAS), Some(CONSUL)] {
        let mut sim = peered(1, APPLY_VERSION, abilities);
        let dials = sim.dialed_at.len();
        limit_instances(&mut sim, Some(5));
        deploy(&mut sim, "api", 3, 1, 1);
        run_for(&mut sim, 2_000);
        deploy(&mut sim, "db", 4, 1, 1);
        run_for(&mut sim, 2_000);
        let verified = status(&sim, 1).verified;
        deploy(&mut sim, "db", 4, 2, 1);
        run_for(&mut sim, 2_000);
        assert_eq!(imported_ports(&sim.sides[1], "db"), [2, 2]);

        // Without capacity, nothing is proven, resent or restarted.
        let payloads = sim.service_payloads;
        run_for(&mut sim, 600_000);
        assert_eq!((sim.service_payloads, sim.dialed_at.len()), (payloads, dials));
        let importer = status(&sim, 1);
        assert_eq!((importer.verified, importer.received_all), (verified, false));
        let rejected = importer.over_quota.unwrap();
        assert_eq!((rejected.service_count, rejected.missing.instances), (1, 2));
        let exporter = status(&sim, 0);
        let names_limit = exporter.last_nack.map(|nack| nack.message.contains("5 instances"));
        assert_eq!(names_limit, abilities.map(|_| true));
        let report = exporter
            .quota_at_peer
            .map(|quota| (quota.usage.instances, quota.limits.max_instances, quota.rejected));
        assert_eq!(report, abilities.is_none().then_some((5, Some(5), Some(rejected))));

        export(&mut sim, &["db"]);
        run_for(&mut sim, 10_000);
        assert_recovered(&sim, &format!("{abilities:?}"));
        assert_eq!(sim.dialed_at.len() - dials, usize::from(abilities.is_some()));
    }
}

#[test]
fn unexporting_a_rejected_service_clears_the_error() {
    for abilities in [None, Some(CONSUL)] {
        let mut sim = peered(1, APPLY_VERSION, abilities);
        limit_instances(&mut sim, Some(0));
        deploy(&mut sim, "db", 1, 1, 1);
        run_for(&mut sim, 2_000);
        assert!(status(&sim, 1).over_quota.is_some());
        export(&mut sim, &["api"]);
        run_for(&mut sim, 2_000);
        assert_recovered(&sim, &format!("{abilities:?}"));
    }
}

#[test]
fn freed_capacity_goes_to_the_smallest_shortfall() {
    let mut sim = peered(1, APPLY_VERSION, None);
    deploy(&mut sim, "api", 8, 1, 1);
    deploy(&mut sim, "db", 1, 1, 1);
    for limit in [0, 1] {
        limit_instances(&mut sim, Some(limit));
        run_for(&mut sim, 5_000);
    }
    assert_eq!(imported_ports(&sim.sides[1], "db"), [1]);
}

#[test]
fn small_gains_in_capacity_rarely_restart_a_stream() {
    let mut sim = peered(1, APPLY_VERSION, Some(WITHOUT_QUOTAS));
    let dials = sim.dialed_at.len();
    deploy(&mut sim, "db", 8, 1, 1);
    for limit in 0..8 {
        limit_instances(&mut sim, Some(limit));
        run_for(&mut sim, 60_000);
    }
    assert_eq!(sim.dialed_at.len(), dials + 1);
}

#[test]
fn rate_limit_delays_imports_without_ending_the_stream() {
    let mut sim = peered(1, APPLY_VERSION, None);
    let dials = sim.dialed_at.len();
    let max_bytes_per_second = Some(64 * 1024);
    set_limits(&mut sim, ImportLimits { max_bytes_per_second, ..ImportLimits::default() });
    // The parts of the update arrive almost at once.
    sim.net.latency = [1; 2];
    // This takes 8 s at the rate, of which the burst covers 4 s.
    deploy(&mut sim, "db", 8, 1, 64 * 1024);
    run_for(&mut sim, 3_500);
    assert!(imported_ports(&sim.sides[1], "db").is_empty());
    assert!(status(&sim, 1).throttled && status(&sim, 0).quota_at_peer.unwrap().throttled);
    assert_eq!(status(&sim, 0).unacknowledged, 1);
    assert_eq!(sim.reported_state(1), Some(PeeringState::Active));
    run_for(&mut sim, 2_500);
    assert_recovered(&sim, "after the delay");
    assert!(!status(&sim, 0).quota_at_peer.unwrap().throttled);
    assert_eq!(sim.dialed_at.len(), dials);
}

#[test]
fn small_service_stays_current_during_a_large_update_at_one_megabit() {
    let mut sim = peered(1, APPLY_VERSION, None);
    sim.bandwidth = Some(125);
    // This takes more than 8 s.
    deploy(&mut sim, "db", 8, 1, 128 * 1024);
    for port in 1..=2 {
        run_for(&mut sim, 500);
        deploy(&mut sim, "api", 1, port, 1);
        run_for(&mut sim, 3_000);
        assert_eq!(imported_ports(&sim.sides[1], "api"), [port]);
        assert!(imported_ports(&sim.sides[1], "db").is_empty());
    }
    sim.run_until_quiet(60_000).unwrap();
    assert_recovered(&sim, "after the transfer");
    assert_eq!(sim.ended_streams, []);
}

/// Shows that the invariant can fail: whole services are written in visible parts.
#[test]
#[should_panic(expected = "partial update of db")]
fn detects_partial_update_without_staging() {
    let mut sim = peered(1, IMPORT_PATCHES_VERSION - 1, None);
    for port in [1, 2] {
        deploy(&mut sim, "db", 2, port, 150 * 1024);
        run_for(&mut sim, 2_000);
    }
}

/// A cluster's state, with the local writes that produced it.
type Backup = (state::Store, Vec<Command>);

fn back_up(side: &Side) -> Backup {
    (state::Store::clone(&side.store), side.local_write.clone())
}

/// Restores a backup. The server ends its streams on a restore, as it does on an election.
fn restore(sim: &mut Simulation, side: usize, (store, local_writes): &Backup) {
    sim.crash(side, sim.now + 10, false);
    let side = &mut sim.sides[side];
    let part = json!({"restore": "r", "number": 0, "bytes": state::pack_for_log(store).unwrap()});
    side.apply(parse_command(json!({"RestorePart": part})), sim.now);
    let command = Command::Restore { restore: "r".into(), parts: 1, node_grace: 0 };
    assert!(matches!(side.apply(command, sim.now), Reply::Index(_)));
    side.local_write.clone_from(local_writes);
}

fn is_staging(sim: &Simulation) -> bool {
    let mut proposals = sim.sides[1].process.iter().flat_map(|process| &process.proposals);
    proposals.any(|proposal| {
        matches!(
            proposal.command,
            Command::StageImported { part: 1.., .. }
                | Command::PatchImported { staged_parts: 1.., .. }
        )
    })
}

#[test]
fn staging_and_quotas_converge_across_elections_and_restores() {
    let mut interrupted = 0;
    let mut over_quota = 0;
    for seed in 0..48 {
        let abilities = [None, None, Some(WITHOUT_QUOTAS), Some(CONSUL)][seed as usize % 4];
        let mut sim = peered(seed, APPLY_VERSION, abilities);
        let mut backups = sim.sides.each_ref().map(back_up);
        sim.import_failure_odds = Some(8);
        for port in 1..=10 {
            let name = sim.rng.pick(&SERVICES);
            let count = sim.rng.below(MAX_INSTANCES + 1);
            // Large instances need range comparisons and deltas of several parts.
            let (tag_bytes, timeout) = if seed % 4 == 1 { (12 * 1024, 400) } else { (1, 150) };
            deploy(&mut sim, name, count, port, tag_bytes);
            let deadline = sim.now + timeout;
            while !is_staging(&sim) && sim.now < deadline {
                run_for(&mut sim, 5);
            }
            let side = sim.rng.pick_side();
            let limit = sim.rng.below(2 * MAX_INSTANCES);
            let fault = sim.rng.below(6);
            interrupted += usize::from(fault < 2 && is_staging(&sim));
            match fault {
                0 => sim.crash(side, sim.now + 10, false),
                1 => restore(&mut sim, side, &backups[side]),
                2 => backups[side] = back_up(&sim.sides[side]),
                _ => limit_instances(&mut sim, Some(limit)),
            }
            let pause = sim.rng.below(20_000);
            run_for(&mut sim, pause);
        }
        sim.import_failure_odds = None;
        run_for(&mut sim, 400_000);
        let importer = &sim.sides[1];
        if status(&sim, 1).over_quota.is_some() {
            over_quota += 1;
            let scope = Scope::peer(&importer.partition, &importer.peer_name);
            assert_eq!(imports::available(&importer.store, &scope).instances, 0, "seed {seed}");
            limit_instances(&mut sim, None);
            run_for(&mut sim, 45_000);
        }
        assert_recovered(&sim, &format!("seed {seed}"));
    }
    assert!(interrupted >= 10 && over_quota >= 5, "{interrupted} interrupted, {over_quota} over");
}
