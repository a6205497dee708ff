//! Converts a Consul snapshot into a store. Rows keep their Raft indexes, so that clients of the
//! old cluster can continue uninterrupted.
//!
//! A record that Consul accepts but that cannot be kept as it is does not fail the import, because
//! a cutover imports after Consul's writes have stopped. It is changed or skipped with a warning,
//! together with whatever would allow more without it.

mod acl;
mod autopilot;
mod ca;
mod catalog;
mod config;
mod datacenters;
mod feature_gates;
mod legacy_intentions;
mod peering;
mod prepared_query;
mod text;
mod virtual_addresses;

use std::collections::{BTreeMap, BTreeSet};

use model::{Indexed, acl::ANONYMOUS_ACCESSOR};

use super::transaction::Transaction;
use crate::{
    ArchiveSource, Key, Store,
    consul_snapshot::{
        self, Records, Value, kinds,
        rows::{self, decode_row, to_json},
    },
    restored::{ArchiveError, Restored},
    table::Table,
};

/// State of a Consul snapshot import in progress.
#[derive(Default)]
struct SnapshotImport<'b> {
    store: Store,
    /// Raft index of the most recently modified row in the snapshot.
    last_index: u64,
    ca: ca::CaRecords<'b>,
    gateways: config::Gateways,
    legacy_intentions: legacy_intentions::LegacyIntentions,
    /// IDs of the snapshot's policies and roles, including those that were skipped.
    grant_ids: BTreeSet<String>,
    /// The lowercase auth method of each of the snapshot's binding rules, by the rule's ID.
    rule_methods: BTreeMap<String, String>,
    replaces_ca: bool,
    /// Number of skipped records, keyed by a description of the record type.
    skipped: BTreeMap<&'static str, usize>,
    warnings: Vec<String>,
    losses: Vec<String>,
}

/// Imports the `state.bin` of a Consul archive taken at Raft index `index`. The file is read twice,
/// so that the catalog, KV entries and tokens never have to be buffered in encoded form.
pub(crate) fn import_consul_snapshot(
    index: u64,
    state: &dyn ArchiveSource,
) -> Result<Restored, ArchiveError> {
    let mut deferred: Vec<(u8, Vec<u8>)> = Vec::new();
    let mut records = Records::open(state)?;
    let last_index = records.last_index;
    let mut import = SnapshotImport { last_index, ..SnapshotImport::default() };
    import.warn_about_header(&consul_snapshot::decode(&records.header)?);
    while let Some((kind, encoded)) = records.read_next()? {
        match import_rank(kind) {
            0 => import.import_encoded(kind, encoded)?,
            LAST_RANK => {}
            _ => deferred.push((kind, encoded.to_vec())),
        }
    }
    deferred.sort_by_key(|(kind, _)| import_rank(*kind));
    for (kind, encoded) in &deferred {
        match *kind {
            kinds::CA_ROOT | kinds::CA_PROVIDER | kinds::CA_CONFIG => {
                let record = consul_snapshot::decode(encoded)?;
                record.check_keys().map_err(|cause| {
                    ArchiveError::Unconvertible(format!("the CA cannot be restored: {cause}"))
                })?;
                import.ca.add(*kind, record);
            }
            _ => import.import_encoded(*kind, encoded)?,
        }
    }
    let mut records = Records::open(state)?;
    while let Some((kind, encoded)) = records.read_next()? {
        if import_rank(kind) == LAST_RANK {
            import.import_encoded(kind, encoded)?;
        }
    }
    import.drop_incomplete_bindings();
    import.import_gateways();
    import.import_legacy_intentions();
    import.import_ca();
    import.warn_about_other_datacenters();
    import.store.index = index.max(last_index);
    if !import.skipped.is_empty() {
        let counts =
            import.skipped.iter().map(|(description, count)| format!("{count} {description}"));
        let counts: Vec<String> = counts.collect();
        let text =
            format!("skipped records that this release does not support: {}", counts.join(", "));
        import.warn_loss(&text);
    }
    let SnapshotImport { store, warnings, losses, replaces_ca, .. } = import;
    Ok(Restored { store, warnings, losses, replaces_ca })
}

/// Import rank of the records that no other record depends on. They are imported last.
const LAST_RANK: u8 = 4;

/// Returns the rank of a record type in the import order; lower ranks are imported first. A record
/// must be imported after the records it references, and the file order does not ensure that:
/// tokens precede their policies.
const fn import_rank(kind: u8) -> u8 {
    match kind {
        kinds::REGISTER => 0,
        kinds::SESSION => 1,
        kinds::ACL_POLICY | kinds::ACL_AUTH_METHOD => 2,
        kinds::ACL_ROLE | kinds::ACL_BINDING_RULE => 3,
        kinds::CA_ROOT | kinds::CA_PROVIDER | kinds::CA_CONFIG => 3,
        _ => LAST_RANK,
    }
}

/// Returns `true` if Consul may hold values in `record` that our row cannot. In other records, the
/// fields have the same types in both programs, so only damage makes them unreadable.
fn may_be_incompatible(kind: u8, record: &Value<'_>) -> bool {
    match kind {
        kinds::REGISTER => ["Service", "Check"].iter().any(|field| !record.field(field).is_nil()),
        kinds::SESSION
        | kinds::PREPARED_QUERY
        | kinds::AUTOPILOT
        | kinds::ACL_POLICY
        | kinds::ACL_ROLE
        | kinds::ACL_AUTH_METHOD
        | kinds::ACL_BINDING_RULE
        | kinds::ACL_TOKEN => matches!(record, Value::Map(_)),
        _ => false,
    }
}

