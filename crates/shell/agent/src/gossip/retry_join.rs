//! The schedule of `retry_join`.
//!
//! Consul stops after the first success, which strands its agents when all servers are replaced.
//! This agent resumes whenever it knows no other living server.

use std::time::Duration;

use config::JoinConfig;
use failures::Failure;
use model::member::{MemberStatus, Members};
use syntax::duration::GoDuration;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Minimum time between attempts, whatever `retry_interval` says.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time between attempts, which keeps deadlines from overflowing.
const MAX_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Calls `attempt`, which returns the number of agents that it reached. Returns only if
/// `retry_max` is exhausted before the first success.
pub(super) async fn run<F: Future<Output = Result<usize, String>>>(
    config: &JoinConfig,
    own_name: &str,
    mut members: watch::Receiver<Members>,
    attempt: impl Fn() -> F,
) {
    let knows_server = |members: &Members| {
        let others = members.values().filter(|member| *member.name != *own_name);
        others.filter(|it| it.status == MemberStatus::Alive).any(|it| it.server_address().is_some())
    };
    let interval = config.retry_interval.clamp(MIN_INTERVAL, MAX_INTERVAL);
    let retry_interval = GoDuration::from_std(interval);
    let mut has_joined = false;
    let mut retries = 0;
    tracing::info!(cluster = "LAN", "Joining cluster...");
    loop {
        let outcome = attempt().await;
        let is_connected = knows_server(&members.borrow());
        if outcome.is_ok() {
            Failure::Join.clear_all();
        }
        match outcome {
            Ok(num_agents) if is_connected || !has_joined => {
                has_joined = true;
                tracing::info!(num_agents, "Join cluster completed. Synced with initial agents");
            }
            Ok(_) => tracing::debug!("no other server is known; will retry"),
            Err(_) if is_connected => has_joined = true,
            Err(error)
                if !has_joined && config.max_retries > 0 && retries >= config.max_retries =>
            {
                failures::notice!(error, error, "Join cluster failed");
                return;
            }
            Err(error) => {
                retries = retries.saturating_add(1);
                failures::raise!(warn, Failure::Join, "", %retry_interval, error, "Join cluster failed, will retry");
            }
        }
        let due = Instant::now() + interval;
        let is_connected = tokio::select! {
            () = sleep_until(due) => false,
            // A diagnosis must not use up the attempts of `retry_max`.
            () = failures::retry_requested(), if has_joined || config.max_retries == 0 => false,
            () = wait_for(&mut members, knows_server) => true,
        };
        if is_connected {
            has_joined = true;
            Failure::Join.clear_all();
            wait_for(&mut members, |members| !knows_server(members)).await;
            failures::notice!(
                warn,
                "no other server is alive; joining the retry_join addresses again"
            );
        }
    }
}

async fn wait_for(members: &mut watch::Receiver<Members>, condition: impl Fn(&Members) -> bool) {
    if members.wait_for(condition).await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, sync::Arc};

    use futures_util::FutureExt;
    use model::member::Member;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(30);

    fn config(max_retries: u32) -> JoinConfig {
        JoinConfig {
            is_configured: true,
            targets: Vec::new(),
            retry_interval: INTERVAL,
            max_retries,
            rejoin_after_leave: false,
        }
    }

    fn server(status: MemberStatus) -> Members {
        let tags = [("impl", "proconsul"), ("port", "8300")];
        let tags = tags.map(|(name, value)| (name.into(), value.into())).into();
        let name = "s1".into();
        let address = ([127, 0, 0, 1], 1).into();
        let member = Member { name, address, tags, status, versions: [0; 6] };
        Arc::new([(member.name.clone(), Arc::new(member))].into())
    }

    #[tokio::test(start_paused = true)]
    async fn gives_up_after_retry_max() {
        let members = watch::Sender::default();
        let attempts = Cell::new(0);
        let attempt = || async {
            attempts.set(attempts.get() + 1);
            Err("refused".to_owned())
        };
        run(&config(2), "c1", members.subscribe(), attempt).await;
        assert_eq!(attempts.get(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn resumes_without_limit_when_no_server_is_known() {
        let members = watch::Sender::default();
        let attempts = Cell::new(0);
        let attempt = || async {
            if attempts.replace(attempts.get() + 1) > 0 {
                return Err("refused".to_owned());
            }
            members.send_replace(server(MemberStatus::Alive));
            Ok(1)
        };
        let config = config(1);
        let mut running = Box::pin(run(&config, "c1", members.subscribe(), attempt));
        assert!(tokio::time::timeout(INTERVAL * 10, &mut running).await.is_err());
        assert_eq!(attempts.get(), 1);
        members.send_replace(server(MemberStatus::Failed));
        assert!((&mut running).now_or_never().is_none());
        assert_eq!(attempts.get(), 2);
        assert!(tokio::time::timeout(INTERVAL * 7 / 2, &mut running).await.is_err());
        assert_eq!(attempts.get(), 5);
    }
}
