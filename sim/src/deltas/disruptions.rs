//! The events that break a chain of deltas.

use std::time::Duration;

use model::{Caller, Scope};
use raft::rt;
use server::{RestoreOptions, TransferLeadership};

use super::{
    changes::{self, BULK, BULK_INSTANCE_BYTES, SERVICES},
    pair::{CLIENT, Pair, slot},
};
use crate::{
    history::{Check, Violation},
    peering::{PEER, export},
    plan::{below, millis, one_in, pick},
    register::{CALLER, service_query},
};

const RULES: [&str; 4] = [
    r#"node "vm-0" { policy = "deny" }"#,
    r#"node_prefix "vm-" { policy = "deny" }"#,
    r#"service "web" { policy = "deny" }"#,
    r#"service_prefix "" { policy = "deny" }"#,
];
/// Number of changes that a paused consumer misses. They often exceed the change feed's history.
const MISSED_CHANGES: usize = 16;

pub(super) fn perform_any(pair: &mut Pair) -> Result<(), Violation> {
    let cluster = pick(&[1, 2]);
    match below(9) {
        0 | 1 => elect(pair, cluster),
        2 | 3 => restore(pair, cluster),
        4 | 5 => {
            note(pair, "disconnect", cluster);
            let is_client = cluster == CLIENT.cluster && one_in(3);
            let agent = if is_client { CLIENT } else { pair.leader(cluster)? };
            pair.world.network.reset(agent.ip());
            pair.redial()
        }
        6 | 7 => {
            note(pair, "ACL change", CLIENT.cluster);
            pair.set_rules(pick(&RULES))
        }
        _ => pause_consumer(pair),
    }
}

fn note(pair: &Pair, name: &str, cluster: u8) {
    let side = if cluster == pair.exporter { "exporter" } else { "importer" };
    tracing::warn!("disruption: {name} at the {side}, cluster {cluster}");
    pair.world.history.note(&format!("disruptions: {name} at the {side}"), ());
}

fn elect(pair: &mut Pair, cluster: u8) -> Result<(), Violation> {
    if pair.world.servers(cluster).count() > 1 && !one_in(3) {
        note(pair, "leadership transfer", cluster);
        pair.at_leader(cluster, |cluster| async move {
            cluster.operate(CALLER, TransferLeadership { to: None }).await
        })?;
    } else {
        note(pair, "leader killed", cluster);
        let leader = pair.leader(cluster)?;
        pair.restart(leader)?;
    }
    pair.at_leader(cluster, |cluster| async move { cluster.wait_ready().await })?;
    pair.redial()
}

fn restore(pair: &mut Pair, cluster: u8) -> Result<(), Violation> {
    note(pair, "restore", cluster);
    // A server streams its archives from a thread, which the simulation does not have.
    let mut archive = Vec::new();
    pair.backups[below(pair.backups.len())][slot(cluster)]
        .prepare_archive(1, rt::unix_millis())
        .and_then(|prepared| prepared.write_to(&mut archive))
        .map_err(|error| Violation::new(Check::Robustness, error.to_string()))?;
    pair.verify()?;
    pair.imports.may_go_back = cluster == pair.importer;
    pair.at_leader(cluster, |cluster| async move {
        let upload = cluster.begin_restore(&Caller::Server).await?.append(&archive).await?;
        cluster.finish_restore(&Caller::Server, upload, RestoreOptions::default()).await
    })?;
    pair.verify()?;
    pair.imports.may_go_back = false;
    pair.redial()
}

fn pause_consumer(pair: &mut Pair) -> Result<(), Violation> {
    // Pausing the leader of several servers would be an election.
    let pauses_importer = pair.world.servers(pair.importer).count() == 1 && one_in(2);
    let agent = if pauses_importer { pair.leader(pair.importer)? } else { CLIENT };
    note(pair, "paused consumer", agent.cluster);
    pair.world.agent_mut(agent).is_paused = true;
    pair.change(MISSED_CHANGES)?;
    pair.world.agent_mut(agent).is_paused = false;
    Ok(())
}

/// Exports a service that takes several log entries, and replaces either leader after the first.
pub(super) fn elect_during_staged_import(pair: &mut Pair) -> Result<(), Violation> {
    pair.commit(changes::bulk())?;
    // With each commit longer than a step, there is a step between two entries.
    set_commit_delay(pair, Duration::from_millis(30));
    pair.commit(vec![export(&[SERVICES[0], SERVICES[1], BULK])])?;
    pair.wait_until(Check::Delta, |pair| {
        // No query shows staged rows, but a snapshot holds them.
        let snapshot = pair.store(pair.importer).write_snapshot();
        let has_staged = snapshot.is_ok_and(|bytes| bytes.len() > 2 * BULK_INSTANCE_BYTES);
        has_staged.then_some(()).ok_or_else(|| "the importer has staged nothing".to_owned())
    })?;
    let cluster = pick(&[1, 2]);
    let query = service_query(Scope::peer("default", PEER), BULK);
    if pair.store(pair.importer).query(&query).is_empty() {
        note(pair, "election during a staged import", cluster);
    }
    elect(pair, cluster)?;
    set_commit_delay(pair, millis(0..8));
    pair.settle()
}

fn set_commit_delay(pair: &Pair, delay: Duration) {
    for id in pair.world.servers(pair.importer) {
        pair.world.agents[&id].machine.disk.set_commit_delay(delay);
    }
}
