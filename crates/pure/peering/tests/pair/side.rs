//! One simulated cluster: a store that survives restarts, and a process that does not.

use std::{collections::BTreeSet, sync::Arc, task::Poll};

use model::{CheckServiceNode, QualifiedName, Str};
use peering::{ClusterIdentity, ExportSource, ExportsChanged, StoreExports, WireName};
use serde_json::json;
use state::{
    Applied, Command, Envelope, FORMAT, Reply, RequestId, Store, TableId, exports::Affected,
};

use crate::process::Process;

pub(crate) struct Side {
    pub(crate) datacenter: Str,
    pub(crate) partition: Str,
    /// Local name of the other cluster.
    pub(crate) peer_name: Str,
    pub(crate) connect: bool,
    pub(crate) store: Arc<Store>,
    /// The running server process, or `None` between a crash and the next start.
    pub(crate) process: Option<Process>,
    pub(crate) starts_at: u64,
    /// Commands from local clients, replayed to check that imports leave local rows untouched.
    pub(crate) local_write: Vec<Command>,
    /// Invariant that is checked after every log entry.
    pub(crate) after_apply: fn(&Self),
    cache: peering::ExportCache,
    request_count: u64,
    /// If `true`, injects a defect: the exporter keeps exporting the first service that is
    /// unexported.
    pub(crate) skip_unexport: bool,
    stale_export: Option<QualifiedName>,
}

impl Side {
    pub(crate) fn new(datacenter: &str, partition: &str, peer_name: &str) -> Self {
        let mut side = Self {
            datacenter: datacenter.into(),
            partition: partition.into(),
            peer_name: peer_name.into(),
            connect: true,
            store: Arc::default(),
            process: Some(Process::default()),
            starts_at: 0,
            local_write: Vec::new(),
            after_apply: |_| (),
            cache: peering::ExportCache::default(),
            request_count: 0,
            skip_unexport: false,
            stale_export: None,
        };
        let root = json!({
            "ID": "aa", "Name": "root", "SerialNumber": 1, "SigningKeyID": "bb",
            "ExternalTrustDomain": datacenter, "NotBefore": "2026-01-02T03:04:05Z",
            "NotAfter": "2036-01-02T03:04:05Z", "RootCert": format!("root of {datacenter}\n"),
            "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        });
        let ca = json!({"cluster_id": datacenter, "roots": [root], "private_key": "none"});
        side.local_write(parse_command(json!({"CaInitialise": ca})), 0);
        if partition != "default" {
            let row = json!({"Name": partition, "ModifyIndex": 0});
            side.local_write(parse_command(json!({"PartitionPut": {"partition": row}})), 0);
        }
        let row = json!({"Name": "team", "Partition": partition, "ModifyIndex": 0});
        side.local_write(parse_command(json!({"NamespacePut": {"namespace": row}})), 0);
        side
    }

    /// Applies a write from a local client and records it for replay.
    pub(crate) fn local_write(&mut self, command: Command, now: u64) -> Reply {
        self.local_write.push(command.clone());
        self.apply(command, now)
    }

    /// Applies a committed log entry and notifies the running streams.
    pub(crate) fn apply(&mut self, command: Command, now: u64) -> Reply {
        self.request_count += 1;
        let is_import = matches!(
            command,
            Command::ReplaceImported { .. }
                | Command::StageImported { .. }
                | Command::PatchImported { .. }
        );
        let before = if self.skip_unexport { self.exported_names() } else { Vec::new() };
        let envelope =
            Envelope { format: FORMAT, now, request_id: RequestId(self.request_count, 1), command };
        let store = Arc::make_mut(&mut self.store);
        let index = store.index().max(1) + 1;
        let Applied { reply, touched } = store.apply(index, &envelope);
        (self.after_apply)(self);
        if touched.is_empty() {
            return reply;
        }
        let is_peering_table = |table| matches!(table, TableId::Peerings | TableId::Secrets);
        if is_import {
            // Skip the accounting tables in this check, because they are not keyed by peer name.
            let is_accounting = |table| {
                matches!(
                    table,
                    TableId::Imports
                        | TableId::ImportBytes
                        | TableId::FreeVirtualAddresses
                        | TableId::LastVirtualAddress
                )
            };
            for row in touched.iter().filter(|row| !is_accounting(row.table)) {
                let peer = row.key.parts().get(1).cloned().unwrap_or_default();
                assert_eq!(
                    peer, *self.peer_name,
                    "an import wrote {:?} of {:?}",
                    row.key, row.table
                );
            }
        }
        if self.skip_unexport && self.stale_export.is_none() {
            let now = self.exported_names();
            self.stale_export = before.into_iter().find(|name| !now.contains(name));
        }
        let affected = Affected::from_touched(&self.store, &self.partition, &touched);
        let changed = ExportsChanged::from_affected(&self.partition, index, affected);
        if let Some(process) = &mut self.process {
            process.needs_reconcile |= touched.iter().any(|row| is_peering_table(row.table));
            for pump in process.pumps.values_mut() {
                pump.queue_change(changed.clone(), now);
            }
        }
        reply
    }

    /// Returns the export source for this side's links.
    pub(crate) fn export_source(&self) -> Box<dyn ExportSource + '_> {
        match &self.stale_export {
            None => Box::new(self.store_exports()),
            Some(stale_export) => {
                Box::new(StaleExports { exports: self.store_exports(), stale_export })
            }
        }
    }

    pub(crate) fn store_exports(&self) -> StoreExports<'_> {
        StoreExports {
            store: self.store.clone(),
            cache: &self.cache,
            datacenter: &self.datacenter,
            partition: &self.partition,
            peer_name: &self.peer_name,
            connect: self.connect,
            suspended: false,
            server_addresses: |_| vec!["192.0.2.7:8503".to_owned()],
            former_gateways: &[],
        }
    }

