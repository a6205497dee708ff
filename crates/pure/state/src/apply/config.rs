//! Config entries.

use std::sync::Arc;

use model::{ConfigEntry, Indexed, Str, Tenancy, mesh::config_graph};

use super::{Transaction, cas_holds, put_row::Written};
use crate::{Key, Refusal, Reply, apply_version::GATEWAYS, keys::config_key};

impl Transaction<'_> {
    pub(super) fn config_put(
        &mut self,
        tenancy: &Tenancy,
        entry: &ConfigEntry,
        cas: Option<u64>,
    ) -> Result<Reply, Refusal> {
        let reply = self.write_config(tenancy, entry, cas)?;
        self.hand_over_exports(tenancy, entry.kind())?;
        Ok(reply)
    }

    pub(super) fn config_delete(
        &mut self,
        tenancy: &Tenancy,
        kind: &str,
        name: &Str,
        cas: Option<u64>,
    ) -> Result<Reply, Refusal> {
        let reply = self.remove_config(tenancy, kind, name, cas)?;
        self.hand_over_exports(tenancy, kind)?;
        Ok(reply)
    }

    pub(super) fn write_config(
        &mut self,
        tenancy: &Tenancy,
        entry: &ConfigEntry,
        cas: Option<u64>,
    ) -> Result<Reply, Refusal> {
        self.require_tenancy(tenancy)?;
        let mut entry = entry.clone();
        entry.set_tenancy(tenancy);
        let key = config_key(tenancy, entry.kind(), entry.name());
        let stored = self.store.config.get(&key);
        if let Some(stored) = stored {
            entry.keep_status_of(stored);
        }
        // Before the index is looked at, as officially: whoever repeats a request after a lost
        // reply has succeeded.
        if stored.is_some_and(|stored| stored.same_content(&entry)) {
            return Ok(Reply::Bool(true));
        }
        if !cas_holds(cas, stored.map(|stored| stored.indexes().1)) {
            return Ok(Reply::Bool(false));
        }
        let before = self.store.config.clone();
        let (kind, name) = (entry.kind(), entry.name().clone());
        let written = self.put_config_row(&key, entry);
        self.check_config_change(&before, tenancy, kind, &name)?;
        if let Some(Written { before, now }) = written {
            self.follow_entry(before.as_deref(), Some(&now));
            self.settle_gateways_after(&now);
        }
        Ok(Reply::Bool(true))
    }

    /// Writes a row of `config`, and keeps its index current.
    fn put_config_row(&mut self, key: &Key, entry: ConfigEntry) -> Option<Written<ConfigEntry>> {
        self.store.config_index.refresh(&self.store.config);
        let written = self.put_row(|store| &mut store.config, key.clone(), entry);
        self.store.config_index.follow(&self.store.config, key);
        written
    }

    /// Removes a row of `config`, and keeps its index current.
    pub(super) fn remove_config_row(&mut self, key: &Key) -> Option<Arc<ConfigEntry>> {
        self.store.config_index.refresh(&self.store.config);
        let removed = self.remove(|store| &mut store.config, key);
        self.store.config_index.follow(&self.store.config, key);
        removed
    }

    fn settle_gateways_after(&mut self, changed: &ConfigEntry) {
        if config_graph::reaches_gateway_route(changed, &self.store.config_view()) {
            self.settle_gateways();
        }
    }

    /// Writes what became of API gateways and their routes after a change of an entry that
    /// [concerns](ConfigEntry::concerns_gateways) them.
    pub(super) fn settle_gateways(&mut self) {
        if self.store.apply_version < GATEWAYS {
            return;
        }
        let settled = config_graph::settle(&self.store.config_view(), self.now());
        for entry in settled {
            let place = entry.tenancy();
            let (partition, namespace) = (place.partition().clone(), place.namespace().clone());
            let tenancy = Tenancy { partition, namespace };
            let key = config_key(&tenancy, entry.kind(), entry.name());
            self.put_config_row(&key, entry);
        }
    }

    pub(super) fn remove_config(
        &mut self,
        tenancy: &Tenancy,
        kind: &str,
        name: &Str,
        cas: Option<u64>,
    ) -> Result<Reply, Refusal> {
        let key = config_key(tenancy, kind, name);
        let stored = self.store.config.get(&key).map(|stored| stored.indexes().1);
        if stored.is_some() && !cas_holds(cas, stored) {
            return Ok(Reply::Bool(false));
        }
        let before = self.store.config.clone();
        if let Some(removed) = self.remove_config_row(&key) {
            self.check_config_change(&before, tenancy, kind, name)?;
            self.follow_entry(Some(&removed), None);
            self.settle_gateways_after(&removed);
        }
        Ok(Reply::Bool(true))
    }
}
