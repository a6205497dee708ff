//! Makes the cluster's CA at its first start, renews the server's own certificate long before it
//! ends, and removes old roots.

use std::{collections::BTreeMap, time::Duration};

use model::{Timestamp, connect::CaState};
use state::{Command, TableId};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{RpcError, Server, rt};

/// Time between two looks at the certificate. The wall clock decides when it is due, and that may
/// jump: after a suspend, or when it is set.
const LOOK: Duration = Duration::from_secs(60);
/// The operator is warned when the active root has less than this left, in nanoseconds.
const LAST_DAYS: i64 = 30 * 86_400 * 1_000_000_000;

impl Server {
    /// Makes the CA's root if there is none, and then this server's first certificate.
    pub(super) async fn initialise_ca(&self) -> Result<(), RpcError> {
        match self.store().ca_state() {
            Some(ca) => self.warn_of_another_key(&ca),
            None => {
                let ca = self.first_ca().await?;
                let root = ca.active().map(|root| root.id.clone()).unwrap_or_default();
                self.command(Command::CaInitialise(ca)).await?;
                tracing::info!("the CA was made; its root is {root}");
            }
        }
        self.renew_certificate()
    }

    async fn first_ca(&self) -> Result<CaState, RpcError> {
        let cluster_id = self.options().cluster_id.clone();
        let cluster_id = cluster_id.unwrap_or_else(|| Uuid::new_v4().to_string());
        let (settings, id) = (self.options().ca.clone(), cluster_id.clone());
        let now = rt::unix_millis() / 1_000;
        let config = settings.config.clone();
        // On a thread for blocking work, because making a root's key may take seconds.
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
        let configured = self.options().ca.private_key.as_ref();
        let is_other = |key| ca.active().is_some_and(|root| !pki::is_key_of(key, root));
        if configured.is_some_and(is_other) {
            tracing::warn!(
                "connect.ca_config.private_key is not the key of the CA, and has no effect: it is for the first start of a \
                 cluster; use consul connect ca set-config"
            );
        }
    }

    /// Makes this server's certificate, signed by the active root and valid for `LeafCertTTL`. It
    /// is presented from now on.
    fn renew_certificate(&self) -> Result<(), RpcError> {
        let ca = self.store().ca_state();
        let ca =
            ca.ok_or_else(|| RpcError::Unavailable("CA has not finished initializing".into()))?;
        let active =
            ca.active().ok_or_else(|| RpcError::Internal("no CA root is active".into()))?;
        let now = rt::unix_millis();
        if active.not_after.0.saturating_sub(Timestamp::from_millis(now).0) < LAST_DAYS {
            tracing::warn!(
                until = %active.not_after,
                "the CA's root ends soon, and with it all that it signed: give the CA another one"
            );
        }
        let leaf = pki::issue_server(
            active,
            &ca.private_key,
            &self.options().datacenter,
            &ca.trust_domain(),
            now / 1_000,
            leaf_ttl(&ca),
        )
        .map_err(|error| RpcError::internal(&error))?;
        self.certificate().replace(&leaf).map_err(|error| RpcError::internal(&error))
    }

    /// As long as this server leads, renews the certificate in time and after a change of the root,
    /// and removes old roots.
    pub(super) async fn keep_certificate(&self, term: &CancellationToken) {
        let mut changes = self.consensus().subscribe_to(&[TableId::Ca]);
        loop {
            let now = rt::unix_millis();
            let kept = match self.store().ca_state() {
                Some(ca) => self.keep_ca(&ca, now).await,
                None => Ok(()),
            };
            if let Err(error) = &kept {
                tracing::error!(%error, "failed to renew the server certificate, or to forget old roots; it is tried again");
            }
            tokio::select! {
                goes_on = self.called_for(&mut changes, kept.is_err(), term) => {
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
        let store = self.store();
        let Some(ca) = store.ca_state() else { return Ok(()) };
        let kept = without_old_roots(&ca, Timestamp::from_millis(now));
        if kept == *ca {
            return Ok(());
        }
        let command = Command::CaReplace { ca: kept, index: store.ca_index() };
        self.command(command).await.map(drop)
    }
}

fn leaf_ttl(ca: &CaState) -> Duration {
    ca.settings().leaf_cert_ttl.to_std().unwrap_or_default()
}

/// The CA without the roots that stopped signing more than two lifetimes of a leaf certificate ago.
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

    /// A CA whose first root stopped signing at the start of Unix time.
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
    fn an_old_root_goes_when_its_last_leaf_has_been_gone_for_as_long_as_it_lived() {
        let ca = rotated();
        let after = |hours: u64| without_old_roots(&ca, Timestamp::from_millis(hours * 3_600_000));
        assert_eq!(after(144), ca);
        let kept = after(145);
        assert_eq!(kept.roots, ca.roots[1..]);
        assert!(kept.retired.is_empty());
    }
}
