//! The Connect CA: initialization, leaf signing, root rotation and renewal of the server
//! certificate.
//!
//! Roots and the signing key are replicated in the store, so any leader can sign. [`CaManager`]
//! itself holds only this server's certificate and the rate limiter for leaf signing. Keys are
//! generated and leaves are signed on blocking threads, outside the state machine; a command
//! carries the finished result.
//!
//! A rotation is a check-and-set on the index of the CA. The old root cross-signs the new one and
//! stays trusted for two leaf lifetimes, after which the leader task removes it. Each server
//! reissues its own certificate when the root changes or the certificate nears its expiry.
//!
//! With the Vault provider ([`vault`]), the store has no signing key, and holds one certificate for
//! all servers.

mod leaf;
mod rotation;
mod signing_index;
mod signing_limiter;
mod vault;
mod vault_issuer;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{
    Timestamp,
    connect::{CaState, VaultStatus, WrittenConfig},
    join::HostId,
};
use pki::{LeafCsr, PeeringCertificate};
use raft::rt;
use state::{Command, RequestId, TableId, WRITTEN_CA_CONFIG_VERSION};
use uuid::Uuid;

use crate::{
    RpcError,
    error::invalid_request,
    replica::Replica,
    tasks::{RETRY_INTERVAL, Tasks, Term},
};
use rotation::{active_root, explain_too_large, has_same_settings, updated_ca};
use signing_limiter::SigningLimiter;
use vault::{VaultProvider, stored_leaf};

pub use leaf::{SignLeaf, SignedLeaf};
pub use rotation::{SetCa, SetVaultCa};
pub(crate) use vault::require_vault_support;

/// Interval between renewal checks. Polling is needed because renewal follows the wall clock, which
/// can jump after a suspend or an adjustment.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Threshold for the expiry warning: the remaining validity of the active root, in nanoseconds.
const ROOT_EXPIRY_WARNING_NANOS: i64 = 30 * 86_400 * 1_000_000_000;

/// The Connect CA of this cluster, and the certificate that this server presents to peers.
#[derive(Debug)]
pub(crate) struct CaManager {
    replica: Replica,
    certificate: Arc<PeeringCertificate>,
    signing_limiter: SigningLimiter,
    vault: VaultProvider,
}

