//! Checks patches against whole replacements, and quotas against their invariants, on generated
//! sequences of updates. Services share nodes, node-level checks and instance IDs.

use std::collections::BTreeSet;

use model::{Indexed, ServiceKind};
use proptest::{prelude::*, test_runner::TestRunner};

use super::*;
use crate::{
    TableId, apply::import_instance::ImportTarget, backfill::count_imports, feed::InstanceGroup,
    import_usage::Arithmetic, table::Table,
};

/// Small enough that most patches are staged.
const PART_BYTES: usize = 4_000;

/// Generates the checks, tags and node metadata of instances from the bits of a number. Most bits
/// are clear, so that instances often stay unchanged.
fn any_service() -> impl Strategy<Value = ImportedService> {
    let bits = || any::<[u8; 3]>().prop_map(|[a, b, c]| a & b & c);
    let name = prop::sample::select(vec!["web", "web", "Web", "db"]);
    let instances = prop::collection::btree_map((0..3_usize, 0..2_usize), bits(), 0..6);
    (name, [bits(), bits(), bits()], instances).prop_map(|(name, nodes, instances)| {
        let row = |((node, id), bits): ((usize, usize), u8)| {
            let node_name = format!("{}{node}", if nodes[node] & 1 == 0 { "n" } else { "N" });
            let id = if id == 0 { "Shared" } else { name };
            let status = if bits & 1 == 0 { "passing" } else { "critical" };
            let mut row = instance(&node_name, name, id, status);
            vary_instance(&mut row, bits);
            vary_node(&mut row, nodes[node]);
            row
        };
        whole(name, &instances.into_iter().map(row).collect::<Vec<_>>())
    })
}

fn vary_instance(row: &mut CheckServiceNode, bits: u8) {
    let service = Arc::make_mut(&mut row.service);
    service.connect.native = bits & 2 != 0;
    service.port = u16::from(bits & 4);
    if bits & 8 != 0 {
        service.tags = ["t".repeat(200).into()].into();
    }
    if bits & 16 != 0 {
        row.checks.clear();
    }
    if bits & 32 != 0 {
        let mut check = HealthCheck::new(row.node.node.clone(), format!("{}:x", service.id).into());
        check.service_id = service.id.clone();
        check.status = "warning".into();
        row.checks.push(check.into());
    }
}

fn vary_node(row: &mut CheckServiceNode, bits: u8) {
    if bits & 2 != 0 {
        let meta = std::collections::BTreeMap::from([("rack".into(), "r".repeat(300).into())]);
        Arc::make_mut(&mut row.node).meta = meta.into();
    }
    if bits & 12 != 0 {
        let mut check = HealthCheck::new(row.node.node.clone(), "disk".into());
        check.status = if bits & 4 == 0 { "passing" } else { "critical" }.into();
        row.checks.push(check.into());
    }
}

fn for_sequences<S: Strategy>(step: S, test: impl Fn(Vec<S::Value>)) {
    let config = ProptestConfig { cases: 48, failure_persistence: None, ..Default::default() };
    let mut runner = TestRunner::new(config);
    let result = runner.run(&prop::collection::vec(step, 1..20), |steps| {
        test(steps);
        Ok(())
    });
    result.unwrap();
}

fn contents<V: Indexed>(table: &Table<V>) -> Vec<(Key, V)> {
    let rows = table.rows.iter().map(|(key, row)| {
        let mut value = V::clone(&row.value);
        value.set_indexes(0, 0);
        (key.clone(), value)
    });
    rows.collect()
}

/// Returns the catalog without Raft indexes and virtual IPs, which depend on the order of writes.
fn catalog_of(store: &Store) -> impl PartialEq + std::fmt::Debug + use<> {
    let mut services = contents(&store.services);
    for (_, service) in &mut services {
        service.tagged_addresses.values_mut().for_each(|tagged| tagged.address = "".into());
    }
    let indexes = [
        &store.services_by_name,
        &store.services_by_destination,
        &store.checks_by_instance,
        &store.checks_by_status,
    ];
    let keys = indexes.map(|index| index.rows.keys().cloned().collect::<Vec<_>>());
    (contents(&store.nodes), services, contents(&store.checks), keys)
}

