//! Imports nodes, service instances, checks, KV entries and sessions.

use model::{HealthCheck, Indexed, KvEntry, Node, NodeService, Scope, Session, tenancy::DEFAULT};
use serde_json::Value as Json;

use super::{SnapshotImport, decode_row, object_fields, set_create_index, to_json};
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
            let service: NodeService = decode_row(to_json(service))?;
            let (create, modify) = service.indexes();
            let key = service_key(&scope, name, &service.namespace, &service.id);
            self.write_at(modify, |tx| catalog::put_service(tx, &scope, name, service));
            set_create_index(&mut self.store.services, &key, create);
        } else if let Some(check) = non_nil("Check") {
            let mut fields = object_fields(check)?;
            if let Some(definition) = fields.get_mut("Definition") {
                *definition = convert_check_definition(definition);
            }
            let check: HealthCheck = decode_row(fields)?;
            let (create, modify) = check.indexes();
            let key = check_key(&scope, name, &check.namespace, &check.check_id);
            let result = self.write_at(modify, |tx| catalog::put_check(tx, &scope, name, check));
            result.map_err(|error| error.to_string())?;
            set_create_index(&mut self.store.checks, &key, create);
        } else {
            let mut fields = object_fields(record)?;
            fields["Meta"] = fields["NodeMeta"].take();
            let node: Node = decode_row(fields)?;
            let ((create, modify), key) = (node.indexes(), node_key(&scope, name));
            self.write_at(modify, |tx| catalog::put_node(tx, &scope, node));
            set_create_index(&mut self.store.nodes, &key, create);
        }
        Ok(())
    }

    pub(super) fn import_session(&mut self, record: &Value<'_>) -> Result<(), String> {
        let session: Session = decode_row(to_json(record))?;
        let (create, modify) = session.indexes();
        let key = session_key(&session.tenancy(), &session.id);
        self.write_at(modify, |tx| session::insert_session(tx, &session));
        set_create_index(&mut self.store.sessions, &key, create);
        Ok(())
    }

    pub(super) fn import_kv_entry(&mut self, record: &Value<'_>) -> Result<(), String> {
        let mut fields = object_fields(record)?;
        // A KV value can hold arbitrary bytes, so copy it directly instead of decoding it from
        // JSON.
        fields["Value"] = Json::Null;
        let mut entry: KvEntry = decode_row(fields)?;
        entry.value = record.get("Value").and_then(Value::bytes).unwrap_or_default().to_vec();
        let ((create, modify), key) = (entry.indexes(), kv_key(&entry.tenancy(), &entry.key));
        self.write_at(modify, |tx| kv::put_entry(tx, entry));
        set_create_index(&mut self.store.kv, &key, create);
        Ok(())
    }
}

/// Converts a check definition to its API form: unset fields are omitted and durations are strings.
fn convert_check_definition(stored: &Json) -> Json {
    let fields = stored.as_object().into_iter().flatten();
    let non_empty_fields = fields.filter_map(|(name, value)| {
        let converted = match value {
            Json::Number(nanos)
                if ["Interval", "Timeout", "TTL", "DeregisterCriticalServiceAfter"]
                    .contains(&&**name) =>
            {
                let nanos = nanos.as_i64().filter(|nanos| *nanos != 0)?;
                syntax::duration::GoDuration(nanos).to_string().into()
            }
            Json::Null => return None,
            Json::Bool(false) => return None,
            Json::Number(number) if number.as_i64() == Some(0) => return None,
            Json::String(text) if text.is_empty() => return None,
            other => other.clone(),
        };
        Some((name.clone(), converted))
    });
    Json::Object(non_empty_fields.collect())
}
