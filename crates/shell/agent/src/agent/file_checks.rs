//! Schedules the checks for [lost files](crate::storage::lost_files).

use std::time::Duration;

use durable_file::mirror::Coverage;

use super::Agent;

const INTERVAL: Duration = Duration::from_secs(2);

/// Checks a sample of the files at each interval, until the agent stops.
pub(super) fn spawn(agent: &Agent) {
    if agent.startup_config().state_dir().is_none() {
        return;
    }
    let checked = agent.clone();
    agent.spawn(async move {
        let stopping = checked.stopping();
        while stopping.run_until_cancelled(raft::rt::next_tick(INTERVAL)).await.is_some() {
            run(&checked, Coverage::Sample).await;
        }
    });
}

pub(super) async fn run(agent: &Agent, coverage: Coverage) {
    if agent.startup_config().state_dir().is_none() {
        return;
    }
    let agent = agent.clone();
    let checked = tokio::task::spawn_blocking(move || {
        if let Some(files) = &mut *agent.shared.data_dir.lock() {
            files.check(&agent.config(), coverage);
        }
    });
    if let Err(error) = checked.await {
        tracing::warn!(%error, "failed to check the files of the data directory");
    }
}
