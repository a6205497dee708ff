//! Tests the accounting and the enforcement of import quotas.

use super::*;

#[test]
fn usage_covers_earlier_imports_and_counts_a_shared_node_once() {
    let mut store = Store::default();
    apply(&mut store, register("n", "web", "a", "passing"));
    let stream = Stream::open(&mut store, "beta");
    // Charges decide what a log entry adds, so these values may change only with an apply version.
    let node = 361;
    let service = 1_130;
    for (count, name, id) in [(1, "web", "a"), (2, "api", "b")] {
        let rows = vec![instance("n", name, id, "passing")];
        apply(&mut store, import("beta", stream.epoch, name, rows));
        let expected = ImportUsage { instances: count, bytes: node + count * service };
        assert_eq!(usage(&store, &stream.scope()), expected);
    }
    let before = total_usage(&store);
    upgrade(&mut store);
    assert_eq!(usage(&reload(&store), &stream.scope()), before);
    apply(&mut store, Command::PeeringTerminate { id: "beta".into(), epoch: None });
    apply(&mut store, Command::PeeringCleanup { id: "beta".into() });
    assert_eq!(total_usage(&store), ImportUsage::default());
}

#[test]
fn full_peering_replaces_instances_and_recovers_when_the_quota_rises() {
    let (mut store, mut stream) = peered();
    stream.sync(&mut store, &[web("a", "passing"), web("z", "passing")]);
    let used = total_usage(&store);
    set_quota(&mut store, Some(used.instances), Some(used.bytes));
    let rows = [web("b", "passing"), web("c", "passing"), web("z", "critical")];
    let withheld = stream.sync(&mut store, &rows).unwrap();
    assert_eq!(stream.health(&store), ["b passing", "z critical"]);
    assert_eq!(withheld.missing, ImportUsage { instances: 1, bytes: used.bytes / 2 });
    assert!(!withheld.fits(available(&store, &stream.scope())));
    assert!(stream.plan(&store, &rows).patch.is_empty(), "withheld instances are not logged");

    set_quota(&mut store, Some(3), Some(used.bytes + withheld.missing.bytes));
    assert!(withheld.fits(available(&store, &stream.scope())));
    assert_eq!(stream.sync(&mut store, &rows), None);
}

#[test]
fn redeploy_above_a_lowered_quota_keeps_the_size_of_the_service() {
    let (mut store, mut stream) = peered();
    stream.sync(&mut store, &["a", "b"].map(|id| web(id, "passing")));
    set_quota(&mut store, Some(1), Some(1));
    let withheld = stream.sync(&mut store, &["c", "d", "e"].map(|id| web(id, "passing")));
    assert_eq!(withheld.unwrap().instances, 1);
    assert_eq!(stream.health(&store), ["c passing", "d passing"]);
}

#[test]
fn instance_is_critical_while_its_new_mesh_identity_does_not_fit() {
    let (mut store, mut stream) = peered();
    stream.sync(&mut store, &[web("a", "passing")]);
    set_quota(&mut store, None, Some(0));
    let mut rows = [web("a", "passing")];
    let identity = serde_json::from_value(json!({"SNI": ["web.example"]})).unwrap();
    Arc::make_mut(&mut rows[0].service).connect.peer_meta = Some(identity);
    stream.sync(&mut store, &rows);
    assert_eq!(stream.health(&store), ["a critical"]);
    set_quota(&mut store, None, None);
    stream.sync(&mut store, &rows);
    assert_eq!(stream.health(&store), ["a passing"]);
}

#[test]
fn health_and_address_change_under_a_quota_of_zero() {
    let (mut store, mut stream) = peered();
    stream.sync(&mut store, &[CheckServiceNode { checks: Vec::new(), ..web("a", "passing") }]);
    set_quota(&mut store, Some(0), Some(0));
    let mut row = web("a", "maintenance");
    Arc::make_mut(&mut row.node).address = "2001:db8::1234:5678".into();
    assert_eq!(stream.sync(&mut store, &[row]), None);
    assert_eq!(stream.health(&store), ["a maintenance"]);
}

#[test]
fn grown_instance_takes_only_its_health_and_address() {
    let (mut store, mut stream) = peered();
    stream.sync(&mut store, &[web("a", "passing")]);
    let used = total_usage(&store);
    set_quota(&mut store, None, Some(used.bytes));
    let long_name = "x".repeat(100);
    for (address, health) in [("10.0.0.2", "a warning"), (&*long_name, "a critical")] {
        let mut rows = [web("a", "warning")];
        let service = Arc::make_mut(&mut rows[0].service);
        service.tags = ["v2".into()].into();
        service.address = address.into();
        assert_eq!(stream.sync(&mut store, &rows).unwrap().instances, 1);
        assert_eq!(stream.health(&store), [health]);
        assert_eq!(&*stream.read(&store, "web")[0].service.address, "10.0.0.2");
        assert_eq!(total_usage(&store), used);
        assert!(stream.plan(&store, &rows).patch.is_empty());
    }
}

#[test]
fn total_holds_when_two_peerings_plan_at_once() {
    let (mut store, mut beta) = peered();
    let mut gamma = Stream::open(&mut store, "gamma");
    let total = TotalLimits { max_instances: Some(2), max_bytes: None };
    let config = ImportQuotaConfig { total, ..ImportQuotaConfig::default() };
    apply(&mut store, Command::ImportQuotaPut { config, cas: None });
    beta.sync(&mut store, &[web("z", "passing")]);
    let planned = beta.plan(&store, &[web("a", "passing"), web("z", "critical")]);
    assert_eq!(planned.withheld, None);
    gamma.sync(&mut store, &[web("a", "passing")]);
    assert_eq!(apply(&mut store, beta.publish(0, vec![planned.patch])).reply, Reply::Bool(false));
    assert_eq!(beta.health(&store), ["z critical"]);
}

#[test]
fn restore_keeps_the_quota_unless_the_archive_has_one() {
    let (mut source, mut stream) = peered();
    stream.sync(&mut source, &[web("a", "passing")]);
    let (mut store, _) = peered();
    set_quota(&mut store, Some(0), None);
    restore_from(&mut store, &source);
    assert_eq!(store.import_quota().default.max_instances, Some(0));
    assert_eq!(total_usage(&store), total_usage(&source));
    set_quota(&mut source, Some(5), None);
    restore_from(&mut store, &source);
    assert_eq!(store.import_quota().default.max_instances, Some(5));
}
