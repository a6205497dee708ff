//! The Vault CA provider, which only the leader runs.
//!
//! A leader task creates the CA, and renews the token, the intermediate and the servers'
//! certificate. Neither an election nor a restart calls Vault, so its outage stops only signing.
//! The task's last result is the provider's status. A failed signature triggers a check instead of
//! changing the status, because the CSR may be at fault.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use cloud::{Environment, vault::VaultClient};
use futures_util::future::BoxFuture;
use model::{
    Secret, Timestamp,
    connect::{CaRoot, CaSettings, CaState, VaultStatus, WrittenConfig},
};
use parking_lot::Mutex;
use pki::{
    LeafCsr, NewRoot, ServerLeaf, ServiceLeaf,
    external_ca::{self, ExternalCaError},
};
use raft::rt;
use state::{Command, TableId, VAULT_CA_VERSION};
use tokio::{
    sync::{Mutex as AsyncMutex, MutexGuard, Notify},
    time::Instant,
};
use uuid::Uuid;

use super::{
    rotation::{SetCa, activate_root, active_root, cross_sign_error, has_same_settings},
    vault_issuer::{LeafError, VaultIssuer, is_due, now_secs, root_problem, seconds},
};
use crate::{RpcError, error::invalid_request, replica::Replica};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Interval between checks after an error, so that the status shows a repair within seconds.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum time between checks, however many signatures fail.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between test signatures, which reveal a changed policy before a certificate is due.
const TEST_SIGNATURE_INTERVAL: Duration = Duration::from_secs(300);
/// Delay after a failure to replace the intermediate. Each attempt generates a key in Vault.
const REPLACE_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Minimum time between replacements, lest two clusters that share a mount fill it with issuers.
const MIN_REPLACE_INTERVAL: Duration = Duration::from_secs(600);
const REPLACED_TOO_SOON: &str = "the intermediate in Vault needs replacing again within 10 \
    minutes; give each cluster its own IntermediatePKIPath, and check the root's max_lease_ttl";

#[derive(Debug)]
pub(super) struct VaultProvider {
    replica: Replica,
    /// The Vault clients for the stored settings and for the last requested update. They are reused
    /// because a login credential may be valid only once.
    clients: Mutex<Vec<Arc<VaultClient>>>,
    status: Mutex<VaultStatus>,
    /// Held from a change in Vault until the store reflects it.
    change_lock: AsyncMutex<()>,
    /// Time before which the intermediate is not replaced, and the error to report until then.
    replace_after: Mutex<Option<(Instant, String)>>,
    /// Set if the next check must obtain a signature.
    needs_signature: AtomicBool,
    check_requested: Notify,
}

impl VaultProvider {
    pub(super) fn new(replica: Replica) -> Self {
        Self {
            replica,
            clients: Mutex::default(),
            status: Mutex::default(),
            change_lock: AsyncMutex::default(),
            replace_after: Mutex::default(),
            needs_signature: AtomicBool::new(true),
            check_requested: Notify::new(),
        }
    }

    /// Returns the stored settings, or the configured ones without a CA, if they name Vault.
    fn settings(&self, ca: Option<&CaState>) -> Option<CaSettings> {
        let options = self.replica.options();
        let settings = ca.map_or_else(|| options.ca.clone(), CaState::settings);
        (options.connect && settings.vault.is_some()).then_some(settings)
    }

    fn issuer(&self, settings: CaSettings) -> Result<VaultIssuer, String> {
        let vault = settings.vault.as_deref().ok_or("the CA provider has changed; try again")?;
        let mut clients = self.clients.lock();
        if let Some(client) = clients.iter().find(|client| client.settings() == vault).cloned() {
            return Ok(VaultIssuer { client, settings });
        }
        let client = Arc::new(VaultClient::new(vault.clone(), Environment::from_process())?);
        let ca = self.replica.store().ca_state();
        let stored = ca.as_ref().and_then(|ca| ca.vault.as_ref()).map(|vault| &vault.settings);
        clients.retain(|client| Some(client.settings()) == stored);
        clients.push(Arc::clone(&client));
        Ok(VaultIssuer { client, settings })
    }

