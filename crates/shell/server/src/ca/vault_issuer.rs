//! The certificates that a cluster obtains from Vault: its root, the intermediate and the leaves.
//! Each step first reads what Vault already has, so it can be interrupted and repeated.

use std::sync::Arc;

use cloud::vault::{CaSubject, PkiMount, VaultClient};
use model::{
    Timestamp,
    connect::{CaRoot, CaSettings, VaultState, trust_domain},
};
use pki::{
    ServiceLeaf,
    external_ca::{self, ApprovedCsr, ExternalCaError},
};
use raft::rt;
use syntax::duration::GoDuration;

/// Time by which a certificate ends before its issuer. Vault rejects a later end, by its own clock.
const ISSUER_MARGIN_SECS: u64 = 300;
/// Vault's default `max_lease_ttl` of 32 days, with a margin for backdating.
const DEFAULT_MAX_LEASE_SECS: u64 = 33 * 86_400;

/// A client, and the settings of the certificates that it requests.
pub(super) struct VaultIssuer {
    pub(super) client: Arc<VaultClient>,
    pub(super) settings: CaSettings,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum LeafError {
    #[error("{0}")]
    Vault(String),
    #[error("Vault's response was discarded: {0}")]
    Discarded(ExternalCaError),
}

impl VaultIssuer {
    /// Returns the root in Vault, after creating it if the mount is missing or empty.
    pub(super) async fn root(&self, cluster_id: &str) -> Result<CaRoot, String> {
        let mount = PkiMount::root(&self.client);
        let ttl = seconds(self.settings.root_cert_ttl);
        let found = mount.certificate().await?;
        if found.is_none() {
            mount.create(ttl).await?;
        }
        if found.is_none_or(|pem| pem.is_empty()) {
            mount.generate_root(&self.subject(cluster_id, ttl)).await?;
        }
        pki::vault_root(cluster_id, &mount.chain().await?, now_secs())
            .map_err(|error| format!("{error}; check the default issuer at RootPKIPath in Vault"))
    }

    fn subject(&self, cluster_id: &str, ttl: u64) -> CaSubject {
        CaSubject {
            common_name: format!("pri-{:08x}.vault.ca.{cluster_id:.8}.consul", rt::random() >> 32),
            uri: format!("spiffe://{}", trust_domain(cluster_id)),
            key_kind: self.settings.key_kind,
            ttl,
        }
    }

    /// Has the root in Vault, which must be `old`, cross-sign `new`.
    pub(super) async fn cross_sign(&self, old: &CaRoot, new: &mut CaRoot) -> Result<(), String> {
        let pem = external_ca::first_pem(&new.root_cert).map_err(|error| error.to_string())?;
        let copy = PkiMount::root(&self.client).cross_sign(&pem).await?;
        external_ca::attach_copy(old, &copy, new, now_secs()).map_err(|error| error.to_string())
    }

    /// Records Vault's intermediate in `root` if that root has issued it. Returns `false` if a new
    /// intermediate is needed, because Vault's is missing, has another root or is due for renewal.
    pub(super) async fn adopt_intermediate(&self, root: &mut CaRoot) -> Result<bool, String> {
        let mount = PkiMount::intermediate(&self.client);
        let Some(found) = mount.certificate().await? else {
            mount.create(seconds(self.settings.intermediate_cert_ttl)).await?;
            return Ok(false);
        };
        let now = now_secs();
        Ok(external_ca::set_signing_intermediate(root, &found, now).is_ok()
            && external_ca::unusable_key(&found).is_none()
            && external_ca::signing_intermediate(root)
                .is_some_and(|it| !is_due(it.not_before, it.not_after, root.not_after, now)))
    }

    /// Fails unless Vault would sign the next intermediate with `root`.
    pub(super) async fn check_default_issuer(&self, root: &CaRoot) -> Result<(), String> {
        let found = PkiMount::root(&self.client).certificate().await?.unwrap_or_default();
        if pki::describe_certificate(&found).is_ok_and(|found| found.id == root.id) {
            return Ok(());
        }
        Err("the intermediate cannot be renewed, because the default issuer at RootPKIPath in \
             Vault is no longer the cluster's root; restore it, or adopt the new one with consul \
             connect ca set-config -force-without-cross-signing"
            .to_owned())
    }

    pub(super) async fn replace_intermediate(&self, root: &mut CaRoot) -> Result<(), String> {
        let signer = PkiMount::root(&self.client);
        // Check Vault's root first, because an intermediate of another root would displace the one
        // that still works.
        self.check_default_issuer(root).await?;
        let ttl = lifetime(self.settings.intermediate_cert_ttl, root.not_after, now_secs())?;
        let subject = self.subject(&root.external_trust_domain, ttl);
        let mount = PkiMount::intermediate(&self.client);
        let pem = mount.generate_intermediate(signer, &subject).await?;
        external_ca::set_signing_intermediate(root, &pem, now_secs())
            .map_err(|it| it.to_string())?;
        tracing::info!("created the intermediate CA {} in Vault", root.signing_key_id);
        Ok(())
    }

    pub(super) async fn sign(
        &self,
        root: &CaRoot,
        csr_pem: &str,
        approved: &ApprovedCsr,
    ) -> Result<ServiceLeaf, LeafError> {
        let end = external_ca::signing_intermediate(root).map_or(root.not_after, |it| it.not_after);
        let ttl =
            lifetime(self.settings.leaf_cert_ttl, end, now_secs()).map_err(LeafError::Vault)?;
        let name = approved.common_name();
        let mount = PkiMount::intermediate(&self.client);
        let signed = mount.sign_leaf(csr_pem, name.as_deref(), ttl).await;
        let (leaf, issuer) = signed.map_err(LeafError::Vault)?;
        approved.accept(&leaf, &issuer, root, now_secs()).map_err(LeafError::Discarded)
    }