impl CaManager {
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            certificate: Arc::new(PeeringCertificate::new()),
            signing_limiter: SigningLimiter::default(),
            vault: VaultProvider::new(replica.clone()),
            replica,
        }
    }

    /// Creates the CA root if there is none, then issues this server's certificate.
    pub(crate) async fn initialize_ca(&self) -> Result<(), RpcError> {
        match self.replica.store().ca_state() {
            Some(ca) => self.warn_on_mismatch(&ca),
            // Leave the creation of a Vault CA to the leader task, so that an election never waits
            // for Vault.
            None if self.replica.options().ca.vault.is_some() => return Ok(()),
            None => {
                let ca = self.generate_ca().await?;
                let root = ca.active_root().map(|root| root.id.clone()).unwrap_or_default();
                self.replica.command(Command::CaInitialise(ca)).await?;
                tracing::info!("initialized the CA with root {root}");
            }
        }
        self.renew_certificate()
    }

    async fn generate_ca(&self) -> Result<CaState, RpcError> {
        let cluster_id = self.replica.options().cluster_id.clone();
        let cluster_id = cluster_id.unwrap_or_else(|| Uuid::new_v4().to_string());
        let (settings, id) = (self.replica.options().ca.clone(), cluster_id.clone());
        let now = self.replica.clock().corrected_millis() / 1_000;
        let config = settings.config.clone();
        // Key generation can take seconds, so it runs on a blocking thread.
        let root = rt::run_blocking(move || pki::new_root(&id, &settings, now)).await;
        let root = root.map_err(|error| RpcError::internal(&error))?;
        let root = root.map_err(|error| RpcError::internal(&error))?;
        Ok(CaState {
            cluster_id,
            roots: vec![root.root],
            private_key: root.private_key,
            config,
            written: WrittenConfig::default(),
            retired: BTreeMap::new(),
            create_index: 0,
            vault: None,
        })
    }

    fn warn_on_mismatch(&self, ca: &CaState) {
        let vault = &self.replica.options().ca.vault;
        if vault.is_some() && *vault != ca.settings().vault {
            tracing::warn!(
                "the settings for Vault in connect.ca_config differ from the CA's and are ignored: \
                 they apply only when a cluster first starts; use consul connect ca set-config"
            );
        }
        let configured = self.replica.options().ca.private_key.as_ref();
        let is_mismatched = |key| ca.active_root().is_some_and(|root| !pki::is_key_of(key, root));
        if configured.is_some_and(is_mismatched) {
            tracing::warn!(
                "connect.ca_config.private_key does not match the CA's key and is ignored: it \
                 applies only when a cluster first starts; use consul connect ca set-config"
            );
        }
    }

    /// Issues and installs this server's certificate, signed by the active root and valid for
    /// `LeafCertTTL`.
    fn renew_certificate(&self) -> Result<(), RpcError> {
        let ca = self.replica.store().ca_state();
        let ca =
            ca.ok_or_else(|| RpcError::Unavailable("CA has not finished initializing".into()))?;
        let active = active_root(&ca)?;
        let now = rt::unix_millis();
        if active.not_after.0.saturating_sub(Timestamp::from_millis(now).0)
            < ROOT_EXPIRY_WARNING_NANOS
        {
            tracing::warn!(
                until = %active.not_after,
                "the CA root expires soon, and with it every certificate that it signed: rotate \
                 the root"
            );
        }
        if ca.vault.is_some() {
            return self.install_stored_certificate(&ca);
        }
        let leaf = pki::issue_server_leaf(
            active,
            &ca.private_key,
            &self.replica.options().datacenter,
            &ca.trust_domain(),
            now / 1_000,
            leaf_ttl(&ca),
        )
        .map_err(|error| RpcError::internal(&error))?;
        self.certificate().replace(&leaf).map_err(|error| RpcError::internal(&error))
    }

    fn install_stored_certificate(&self, ca: &CaState) -> Result<(), RpcError> {
        let Some(leaf) = stored_leaf(ca) else { return Ok(()) };
        self.certificate().replace(&leaf).map_err(|error| RpcError::internal(&error))
    }

    pub(crate) fn vault_status(&self) -> Option<VaultStatus> {
        self.vault.status()
    }

    /// Issues this server's certificate once the CA exists, and again before it expires and after a
    /// rotation. Runs on followers too, because a peer may connect to any server.
    pub(crate) async fn maintain_certificate(&self, tasks: &Tasks) {
        let mut changes = self.replica.consensus().watch_tables(&[TableId::Ca]);
        loop {
            let result = self.renew_certificate_if_due();
            if let Err(error) = &result {
                tracing::error!(%error, "failed to renew the server certificate; retrying");
            }
            let interval = if result.is_ok() { RENEWAL_CHECK_INTERVAL } else { RETRY_INTERVAL };
            tokio::select! {
                change = changes.next() => if change.is_none() { return },
                () = rt::sleep(interval) => {}
                () = tasks.stopping() => return,
            }
        }
    }

    fn renew_certificate_if_due(&self) -> Result<(), RpcError> {
        let now = rt::unix_millis() / 1_000;
        let Some(ca) = self.replica.store().ca_state() else { return Ok(()) };
        if ca.vault.is_some() {
            return self.install_stored_certificate(&ca);
        }
        if !ca.active_root().is_some_and(|root| self.certificate().needs_renewal(root, now)) {
            return Ok(());
        }
        if self.certificate().is_not_yet_valid(now) {
            tracing::warn!("the clock was set back; reissuing the server certificate for peers");
        }
        self.renew_certificate()
    }

    /// Leader task: prunes old roots, and runs the Vault provider.
    pub(crate) async fn maintain_roots(&self, term: &Term) {
        tokio::join!(self.prune_periodically(term), term.run(self.vault.maintain()));
    }

    async fn prune_periodically(&self, term: &Term) {
        let mut changes = self.replica.consensus().watch_tables(&[TableId::Ca]);
        loop {
            let result = self.prune_old_roots(self.replica.cluster_time().passed).await;
            if let Err(error) = &result {
                tracing::error!(%error, "failed to prune old CA roots; retrying");
            }
            tokio::select! {
                is_leader = term.next_change(&mut changes, result.is_err()) => {
                    if !is_leader {
                        return;
                    }
                }
                () = rt::sleep(RENEWAL_CHECK_INTERVAL) => {}
            }
        }
    }

    /// Removes retired roots once all certificates that they signed have expired.
    async fn prune_old_roots(&self, now: Timestamp) -> Result<(), RpcError> {
        let store = self.replica.store();
        let Some(ca) = store.ca_state() else { return Ok(()) };
        let pruned = without_old_roots(&ca, now);
        if pruned == *ca {
            return Ok(());
        }
        let command = Command::CaReplace { ca: pruned, index: store.ca_index() };
        self.replica.command(command).await.map(drop)
    }

    /// Returns the CA, waiting up to `rpc_hold_timeout` for a new cluster's leader to initialize
    /// it.
    pub(crate) async fn wait_for_ca(&self) -> Result<Arc<CaState>, RpcError> {
        let mut changes = self.replica.consensus().watch_tables(&[TableId::Ca]);
        let initialized = async {
            while self.replica.store().ca_state().is_none() && changes.next().await.is_some() {}
        };
        if self.replica.options().connect {
            drop(
                rt::timeout_at(rt::now() + self.replica.options().rpc_hold_timeout, initialized)
                    .await,
            );
        }
        let not_initialized = || {
            let cause = self.vault_status().and_then(|status| status.error);
            let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
            RpcError::Unavailable(format!("CA has not finished initializing{cause}"))
        };
        self.replica.store().ca_state().ok_or_else(not_initialized)
    }

    /// Updates the CA configuration, rotating the root if required. The old root cross-signs the
    /// new one, so that clients trust it before they receive it.
    ///
    /// # Errors
    /// Fails without changing anything if the new root cannot be created or cross-signed.
    pub(crate) async fn set_ca(
        &self,
        request: RequestId,
        mut params: SetCa,
    ) -> Result<(), RpcError> {
        self.replica.wait_ready().await?;
        if self.replica.is_applied(request)? {
            return Ok(());
        }
        self.wait_for_ca().await?;
        let _changing = self.vault.lock_changes().await;
        let store = self.replica.store();
        let (ca, index) = (store.ca_state(), store.ca_index());
        let ca = ca.ok_or_else(|| RpcError::Conflict("the CA was removed concurrently".into()))?;
        let is_stale = params.index.is_some_and(|expected| expected != index);
        if let Some(vault) = &mut params.settings.vault {
            let stored = ca.vault.as_ref().map(|stored| &stored.settings);
            vault.keep_credentials(stored).map_err(invalid_request)?;
        }
        // With an outdated index, a request that differs only in form succeeds as a repetition.
        let stores_form = !is_stale && store.apply_version() >= WRITTEN_CA_CONFIG_VERSION;
        let written = if stores_form { params.written.clone() } else { WrittenConfig::default() };
        let before = ca.active_root().map(|root| root.id.clone());
        // Release the store before waiting for a new key or for Vault.
        drop(store);
        let changed = if ca.vault.is_none() && params.settings.vault.is_none() {
            let ca = Arc::clone(&ca);
            let now = self.replica.clock().corrected_millis();
            // Key generation can take seconds, so it runs on a blocking thread.
            let changed = rt::run_blocking(move || updated_ca(&ca, params, now)).await;
            changed.map_err(|error| RpcError::internal(&error))??
        } else if is_stale {
            // Check an outdated index before calling Vault, because a request that is going to be
            // rejected must change nothing there.
            return if has_same_settings(&ca, &params.settings) {
                Ok(())
            } else {
                Err(stale_index())
            };
        } else {
            self.vault.updated_ca(&ca, params).await?
        };
        let Some(ca) = rotation::with_written_config(&ca, changed, written) else { return Ok(()) };
        // Check the CAS index only after finding that the request changes something, so that
        // repeating an already applied request succeeds despite its outdated index.
        if is_stale {
            return Err(stale_index());
        }
        let root = ca.active_root().map(|root| root.id.clone());
        let roots = ca.roots.len();
        let written = self.replica.commit(request, Command::CaReplace { ca, index }).await;
        if written.map_err(|error| explain_too_large(error, roots))?.is_success() {
            if let Some(root) = root.filter(|root| before.as_ref() != Some(root)) {
                tracing::info!(target: "server", "rotated the CA root to {root}; notifying peers");
            }
            Ok(())
        } else {
            Err(RpcError::Conflict("the CA was modified concurrently; try again".into()))
        }
    }

    /// Signs a leaf certificate with the active root, valid for `LeafCertTTL`. `host` is the one to
    /// which the requester's ACL token belongs, and becomes the subject.
    ///
    /// # Errors
    /// Fails if the CSR is malformed or for another cluster, or if the signing rate limit is
    /// exceeded.
    pub(crate) async fn sign_leaf(
        &self,
        params: SignLeaf,
        host: Option<HostId>,
    ) -> Result<SignedLeaf, RpcError> {
        let invalid = |error: &dyn std::fmt::Display| RpcError::InvalidRequest(error.to_string());
        let request = LeafCsr::from_pem(&params.csr_pem).map_err(|error| invalid(&error))?;
        let request = request.for_host(host);
        self.replica.wait_ready().await?;
        if let LeafCsr::Ingress(request) = &request {
            leaf::check_ingress_names(&self.replica.store(), request)?;
        }
        // With an agent CA, certify client agents only for loopback names. Otherwise any joined
        // host could pose as an ingress gateway, or as another agent's API.
        if let LeafCsr::Agent(request) = &request
            && !request.names_only_loopback()
            && state::query::agent_ca(&self.replica.store()).is_some()
        {
            return Err(invalid_request(
                "a cluster with an agent CA certifies client agents only for localhost; remove \
                 dns_san and ip_san, and give HTTPS a certificate of your own",
            ));
        }
        let ca = self.wait_for_ca().await?;
        let index = signing_index::next(&self.replica, rt::unix_millis()).await;
        let partition = leaf::charged_partition(&self.replica.store(), &request);
        let limit = ca.settings().signing_limit();
        let _permit = self.signing_limiter.acquire(limit, &partition).await?;
        if let Some(host) = host {
            Box::pin(leaf::record_for_removal(&self.replica, host, &request)).await?;
        }
        let leaf = if ca.vault.is_some() {
            self.vault.sign(&request, &params.csr_pem).await?
        } else {
            let datacenter = self.replica.options().datacenter.clone();
            let now = self.replica.clock().corrected_millis() / 1_000;
            let mut ttl = leaf_ttl(&ca);
            if let LeafCsr::Agent(_) = request
                && let Some(link) = &self.replica.options().links.agent_ca
            {
                ttl = ttl.min(link.cert_ttl + Duration::from_secs(pki::BACKDATE_SECONDS));
            }
            // RSA signing is slow, so it runs on a blocking thread.
            let signed = rt::run_blocking(move || {
                let root = active_root(&ca)?;
                let leaf = request.issue(root, &ca.private_key, &datacenter, now, ttl);
                leaf.map_err(invalid_request)
            });
            signed.await.map_err(|error| RpcError::internal(&error))??
        };
        Ok(SignedLeaf {
            chain_pem: leaf.chain_pem,
            uri: leaf.uri,
            root_id: leaf.root_id,
            serial_hex: leaf.serial_hex,
            not_before: leaf.not_before,
            not_after: leaf.not_after,
            index,
        })
    }

    /// Returns the certificate that the gRPC listener presents. It is empty until the CA is
    /// initialized.
    pub(crate) const fn certificate(&self) -> &Arc<PeeringCertificate> {
        &self.certificate
    }
}