/// Imports a batch, staging its first patch. Returns what was withheld of the last service.
fn commit(store: &mut Store, stream: &mut Stream, batch: &[ImportedService]) -> Option<Withheld> {
    let mut planner = stream.planner(store);
    let plans: Vec<PlannedImport> = batch.iter().map(|service| planner.plan(service)).collect();
    let mut patches: Vec<ServicePatch> = plans.iter().map(|plan| plan.patch.clone()).collect();
    let mut parts = patches.remove(0).split(PART_BYTES);
    assert!(parts.iter().all(|part| part.approximate_bytes() <= PART_BYTES));
    patches.insert(0, parts.pop().unwrap());
    let count = u32::try_from(parts.len()).unwrap();
    let before = catalog_of(store);
    for (number, part) in (0..).zip(parts) {
        let applied = apply(store, stream.stage(number, part));
        assert_eq!(applied, Applied { reply: Reply::Done, touched: Vec::new() });
        assert_eq!(catalog_of(store), before, "a staged part is visible");
    }
    let entry = envelope(1, stream.publish(count, patches)).encode().unwrap();
    assert_eq!(apply(store, Envelope::decode(&entry).unwrap().command).reply, Reply::Bool(true));
    assert_eq!(store.import_usage, count_imports(store));
    plans.last().unwrap().withheld
}

#[test]
fn patched_catalog_equals_replaced_catalog() {
    for_sequences(prop::collection::vec(any_service(), 1..4), |batches| {
        let (mut patched, mut stream) = peered();
        let mut replaced = patched.clone();
        for services in batches {
            assert_eq!(commit(&mut patched, &mut stream, &services), None);
            let again = stream.planner(&patched).plan(services.last().unwrap()).patch;
            assert!(again.is_empty(), "{again:?}");
            let id = stream.id.into();
            apply(&mut replaced, Command::ReplaceImported { id, epoch: stream.epoch, services });
            assert_eq!(catalog_of(&patched), catalog_of(&replaced));
            assert_eq!(patched.import_usage, replaced.import_usage);
        }
    });
}

#[test]
fn quotas_bound_usage_but_never_health_or_removals() {
    let step = (prop::collection::vec(any_service(), 1..3), 0..10_u64, 0..14_000_u64);
    for_sequences(step, |steps| {
        let (mut store, mut stream) = peered();
        for (batch, instances, bytes) in steps {
            let last = batch.last().unwrap();
            let before = stream.read(&store, &last.name);
            let bound = total_usage(&store).combine(ImportUsage { instances, bytes }, u64::max);
            set_quota(&mut store, Some(instances), Some(bytes));
            let withheld = commit(&mut store, &mut stream, &batch);
            assert!(total_usage(&store).fits(bound));

            let after = stream.read(&store, &last.name);
            for row in &after {
                assert_eq!(status_in(&last.instances, row), Some(row.status()), "{row:?}");
            }
            for row in last.instances.iter().filter(|row| status_in(&after, row).is_none()) {
                assert!(withheld.is_some(), "{row:?} is missing without a report");
                assert!(batch.len() > 1 || status_in(&before, row).is_none(), "dropped {row:?}");
            }
            // An importer asks for the service again while `fits` holds, so that must not loop.
            let again = stream.planner(&store).plan(last);
            let capacity = available(&store, &stream.scope());
            assert!(!again.patch.is_empty() || again.withheld.is_none_or(|it| !it.fits(capacity)));
        }
    });
}

