//! Measures the time from process start to the first acknowledged write, with an empty data
//! directory.

use super::{Measurements, to_millis};
use crate::harness::{Harness, Target};

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let (server, elapsed) = harness.start_timed(target).await?;
    if !server.is_baseline() {
        let response = server.request_json("GET", "/v1/kv/first?raw", "").await?;
        if response.length != "first".len() {
            return Err(server.error_with_log("did not return the value of the first write"));
        }
    }
    Ok(vec![("first_write", to_millis(elapsed))])
}
