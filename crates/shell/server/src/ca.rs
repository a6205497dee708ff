//! The Connect CA: initialization, leaf signing, root rotation and renewal of the server
//! certificate.
//!
//! Roots and the signing key are replicated in the store, so any leader can sign. [`CaManager`]
//! itself holds only this server's certificate and the rate limiter for leaf signing. Keys are
//! generated and leaves are signed on blocking threads, outside the state machine; a command
//! carries the finished result.
//!
//! A rotation is a check-and-set on the index of the CA. The old root cross-signs the new one and
//! stays trusted for two leaf lifetimes, after which the leader task removes it. The same task
//! reissues the server certificate when the root changes or the certificate nears its expiry.

mod leaf;
mod rotation;
mod signing_limiter;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Timestamp, connect::CaState};
use pki::{PeeringCertificate, ServiceRequest};
use raft::rt;
use state::{Command, RequestId, TableId};
use uuid::Uuid;

use crate::{RpcError, replica::Replica, tasks::Term};
use rotation::{changed, with_advice};
use signing_limiter::Pace;

pub use leaf::{SignLeaf, SignedLeaf};
pub use rotation::SetCa;

/// Interval between renewal checks. Polling is needed because renewal follows the wall clock, which
/// can jump after a suspend or an adjustment.
const LOOK: Duration = Duration::from_secs(60);
/// Remaining validity of the active root below which a warning is logged, in nanoseconds.
const LAST_DAYS: i64 = 30 * 86_400 * 1_000_000_000;

/// The Connect CA of this cluster, and the certificate that this server presents to peers.
#[derive(Debug)]
pub(crate) struct CaManager {
    replica: Replica,
    certificate: Arc<PeeringCertificate>,
    signing: Pace,
}

impl CaManager {
    pub(crate) fn new(replica: Replica) -> Self {
        Self { certificate: Arc::new(PeeringCertificate::new()), signing: Pace::default(), replica }
    }

    /// Creates the CA root if there is none, then issues this server's certificate.
    pub(crate) async fn initialise_ca(&self) -> Result<(), RpcError> {
        match self.replica.store().ca_state() {
            Some(ca) => self.warn_of_another_key(&ca),
            None => {
                let ca = self.first_ca().await?;
                let root = ca.active().map(|root| root.id.clone()).unwrap_or_default();
                self.replica.command(Command::CaInitialise(ca)).await?;
                tracing::info!("initialized the CA with root {root}");
            }
        }
        self.renew_certificate()
    }

    async fn first_ca(&self) -> Result<CaState, RpcError> {
        let cluster_id = self.replica.options().cluster_id.clone();
        let cluster_id = cluster_id.unwrap_or_else(|| Uuid::new_v4().to_string());
        let (settings, id) = (self.replica.options().ca.clone(), cluster_id.clone());
        let now = rt::unix_millis() / 1_000;
        let config = settings.config.clone();
        // Key generation can take seconds, so it runs on a blocking thread.
        let root = rt::blocking(move || pki::new_root(&id, &settings, now)).await;
        let root = root.map_err(|error| RpcError::internal(&error))?;
        let root = root.map_err(|error| RpcError::internal(&error))?;
        Ok(CaState {
            cluster_id,
            roots: vec![root.root],
            private_key: root.private_key,
            config,
            retired: BTreeMap::new(),
            create_index: 0,
        })
    }

    fn warn_of_another_key(&self, ca: &CaState) {
        let configured = self.replica.options().ca.private_key.as_ref();
        let is_other = |key| ca.active().is_some_and(|root| !pki::is_key_of(key, root));
        if configured.is_some_and(is_other) {
            tracing::warn!(
                "connect.ca_config.private_key is not the key of the CA, and has no effect: it is for the first start of a \
                 cluster; use consul connect ca set-config"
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
            ca.active().ok_or_else(|| RpcError::Internal("no CA root is active".into()))?;
        let now = rt::unix_millis();
        if active.not_after.0.saturating_sub(Timestamp::from_millis(now).0) < LAST_DAYS {
            tracing::warn!(
                until = %active.not_after,
                "the CA root expires soon, and with it every certificate that it signed: rotate \
                 the root"
            );
        }
        let leaf = pki::issue_server(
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

    /// Leader task: renews the server certificate before it expires and after a rotation, and
    /// prunes old roots.
    pub(crate) async fn keep_certificate(&self, term: &Term) {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Ca]);
        loop {
            let now = rt::unix_millis();
            let kept = match self.replica.store().ca_state() {
                Some(ca) => self.keep_ca(&ca, now).await,
                None => Ok(()),
            };
            if let Err(error) = &kept {
                tracing::error!(%error, "failed to renew the server certificate or prune old roots; retrying");
            }
            tokio::select! {
                goes_on = term.next_change(&mut changes, kept.is_err()) => {
                    if !goes_on {
                        return;
                    }
                }
                () = rt::sleep(LOOK) => {}
            }
        }
    }

    async fn keep_ca(&self, ca: &CaState, now: u64) -> Result<(), RpcError> {
        let is_due = |root| self.certificate().is_due(root, now / 1_000);
        if ca.active().is_some_and(is_due) {
            if self.certificate().begins_later(now / 1_000) {
                tracing::warn!("the clock was set back: peers get a new certificate");
            }
            self.renew_certificate()?;
        }
        self.forget_old_roots(now).await
    }

    /// Removes the roots that no certificate in use can need any more.
    async fn forget_old_roots(&self, now: u64) -> Result<(), RpcError> {
        let store = self.replica.store();
        let Some(ca) = store.ca_state() else { return Ok(()) };
        let kept = without_old_roots(&ca, Timestamp::from_millis(now));
        if kept == *ca {
            return Ok(());
        }
        let command = Command::CaReplace { ca: kept, index: store.ca_index() };
        self.replica.command(command).await.map(drop)
    }

    /// Returns the CA, waiting up to `hold` for a new cluster's leader to initialize it.
    pub(crate) async fn ca_soon(&self) -> Result<Arc<CaState>, RpcError> {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Ca]);
        let made = async {
            while self.replica.store().ca_state().is_none() && changes.next().await.is_some() {}
        };
        if self.replica.options().connect {
            drop(rt::timeout_at(rt::now() + self.replica.options().hold, made).await);
        }
        let none = || RpcError::Unavailable("CA has not finished initializing".into());
        self.replica.store().ca_state().ok_or_else(none)
    }

