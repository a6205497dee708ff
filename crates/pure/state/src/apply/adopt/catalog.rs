//! Imports nodes, service instances, checks, KV entries and sessions.

use model::{
    HealthCheck, Indexed, NodeService, Scope, ServiceKind, agent::mesh_ports_problem,
    tenancy::DEFAULT,
};
use syntax::decoder::is_zero_value;

use super::{SnapshotImport, rows, set_create_index, text::describe, to_json};
use crate::{
    apply::{catalog, kv, session},
    consul_snapshot::{Value, kinds},
    keys::{check_key, kv_key, node_key, service_key, session_key},
};

/// Gives a local sidecar the named ports that it offered under Consul. If our rules reject them, it
/// keeps only its default port, and the cause is returned.
fn fit_mesh_ports(service: &mut NodeService) -> Option<String> {
    let proxy = &mut service.proxy;
    // Only consul-k8s's form has no other way to reach the application.
    let has_no_target = proxy.local_service_port == 0 && proxy.local_service_socket_path.is_empty();
    if service.kind == ServiceKind::ConnectProxy && has_no_target {
        proxy.take_application_ports(&mut service.ports);
    }
    let problem = mesh_ports_problem(&service.kind, &service.proxy)?;
    service.fill_default_port();
    service.proxy.local_service_ports.clear();
    Some(problem)
}

impl SnapshotImport<'_> {
    /// Imports a node, or one service or check on it. Every such record repeats the node's fields.
    pub(super) fn import_registration(&mut self, record: &Value<'_>) -> Result<(), String> {
        let scope = Scope::peer(DEFAULT, record.text("PeerName"));
        let name = record.text("Node");
        let non_nil = |field| record.get(field).filter(|value| **value != Value::Nil);
        if let Some(service) = non_nil("Service") {
            let has_ai = !is_zero_value(&to_json(service.field("AI")));
            let (mut service, changes) = rows::fitted_service(service)?;
            let label = || describe(kinds::REGISTER, record);
            if !changes.is_empty() {
                self.warn(&format!("changed: the {}: {}", label(), changes.join(", ")));
            }
            if has_ai {
                self.warn_loss(&format!("changed: the {} loses AI", label()));
            }
            if scope.is_local()
                && let Some(problem) = fit_mesh_ports(&mut service)
            {
                self.warn_loss(&format!(
                    "changed: the {} loses its named ports: {problem}",
                    label()
                ));
            }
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

    /// Puts a critical check in the place of a skipped one. The instance or node would otherwise
    /// count as healthy, whatever its state.
    pub(super) fn replace_skipped_check(&mut self, record: &Value<'_>) {
        let scope = Scope::peer(DEFAULT, record.text("PeerName"));
        let node = record.text("Node");
        let check = record.field("Check");
        let instance = check.field("ServiceID").bytes().unwrap_or_default();
        let Ok(instance) = std::str::from_utf8(instance) else { return };
        if check.is_nil() || self.store.nodes.get(&node_key(&scope, node)).is_none() {
            return;
        }
        let check = HealthCheck {
            service_id: instance.into(),
            peer_name: record.text("PeerName").into(),
            output: "A check could not be restored; register it again, and remove this one".into(),
            ..HealthCheck::new(node.into(), format!("skipped:{instance}").into())
        };
        let index = self.last_index;
        // The write fails only if the instance was skipped too.
        drop(self.write_at(index, |tx| catalog::put_check(tx, &scope, node, check)));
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
