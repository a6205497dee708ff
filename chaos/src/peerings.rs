//! Peerings that come and go, each under a new name.
//!
//! The established ones connect the site with `west`. A second peering between permanent peers
//! would leave a former peer that has a trusted CA, which `consul doctor` rightly reports.

use std::time::{Duration, Instant};

use product_tests::random::Random;
use serde_json::json;

use crate::churn::unique_name;
use crate::load::{Stop, Tally, Worker};
use crate::mesh;
use crate::node::Cluster;
use crate::testbed::{Testbed, rows, text};

const SIDES: [Cluster; 2] = [Cluster::West, Cluster::Site];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_LIFETIME_MS: u64 = 4_000;

/// Returns the workers for the clusters that exist so far.
pub(crate) fn workers<'a>(testbed: &'a Testbed, tally: &'a Tally, seed: u64) -> Vec<Worker<'a>> {
    let pause = testbed.settings.pause(3_000);
    let name = "unused peering tokens".to_owned();
    let mut workers = vec![tally.worker(name, pause, move |_| abandon_token(testbed))];
    if testbed.has_site() {
        let mut random = Random::seeded(seed);
        let name = "temporary peerings".to_owned();
        workers.push(tally.worker(name, pause, move |stop| peer(testbed, &mut random, stop)));
    }
    workers
}

fn abandon_token(testbed: &Testbed) -> Result<(), String> {
    let name = unique_name();
    let body = json!({"PeerName": name}).to_string();
    testbed.send(Cluster::East.client(), "POST", "/v1/peering/token", &body)?;
    delete(testbed, Cluster::East, &name)
}

/// Creates a peering, and deletes it at a random time, starting on a random side.
fn peer(testbed: &Testbed, random: &mut Random, stop: &Stop) -> Result<(), String> {
    let name = unique_name();
    let mut outcome = connect(testbed, &name, random, stop);
    let mut sides = SIDES;
    sides.rotate_left(random.below(2) as usize);
    for cluster in sides {
        let deleted = delete(testbed, cluster, &name);
        outcome = outcome.and(deleted);
    }
    let unexported = mesh::export(testbed, Cluster::Site, None);
    outcome.and(unexported)
}

fn connect(testbed: &Testbed, name: &str, random: &mut Random, stop: &Stop) -> Result<(), String> {
    let [acceptor, dialer] = SIDES;
    mesh::peer(testbed, (acceptor, name), (dialer, name))?;
    mesh::export(testbed, dialer, Some(name))?;
    // One in four is deleted while it connects.
    if random.below(4) == 0 {
        return Ok(());
    }
    let start = Instant::now();
    while let Err(error) = mesh::check_active(testbed, acceptor.client(), name) {
        if stop.is_set() || start.elapsed() >= CONNECT_TIMEOUT {
            return Err(error);
        }
        stop.pause(Duration::from_millis(500));
    }
    stop.pause(Duration::from_millis(random.below(MAX_LIFETIME_MS)));
    Ok(())
}

fn delete(testbed: &Testbed, cluster: Cluster, name: &str) -> Result<(), String> {
    let reply = testbed.request(cluster.client(), "DELETE", &format!("/v1/peering/{name}"), "")?;
    match reply.status {
        200 | 404 => Ok(()),
        status => Err(format!("deleting {name} in {cluster}: {status} {}", reply.body.trim())),
    }
}

/// Deletes the peerings that a fault has left behind. Fails until only the permanent ones remain.
pub(crate) fn clean_up(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    mesh::export(testbed, cluster, None)?;
    let permanent: Vec<_> = cluster.peers(true).iter().map(Cluster::to_string).collect();
    let peerings = testbed.get(cluster.client(), "/v1/peerings")?;
    let mut names: Vec<&str> = rows(&peerings).iter().map(|row| text(&row["Name"])).collect();
    names.retain(|name| !permanent.iter().any(|peer| peer == name));
    names.iter().try_for_each(|name| delete(testbed, cluster, name))?;
    names.is_empty().then_some(()).ok_or_else(|| format!("{cluster} still has the peers {names:?}"))
}
