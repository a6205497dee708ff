//! Notices that this agent's host was removed from the cluster.

use std::{future::pending, net::SocketAddr, path::Path, time::Duration};

use futures_util::future::BoxFuture;
use model::agent_ca::{CA_FILE, READMISSION_STEPS, REMOVED_FILE, TrustedCas};
use throttle::KeyedLogThrottle;
use tokio::time::{Instant, sleep};

use super::Agent;
use crate::storage::small_file;

/// Minimum time between two inquiries at servers that reject this agent's certificate.
const INQUIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Resolves to the message for the operator once a server of the current agent CA has stated
/// that this host was removed. Never resolves without `agent_ca`.
pub fn host_removed(agent: &Agent) -> BoxFuture<'_, String> {
    Box::pin(async move {
        let config = agent.startup_config();
        let Some(settings) = &config.agent_ca else { return pending().await };
        let server = tokio::select! {
            server = verified_notice(agent, &settings.directory) => server,
            server = inquire_after_rejections(agent) => server,
        };
        if let Some(directory) = config.state_dir()
            && let Err(error) = small_file::replace(&directory.join(REMOVED_FILE), "")
        {
            tracing::warn!(%error, "failed to record the removal of this host");
        }
        format!(
            "the server at {server} states that this host was removed from the cluster; stop \
             its proxies and delete its secrets with `sudo consul cluster leave`, after which \
             it can join with a new token"
        )
    })
}

async fn verified_notice(agent: &Agent, directory: &Path) -> SocketAddr {
    let mut notices = agent.shared.node.links.rpc.trust().removal_notices();
    loop {
        let notice = notices.borrow_and_update().clone();
        if let Some(notice) = notice
            && let Ok(file) = small_file::read(&directory.join(CA_FILE))
            && notice.is_vouched_for_by(&TrustedCas::from_file(&file).pem)
        {
            return notice.server;
        }
        if notices.changed().await.is_err() {
            return pending().await;
        }
    }
}

/// Greets each server that rejects this agent's certificate without one, so that the server can
/// state the removal. After the rotation of the CA, a removed server gets no further than TLS.
/// Neither does one from an old disk image, which logs how to readmit it.
async fn inquire_after_rejections(agent: &Agent) -> SocketAddr {
    let node = &agent.shared.node;
    let mut rejections = node.rpc_tls.handle().rejections();
    let log = KeyedLogThrottle::default();
    // A client agent greets the servers in that way when it requests another certificate.
    while node.server.is_some() && rejections.changed().await.is_ok() {
        let server = *rejections.borrow_and_update();
        if let Some((server, tls)) = server.zip(node.rpc_tls.without_identity().ok()) {
            drop(node.links.rpc.with_tls(tls).inspect(server).await);
            let is_removed = node.links.rpc.trust().removal_notices().borrow().is_some();
            if !is_removed && log.is_due("rejected", Instant::now()) {
                failures::notice!(
                    warn,
                    by = %server,
                    "this server's certificate is rejected; if its files are from before a rotation of the agent CA, {READMISSION_STEPS}"
                );
            }
        }
        sleep(INQUIRY_INTERVAL).await;
    }
    pending().await
}
