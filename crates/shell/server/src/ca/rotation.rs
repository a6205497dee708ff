//! CA configuration updates and root rotation.

use model::{
    Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
    connect::{CaRoot, CaSettings, CaState, KEY_PLACEHOLDER, VaultSettings, WrittenConfig},
};
use pki::NewRoot;
use serde::{Deserialize, Serialize};

use crate::RpcError;

/// A request to update the CA configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetCa {
    pub settings: CaSettings,
    /// Rotates the root without cross-signing it (`ForceWithoutCrossSigning`).
    pub without_cross_signing: bool,
    /// Check-and-set index: if set, it must equal the CA's modify index.
    pub index: Option<u64>,
    /// Empty if an agent of an earlier release has received the request.
    #[serde(default, skip_serializing_if = "WrittenConfig::is_empty")]
    pub written: WrittenConfig,
}

/// A [`SetCa`] that selects Vault. It is a separate operation so that a server of an earlier
/// release rejects it, instead of ignoring the provider and reporting success.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetVaultCa(pub SetCa);

impl SetVaultCa {
    /// Requires `operator:write`, and also `acl:write` if the Vault login changes. A login sends
    /// one of the leader's files to the given address, and that file could hold the management
    /// token. A Unix socket counts as a login, because it admits the leader by its user.
    pub(crate) fn required_permissions(&self, ca: Option<&CaState>) -> Required {
        let write = |resource| Permission::unnamed(resource, Write, &Tenancy::default());
        let login = |it: &VaultSettings| {
            let method = it.redacted().remove("AuthMethod");
            let uses_identity = method.is_some() || it.socket_path().is_some();
            uses_identity.then(|| (it.address.clone(), it.tls_skip_verify, method))
        };
        let stored = ca.and_then(|ca| login(&ca.vault.as_ref()?.settings));
        let requested = self.0.settings.vault.as_deref().and_then(login);
        if requested.is_none() || requested == stored {
            return write(Resource::Operator);
        }
        Required::All(vec![write(Resource::Operator), write(Resource::Acl)])
    }
}

/// Replaces the generic advice of a "too large" error with advice that applies to the CA.
pub(super) fn explain_too_large(error: RpcError, roots: usize) -> RpcError {
    match error {
        RpcError::TooLarge(_) => RpcError::TooLarge(format!(
            "the CA with its {roots} roots is too large for one Raft entry; old roots are pruned twice LeafCertTTL after their rotation: wait until then, lower LeafCertTTL, or use a smaller RootCert"
        )),
        other => other,
    }
}

/// Returns the CA with `request` applied; `None` if nothing would change.
pub(super) fn updated_ca(
    ca: &CaState,
    request: SetCa,
    now: u64,
) -> Result<Option<CaState>, RpcError> {
    let SetCa { settings, without_cross_signing, .. } = request;
    let next = create_root_if_needed(ca, &settings, now / 1_000)?;
    if next.is_none() && has_same_settings(ca, &settings) {
        return Ok(None);
    }
    let mut updated = CaState { config: settings.config, ..ca.clone() };
    if let Some(next) = next {
        replace_root(&mut updated, next, without_cross_signing, now)?;
    }
    Ok(Some(updated))
}

/// Returns the CA to store after an update; `None` if neither its settings nor their form change.
pub(super) fn with_written_config(
    stored: &CaState,
    changed: Option<CaState>,
    written: WrittenConfig,
) -> Option<CaState> {
    let has_new_form = !written.is_empty() && written.0 != stored.public_config();
    let ca = changed.or_else(|| has_new_form.then(|| stored.clone()))?;
    Some(CaState { written, ..ca })
}

/// Returns `true` if the settings equal the CA's once defaults are applied.
pub(super) fn has_same_settings(ca: &CaState, settings: &CaSettings) -> bool {
    let key =
        ca.active_root().map_or(("", 0), |root| (&*root.private_key_type, root.private_key_bits));
    let stored = ca.settings();
    settings.vault == stored.vault && settings.effective_config(key) == stored.effective_config(key)
}

/// Creates a new root if the settings require one. Returns `None` if the active root satisfies
/// them.
fn create_root_if_needed(
    ca: &CaState,
    settings: &CaSettings,
    now: u64,
) -> Result<Option<NewRoot>, RpcError> {
    let active = active_root(ca)?;
    let has_custom_key = ca.settings().private_key.is_some();
    let mut settings = settings.clone();
    match settings.private_key.take() {
        None => {
            let kind = (active.private_key_type.as_str(), active.private_key_bits);
            if !has_custom_key && kind == settings.key_kind.type_and_bits() {
                return Ok(None);
            }
        }
        Some(key) => {
            let reuses_key = key.expose() == KEY_PLACEHOLDER;
            if reuses_key && !has_custom_key {
                let text = format!(
                    "PrivateKey is {KEY_PLACEHOLDER:?}, but the CA has no user-provided key to \
                     keep"
                );
                return Err(RpcError::InvalidRequest(text));
            }
            let key = if reuses_key { ca.private_key.clone() } else { key };
            if settings.root_cert.is_none() && pki::is_key_of(&key, active) {
                return Ok(None);
            }
            settings.private_key = Some(key);
        }
    }
    let next = pki::new_root(&ca.cluster_id, &settings, now)
        .map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
    Ok((next.root.id != active.id).then_some(next))
}

