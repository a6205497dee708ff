//! Imports nodes, service instances, checks, KV entries and sessions.

use model::{Indexed, Scope, tenancy::DEFAULT};

use super::{SnapshotImport, rows, set_create_index};
use crate::{
    apply::{catalog, kv, session},
    consul_snapshot::Value,
    keys::{check_key, kv_key, node_key, service_key, session_key},
};

impl SnapshotImport<'_> {
    /// Imports a node, or one service or check on it. Every such record repeats the node's fields.
    pub(super) fn import_registration(&mut self, record: &Value<'_>) -> Result<(), String> {
        let scope = Scope::peer(DEFAULT, record.text("PeerName"));
        let name = record.text("Node");
        let non_nil = |field| record.get(field).filter(|value| **value != Value::Nil);
        if let Some(service) = non_nil("Service") {
            let service = rows::service(service)?;
            let (create, modify) = service.indexes();
            let key = service_key(&scope, name, &service.namespace, &service.id);
            self.write_at(modify, |tx| catalog::put_service(tx, &scope, name, service));
            set_create_index(&mut self.store.services, &key, create);
        } else if let Some(check) = non_nil("Check") {
            let check = rows::check(check)?;
            let (create, modify) = check.indexes();
            let key = check_key(&scope, name, &check.namespace, &check.check_id);
            let result = self.write_at(modify, |tx| catalog::put_check(tx, &scope, name, check));
            result.map_err(|error| error.to_string())?;
            set_create_index(&mut self.store.checks, &key, create);
        } else {
            let node = rows::node(record)?;
            let ((create, modify), key) = (node.indexes(), node_key(&scope, name));
            self.write_at(modify, |tx| catalog::put_node(tx, &scope, node));
            set_create_index(&mut self.store.nodes, &key, create);
        }
        Ok(())
    }

    pub(super) fn import_session(&mut self, record: &Value<'_>) -> Result<(), String> {
        let session = rows::session(record)?;
        let (create, modify) = session.indexes();
        let key = session_key(&session.tenancy(), &session.id);
        self.write_at(modify, |tx| session::insert_session(tx, &session));
        set_create_index(&mut self.store.sessions, &key, create);
        Ok(())
    }

    pub(super) fn import_kv_entry(&mut self, record: &Value<'_>) -> Result<(), String> {
        let entry = rows::kv_entry(record)?;
        let ((create, modify), key) = (entry.indexes(), kv_key(&entry.tenancy(), &entry.key));
        self.write_at(modify, |tx| kv::put_entry(tx, entry));
        set_create_index(&mut self.store.kv, &key, create);
        Ok(())
    }
}