/// Generates services that also have proxies, node IDs, and a check ID that instances share.
fn any_mixed_service() -> impl Strategy<Value = ImportedService> {
    (any_service(), any::<[u8; 6]>()).prop_map(|(mut service, choices)| {
        for (row, bits) in service.instances.iter_mut().zip(choices) {
            if bits & 3 == 0 {
                let proxy = Arc::make_mut(&mut row.service);
                proxy.kind = ServiceKind::ConnectProxy;
                proxy.proxy.destination_service_name = "api".into();
            }
            if bits & 12 == 0 {
                Arc::make_mut(&mut row.node).id = format!("{:036}", bits % 2).into();
            }
            if bits & 48 == 0 {
                let mut check = HealthCheck::new(row.node.node.clone(), "Moving".into());
                check.service_id = row.service.id.clone();
                row.checks.push(check.into());
            }
        }
        service
    })
}

fn assert_same_state(one: &Store, other: &Store) {
    assert_eq!(catalog_of(one), catalog_of(other));
    let [one_bytes, other_bytes] = [one, other].map(|store| store.write_snapshot().unwrap());
    assert!(one_bytes == other_bytes, "the snapshots differ");
    assert_eq!(one.import_usage, other.import_usage);
}

fn distinct(touched: Vec<Touched>) -> BTreeSet<(TableId, Key)> {
    touched.into_iter().map(|row| (row.table, row.key)).collect()
}

#[test]
fn added_instances_equal_plain_writes() {
    for_sequences(any_mixed_service(), |services| {
        let (mut store, mut stream) = peered();
        let target = ImportTarget::of(&store.peering_by_id(stream.id).unwrap().peering);
        let scope = &target.scope;
        let groups = [
            InstanceGroup::named(scope, "default", "web"),
            InstanceGroup::named(scope, "default", "db"),
            InstanceGroup::mesh(scope, "default", "web"),
            InstanceGroup::mesh(scope, "default", "api"),
            InstanceGroup::of_kind(scope, &ServiceKind::ConnectProxy),
        ];
        for service in services {
            let mut removals = stream.planner(&store).plan(&service).patch;
            let upserts = std::mem::take(&mut removals.upserts);
            apply(&mut store, stream.publish(0, vec![removals]));
            let cursor = store.index();

            // Apply an empty command, and then write the instances at its index.
            let mut plain = store.clone();
            apply(&mut plain, stream.publish(0, Vec::new()));
            stream.sequence -= 1;
            let mut tx = Transaction::new(&mut plain);
            for row in &upserts {
                let rows = target.normalize(&service.namespace, &service.name, row);
                assert_eq!(target.charge(&service.namespace, &service.name, row), rows.charge());
                rows.put(&mut tx).unwrap();
            }
            let mut expected = tx.touched;
            record_changes(&mut plain, &mut expected);

            let patch =
                ServicePatch { upserts, ..ServicePatch::empty(&service.namespace, &service.name) };
            let touched = apply(&mut store, stream.publish(0, vec![patch])).touched;
            assert_same_state(&store, &plain);
            assert_eq!(distinct(touched), distinct(expected));
            for group in &groups {
                assert_eq!(
                    group.changes_since(&store, cursor),
                    group.changes_since(&plain, cursor)
                );
            }
        }
    });
}

