//! The client agent's half of `auto_encrypt`: it obtains a certificate and renews it.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use config::AutoEncrypt;
use model::{
    Secret,
    member::{MemberStatus, Members},
};
use parking_lot::Mutex;
use pki::{AgentId, OperatorChain, PeeringCertificate};
use proxy_config::Leaf;
use rand::seq::IteratorRandom;
use rpc::{AUTO_ENCRYPT_METHOD, Lane};
use server::{ClusterClient, SignedLeaf};
use state::msgpack;
use throttle::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{ROOTS_RETRY_DELAY, SignRequest, SignResponse, read_roots};
use crate::{AgentTokens, system::wall_clock::now, tls::rpc::RpcTls};

const BACKOFF: Backoff = Backoff::from_millis(250, 10_000);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Limit for one wait, because renewal times are wall-clock times and that clock may jump.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// Time without a response from the servers after which the certificate is replaced. The servers
/// may no longer trust its CA, for example after a snapshot was restored.
const MAX_DISCONNECTED: Duration = Duration::from_secs(15);
/// Renewals after a root rotation are spread out, to stay below the CA's default signing rate.
const ROTATION_SPREAD_PER_AGENT: Duration = Duration::from_millis(50);
/// Minimum time between two certificates, so that a wrong clock does not flood the leader.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct Requester {
    pub(crate) settings: AutoEncrypt,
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

impl Requester {
    /// Runs until gossip stops.
    pub(crate) async fn run(mut self) {
        let mut delay = BACKOFF.initial;
        let mut rejection_delay = Duration::ZERO;
        while let Some(server) = self.choose_server().await {
            let obtained = self.obtain(server).await;
            *self.last_error.lock() = obtained.as_ref().err().cloned();
            match obtained {
                Ok(leaf) => {
                    tracing::info!(
                        serial = leaf.serial_hex,
                        "auto_encrypt: obtained a certificate"
                    );
                    delay = BACKOFF.initial;
                    sleep(MIN_RENEWAL_INTERVAL).await;
                    tokio::select! {
                        () = self.wait_until_due(&leaf) => rejection_delay = Duration::ZERO,
                        () = self.wait_for_rejection(rejection_delay) => {
                            // A server that lacks the current root rejects every new certificate.
                            rejection_delay = MAX_WAIT.min(rejection_delay * 2 + MIN_RENEWAL_INTERVAL);
                        }
                    }
                }
                Err(error) => {
                    tracing::warn!(
                        "auto_encrypt: failed to obtain a certificate; will retry: {error}"
                    );
                    sleep(delay.mul_f64(0.5 + rand::random::<f64>())).await;
                    delay = BACKOFF.after(delay);
                }
            }
        }
    }

    /// Waits until gossip knows a live server, and returns one at random.
    async fn choose_server(&mut self) -> Option<SocketAddr> {
        loop {
            let members = Arc::clone(&self.members.borrow_and_update());
            let alive = members.values().filter(|member| member.status == MemberStatus::Alive);
            let server =
                alive.filter_map(|member| member.server_address()).choose(&mut rand::rng());
            if server.is_some() {
                return server;
            }
            self.members.changed().await.ok()?;
        }
    }

    async fn obtain(&self, server: SocketAddr) -> Result<Leaf, String> {
        let names = [&["localhost".to_owned()], self.settings.dns_san.as_slice()].concat();
        let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let addresses = [&loopback, self.settings.ip_san.as_slice()].concat();
        let csr = self.id.generate_csr(&names, &addresses).map_err(|error| error.to_string())?;
        let signed = self.request_signature(server, csr.csr_pem).await?;
        self.install(&signed, &csr.private_key)?;
        Ok(Leaf::new(signed, csr.private_key, 0, rand::random()))
    }

    async fn request_signature(&self, server: SocketAddr, csr_pem: String) -> SignResponse {
        let token = self.tokens.agent_caller().token().cloned();
        let request = msgpack::write(Vec::new(), &SignRequest { token, csr_pem });
        let request = request.map_err(|error| error.to_string())?;
        let tls = self.rpc_tls.without_identity().map_err(|error| error.to_string())?;
        let client = self.rpc.with_tls(tls);
        let call = client.call(server, Lane::Request, AUTO_ENCRYPT_METHOD, request.into());
        let response = timeout(REQUEST_TIMEOUT, call).await;
        client.shutdown().await;
        let response = response.map_err(|_| format!("the server at {server} did not respond"))?;
        msgpack::read::<SignResponse>(&response.map_err(|error| error.to_string())?)
            .map_err(|error| format!("malformed response from {server}: {error}"))?
    }

    fn install(&self, signed: &SignedLeaf, key: &Secret<String>) -> Result<(), String> {
        let identity = OperatorChain::from_pem(signed.chain_pem.as_bytes())
            .and_then(|chain| chain.with_key(key.expose().as_bytes()))
            .map_err(|error| error.to_string())?;
        self.listener_certificate.replace_with_agent_identity(&identity);
        self.rpc_tls.set_auto_identity(identity).map_err(|error| error.to_string())
    }

    /// Returns when, after `delay`, a server of this agent's cluster rejects the certificate.
    async fn wait_for_rejection(&self, delay: Duration) {
        sleep(delay).await;
        let mut rejections = self.rpc_tls.handle().rejections();
        while rejections.changed().await.is_ok() {
            let Some(server) = *rejections.borrow_and_update() else { continue };
            let Ok(tls) = self.rpc_tls.without_identity() else { continue };
            // A server of another cluster has another CA, so its rejection means nothing.
            let stated = self.rpc.with_tls(tls).inspect(server).await;
            if stated.is_ok_and(|stated| stated.is_none_or(|it| self.rpc.trust().observe(&it))) {
                tracing::warn!(%server, "auto_encrypt: the certificate was rejected; replacing it");
                return;
            }
            sleep(ROOTS_RETRY_DELAY).await;
        }
    }

    /// Returns when `leaf` is old, its root is no longer active, or the servers stop responding.
    async fn wait_until_due(&self, leaf: &Leaf) {
        let mut index = 0;
        let mut last_response = Instant::now();
        loop {
            let remaining = leaf.renew_at(&leaf.root_id, now(), now()).0.saturating_sub(now().0);
            let Ok(remaining @ 1..) = u64::try_from(remaining) else { return };
            let wait = MAX_WAIT.min(Duration::from_nanos(remaining));
            // The roots are public, and the agent token may have been deleted.
            match read_roots(&self.cluster, &model::Caller::ANONYMOUS, index, wait).await {
                Ok((roots, next)) => {
                    (index, last_response) = (next.max(1), Instant::now());
                    if roots.is_some_and(|roots| roots.active_root_id != leaf.root_id) {
                        let agents = u32::try_from(self.members.borrow().len()).unwrap_or(u32::MAX);
                        let spread = MAX_WAIT.min(ROTATION_SPREAD_PER_AGENT * agents);
                        return sleep(spread.mul_f64(rand::random())).await;
                    }
                }
                Err(_) if Instant::now() >= last_response + MAX_DISCONNECTED => return,
                Err(_) => sleep(ROOTS_RETRY_DELAY).await,
            }
        }
    }
}