impl SnapshotImport<'_> {
    fn import_encoded(&mut self, kind: u8, encoded: &[u8]) -> Result<(), ArchiveError> {
        let value = match consul_snapshot::decode(encoded) {
            // The record is well-formed, or it could not have been split off. Only a proxy's
            // free-form settings can be nested beyond the decoder's limit.
            Err(_) if kind == kinds::REGISTER => {
                self.warn_loss("skipped: a proxy whose Config is nested too deeply");
                return Ok(());
            }
            decoded => decoded?,
        };
        if matches!(kind, kinds::ACL_POLICY | kinds::ACL_ROLE) {
            self.grant_ids.insert(value.text("ID").to_owned());
        }
        if kind == kinds::ACL_BINDING_RULE {
            let method = value.text("AuthMethod").to_lowercase();
            self.rule_methods.insert(value.text("ID").to_owned(), method);
        }
        if self.check_utf8(kind, &value) {
            let Err(reason) = self.import_record(kind, &value) else { return Ok(()) };
            if !may_be_incompatible(kind, &value) {
                let name = kinds::name(kind);
                let cause = format!("a record of type {name} cannot be read: {reason}");
                return Err(ArchiveError::Damaged(cause));
            }
            // A skipped anonymous token would be recreated without its denials.
            if kind == kinds::ACL_TOKEN && value.text("AccessorID") == ANONYMOUS_ACCESSOR {
                let cause = format!("the anonymous token cannot be restored: {reason}");
                return Err(ArchiveError::Unconvertible(cause));
            }
            self.warn_loss(&format!("skipped: the {}: {reason}", text::describe(kind, &value)));
        }
        if kind == kinds::REGISTER {
            self.replace_skipped_check(&value);
        }
        Ok(())
    }

    fn import_record(&mut self, kind: u8, value: &Value<'_>) -> Result<(), String> {
        // Skip the whole record, because the key could be a condition, such as a bound claim.
        let keys = match kind {
            kinds::REGISTER => {
                ["Service", "Check"].iter().try_for_each(|it| value.field(it).check_keys())
            }
            kinds::ACL_AUTH_METHOD | kinds::PREPARED_QUERY => value.check_keys(),
            _ => Ok(()),
        };
        keys.map_err(|cause| cause.to_string())?;
        let description = match kind {
            kinds::REGISTER => return self.import_registration(value),
            kinds::SESSION => return self.import_session(value),
            kinds::KEY => return self.import_kv_entry(value),
            kinds::COORDINATES => return self.import_coordinates(value),
            kinds::PREPARED_QUERY => return self.import_prepared_query(value),
            kinds::ACL_POLICY => return self.import_policy(value),
            kinds::ACL_ROLE => return self.import_role(value),
            kinds::ACL_AUTH_METHOD => return self.import_auth_method(value),
            kinds::ACL_BINDING_RULE => return self.import_binding_rule(value),
            kinds::ACL_TOKEN => return self.import_token(value),
            kinds::CONFIG_ENTRY => return self.import_config_entry(value),
            kinds::VIRTUAL_ADDRESS => return self.import_virtual_ip(value),
            kinds::PEERING => return self.import_peering(value),
            kinds::PEERING_BUNDLE => return self.import_trust_bundle(value),
            kinds::PEERING_SECRETS => return self.import_peering_secrets(value),
            kinds::AUTOPILOT => return self.import_autopilot(value),
            kinds::INDEX => {
                self.import_bootstrap_index(value);
                return Ok(());
            }
            kinds::LEGACY_INTENTION if self.legacy_intentions.add(value) => return Ok(()),
            kinds::LEGACY_INTENTION => "legacy (pre-1.9) intentions of other namespaces",
            kinds::FEATURE_GATES => {
                self.warn_about_feature_gates(&to_json(value));
                return Ok(());
            }
            kinds::SYSTEM_METADATA => {
                self.warn_about_metadata(value);
                return Ok(());
            }
            // Ignore records that are internal to Consul servers: tombstones, chunked writes,
            // federation states and free virtual IPs.
            5 | 29 | 30 | 33 => return Ok(()),
            42 => "v2 API resources",
            64.. => "Enterprise records",
            _ => "records of an unknown type",
        };
        *self.skipped.entry(description).or_default() += 1;
        Ok(())
    }

    /// Records a warning as one ASCII line, suitable for an HTTP header.
    fn warn(&mut self, text: &str) {
        let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let escaped = line.chars().flat_map(|c| match c {
            ' '..='~' => vec![c],
            other => other.escape_unicode().collect(),
        });
        self.warnings.push(escaped.collect());
    }

    /// Records a warning about data that is missing or unusable after the import.
    fn warn_loss(&mut self, text: &str) {
        self.warn(text);
        self.losses.extend(self.warnings.last().cloned());
    }

    /// Runs `write` in a transaction at Raft index `modify`, so that the written rows get that
    /// `ModifyIndex`.
    fn write_at<T>(&mut self, modify: u64, write: impl FnOnce(&mut Transaction<'_>) -> T) -> T {
        self.store.index = modify.max(1);
        write(&mut Transaction::new(&mut self.store))
    }
}

/// Restores the original `CreateIndex` of a row that was just written.
fn set_create_index<V: Indexed>(table: &mut Table<V>, key: &Key, create: u64) {
    if let Some(stored) = table.rows.get_mut(key) {
        let mut value = V::clone(&stored.value);
        value.set_indexes(create, value.indexes().1);
        stored.value = value.into();
    }
}

#[cfg(test)]
mod tests;
