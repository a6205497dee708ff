//! Imports the CA from a Consul snapshot. The roots are preserved, with their key or Vault's
//! settings, so that the old cluster's certificates and peerings stay valid.

use std::collections::BTreeMap;

use model::{
    Secret, Str, Timestamp,
    connect::{CaRoot, CaSettings, CaState, VaultState},
};

use super::{SnapshotImport, decode_row, to_json};
use crate::{
    Key,
    consul_snapshot::{Value, kinds},
};

/// Consul's CA records, which are combined into one row.
#[derive(Default)]
pub(super) struct CaRecords<'b> {
    roots: Vec<Value<'b>>,
    /// Provider states, each with a root's private key. Some may belong to earlier configurations.
    keys: Vec<Value<'b>>,
    config: Option<Value<'b>>,
}

impl<'b> CaRecords<'b> {
    pub(super) fn add(&mut self, kind: u8, value: Value<'b>) {
        match kind {
            kinds::CA_ROOT => self.roots.push(value),
            kinds::CA_PROVIDER => self.keys.push(value),
            _ => self.config = Some(value),
        }
    }
}

impl SnapshotImport<'_> {
    /// Assembles the CA. If its private key is missing, records a warning and leaves the cluster to
    /// create a new CA.
    pub(super) fn import_ca(&mut self) {
        let CaRecords { roots, keys, config } = std::mem::take(&mut self.ca);
        let Some(config) = config else {
            if !roots.is_empty() {
                self.warn_new_ca("the archive has CA roots, but no CA configuration");
            }
            return;
        };
        let mut parsed_roots: Vec<CaRoot> = Vec::new();
        for root in &roots {
            match decode_row(to_json(root)) {
                Ok(root) => parsed_roots.push(root),
                Err(reason) => {
                    self.warn_loss(&format!("skipped: the CA root {}: {reason}", root.text("ID")));
                }
            }
        }
        let active = parsed_roots.iter().find(|root| root.active);
        let matches_active_root = |key: &&Value<'_>| {
            active.is_some_and(|root| key.text("RootCert").trim() == root.root_cert.trim())
                && !key.text("PrivateKey").is_empty()
        };
        // A secondary datacenter stores the primary's root certificate together with the private
        // key of its own intermediate CA. That key cannot sign for the root.
        let is_secondary = |key: &&Value<'_>| !key.text("IntermediateCert").is_empty();
        let (secondary, primary): (Vec<_>, Vec<_>) =
            keys.iter().filter(matches_active_root).partition(is_secondary);
        let uses_vault = config.text("Provider") == "vault" && active.is_some();
        let key =
            if uses_vault { Some("") } else { primary.first().map(|it| it.text("PrivateKey")) };
        let Some(key) = key else {
            let provider = config.text("Provider");
            self.warn_new_ca(&if secondary.is_empty() {
format!("the archive does not contain the CA private key (provider \"{provider}\")")
} else {
"the archive is from a secondary datacenter, and the private key of its CA root is in the primary datacenter".to_owned()
});
            return;
        };
        let retired = |root: &Value<'_>| -> Option<(String, Timestamp)> {
            let since = root.get("RotatedOutAt")?.json()?;
            Some((root.text("ID").to_owned(), serde_json::from_value(since).ok()?))
        };
        let mut settings = config.get("Config").map(to_json).unwrap_or_default();
        let mut vault = None;
        if uses_vault {
            let (common, own) = CaSettings::split_vault_config(&settings);
            if let Err(reason) = own.validate() {
                self.warn_loss(&format!(
                    "the CA cannot sign until its settings for Vault are changed with consul \
                     connect ca set-config: {reason}"
                ));
            }
            settings = serde_json::json!(common);
            vault = Some(Box::new(VaultState { settings: own, ..VaultState::default() }));
        }
        let settings: BTreeMap<Str, serde_json::Value> = decode_row(settings).unwrap_or_default();
        let (_, dropped) = CaSettings::read_stored(&settings);
        if !dropped.is_empty() {
            self.warn(&format!(
                "changed: the CA configuration is not valid in this release, so these keys have no \
                 effect: {}; review it with consul connect ca get-config",
                dropped.join(", ")
            ));
        }
        let number = |field| config.get(field).and_then(Value::number).unwrap_or_default();
        let ca = CaState {
            cluster_id: config.text("ClusterID").to_owned(),
            private_key: Secret::new(key.to_owned()),
            retired: roots.iter().filter_map(retired).collect(),
            roots: parsed_roots,
            config: settings,
            written: Default::default(),
            create_index: number("CreateIndex"),
            vault,
        };
        let modify = number("ModifyIndex");
        self.write_at(modify, |tx| tx.put(|store| &mut store.ca, Key::of(&[]), ca));
    }

    fn warn_new_ca(&mut self, reason: &str) {
        self.replaces_ca = true;
        self.warn_loss(&format!(
            "{reason}: this cluster uses a new CA, and peers need new peering tokens"
        ));
    }
}
