//! Observes a registered proxy through its agent.

use std::collections::BTreeMap;
use std::time::Duration;

use model::mesh::proxy_status::{ConfigState, ProxyStatus};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::client::{Client, ClientError};
use crate::report::{Failure, ResultExt};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
const READY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check {
    #[serde(rename = "ServiceID")]
    service_id: String,
    pub(super) name: String,
    status: String,
    /// Empty until the check has run.
    pub(super) output: String,
}

async fn status(client: &Client, id: &str) -> Result<ProxyStatus, ClientError> {
    client.get(&format!("/v1/agent/connect/proxy-status/{id}")).fetch().await
}

pub(super) async fn is_running(client: &Client, id: &str) -> bool {
    status(client, id).await.is_ok_and(|status| status.connected)
}

/// Waits until the proxy has applied its configuration.
pub(super) async fn wait_until_configured(client: &Client, id: &str) -> Result<(), Failure> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let cause = match status(client, id).await {
            Ok(status) => match (status.connected, status.state, status.last_rejection) {
                (true, ConfigState::Current, _) => return Ok(()),
                (true, ConfigState::Rejected, Some(rejection)) => {
                    let cause = rejection.message.trim_end_matches("; trying again");
                    return Err(Failure::new(format!(
                        "{id} cannot start: {cause}; fix this and repeat the command"
                    )));
                }
                _ => status.problem.unwrap_or_else(|| "it has no configuration".to_owned()),
            },
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(Failure::new(format!(
                "{id} is not ready: {cause}; run `consul doctor`, then repeat the command"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until no check of the instances `ids` is critical, and then returns `None`. At the
/// timeout, returns a check that is still critical, of the first such instance in `ids`.
pub(super) async fn critical_check(
    client: &Client,
    ids: &[&str],
    timeout: Duration,
) -> Result<Option<Check>, Failure> {
    let deadline = Instant::now() + timeout;
    loop {
        let checks = client.get("/v1/agent/checks").fetch::<BTreeMap<String, Check>>().await;
        let checks = checks.context("Error reading the health checks")?.into_values();
        let critical = checks
            .filter(|it| ids.contains(&&*it.service_id) && it.status == "critical")
            .min_by_key(|it| ids.iter().position(|id| *id == it.service_id));
        if critical.is_none() || Instant::now() >= deadline {
            return Ok(critical);
        }
        sleep(POLL_INTERVAL).await;
    }
}
