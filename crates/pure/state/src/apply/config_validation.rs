//! Validates config entries against each other. A change that conflicts with another entry is
//! rejected entirely.

use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::{ChainBudget, Entries, EntryKind, InvalidEntry, SamenessGroup},
    mesh::{
        config_graph::{ReverseLookup, check_change, check_ingress},
        discovery_chain::ServiceId,
    },
};

use crate::{
    ApplyError, Key, Store,
    apply_version::{
        CHAIN_LIMITS_VERSION, GATEWAY_STATUS_VERSION, OLD_FAULTS_VERSION,
        PRECISE_ROUTE_STATUS_VERSION,
    },
    config_index::ConfigIndex,
    keys::{config_key, config_prefix},
    table::Table,
};

/// Validates the write or deletion of one config entry against all other entries. `store` already
/// contains the change, and `before` is the config table without it.
pub(super) fn check_config_change(
    store: &Store,
    before: &Table<ConfigEntry>,
    tenancy: &Tenancy,
    kind: &str,
    name: &Str,
) -> Result<(), ApplyError> {
    let spent = ChainBudget::default();
    let budget = (store.apply_version >= CHAIN_LIMITS_VERSION).then_some(&spent);
    let after = &config_view(store).with_budget(budget);
    let before = &ConfigView { table: before, index: None, ..*after };
    let mut result = check_change(before, after, tenancy, kind, name);
    if store.apply_version >= GATEWAY_STATUS_VERSION {
        result = result.and_then(|()| check_ingress(before, after, tenancy, kind, name));
    }
    // Report an exhausted budget first. Once the budget runs out, discovery chains fail to compile,
    // and validation would mistake them for chains that were already invalid.
    spent.check().and(result).map_err(|InvalidEntry(problem)| ApplyError::ConfigEntry(problem))
}

/// Read-only view of the config entries, for validation.
pub(super) struct ConfigView<'s> {
    table: &'s Table<ConfigEntry>,
    /// Lookup index for `table`. `None` if the index is stale, in which case lookups scan the
    /// table.
    index: Option<&'s ConfigIndex>,
    apply_version: u32,
    budget: Option<&'s ChainBudget>,
}

pub(super) fn config_view(store: &Store) -> ConfigView<'_> {
    let index = Some(&store.config_index).filter(|index| index.is_current(&store.config));
    ConfigView { table: &store.config, index, apply_version: store.apply_version, budget: None }
}

impl<'s> ConfigView<'s> {
    pub(super) const fn with_budget(self, budget: Option<&'s ChainBudget>) -> Self {
        Self { budget, ..self }
    }
}

impl Entries for ConfigView<'_> {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        self.table.entry(tenancy, kind, name)
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        self.index.map_or_else(|| self.table.entries(kind), |index| index.entries_of_kind(kind))
    }

    fn sameness_groups(&self, partition: &str) -> Vec<&SamenessGroup> {
        self.table.sameness_groups(partition)
    }

    fn max_failovers_and_redirects(&self) -> usize {
        if self.apply_version < CHAIN_LIMITS_VERSION {
            usize::MAX
        } else {
            self.table.max_failovers_and_redirects()
        }
    }

    fn has_precise_route_status(&self) -> bool {
        self.apply_version >= PRECISE_ROUTE_STATUS_VERSION
    }

    fn chain_budget(&self) -> Option<&ChainBudget> {
        self.budget
    }
}

impl ReverseLookup for ConfigView<'_> {
    fn entries_referencing(&self, kind: &str, service: &ServiceId) -> Vec<&ConfigEntry> {
        match self.index {
            Some(index) => index.entries_referencing(kind, service),
            None => self.table.entries_referencing(kind, service),
        }
    }

    fn tolerates_old_faults(&self) -> bool {
        self.apply_version >= OLD_FAULTS_VERSION
    }
}

impl ReverseLookup for Table<ConfigEntry> {}

