//! The client agent's half of `auto_encrypt`: it obtains a certificate and renews it.

mod persisted;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use config::{AgentArgs, AutoConfigClient, AutoEncrypt};
use failures::Failure;
use model::{
    Secret,
    error_phrase::names_missing_permission,
    member::{MemberStatus, Members},
};
use parking_lot::Mutex;
use pki::{AgentId, OperatorChain, PeeringCertificate};
use proxy_config::Leaf;
use rand::seq::IteratorRandom;
use rpc::AUTO_ENCRYPT_METHOD;
use server::ClusterClient;
use throttle::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    auto_encrypt::{ROOTS_RETRY_DELAY, SignRequest, read_roots},
    request::{call_once, generate_csr},
};
use crate::{
    AgentTokens, storage::auto_config::ResponseFile, system::wall_clock::now, tls::rpc::RpcTls,
};

const BACKOFF: Backoff = Backoff::from_millis(250, 10_000);
/// Maximum sleep before the renewal time is checked again, because it is a wall-clock time and that
/// clock may jump.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// Time without a response from the servers after which the certificate is replaced. The servers
/// may no longer trust its CA, for example after a snapshot was restored.
const MAX_DISCONNECTED: Duration = Duration::from_secs(15);
/// Time that each agent of the cluster adds to the period over which renewals are spread after a
/// root rotation, so that they stay below the CA's default signing rate.
const ROTATION_SPREAD_PER_AGENT: Duration = Duration::from_millis(50);
/// Minimum time between two certificates, so that a wrong clock does not flood the leader.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct Requester {
    pub(crate) settings: AutoEncrypt,
    /// The settings of `auto_config`, and the arguments from which the configuration is loaded.
    pub(crate) auto_config: Option<(AutoConfigClient, AgentArgs)>,
    /// The response of `auto_config` whose certificate is in use.
    pub(crate) response: Mutex<Option<ResponseFile>>,
    pub(crate) id: AgentId,
    pub(crate) rpc: rpc::Client,
    pub(crate) members: watch::Receiver<Members>,
    pub(crate) tokens: AgentTokens,
    pub(crate) cluster: ClusterClient,
    pub(crate) rpc_tls: RpcTls,
    /// The certificate of the HTTPS and gRPC listeners that have no `cert_file`.
    pub(crate) listener_certificate: Arc<PeeringCertificate>,
    /// The error of the last request, for `consul doctor`.
    pub(crate) last_error: Arc<Mutex<Option<String>>>,
}

/// Returns advice to append to a permission error if the agent is in a non-default partition,
/// because the server's error does not mention the partition.
fn partition_advice(partition: &str, error: &str) -> String {
    if matches!(partition, "" | model::tenancy::DEFAULT) || !names_missing_permission(error) {
        return String::new();
    }
    format!(
        "; the partition {partition} must exist, and the agent token must be created with \
         -partition {partition}"
    )
}

impl Requester {
    /// Runs until gossip stops.
    pub(crate) async fn run(mut self) {
        *self.response.lock() = self.install_persisted();
        let mut delay = BACKOFF.initial;
        let mut rejection_delay = Duration::ZERO;
        let mut failed = None;
        while let Some(server) = self.choose_server(failed).await {
            let obtained = self.obtain(server).await;
            failed = obtained.is_err().then_some(server);
            *self.last_error.lock() = obtained.as_ref().err().cloned();
            match obtained {
                Ok(leaf) => {
                    tracing::info!(
                        serial = leaf.serial_hex,
                        "auto_encrypt: obtained a certificate"
                    );
                    Failure::AutoEncrypt.clear_all();
                    delay = BACKOFF.initial;
                    sleep(MIN_RENEWAL_INTERVAL).await;
                    tokio::select! {
                        () = self.wait_until_due(&leaf) => rejection_delay = Duration::ZERO,
                        () = self.wait_for_rejection(rejection_delay) => {
                            // Back off, because a server that lacks the current root would reject
                            // every new certificate too.
                            rejection_delay = MAX_WAIT.min(rejection_delay * 2 + MIN_RENEWAL_INTERVAL);
                        }
                    }
                }
                Err(error) => {
                    failures::raise!(
                        warn,
                        Failure::AutoEncrypt,
                        "",
                        "auto_encrypt: failed to obtain a certificate; will retry: {error}{}",
                        partition_advice(&self.id.partition, &error)
                    );
                    failures::sleep_until_retry(throttle::jitter(delay, 0.5..1.5, rand::random()))
                        .await;
                    delay = BACKOFF.after(delay);
                }
            }
        }
    }

    /// Waits until gossip knows a live server, and returns one at random. Gossip takes seconds to
    /// notice a failure, so the server that has just `failed` is the last choice.
    async fn choose_server(&mut self, failed: Option<SocketAddr>) -> Option<SocketAddr> {
        loop {
            let members = Arc::clone(&self.members.borrow_and_update());
            let alive = members.values().filter(|member| member.status == MemberStatus::Alive);
            let servers: Vec<_> = alive.filter_map(|member| member.server_address()).collect();
            let others = servers.iter().filter(|server| Some(**server) != failed);
            let server = others.choose(&mut rand::rng()).or_else(|| servers.first()).copied();
            if server.is_some() {
                return server;
            }
            self.members.changed().await.ok()?;
        }
    }

