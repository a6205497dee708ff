//! Captures the agent's profiles under Consul's file names: `profile.prof` and `trace.out` once,
//! and `heap.prof` and `goroutine.prof` in a new subdirectory for each interval.

use std::{
    io::{self, Write},
    time::Duration,
};

use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::{OutputDir, now_rfc3339};
use crate::client::Client;

/// Maximum profile duration that the agent accepts.
const MAX_PROFILE_DURATION: Duration = Duration::from_secs(3600);

/// Returns the reason why profiling is unavailable, or `None` if it is available. With ACLs
/// enabled, profiling does not require `enable_debug`.
pub(super) async fn unavailable_reason(client: &Client) -> Option<String> {
    match client.get("/debug/pprof/cmdline").send_optional().await {
        Ok(Some(_)) => None,
        Ok(None) => {
            let text = "Set enable_debug to true on target agent to enable profiling.";
            Some(text.to_owned())
        }
        Err(error) => Some(format!("Profiling requires a token with operator = \"read\": {error}")),
    }
}

/// Captures profiles for the duration `span`. If `span` is zero, captures only the heap and
/// goroutine profiles. A failed capture does not stop the others.
pub(super) async fn capture(
    client: &Client,
    dir: &OutputDir,
    period: Duration,
    span: Duration,
) -> Result<(), String> {
    let timed_profile = async |name: &str, file: &str, span: Duration| {
        if span.is_zero() {
            return Ok(());
        }
        let seconds = span.min(MAX_PROFILE_DURATION).as_secs().max(1);
        save_profile(client, name, Some(seconds), dir, file).await
    };
    let (profile, trace, periodic) = tokio::join!(
        timed_profile("profile", "profile.prof", span),
        timed_profile("trace", "trace.out", period.min(span)),
        capture_periodically(client, dir, period, Instant::now() + span),
    );
    join_errors([profile, trace, periodic])
}

/// Joins all errors into one line.
fn join_errors<const N: usize>(results: [Result<(), String>; N]) -> Result<(), String> {
    let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

async fn capture_periodically(
    client: &Client,
    dir: &OutputDir,
    period: Duration,
    end: Instant,
) -> Result<(), String> {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.tick().await;
    loop {
        match dir.create_subdir(&now_rfc3339().replace(':', "-")) {
            Ok(sample_dir) => {
                let heap = save_profile(client, "heap", None, &sample_dir, "heap.prof").await;
                let threads =
                    save_profile(client, "goroutine", None, &sample_dir, "goroutine.prof").await;
                join_errors([heap, threads])?;
            }
            // Sample directories are named with one-second precision. Skip this sample if one was
            // already taken in the same second.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error.to_string()),
        }
        if timeout_at(end, ticks.tick()).await.is_err() || Instant::now() >= end {
            return Ok(());
        }
    }
}

async fn save_profile(
    client: &Client,
    name: &str,
    seconds: Option<u64>,
    dir: &OutputDir,
    file: &str,
) -> Result<(), String> {
    let mut request = client.get(&format!("/debug/pprof/{name}"));
    if let Some(seconds) = seconds {
        request = request.query("seconds", seconds.to_string());
    }
    let collect_error = |error: String| format!("failed to collect {name} profile: {error}");
    let profile = request.send_ok().await.map_err(|error| collect_error(error.to_string()))?;
    let written = dir.create_file(file).and_then(|mut file| file.write_all(&profile.body));
    written.map_err(|error| collect_error(error.to_string()))
}
