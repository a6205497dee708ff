//! Tests for patches of imported services, and the fixtures that they share.

mod generated;
mod quotas;
mod staging;

use model::import_quota::{ImportLimits, ImportQuotaConfig, ImportUsage, TotalLimits};

use super::*;
use crate::{
    imports::{
        ImportPlanner, PlannedImport, ServicePatch, Withheld, available, total_usage, usage,
    },
    table::visits,
};

/// The stream of a peering whose ID equals its name.
struct Stream {
    id: &'static str,
    epoch: u64,
    sequence: u64,
}

impl Stream {
    fn open(store: &mut Store, id: &'static str) -> Self {
        Self { id, epoch: start_peering(store, id, id), sequence: 0 }
    }

    fn scope(&self) -> Scope {
        Scope::peer("default", self.id)
    }

    fn planner(&self, store: &Store) -> ImportPlanner {
        ImportPlanner::new(store, &self.id.into(), self.epoch).unwrap()
    }

    fn plan(&self, store: &Store, rows: &[CheckServiceNode]) -> PlannedImport {
        self.planner(store).plan(&whole("web", rows))
    }

    fn stage(&mut self, part: u32, patch: ServicePatch) -> Command {
        self.sequence += 1;
        let Self { id, epoch, sequence } = *self;
        Command::StageImported { id: id.into(), epoch, sequence, part, patch }
    }

    fn publish(&mut self, staged_parts: u32, services: Vec<ServicePatch>) -> Command {
        self.sequence += 1;
        let Self { id, epoch, sequence } = *self;
        Command::PatchImported { id: id.into(), epoch, sequence, staged_parts, services }
    }

    /// Plans and applies the replacement of the service `web`.
    fn sync(&mut self, store: &mut Store, rows: &[CheckServiceNode]) -> Option<Withheld> {
        let PlannedImport { patch, withheld } = self.plan(store, rows);
        assert_eq!(apply(store, self.publish(0, vec![patch])).reply, Reply::Bool(true));
        withheld
    }

    fn read(&self, store: &Store, name: &str) -> Vec<CheckServiceNode> {
        store.query(&ServiceQuery {
            scope: self.scope(),
            namespace: "default".into(),
            name: name.into(),
            connect: false,
            tags: Vec::new(),
        })
    }

    fn health(&self, store: &Store) -> Vec<String> {
        let rows = instances(store, self.scope(), "web");
        rows.iter().map(|(id, status)| format!("{id} {status}")).collect()
    }
}

fn upgrade(store: &mut Store) {
    apply(store, Command::RaiseApplyVersion { version: crate::IMPORT_PATCHES_VERSION });
}

fn peered() -> (Store, Stream) {
    let mut store = Store::default();
    upgrade(&mut store);
    let stream = Stream::open(&mut store, "beta");
    (store, stream)
}

fn whole(name: &str, rows: &[CheckServiceNode]) -> ImportedService {
    ImportedService {
        namespace: "default".into(),
        name: name.into(),
        instances: rows.to_vec(),
        from: None,
        until: None,
    }
}

/// Returns an instance of `web` on its own node.
fn web(id: &str, status: &str) -> CheckServiceNode {
    instance(id, "web", id, status)
}

fn upsert(row: CheckServiceNode) -> ServicePatch {
    ServicePatch { upserts: vec![row], ..ServicePatch::empty(&"default".into(), &"web".into()) }
}

fn set_quota(store: &mut Store, max_instances: Option<u64>, max_bytes: Option<u64>) {
    let default = ImportLimits { max_instances, max_bytes, ..ImportLimits::default() };
    let config = ImportQuotaConfig { default, ..ImportQuotaConfig::default() };
    apply(store, Command::ImportQuotaPut { config, cas: None });
}

fn reload(store: &Store) -> Store {
    Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap()
}

fn restore_from(store: &mut Store, source: &Store) {
    let bytes = Secret::new(crate::pack_for_log(source).unwrap().into());
    apply(store, Command::RestorePart { restore: "r".into(), number: 0, bytes });
    let restore = Command::Restore { restore: "r".into(), parts: 1, node_grace: 0 };
    assert!(matches!(apply(store, restore).reply, Reply::Index(_)));
}

#[test]
fn one_check_costs_one_instance_in_a_large_service() {
    let (mut store, mut stream) = peered();
    let mut rows: Vec<_> = (0..1_000).map(|number| web(&format!("w{number}"), "passing")).collect();
    stream.sync(&mut store, &rows);
    rows[7] = web("w7", "critical");
    let patch = stream.plan(&store, &rows).patch;
    assert_eq!(patch, upsert(rows[7].clone()));
    let command = stream.publish(0, vec![patch]);
    assert!(envelope(1, command.clone()).encode().unwrap().len() <= 2_048);
    // The check, its old and new entries in the index by status, and its service.
    let visited = visits::count_during(|| assert_eq!(apply(&mut store, command).touched.len(), 4));
    assert!(visited < 200, "{visited}");
}

#[test]
fn late_duplicate_does_not_undo_a_newer_patch() {
    let (mut store, mut stream) = peered();
    let first = stream.publish(0, vec![upsert(web("a", "passing"))]);
    apply(&mut store, first.clone());
    stream.sync(&mut store, &[web("a", "critical")]);
    let mut store = reload(&store);
    assert_eq!(apply(&mut store, first).reply, Reply::Bool(false));
    assert_eq!(stream.health(&store), ["a critical"]);
}

#[test]
fn replacing_the_only_instance_keeps_its_node_and_virtual_ip() {
    let (mut store, mut stream) = peered();
    let mut create_indexes = |id: &str| {
        let mut row = instance("n", "web", id, "passing");
        Arc::make_mut(&mut row.service).connect.native = true;
        stream.sync(&mut store, &[row]);
        let address = &store.virtual_addresses.rows.values().next().unwrap().value;
        (stream.read(&store, "web")[0].node.create_index, address.create_index)
    };
    assert_eq!(create_indexes("a"), create_indexes("b"));
}

#[test]
fn removal_ignores_unknown_keys_and_rows_of_other_services() {
    let (mut store, mut stream) = peered();
    apply(&mut store, register("a", "db", "a", "passing"));
    stream.sync(&mut store, &[web("a", "passing")]);
    let patch = ServicePatch {
        removed: vec![("a".into(), "a".into()), ("x".into(), "x".into())],
        removed_node_checks: vec![("a".into(), "a:overall-check".into())],
        ..ServicePatch::empty(&"default".into(), &"db".into())
    };
    let applied = apply(&mut store, stream.publish(0, vec![patch]));
    assert_eq!(applied, Applied { reply: Reply::Bool(true), touched: Vec::new() });
}
