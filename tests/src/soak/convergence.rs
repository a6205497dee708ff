//! Checks that each cluster has imported exactly what the other exports.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::side::Side;
use crate::agent::Agent;
use crate::mirror;
use crate::poll::{self, WAIT_TIMEOUT};

/// Waits until each cluster has imported the other's exports and both report the peering as synced,
/// and returns the elapsed time. On timeout, the error contains the first difference.
pub(super) fn wait_for_convergence(clusters: [(&Agent, &Side); 2]) -> Result<Duration, String> {
    let started = Instant::now();
    let [left, right] = clusters;
    for (exporter, importer) in [(left, right), (right, left)] {
        let left = WAIT_TIMEOUT.saturating_sub(started.elapsed());
        poll::until(left, || check_imports(exporter, importer))?;
    }
    for (agent, side) in clusters {
        wait_for_synced(agent, side)?;
    }
    Ok(started.elapsed())
}

fn check_imports(exporter: (&Agent, &Side), importer: (&Agent, &Side)) -> Result<(), String> {
    let exported = exported_names(exporter.1)?;
    let imported = mirror::imported_names(importer.0, importer.1.peer)?;
    for name in exported.union(&imported) {
        if !exported.contains(name) {
            return Err(format!("{} imported {name}, which is not exported", importer.1.node));
        }
        mirror::check_service(exporter.0, importer.0, importer.1.peer, name)?;
    }
    Ok(())
}

/// Returns the names of the services exported to the permanent peer, including those without
/// instances.
fn exported_names(side: &Side) -> Result<BTreeSet<String>, String> {
    let rows = side.request_json("GET", "/v1/exported-services", "")?;
    let rows = rows.as_array().map(Vec::as_slice).unwrap_or_default();
    let exported_to_peer = rows.iter().filter(|row| {
        let peers = row["Consumers"]["Peers"].as_array().map(Vec::as_slice).unwrap_or_default();
        peers.iter().any(|peer| peer == side.peer)
    });
    Ok(exported_to_peer.filter_map(|row| Some(row["Service"].as_str()?.to_owned())).collect())
}

/// Runs `consul peering read -wait=synced`.
fn wait_for_synced(agent: &Agent, side: &Side) -> Result<(), String> {
    let timeout = format!("-timeout={}s", WAIT_TIMEOUT.as_secs());
    let output = agent.cli(&["peering", "read", "-name", side.peer, "-wait=synced", &timeout])?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("peering read -wait=synced on {}: {}: {}", side.node, output.status, stderr.trim()))
}
