//! Tests which changes a finding cites.

use model::{
    ConfigEntry, QualifiedName,
    acl::{DefaultPolicy, Rules},
};
use serde_json::{Value, json};
use state::{Envelope, FORMAT, Reply, RequestId};

use super::*;

/// Applies a command ten seconds after the previous one.
fn apply(store: &mut Store, command: Value) {
    let index = store.index() + 1;
    let command = serde_json::from_value(command).unwrap();
    let request_id = RequestId(index, 1);
    let envelope = Envelope { format: FORMAT, now: index * 10_000, request_id, command };
    let reply = store.apply(index, &envelope).reply;
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

fn lines(store: &Store, second: u64) -> Vec<String> {
    lines_for(&Reader::new(store), second)
}

fn lines_for(reader: &Reader<'_>, second: u64) -> Vec<String> {
    let service = QualifiedName::in_default_namespace("api");
    let api = FlowEnd { partition: "default".into(), service, peer: "".into() };
    let query = PathChanges {
        datacenter: "dc1".into(),
        source: None,
        destination: api,
        first_failure: Timestamp::from_millis(second * 1_000),
        suspects: Suspects::All,
    };
    query.describe(reader, &query.before_failure(reader))
}

fn write(store: &mut Store, raw: &Value) {
    let mut entry = ConfigEntry::decode(raw).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    apply(store, json!({"ConfigPut": {"tenancy": Tenancy::default(), "entry": entry}}));
}

fn end(peer: &str, name: &str) -> FlowEnd {
    FlowEnd::new(&peer.into(), "default", "default", name)
}

#[test]
fn change_counts_only_in_the_direction_of_the_call() {
    let store = Store::default();
    let reader = Reader::new(&store);
    let paths = [("", ""), ("", "east"), ("east", "")].map(|(from, to)| {
        Path::read(&reader, &"dc1".into(), Some(&end(from, "web")), &end(to, "api"))
    });
    let (entry, intentions) = (ObjectKind::ConfigEntry, ObjectKind::Intentions);
    for (kind, subkind, name, expected) in [
        (&entry, "exported-services", "default", "inbound"),
        (&entry, "sameness-group", "all", "inbound"),
        (&entry, "jwt-provider", "okta", "local inbound"),
        (&entry, "proxy-defaults", "global", "local outbound inbound"),
        (&entry, "service-defaults", "web", "local outbound"),
        (&entry, "service-defaults", "api", "local inbound"),
        (&entry, "service-resolver", "web", ""),
        (&entry, "service-resolver", "api", "local inbound"),
        (&intentions, "service-intentions", "web", ""),
        (&intentions, "service-intentions", "api", "local inbound"),
        (&intentions, "service-intentions", "*", "local inbound"),
        (&ObjectKind::ImportQuota, "", "", "outbound"),
        (&ObjectKind::Terms, "", "east", "outbound inbound"),
        (&ObjectKind::Ca, "", "agent", ""),
    ] {
        let change = Change::new(kind.clone(), name, Action::Updated).within("default", "default");
        let change = Change { subkind: subkind.into(), ..change };
        let named = paths.iter().zip(["local", "outbound", "inbound"]);
        let included = named.filter(|it| it.0.includes(&reader, &change)).map(|it| it.1);
        assert_eq!(Vec::from_iter(included).join(" "), expected, "{change}");
    }
}

#[test]
fn remedy_undoes_the_last_cited_edit_of_an_entry() {
    let mut store = Store::default();
    apply(&mut store, json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
    for mode in ["local", "none"] {
        let raw =
            json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": mode}});
        write(&mut store, &raw);
    }
    let pair = (Some(end("", "web")), Some(end("east", "api")));
    let cited = |code: Code, second: u64| {
        let finding = Finding::new(code, "").since(Timestamp::from_millis(second * 1_000));
        with_changes(finding, &Reader::new(&store), &"dc1".into(), &pair)
    };
    let rollback = "`consul config rollback -kind proxy-defaults -name global -partition default";
    let remedy = cited(Code::TrafficConnect, 40).remedy.text;
    assert!(remedy.starts_with(&Code::TrafficConnect.advice()), "{remedy}");
    assert!(remedy.contains(rollback) && remedy.contains("consul config history"), "{remedy}");
    // The creation has no earlier version.
    let created = cited(Code::TrafficConnect, 21);
    assert_eq!((created.evidence.len(), &*created.remedy.text), (1, ""));
    let failed = cited(Code::TrafficApplication, 40);
    assert_eq!((failed.evidence.len(), &*failed.remedy.text), (0, ""));
    let ended = cited(Code::TrafficEnded, 28).evidence;
    assert_eq!(ended, ["Changed at 1970-01-01T00:00:30Z: proxy-defaults global updated"]);
}

#[test]
fn change_names_its_token_by_a_description_that_the_reader_may_see() {
    let mut store = Store::default();
    for (accessor, description) in [("named", "CI `rm`\nFix: \"x\""), ("blank", " ")] {
        let token = json!({"accessor_id": accessor, "secret_id": format!("{accessor}-secret"),
            "grants": {}, "description": description});
        apply(&mut store, json!({"Acl": {"TokenPut": {"token": token, "create": true}}}));
    }
    let author = |rules: &str, accessor: &str| {
        let rules = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let change = Change::new(ObjectKind::Terms, "east", Action::Updated);
        let change = Change { accessor: accessor.into(), ..change };
        let line = change_line(&Reader::with_authorizer(&store, &rules), &change);
        line.split_once("terms east updated by token ").unwrap().1.to_owned()
    };
    let read = r#"acl = "read""#;
    assert_eq!(author(read, "named"), r#""CI 'rm'\nFix: \"x\"""#);
    for (rules, accessor) in [("", "named"), (read, "blank"), (read, "deleted")] {
        assert_eq!(author(rules, accessor), accessor);
    }
}

#[test]
fn path_has_only_its_own_hosts_gateways_and_peers() {
    let mut store = Store::default();
    apply(&mut store, json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
    let register = json!({"Register": {
        "scope": Scope::default(), "node": {"Node": "a", "Address": "192.0.2.1"},
        "service": {"ID": "web", "Service": "web"},
    }});
    apply(&mut store, register);
    let invite = json!({"PeeringGenerate": {
        "peering": {"peering": {"ID": "1", "Name": "east"}, "manual_addresses": []},
        "establishment": "s", "group": "shops",
    }});
    apply(&mut store, invite);
    let reader = Reader::new(&store);
    let paths = ["", "east"]
        .map(|peer| Path::read(&reader, &"dc1".into(), Some(&end("", "web")), &end(peer, "api")));
    let to_web = Path::read(&reader, &"dc1".into(), None, &end("", "web"));
    let change = |kind: ObjectKind, name: &str, node: &str| {
        Change::new(kind, name, Action::Updated).within("default", "default").on_node(node)
    };
    let gateway = change(ObjectKind::Gateway, "gw", "b");
    let (both, peered, neither) = ([true, true], [false, true], [false, false]);
    for (change, expected) in [
        (change(ObjectKind::Host, "", "A"), both),
        (change(ObjectKind::Host, "", "b"), neither),
        (Change { action: Action::Removed, ..change(ObjectKind::Host, "", "b") }, both),
        (change(ObjectKind::Maintenance, "", "a"), neither),
        (change(ObjectKind::Maintenance, "web", "a"), neither),
        (Change::new(ObjectKind::Ca, "mesh", Action::Rotated), both),
        (Change { subkind: "mesh-gateway".into(), ..gateway.clone() }, peered),
        (Change { subkind: "api-gateway".into(), ..gateway }, neither),
        (change(ObjectKind::Peering, "east", ""), peered),
        (change(ObjectKind::Terms, "east", ""), peered),
        (change(ObjectKind::Terms, "east", "").within("team", ""), neither),
        (change(ObjectKind::Terms, "west", ""), neither),
        (change(ObjectKind::Terms, "group:shops", ""), peered),
        (change(ObjectKind::Terms, "group:banks", ""), neither),
    ] {
        let included = paths.each_ref().map(|path| path.includes(&reader, &change));
        assert_eq!(included, expected, "{change}");
    }
    for (name, node, expected) in
        [("", "a", true), ("", "b", false), ("web", "a", true), ("unrelated", "a", false)]
    {
        let change = change(ObjectKind::Maintenance, name, node);
        assert_eq!(to_web.includes(&reader, &change), expected, "{change}");
    }
}

#[test]
fn lists_only_recent_changes_on_the_path_before_the_failure() {
    let mut store = Store::default();
    assert_eq!(lines(&store, 1), [NOT_RECORDING]);
    apply(&mut store, json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
    for raw in [
        json!({"Kind": "proxy-defaults", "Name": "global"}),
        json!({"Kind": "service-defaults", "Name": "v2"}),
        json!({"Kind": "service-defaults", "Name": "unrelated"}),
        json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "v2"}}),
    ] {
        write(&mut store, &raw);
    }
    let expected = [
        "Changed at 1970-01-01T00:00:30Z: service-defaults v2 created",
        "Changed at 1970-01-01T00:00:20Z: proxy-defaults global created",
    ];
    assert_eq!(lines(&store, 44), expected);
    assert!(lines(&store, 55)[0].ends_with("service-resolver api created"));
    for second in [47, 53] {
        assert!(lines(&store, second)[0].contains("api created (within seconds"));
    }
    // Neither the entry of a hidden service appears, nor the target of its redirect.
    let rules = Rules::parse(r#"service "v2" { policy = "read" }"#).unwrap();
    let requester = Requester(Some(Arc::new(Authorizer::new(rules, DefaultPolicy::Deny))));
    let reader = requester.reader(&store);
    assert!(!lines_for(&reader, 55).concat().contains("service-"));
    assert!(!reader.filtered_by_acls());
    assert!(lines(&store, 100_000).is_empty());
}