    async fn obtain(&self, server: SocketAddr) -> Result<Leaf, String> {
        let (csr_pem, key) = generate_csr(&self.id, &self.settings)?;
        let signed = match &self.auto_config {
            Some((client, args)) => {
                Box::pin(self.renew(client, args, server, csr_pem, &key)).await?
            }
            None => {
                let token = self.tokens.agent_caller().token().cloned();
                let request = SignRequest { token, csr_pem };
                call_once(self.anonymous_client()?, server, AUTO_ENCRYPT_METHOD, request).await?
            }
        };
        self.install(&signed.chain_pem, &key)?;
        let mut leaf = Leaf::new(signed, key, 0, rand::random());
        // Count the lifetime from the time of issue. Counted from the backdated start, a
        // short-lived certificate would be due for renewal at once.
        let backdate = model::Timestamp::from_millis(pki::BACKDATE_SECONDS * 1_000).0;
        let issued_at = leaf.not_before.0.saturating_add(backdate);
        leaf.not_before.0 = now().0.clamp(leaf.not_before.0, issued_at);
        Ok(leaf)
    }

    fn anonymous_client(&self) -> Result<rpc::Client, String> {
        Ok(self.rpc.with_tls(self.rpc_tls.without_identity().map_err(|error| error.to_string())?))
    }

    fn install(&self, chain_pem: &str, key: &Secret<String>) -> Result<(), String> {
        let identity = OperatorChain::from_pem(chain_pem.as_bytes())
            .and_then(|chain| chain.with_key(key.expose().as_bytes()))
            .map_err(|error| error.to_string())?;
        self.listener_certificate.replace_with_agent_identity(&identity);
        self.rpc_tls.set_requested_certificate(identity).map_err(|error| error.to_string())
    }

    /// Sleeps for `delay`, and then waits until a server of this agent's cluster rejects the
    /// agent's certificate.
    async fn wait_for_rejection(&self, delay: Duration) {
        sleep(delay).await;
        let mut rejections = self.rpc_tls.handle().rejections();
        while rejections.changed().await.is_ok() {
            let Some(server) = *rejections.borrow_and_update() else { continue };
            let Ok(tls) = self.rpc_tls.without_identity() else { continue };
            // Ask the server for its cluster, and ignore its rejection if that is not this agent's.
            // Another cluster has another CA, so a new certificate would not help.
            let stated = self.rpc.with_tls(tls).inspect(server).await;
            if stated.is_ok_and(|stated| stated.is_none_or(|it| self.rpc.trust().observe(&it))) {
                tracing::warn!(%server, "auto_encrypt: the certificate was rejected; replacing it");
                return;
            }
            sleep(ROOTS_RETRY_DELAY).await;
        }
    }

    /// Returns `true` if the agent token has a host ID that `leaf` lacks, as after an upgrade.
    async fn lacks_host_id(&self, leaf: &Leaf) -> bool {
        if pki::pem_host(&leaf.chain_pem).is_some() {
            return false;
        }
        let caller = self.tokens.agent_caller();
        self.cluster.prepare(&caller).await;
        self.cluster.identify(&caller).is_ok_and(|token| token.host().is_some())
    }

    /// Returns when `leaf` is old or lacks the host ID, its root is no longer active, or the
    /// servers stop responding.
    async fn wait_until_due(&self, leaf: &Leaf) {
        let mut index = 0;
        let mut last_response = Instant::now();
        loop {
            let remaining = leaf.renew_at(&leaf.root_id, now(), now()).0.saturating_sub(now().0);
            let Ok(remaining @ 1..) = u64::try_from(remaining) else { return };
            let wait = MAX_WAIT.min(Duration::from_nanos(remaining));
            // Read the roots anonymously: they are public, and the agent token may have been
            // deleted.
            match read_roots(&self.cluster, &model::Caller::ANONYMOUS, index, wait).await {
                Ok((roots, next)) => {
                    (index, last_response) = (next.max(1), Instant::now());
                    if roots.is_some_and(|roots| roots.active_root_id != leaf.root_id) {
                        let agents = u32::try_from(self.members.borrow().len()).unwrap_or(u32::MAX);
                        let spread = MAX_WAIT.min(ROTATION_SPREAD_PER_AGENT * agents);
                        return sleep(spread.mul_f64(rand::random())).await;
                    }
                    if self.lacks_host_id(leaf).await {
                        return;
                    }
                }
                Err(_) if Instant::now() >= last_response + MAX_DISCONNECTED => return,
                Err(_) => sleep(ROOTS_RETRY_DELAY).await,
            }
        }
    }
}
