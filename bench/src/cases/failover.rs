//! Measures the time from killing the leader to the next acknowledged write through a client agent.
//! The write is sent once the leader is dead, and is repeated only if it fails, so the time
//! includes the agent's own retry pauses.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use product_tests::poll::WAIT_TIMEOUT;

use super::{Measurements, to_millis};
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};

const RETRY_INTERVAL: Duration = Duration::from_millis(2);
const PATHS: [&str; 2] = ["/v1/kv/before", "/v1/kv/after"];
const VALUE: &str = "acknowledged";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Cluster { mut leader, followers: _followers, client } =
        Cluster::start(harness, target).await?;
    let [before, after] = PATHS;
    client.request_json("PUT", before, VALUE).await?;
    let start = Instant::now();
    leader.process.kill().map_err(|e| format!("cannot kill the leader: {e}"))?;
    while let Err(error) = client.request_json("PUT", after, VALUE).await {
        if start.elapsed() > WAIT_TIMEOUT {
            return Err(client.error_with_log(&format!("did not acknowledge a write: {error}")));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    let elapsed = start.elapsed();
    for path in PATHS {
        let reply = client.request_json("GET", path, "").await?;
        if reply.json[0]["Value"] != STANDARD.encode(VALUE) {
            return Err(format!("{path} does not hold the acknowledged value"));
        }
    }
    Ok(vec![("next_write", to_millis(elapsed))])
}