#[test]
fn staged_update_equals_the_whole_patch_on_every_server() {
    let step = (any_mixed_service(), any_mixed_service(), 0..20_u64, 0..3_u32);
    for_sequences(step, |steps| {
        let (mut store, mut stream) = peered();
        apply(&mut store, register("n0", "local", "local", "passing"));
        for (service, overtaking, max_instances, reloaded_part) in steps {
            let whole = stream.planner(&store).plan(&service).patch;
            let mut parts = whole.clone().split(PART_BYTES);
            let last = parts.pop().unwrap();
            let count = u32::try_from(parts.len()).unwrap();
            let mut commands: Vec<Command> =
                (0..).zip(parts).map(|(number, part)| stream.stage(number, part)).collect();
            // Change the peer's rows and its quota after the parts were prepared.
            let other = stream.planner(&store).plan(&overtaking).patch;
            commands.push(stream.publish(0, vec![other]));
            let mut reloaded = store.clone();
            for (number, command) in (0..).zip(commands) {
                apply(&mut store, command.clone());
                apply(&mut reloaded, command);
                if number == reloaded_part {
                    reloaded = reload(&reloaded);
                }
            }
            set_quota(&mut store, Some(max_instances), None);
            set_quota(&mut reloaded, Some(max_instances), None);
            assert_same_state(&store, &reloaded);

            let mut unstaged = store.clone();
            import_staging::discard(&mut unstaged, stream.id);
            let expected = apply(&mut unstaged, stream.publish(0, vec![whole]));
            stream.sequence -= 1;
            // This copy shares the prepared rows with `store`, which takes them first.
            let mut copy = store.clone();
            let publish = stream.publish(count, vec![last]);
            for server in [&mut store, &mut copy, &mut reloaded] {
                assert_eq!(apply(server, publish.clone()), expected);
                assert_same_state(server, &unstaged);
            }
            assert_eq!(store.import_usage, count_imports(&store));
        }
    });
}

/// Generates up to 16 instances in any order, whose nodes repeat and may differ.
fn any_rows(name: &'static str) -> impl Strategy<Value = Vec<CheckServiceNode>> {
    let row =
        (0..9_u8, 0..200_u8, any::<u8>(), 0..6_u8).prop_map(move |(node, id, bits, version)| {
            let mut row = instance(&format!("n{node}"), name, &format!("i{id}"), "passing");
            vary_instance(&mut row, bits);
            if bits & 64 != 0 {
                Arc::make_mut(&mut row.service).kind = ServiceKind::MeshGateway;
            }
            if version < 2 {
                Arc::make_mut(&mut row.node).id = format!("{version:036}").into();
            }
            row
        });
    prop::collection::vec(row, 0..17)
}

#[test]
fn merged_parts_equal_plain_writes() {
    for_sequences((any_rows("web"), any_rows("db"), any::<bool>()), |steps| {
        let (mut store, mut stream) = peered();
        // Every cluster has a local service. Without one, a reload rebuilds `service_names`.
        apply(&mut store, register("n0", "local", "local", "passing"));
        let target = ImportTarget::of(&store.peering_by_id(stream.id).unwrap().peering);
        let empty = ServicePatch::empty(&"default".into(), &"web".into());
        for (rows, others, removes_stored) in steps.into_iter().take(4) {
            let mut count = 0;
            for part in rows.chunks(5) {
                let patch = ServicePatch { upserts: part.to_vec(), ..empty.clone() };
                apply(&mut store, stream.stage(count, patch));
                count += 1;
            }
            // Change and remove the nodes that staging has seen.
            let other = stream.planner(&store).plan(&whole("db", &others)).patch;
            apply(&mut store, stream.publish(0, vec![other]));
            if removes_stored {
                stream.sync(&mut store, &[]);
            }

            let mut plain = store.clone();
            import_staging::discard(&mut plain, stream.id);
            apply(&mut plain, stream.publish(0, Vec::new()));
            stream.sequence -= 1;
            let mut tx = Transaction::new(&mut plain);
            for row in &rows {
                target.normalize(&empty.namespace, &empty.name, row).put(&mut tx).unwrap();
            }
            let mut expected = tx.touched;
            record_changes(&mut plain, &mut expected);

            let mut reloaded = reload(&store);
            let publish = stream.publish(count, vec![empty.clone()]);
            for server in [&mut store, &mut reloaded] {
                let touched = apply(server, publish.clone()).touched;
                assert_same_state(server, &plain);
                assert_eq!(distinct(touched), distinct(expected.clone()));
            }
        }
    });
}

fn status_in(rows: &[CheckServiceNode], wanted: &CheckServiceNode) -> Option<model::CheckStatus> {
    let row = rows.iter().find(|row| {
        row.node.node.matches(&wanted.node.node)
            && row.service.id.eq_ignore_ascii_case(&wanted.service.id)
    });
    row.map(CheckServiceNode::status)
}