    pub(crate) fn exported_names(&self) -> Vec<QualifiedName> {
        state::Reader::new(&self.store).exports(&self.partition).to_peer(&self.peer_name)
    }
}

/// A faulty export source that keeps listing one unexported service.
struct StaleExports<'s> {
    exports: StoreExports<'s>,
    stale_export: &'s QualifiedName,
}

impl ExportSource for StaleExports<'_> {
    fn services(&self) -> Vec<Str> {
        let QualifiedName { namespace, name } = self.stale_export.clone();
        let stale_export = WireName { partition: self.exports.partition.into(), namespace, name };
        let mut names = self.exports.services();
        names.push(stale_export.to_string().into());
        names
    }

    fn services_among(&self, names: &BTreeSet<Str>) -> Vec<Str> {
        let is_requested = |name: &Str| names.contains(name.to_lowercase().as_str());
        self.services().into_iter().filter(is_requested).collect()
    }

    fn is_proxied(&self, service: &str) -> bool {
        self.exports.is_proxied(service)
    }

    fn lease(&self, service: &str) -> Option<peering::CacheLease> {
        self.exports.lease(service)
    }

    fn instances(
        &self,
        service: &str,
        flatten: bool,
        min_index: Option<u64>,
    ) -> Poll<peering::EncodedService> {
        self.exports.instances(service, flatten, min_index)
    }

    fn gateways(&self) -> Option<Vec<CheckServiceNode>> {
        self.exports.gateways()
    }

    fn mesh_route(
        &self,
        service: &str,
        has_gateways: bool,
        min_index: Option<u64>,
    ) -> Poll<peering::MeshRoute> {
        self.exports.mesh_route(service, has_gateways, min_index)
    }

    fn identity(&self) -> ClusterIdentity {
        self.exports.identity()
    }

    fn roots(&self) -> Vec<String> {
        self.exports.roots()
    }

    fn server_addresses(&self) -> Vec<String> {
        self.exports.server_addresses()
    }
}

pub(crate) fn parse_command(command: serde_json::Value) -> Command {
    let text = command.to_string();
    serde_json::from_value(command).unwrap_or_else(|error| panic!("{error}: {text}"))
}