impl Entries for Table<ConfigEntry> {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        self.get(&config_key(tenancy, kind, name)).map(|entry| &**entry)
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        let everywhere = Key::of(&[]);
        // Keys are ordered by namespace before kind, so scan each namespace separately.
        let namespaces = self.groups(&everywhere, 2).filter_map(|key| key.parts_exact::<4>());
        let mut found = Vec::new();
        for [partition, namespace, ..] in namespaces {
            let prefix = Key::of(&[&partition, &namespace, kind]);
            found.extend(self.range(&prefix).map(|(_, row)| &*row.value));
        }
        found
    }

    fn sameness_groups(&self, partition: &str) -> Vec<&SamenessGroup> {
        let prefix = config_prefix(&Tenancy::of_partition(partition), SamenessGroup::KIND);
        self.range(&prefix).filter_map(|(_, row)| SamenessGroup::of(&row.value)).collect()
    }
}

#[cfg(test)]
mod tests {
    use model::Tenancy;
    use serde_json::{Value, json};

    use super::*;
    use crate::{Applied, Command, Envelope, FORMAT, Reply, RequestId};

    fn apply(store: &mut Store, command: Command) -> Applied {
        let index = store.index().max(1) + 1;
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
        store.apply(index, &envelope)
    }

    fn put(store: &mut Store, json: &Value) -> Applied {
        let mut entry = ConfigEntry::decode(json).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        apply(store, Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None })
    }

    fn delete(store: &mut Store, kind: &str, name: &str) -> Applied {
        let kind = kind.into();
        let name = name.into();
        apply(store, Command::ConfigDelete { tenancy: Tenancy::default(), kind, name, cas: None })
    }

    #[test]
    fn old_fault_blocks_an_unexport_only_in_logs_of_earlier_versions() {
        for version in [OLD_FAULTS_VERSION - 1, OLD_FAULTS_VERSION] {
            let mut store = Store::default();
            apply(&mut store, Command::RaiseApplyVersion { version });
            let exports = |names: &[&str]| {
                let service = |name| json!({"Name": name, "Consumers": [{"Peer": "west"}]});
                let services: Value = names.iter().map(service).collect();
                json!({"Kind": "exported-services", "Services": services})
            };
            let redirect =
                |name, to| json!({"Kind": "service-resolver", "Name": name, "Redirect": to});
            for entry in [
                redirect("a", json!({"Service": "b"})),
                redirect("b", json!({"Service": "c"})),
                exports(&["a", "pay"]),
                redirect("c", json!({"Service": "c", "Peer": "west"})),
            ] {
                assert_eq!(put(&mut store, &entry).reply, Reply::Bool(true), "{entry}");
            }
            let is_accepted = put(&mut store, &exports(&["a"])).reply == Reply::Bool(true);
            assert_eq!(is_accepted, version == OLD_FAULTS_VERSION);
        }
    }

    #[test]
    fn conflicting_write_changes_nothing() {
        let mut store = Store::default();
        let subset = json!({"Service": "b", "ServiceSubset": "v1"});
        let redirect = json!({"Kind": "service-resolver", "Name": "a", "Redirect": subset});
        let rejected = Applied {
            reply: Reply::Rejected(ApplyError::ConfigEntry(
                "service \"b\" does not have a subset named \"v1\"".into(),
            )),
            touched: Vec::new(),
        };
        assert_eq!(put(&mut store, &redirect), rejected);
        assert_eq!(store.config.rows.len(), 0);
        let subsets = json!({"Kind": "service-resolver", "Name": "b", "Subsets": {"v1": {}}});
        assert_eq!(put(&mut store, &subsets).reply, Reply::Bool(true));
        assert_eq!(put(&mut store, &redirect).reply, Reply::Bool(true));
        assert_eq!(delete(&mut store, "service-resolver", "b"), rejected);
        assert_eq!(store.config.rows.len(), 2);
        assert_eq!(delete(&mut store, "service-resolver", "a").reply, Reply::Bool(true));
        assert_eq!(delete(&mut store, "service-resolver", "b").reply, Reply::Bool(true));
        assert_eq!(delete(&mut store, "service-resolver", "b").reply, Reply::Bool(true));
        assert_eq!(store.config.rows.len(), 0);
    }
}