fn replace_root(
    ca: &mut CaState,
    mut next: NewRoot,
    without_cross_signing: bool,
    now: u64,
) -> Result<(), RpcError> {
    if let Some(active) = ca.active_root().filter(|_| !without_cross_signing) {
        pki::attach_cross_signed(active, &ca.private_key, &mut next.root, now / 1_000)
            .map_err(cross_sign_error)?;
    }
    activate_root(ca, next, now);
    Ok(())
}

pub(super) fn cross_sign_error(error: impl std::fmt::Display) -> RpcError {
    RpcError::InvalidRequest(format!(
        "the old root cannot cross-sign the new one, and ForceWithoutCrossSigning is not set: \
         {error}"
    ))
}

pub(super) fn active_root(ca: &CaState) -> Result<&CaRoot, RpcError> {
    ca.active_root().ok_or_else(|| RpcError::Internal("no CA root is active".into()))
}

/// Makes `next` the active root, and retires the previous one at `now` (Unix milliseconds).
pub(super) fn activate_root(ca: &mut CaState, next: NewRoot, now: u64) {
    // The new root may be a previously retired root, so remove any existing entry for it.
    ca.roots.retain(|root| root.id != next.root.id);
    ca.retired.remove(&next.root.id);
    for root in ca.roots.iter_mut().filter(|root| root.active) {
        root.active = false;
        ca.retired.insert(root.id.clone(), model::Timestamp::from_millis(now));
    }
    // Cross-signed certificates are only attached to new leaves, and only the active root signs new
    // leaves, so retired roots no longer need theirs.
    ca.roots.iter_mut().for_each(|root| root.intermediate_certs.clear());
    ca.roots.push(next.root);
    ca.private_key = next.private_key;
}

#[cfg(test)]
mod tests {
    use model::{
        Caller,
        acl::{Authorizer, DefaultPolicy, Rules},
    };

    use super::*;

    #[test]
    fn update_without_a_written_form_leaves_no_outdated_one() {
        let stored = serde_json::json!({
            "cluster_id": "c1", "roots": [], "private_key": "k", "written": {"LeafCertTTL": "72h"},
        });
        let stored: CaState = serde_json::from_value(stored).unwrap();
        assert_eq!(with_written_config(&stored, None, WrittenConfig::default()), None);
        let config = [("LeafCertTTL".into(), "2h".into())].into();
        let changed = Some(CaState { config, ..stored.clone() });
        let updated = with_written_config(&stored, changed, WrittenConfig::default()).unwrap();
        assert_eq!(updated.public_config()["LeafCertTTL"], "2h");
    }

    #[test]
    fn new_vault_login_requires_acl_write() {
        let may_set = |address: &str, login_type: &str, rules: &str| {
            let vault = VaultSettings {
                address: address.into(),
                login_type: login_type.into(),
                ..VaultSettings::default()
            };
            let settings = CaSettings { vault: Some(Box::new(vault)), ..CaSettings::default() };
            let request = SetVaultCa(SetCa {
                settings,
                written: WrittenConfig::default(),
                without_cross_signing: false,
                index: None,
            });
            let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
            let required = request.required_permissions(None);
            required.is_met(&Caller::ANONYMOUS, &|permission| authorizer.allows(permission))
        };
        let [operator, acl] = ["operator = \"write\"", "acl = \"write\""];
        assert!(may_set("https://v", "", operator) && !may_set("https://v", "", acl));
        assert!(!may_set("https://v", "jwt", operator) && !may_set("https://v", "jwt", acl));
        assert!(!may_set("unix:///v", "", operator));
        assert!(may_set("https://v", "jwt", &format!("{operator}\n{acl}")));
    }

    #[test]
    fn rotations_keep_a_bounded_chain_in_the_active_root_only() {
        let root = || pki::new_root("5090d317", &CaSettings::default(), 1_000).unwrap();
        let first = root();
        let mut ca = CaState {
            cluster_id: "5090d317".to_owned(),
            roots: vec![first.root],
            private_key: first.private_key,
            config: CaSettings::default().config,
            retired: Default::default(),
            create_index: 0,
            vault: None,
            written: Default::default(),
        };
        for _ in 0..40 {
            replace_root(&mut ca, root(), false, 1_000_000).unwrap();
        }
        let chains: Vec<usize> =
            ca.roots.iter().map(|root| root.intermediate_certs.len()).collect();
        assert_eq!(chains, [vec![0; 40], vec![6]].concat());
    }

    #[test]
    fn oversized_ca_error_suggests_fix() {
        let error =
            explain_too_large(RpcError::TooLarge("make it smaller".into()), 500).to_string();
        assert!(error.contains("500 roots") && error.contains("lower LeafCertTTL"), "{error}");
    }
}