    /// Updates the CA configuration, rotating the root if required. The old root cross-signs the
    /// new one, so that clients trust it before they receive it.
    ///
    /// # Errors
    /// Fails without changing anything if the new root cannot be created or cross-signed.
    pub(crate) async fn set_ca(&self, request: RequestId, wanted: SetCa) -> Result<(), RpcError> {
        self.replica.ready_soon().await?;
        if self.replica.has_done(request)? {
            return Ok(());
        }
        self.ca_soon().await?;
        let store = self.replica.store();
        let (ca, index) = (store.ca_state(), store.ca_index());
        let ca = ca.ok_or_else(|| RpcError::Conflict("the CA was removed meanwhile".into()))?;
        let is_stale = wanted.index.is_some_and(|expected| expected != index);
        let now = rt::unix_millis();
        // Key generation can take seconds, so it runs on a blocking thread.
        let changed = rt::blocking(move || changed(&ca, wanted, now)).await;
        let Some(ca) = changed.map_err(|error| RpcError::internal(&error))?? else { return Ok(()) };
        // Checked only now: if the CA is as requested already, a repeated request succeeds though
        // its index is outdated.
        if is_stale {
            let text =
                "ModifyIndex did not match existing: read the configuration again, and change that";
            return Err(RpcError::Conflict(text.into()));
        }
        let root = ca.active().map(|root| root.id.clone());
        let before = store.ca_state().and_then(|ca| ca.active().map(|root| root.id.clone()));
        let roots = ca.roots.len();
        let written = self.replica.commit(request, Command::CaReplace { ca, index }).await;
        match written.map_err(|error| with_advice(error, roots))?.is_done() {
            true => {
                if let Some(root) = root.filter(|root| before.as_ref() != Some(root)) {
                    tracing::info!(target: "server", "rotated the CA root to {root}; notifying peers");
                }
                Ok(())
            }
            false => Err(RpcError::Conflict("the CA was changed meanwhile; try again".into())),
        }
    }

    /// Signs a leaf certificate with the active root, valid for `LeafCertTTL`.
    ///
    /// # Errors
    /// Fails if the CSR is malformed or for another cluster, or if the signing rate limit is
    /// exceeded.
    pub(crate) async fn sign_leaf(&self, wanted: SignLeaf) -> Result<SignedLeaf, RpcError> {
        let invalid = |error: &dyn std::fmt::Display| RpcError::InvalidRequest(error.to_string());
        let request = ServiceRequest::read(&wanted.csr_pem).map_err(|error| invalid(&error))?;
        self.replica.ready_soon().await?;
        let ca = self.ca_soon().await?;
        let index = self.replica.store().index();
        let _turn = self.signing.turn(ca.settings().signing_limit()).await?;
        let (datacenter, now) =
            (self.replica.options().datacenter.clone(), rt::unix_millis() / 1_000);
        // RSA signing is slow, so it runs on a blocking thread.
        let signed = rt::blocking(move || {
            let root = ca.active().ok_or_else(|| "no CA root is active".to_owned())?;
            let ttl = ca.settings().leaf_cert_ttl.to_std().unwrap_or_default();
            pki::issue_service(root, &ca.private_key, &request, &datacenter, now, ttl)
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
    let mut kept = ca.clone();
    let overlap = ca.settings().overlap();
    kept.retired.retain(|_, since| now.0.saturating_sub(since.0) <= overlap.0);
    kept.roots.retain(|root| root.active || kept.retired.contains_key(&root.id));
    kept
}

#[cfg(test)]
mod tests {
    use model::{Secret, connect::CaSettings};

    use super::*;

    /// Returns a CA whose first root was retired at the Unix epoch.
    fn rotated() -> CaState {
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
        }
    }

    #[test]
    fn prunes_root_two_leaf_lifetimes_after_rotation() {
        let ca = rotated();
        let after = |hours: u64| without_old_roots(&ca, Timestamp::from_millis(hours * 3_600_000));
        assert_eq!(after(144), ca);
        let kept = after(145);
        assert_eq!(kept.roots, ca.roots[1..]);
        assert!(kept.retired.is_empty());
    }
}