    pub(super) fn status(&self) -> Option<VaultStatus> {
        let ca = self.replica.store().ca_state();
        let ca = ca.as_deref();
        let settings = self.settings(ca).filter(|_| self.replica.is_leader())?;
        let signer = ca.and_then(CaState::active_root).and_then(external_ca::signing_intermediate);
        // Show the address only if it is valid: an invalid one from a snapshot may contain a
        // password.
        let vault = settings.vault.as_ref().filter(|vault| vault.validate().is_ok());
        let checked = self.status.lock().clone();
        Some(VaultStatus {
            address: vault.map(|vault| vault.address.to_string()).unwrap_or_default(),
            leaf_ttl_secs: seconds(settings.leaf_cert_ttl),
            peering_certificate_expires: ca.and_then(stored_leaf).map(|leaf| leaf.not_after),
            intermediate_expires: signer.map(|signer| signer.not_after),
            ..checked
        })
    }

    pub(super) async fn lock_changes(&self) -> MutexGuard<'_, ()> {
        self.change_lock.lock().await
    }

    fn request_check(&self) {
        self.needs_signature.store(true, Ordering::Relaxed);
        self.check_requested.notify_one();
    }

    /// Leader task: checks Vault periodically, after a change of the CA, and on request.
    pub(super) fn maintain(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut changes = self.replica.consensus().watch_tables(&[TableId::Ca]);
            *self.status.lock() = VaultStatus::default();
            let mut test_at = rt::now();
            loop {
                if rt::now() >= test_at {
                    test_at = rt::now() + TEST_SIGNATURE_INTERVAL;
                    self.needs_signature.store(true, Ordering::Relaxed);
                }
                let uses_vault = self.check().await;
                if uses_vault {
                    rt::sleep(MIN_CHECK_INTERVAL).await;
                }
                let has_error = self.status.lock().error.is_some();
                let interval = if has_error { RECHECK_INTERVAL } else { CHECK_INTERVAL };
                tokio::select! {
                    biased;
                    change = changes.next() => if change.is_none() { return },
                    () = self.check_requested.notified() => {}
                    () = rt::sleep(interval), if uses_vault => {}
                }
            }
        })
    }

    /// Updates the status. Returns `false` if the CA does not use Vault.
    async fn check(&self) -> bool {
        let _changing = self.lock_changes().await;
        let store = self.replica.store();
        let ca = store.ca_state();
        let index = store.ca_index();
        drop(store);
        let Some(settings) = self.settings(ca.as_deref()) else {
            *self.status.lock() = VaultStatus::default();
            return false;
        };
        let previous = self.status.lock().clone();
        self.needs_signature.fetch_or(!previous.can_sign, Ordering::Relaxed);
        let mut status = VaultStatus { is_checked: true, ..VaultStatus::default() };
        match Box::pin(self.renew(settings, ca.as_deref(), index, &mut status)).await {
            Ok(()) => status.can_sign = true,
            Err(mut error) => {
                if ca.is_none() {
                    error.push_str(" (until the CA exists, its settings are connect.ca_config)");
                }
                let now = Timestamp::from_millis(rt::unix_millis());
                status.failing_since = Some(previous.failing_since.unwrap_or(now));
                // Keep an error that `renew` has already recorded, because a failed renewal is the
                // likely cause of the failed signature.
                status.error.get_or_insert(error);
            }
        }
        if status.error != previous.error || status.can_sign != previous.can_sign {
            match &status.error {
                None => tracing::info!("the CA signs certificates with Vault"),
                Some(error) if status.can_sign => {
                    failures::notice!(warn, "a CA renewal failed: {error}")
                }
                Some(error) => failures::notice!(error, "the CA cannot sign certificates: {error}"),
            }
        }
        if let Some(problem) = &status.root_problem
            && status.root_problem != previous.root_problem
        {
            failures::notice!(warn, "{problem}");
        }
        *self.status.lock() = status;
        true
    }

    /// Renews what is due. Fails if signing is impossible; other errors are left in `status`.
    async fn renew(
        &self,
        settings: CaSettings,
        ca: Option<&CaState>,
        index: u64,
        status: &mut VaultStatus,
    ) -> Result<(), String> {
        let issuer = self.issuer(settings)?;
        let lease = issuer.client.look_up_token().await?;
        let after = |secs: u64| {
            Timestamp::from_millis(now_secs().saturating_add(secs).saturating_mul(1_000))
        };
        match issuer.client.renew_token(lease).await {
            Ok(remaining) => status.token_expires = remaining.map(after),
            Err(error) => status.error = Some(error),
        }
        let Some(stored) = ca else { return Box::pin(self.initialize(&issuer)).await };
        let mut ca = stored.clone();
        let root = ca.roots.iter_mut().find(|root| root.active).ok_or("no CA root is active")?;
        let is_current = issuer.adopt_intermediate(root).await?;
        if !is_current && let Err(error) = self.replace_intermediate(&issuer, root).await {
            status.error = Some(error);
        }
        let datacenter = &self.replica.options().datacenter;
        let name = pki::peering_server_name(datacenter, &stored.trust_domain());
        let end = external_ca::signing_intermediate(root).map_or(root.not_after, |it| it.not_after);
        let is_leaf_due = stored_leaf(stored).is_none_or(|leaf| {
            !leaf.server_name.eq_ignore_ascii_case(&name)
                || is_due(leaf.not_before, leaf.not_after, end, now_secs())
        });
        // This failure is returned last, so that the servers' certificate is still renewed.
        let mut host_test = Ok(());
        if self.needs_signature.swap(false, Ordering::Relaxed) || is_leaf_due || !is_current {
            let state = issuer.certify_servers(root, datacenter).await?;
            host_test = self.test_hosts(&issuer, root).await;
            if is_leaf_due {
                ca.vault = Some(state);
            }
        }
        status.root_problem = match issuer.check_default_issuer(root).await {
            Ok(()) => root_problem(root, issuer.settings.root_cert_ttl),
            Err(error) => Some(error),
        };
        // No retry is needed if the check-and-set fails, because the competing change triggers
        // another check.
        if ca != *stored
            && let Err(error) = self.replica.command(Command::CaReplace { ca, index }).await
        {
            status.error = Some(format!("failed to store the certificates from Vault: {error}"));
        }
        host_test
    }

    /// Tests a host's certificate. A cluster without hosts works with any subject, so it passes.
    async fn test_hosts(&self, issuer: &VaultIssuer, root: &CaRoot) -> Result<(), String> {
        if !state::hosts::has_joined_hosts(&self.replica.store()) {
            return Ok(());
        }
        Box::pin(issuer.test_host_certificate(root, &self.replica.options().datacenter)).await
    }

    async fn replace_intermediate(
        &self,
        issuer: &VaultIssuer,
        root: &mut CaRoot,
    ) -> Result<(), String> {
        let delayed = self.replace_after.lock().clone();
        if let Some((_, error)) = delayed.filter(|(until, _)| rt::now() < *until) {
            return Err(error);
        }
        let replaced = issuer.replace_intermediate(root).await;
        *self.replace_after.lock() = Some(match &replaced {
            Ok(()) => (rt::now() + MIN_REPLACE_INTERVAL, REPLACED_TOO_SOON.to_owned()),
            Err(error) => (rt::now() + REPLACE_RETRY_DELAY, error.clone()),
        });
        replaced
    }

    async fn initialize(&self, issuer: &VaultIssuer) -> Result<(), String> {
        require_vault_support(&self.replica).await.map_err(|error| error.to_string())?;
        let options = self.replica.options();
        let cluster_id = options.cluster_id.clone().unwrap_or_else(|| Uuid::new_v4().to_string());
        let mut root = issuer.root(&cluster_id).await?;
        if !issuer.adopt_intermediate(&mut root).await? {
            self.replace_intermediate(issuer, &mut root).await?;
        }
        *self.replace_after.lock() = None;
        let id = root.id.clone();
        let ca = CaState {
            vault: Some(issuer.certify_servers(&root, &options.datacenter).await?),
            cluster_id,
            roots: vec![root],
            private_key: Secret::default(),
            config: issuer.settings.config.clone(),
            written: WrittenConfig::default(),
            retired: BTreeMap::new(),
            create_index: 0,
        };
        self.replica.command(Command::CaInitialise(ca)).await.map_err(|error| error.to_string())?;
        tracing::info!("initialized the CA with root {id} from Vault");
        Ok(())
    }

    pub(super) fn sign<'a>(
        &'a self,
        request: &'a LeafCsr,
        csr_pem: &'a str,
    ) -> BoxFuture<'a, Result<ServiceLeaf, RpcError>> {
        Box::pin(async move {
            let mut signed = self.sign_once(request, csr_pem).await?;
            if matches!(signed, Err(LeafError::Discarded(ExternalCaError::OtherRoot))) {
                // A rotation has replaced Vault's intermediate, but not yet stored the new root.
                // Wait for the rotation to finish, and sign again.
                drop(self.lock_changes().await);
                signed = self.sign_once(request, csr_pem).await?;
            }
            signed.map_err(|error| {
                self.request_check();
                match error {
                    LeafError::Discarded(ExternalCaError::NotApproved) => invalid_request(error),
                    _ => RpcError::Unavailable(format!("the CA cannot sign: {error}")),
                }
            })
        })
    }

    /// Has Vault sign the request. An outer error means that Vault was not called.
    async fn sign_once(
        &self,
        request: &LeafCsr,
        csr_pem: &str,
    ) -> Result<Result<ServiceLeaf, LeafError>, RpcError> {
        let ca = self.replica.store().ca_state();
        let ca = ca.ok_or_else(|| RpcError::Unavailable("the CA was removed; try again".into()))?;
        let root = active_root(&ca)?;
        let approved = request.approve(root, &self.replica.options().datacenter, now_secs());
        let approved = approved.map_err(invalid_request)?;
        let issuer = self.issuer(ca.settings()).map_err(RpcError::Unavailable)?;
        Ok(issuer.sign(root, csr_pem, &approved).await)
    }

    /// Applies an update to or from Vault; `None` if nothing changes. The caller holds
    /// [`Self::lock_changes`] until it has stored the result.
    pub(super) fn updated_ca<'a>(
        &'a self,
        ca: &'a CaState,
        request: SetCa,
    ) -> BoxFuture<'a, Result<Option<CaState>, RpcError>> {
        Box::pin(async move {
            // Request a check, which runs after the update and repairs the mount if the update was
            // not stored.
            self.request_check();
            *self.replace_after.lock() = None;
            if request.settings.vault.is_some() {
                require_vault_support(&self.replica).await?;
                return self.configure(ca, request).await;
            }
            let SetCa { settings, without_cross_signing, .. } = request;
            let mut updated =
                CaState { config: settings.config.clone(), vault: None, ..ca.clone() };
            let id = ca.cluster_id.clone();
            let now = self.replica.clock().corrected_millis() / 1_000;
            let next = rt::run_blocking(move || pki::new_root(&id, &settings, now)).await;
            let mut next = next.map_err(|it| RpcError::internal(&it))?.map_err(invalid_request)?;
            if !without_cross_signing {
                self.cross_sign(ca, &mut next.root).await?;
            }
            activate_root(&mut updated, next, self.replica.clock().corrected_millis());
            Ok(Some(updated))
        })
    }

    async fn configure(&self, ca: &CaState, request: SetCa) -> Result<Option<CaState>, RpcError> {
        let failed =
            |error: String| invalid_request(format!("error configuring provider: {error}"));
        let issuer = self.issuer(request.settings).map_err(failed)?;
        let settings = &issuer.settings;
        issuer.client.look_up_token().await.map_err(failed)?;
        let active = active_root(ca)?;
        let mut root = issuer.root(&ca.cluster_id).await.map_err(failed)?;
        if root.id == active.id {
            root = CaRoot { root_cert: root.root_cert, ..active.clone() };
        } else if !request.without_cross_signing {
            // Cross-sign before replacing the intermediate, so that a failure leaves the mount
            // unchanged.
            if let Err(error) = self.cross_sign(ca, &mut root).await {
                // If only the mount's default issuer has changed, keep the root, so that a token
                // can still be replaced. The status reports that issuer.
                if has_same_settings(ca, settings) || !has_same_root_mount(ca, settings) {
                    return Err(error);
                }
                failures::notice!(
                    warn,
                    "the CA keeps its root despite a new issuer in Vault: {error}"
                );
                root = active.clone();
            }
        }
        let previous = ca.settings();
        if !issuer.adopt_intermediate(&mut root).await.map_err(failed)?
            || previous.key_kind != settings.key_kind
            || previous.intermediate_cert_ttl != settings.intermediate_cert_ttl
        {
            issuer.replace_intermediate(&mut root).await.map_err(failed)?;
        }
        let state = issuer.certify_servers(&root, &self.replica.options().datacenter).await;
        let vault = Some(state.map_err(failed)?);
        self.test_hosts(&issuer, &root).await.map_err(failed)?;
        if root == *active && has_same_settings(ca, settings) {
            return Ok(None);
        }
        let mut updated = CaState { config: settings.config.clone(), vault, ..ca.clone() };
        let next = NewRoot { root, private_key: Secret::default() };
        activate_root(&mut updated, next, self.replica.clock().corrected_millis());
        Ok(Some(updated))
    }

    /// Cross-signs `new` with the active root, whichever provider has its key.
    async fn cross_sign(&self, ca: &CaState, new: &mut CaRoot) -> Result<(), RpcError> {
        let old = active_root(ca)?;
        if ca.vault.is_none() {
            let now = self.replica.clock().corrected_millis() / 1_000;
            return pki::attach_cross_signed(old, &ca.private_key, new, now)
                .map_err(cross_sign_error);
        }
        let issuer = self.issuer(ca.settings()).map_err(cross_sign_error)?;
        issuer.cross_sign(old, new).await.map_err(cross_sign_error)
    }
}

fn has_same_root_mount(ca: &CaState, settings: &CaSettings) -> bool {
    ca.vault.as_ref().zip(settings.vault.as_ref()).is_some_and(|(stored, new)| {
        stored.settings.address == new.address && stored.settings.root_mount() == new.root_mount()
    })
}

/// Returns the servers' certificate from Vault, if one is stored.
pub(super) fn stored_leaf(ca: &CaState) -> Option<ServerLeaf> {
    let vault = ca.vault.as_ref()?;
    external_ca::server_leaf(&vault.server_chain, &vault.server_key, ca.active_root()?)
}

/// Fails if a server would drop the provider's state.
pub(crate) async fn require_vault_support(replica: &Replica) -> Result<(), RpcError> {
    replica.wait_for_apply_version(VAULT_CA_VERSION).await;
    if replica.store().apply_version() >= VAULT_CA_VERSION {
        return Ok(());
    }
    let remedy = replica.consensus().version_remedy(VAULT_CA_VERSION);
    Err(invalid_request(format!(
        "the Vault CA provider needs the apply version of Proconsul 0.4.0; {remedy}"
    )))
}
