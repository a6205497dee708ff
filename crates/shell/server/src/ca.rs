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

mod leaf;
mod rotation;
mod signing_limiter;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Timestamp, connect::CaState};
use pki::{LeafCsr, PeeringCertificate};
use raft::rt;
use state::{Command, RequestId, TableId};
use uuid::Uuid;

use crate::{
    RpcError,
    replica::Replica,
    tasks::{RETRY_INTERVAL, Tasks, Term},
};
use rotation::{explain_too_large, updated_ca};
use signing_limiter::SigningLimiter;

pub use leaf::{SignLeaf, SignedLeaf};
pub use rotation::SetCa;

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
}

impl CaManager {
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            certificate: Arc::new(PeeringCertificate::new()),
            signing_limiter: SigningLimiter::default(),
            replica,
        }
    }

    /// Creates the CA root if there is none, then issues this server's certificate.
    pub(crate) async fn initialize_ca(&self) -> Result<(), RpcError> {
        match self.replica.store().ca_state() {
            Some(ca) => self.warn_on_key_mismatch(&ca),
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
        let now = rt::unix_millis() / 1_000;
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
            retired: BTreeMap::new(),
            create_index: 0,
            vault: None,
        })
    }

    fn warn_on_key_mismatch(&self, ca: &CaState) {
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
        let active =
            ca.active_root().ok_or_else(|| RpcError::Internal("no CA root is active".into()))?;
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

    /// Issues this server's certificate once the CA exists, and again before it expires and after a
    /// rotation. Runs on followers too, because a peer may connect to any server.
    pub(crate) async fn maintain_certificate(&self, tasks: &Tasks) {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Ca]);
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
        if !ca.active_root().is_some_and(|root| self.certificate().needs_renewal(root, now)) {
            return Ok(());
        }
        if self.certificate().is_not_yet_valid(now) {
            tracing::warn!("the clock was set back; reissuing the server certificate for peers");
        }
        self.renew_certificate()
    }

    /// Leader task: prunes old roots.
    pub(crate) async fn maintain_roots(&self, term: &Term) {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Ca]);
        loop {
            let result = self.prune_old_roots(rt::unix_millis()).await;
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
    async fn prune_old_roots(&self, now: u64) -> Result<(), RpcError> {
        let store = self.replica.store();
        let Some(ca) = store.ca_state() else { return Ok(()) };
        let pruned = without_old_roots(&ca, Timestamp::from_millis(now));
        if pruned == *ca {
            return Ok(());
        }
        let command = Command::CaReplace { ca: pruned, index: store.ca_index() };
        self.replica.command(command).await.map(drop)
    }

    /// Returns the CA, waiting up to `rpc_hold_timeout` for a new cluster's leader to initialize
    /// it.
    pub(crate) async fn wait_for_ca(&self) -> Result<Arc<CaState>, RpcError> {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Ca]);
        let initialized = async {
            while self.replica.store().ca_state().is_none() && changes.next().await.is_some() {}
        };
        if self.replica.options().connect {
            drop(
                rt::timeout_at(rt::now() + self.replica.options().rpc_hold_timeout, initialized)
                    .await,
            );
        }
        let not_initialized = || RpcError::Unavailable("CA has not finished initializing".into());
        self.replica.store().ca_state().ok_or_else(not_initialized)
    }

    /// Updates the CA configuration, rotating the root if required. The old root cross-signs the
    /// new one, so that clients trust it before they receive it.
    ///
    /// # Errors
    /// Fails without changing anything if the new root cannot be created or cross-signed.
    pub(crate) async fn set_ca(&self, request: RequestId, params: SetCa) -> Result<(), RpcError> {
        self.replica.wait_ready().await?;
        if self.replica.is_applied(request)? {
            return Ok(());
        }
        self.wait_for_ca().await?;
        let store = self.replica.store();
        let (ca, index) = (store.ca_state(), store.ca_index());
        let ca = ca.ok_or_else(|| RpcError::Conflict("the CA was removed concurrently".into()))?;
        let is_stale = params.index.is_some_and(|expected| expected != index);
        let now = rt::unix_millis();
        // Key generation can take seconds, so it runs on a blocking thread.
        let changed = rt::run_blocking(move || updated_ca(&ca, params, now)).await;
        let Some(ca) = changed.map_err(|error| RpcError::internal(&error))?? else { return Ok(()) };
        // Check the CAS index only after finding that the request changes something, so that
        // repeating an already applied request succeeds despite its outdated index.
        if is_stale {
            let text =
                "ModifyIndex did not match existing: read the current configuration and retry";
            return Err(RpcError::Conflict(text.into()));
        }
        let root = ca.active_root().map(|root| root.id.clone());
        let before = store.ca_state().and_then(|ca| ca.active_root().map(|root| root.id.clone()));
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

    /// Signs a leaf certificate with the active root, valid for `LeafCertTTL`.
    ///
    /// # Errors
    /// Fails if the CSR is malformed or for another cluster, or if the signing rate limit is
    /// exceeded.
    pub(crate) async fn sign_leaf(&self, params: SignLeaf) -> Result<SignedLeaf, RpcError> {
        let invalid = |error: &dyn std::fmt::Display| RpcError::InvalidRequest(error.to_string());
        let request = LeafCsr::from_pem(&params.csr_pem).map_err(|error| invalid(&error))?;
        self.replica.wait_ready().await?;
        if let LeafCsr::Ingress(request) = &request {
            leaf::check_ingress_names(&self.replica.store(), request)?;
        }
        let ca = self.wait_for_ca().await?;
        let index = self.replica.store().index();
        let _permit = self.signing_limiter.acquire(ca.settings().signing_limit()).await?;
        let (datacenter, now) =
            (self.replica.options().datacenter.clone(), rt::unix_millis() / 1_000);
        // RSA signing is slow, so it runs on a blocking thread.
        let signed = rt::run_blocking(move || {
            let root = ca.active_root().ok_or_else(|| "no CA root is active".to_owned())?;
            let ttl = ca.settings().leaf_cert_ttl.to_std().unwrap_or_default();
            request
                .issue(root, &ca.private_key, &datacenter, now, ttl)
                .map_err(|error| error.to_string())
        });
        let leaf = signed.await.map_err(|error| RpcError::internal(&error))?;
        let leaf = leaf.map_err(RpcError::InvalidRequest)?;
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