fn stale_index() -> RpcError {
    let text = "ModifyIndex did not match existing: read the current configuration and retry";
    RpcError::Conflict(text.into())
}

/// Waits until a restored CA has a certificate from Vault, which Consul's snapshots lack. Returns a
/// warning if it gets none.
pub(crate) async fn wait_for_vault_certificate(replica: &Replica) -> Option<String> {
    let is_missing = || {
        let ca = replica.store().ca_state().filter(|_| replica.options().connect);
        ca.is_some_and(|ca| ca.vault.is_some() && stored_leaf(&ca).is_none())
    };
    let mut changes = replica.consensus().watch_tables(&[TableId::Ca]);
    let stored = async { while is_missing() && changes.next().await.is_some() {} };
    drop(rt::timeout_at(rt::now() + replica.options().rpc_hold_timeout, stored).await);
    is_missing().then(|| {
        "the restored CA uses Vault, which has not signed the servers' certificate yet, so peers \
         cannot connect; consul doctor shows the cause"
            .to_owned()
    })
}

fn leaf_ttl(ca: &CaState) -> Duration {
    ca.settings().leaf_cert_ttl.to_std().unwrap_or_default()
}

/// Returns the CA without the roots that were retired more than two leaf lifetimes ago.
fn without_old_roots(ca: &CaState, now: Timestamp) -> CaState {
    let mut pruned = ca.clone();
    let overlap = ca.settings().root_overlap();
    pruned.retired.retain(|_, since| now.0.saturating_sub(since.0) <= overlap.0);
    pruned.roots.retain(|root| root.active || pruned.retired.contains_key(&root.id));
    pruned
}

#[cfg(test)]
mod tests {
    use model::{Secret, connect::CaSettings};

    use super::*;

    /// Returns a CA whose first root was retired at the Unix epoch.
    fn rotated_ca() -> CaState {
        let root = || pki::new_root("5090d317", &CaSettings::default(), 1_000).unwrap().root;
        let (mut old, new) = (root(), root());
        old.active = false;
        CaState {
            cluster_id: "5090d317".to_owned(),
            retired: BTreeMap::from([(old.id.clone(), Timestamp(0))]),
            roots: vec![old, new],
            private_key: Secret::default(),
            config: CaSettings::default().config,
            written: WrittenConfig::default(),
            create_index: 0,
            vault: None,
        }
    }

    #[test]
    fn prunes_root_two_leaf_lifetimes_after_rotation() {
        let ca = rotated_ca();
        let after = |hours: u64| without_old_roots(&ca, Timestamp::from_millis(hours * 3_600_000));
        assert_eq!(after(144), ca);
        let pruned = after(145);
        assert_eq!(pruned.roots, ca.roots[1..]);
        assert!(pruned.retired.is_empty());
    }
}