    /// Fails unless Vault signs a joined host's certificate, whose subject must be exact.
    pub(super) async fn test_host_certificate(
        &self,
        root: &CaRoot,
        datacenter: &str,
    ) -> Result<(), String> {
        let (csr_pem, approved) = external_ca::host_test_csr(root, datacenter)?;
        let cause = match self.sign(root, &csr_pem, &approved).await {
            Ok(_) => return Ok(()),
            Err(LeafError::Discarded(ExternalCaError::NotApproved)) => {
                "Vault changes the subject or the names".to_owned()
            }
            Err(error) => error.to_string(),
        };
        Err(format!(
            "joined hosts get no certificate ({cause}); the role leaf-cert at IntermediatePKIPath \
             must allow the common name h-HOST_ID, and set no subject field such as organization"
        ))
    }

    /// Returns the provider's state with a new server certificate, which proves that Vault signs.
    pub(super) async fn certify_servers(
        &self,
        root: &CaRoot,
        datacenter: &str,
    ) -> Result<Box<VaultState>, String> {
        let mount = PkiMount::intermediate(&self.client);
        // Report a failure to write the role only if signing fails too, because an operator may
        // manage the role in Vault.
        let role = mount.write_leaf_role(seconds(self.settings.leaf_cert_ttl)).await;
        let (key, approved) = external_ca::server_csr(root, datacenter)?;
        let leaf = self.sign(root, &key.csr_pem, &approved).await.map_err(|error| match role {
            Err(cause) if cause != error.to_string() => format!("{error}; also, {cause}"),
            _ => error.to_string(),
        })?;
        Ok(Box::new(VaultState {
            settings: self.client.settings().clone(),
            server_chain: leaf.chain_pem,
            server_key: key.private_key,
        }))
    }
}

/// Returns the cause and the fix of a problem with a root that signs nevertheless.
pub(super) fn root_problem(root: &CaRoot, wanted_ttl: GoDuration) -> Option<String> {
    const ROTATE: &str = "set a new RootPKIPath with consul connect ca set-config";
    if let Some(reason) = external_ca::unusable_key(&root.root_cert) {
        return Some(format!("the root in Vault is unusable: {reason}; {ROTATE}"));
    }
    let lifetime = unix_secs(root.not_after).saturating_sub(unix_secs(root.not_before));
    (lifetime <= DEFAULT_MAX_LEASE_SECS && seconds(wanted_ttl) > DEFAULT_MAX_LEASE_SECS).then(|| {
        format!(
            "the root in Vault expires on {}, although RootCertTTL is {wanted_ttl}; create a mount \
             with a higher max_lease_ttl, and {ROTATE}",
            root.not_after
        )
    })
}

pub(super) fn now_secs() -> u64 {
    rt::unix_millis() / 1_000
}

pub(super) fn seconds(duration: GoDuration) -> u64 {
    duration.to_std().unwrap_or_default().as_secs()
}

fn unix_secs(time: Timestamp) -> u64 {
    u64::try_from(time.0 / 1_000_000_000).unwrap_or_default()
}

/// Returns `true` if a certificate is past half of its life, and a new one would last longer.
pub(super) fn is_due(start: Timestamp, end: Timestamp, issuer_end: Timestamp, now: u64) -> bool {
    let [start, end, issuer_end] = [start, end, issuer_end].map(unix_secs);
    now >= end || (now > start.midpoint(end) && end + 2 * ISSUER_MARGIN_SECS < issuer_end)
}

/// Returns the seconds to request, limited by the issuer's expiry.
fn lifetime(wanted: GoDuration, issuer_end: Timestamp, now: u64) -> Result<u64, String> {
    match unix_secs(issuer_end).saturating_sub(now + ISSUER_MARGIN_SECS) {
        0 => Err(format!(
            "the CA certificate in Vault is valid only until {issuer_end}; set a new RootPKIPath \
             with consul connect ca set-config"
        )),
        remaining => Ok(remaining.min(seconds(wanted))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    #[test]
    fn renewal_is_due_at_half_life_unless_the_issuer_ends_too() {
        let due = |issuer_end, now| is_due(at(0), at(10_000), at(issuer_end), now);
        assert!(!due(90_000, 5_000) && due(90_000, 5_001));
        assert!(!due(10_300, 9_000) && due(10_300, 10_000));
    }

    #[test]
    fn root_that_the_default_lease_has_shortened_is_reported() {
        let days = |count: i64| GoDuration::from_secs(count * 86_400);
        let is_reported = |granted, wanted| {
            let settings = CaSettings { root_cert_ttl: days(granted), ..CaSettings::default() };
            root_problem(&pki::new_root("c1", &settings, 1_000).unwrap().root, days(wanted))
                .is_some()
        };
        assert!(is_reported(32, 3_650) && !is_reported(32, 32) && !is_reported(365, 3_650));
    }

    #[test]
    fn certificates_end_before_their_issuer() {
        let granted = |now| lifetime(GoDuration::from_secs(3_600), at(10_000), now).ok();
        assert_eq!([0, 9_000, 9_700].map(granted), [Some(3_600), Some(700), None]);
    }
}
