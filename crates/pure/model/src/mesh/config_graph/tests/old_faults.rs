//! Tests that a stored fault blocks no write that removes access, and still blocks one that adds
//! to it.

use super::*;

/// Stores entries without checking them against each other, as an import from Consul does.
fn stored(entries: &[Value]) -> TestEntries {
    let mut store = TestEntries::default();
    for json in entries {
        let mut entry = ConfigEntry::decode(json).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        let key = (Tenancy::default(), entry.kind().to_owned(), entry.name().to_string());
        store.entries.insert(key, entry);
    }
    store
}

fn exports(grants: &[(&str, &str)]) -> Value {
    let service =
        |(name, peer): &(&str, &str)| json!({"Name": name, "Consumers": [{"Peer": peer}]});
    json!({"Kind": "exported-services", "Services": grants.iter().map(service).collect::<Value>()})
}

fn intentions(sources: &Value, providers: &[&str]) -> Value {
    let mut entry = json!({"Kind": "service-intentions", "Name": "api", "Sources": sources});
    if !providers.is_empty() {
        let providers: Value = providers.iter().map(|name| json!({"Name": name})).collect();
        entry["JWT"] = json!({"Providers": providers});
    }
    entry
}

fn ingress(services: &[&str]) -> Value {
    let services: Value = services.iter().map(|name| json!({"Name": name})).collect();
    let listener = json!({"Port": 80, "Protocol": "http", "Services": services});
    json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
}

fn terminating(services: &[&str]) -> Value {
    let services: Value = services.iter().map(|name| json!({"Name": name})).collect();
    json!({"Kind": "terminating-gateway", "Name": "edge", "Services": services})
}

fn group(name: &str, peers: &[&str]) -> Value {
    let members: Value = peers.iter().map(|peer| json!({"Peer": peer})).collect();
    json!({"Kind": "sameness-group", "Name": name, "Members": members})
}

#[test]
fn old_fault_blocks_no_write_that_removes_access() {
    let to_peer = json!({"Kind": "service-resolver", "Name": "shop", "Redirect": {"Service": "shop", "Peer": "w"}});
    let web = |action| json!({"Name": "web", "Action": action});
    let in_group = |group| json!({"Name": "web", "SamenessGroup": group, "Action": "allow"});
    // Each row has the stored entries, a write that removes access, and one that extends the fault.
    for (entries, removal, addition) in [
        (
            vec![to_peer.clone(), exports(&[("shop", "w"), ("pay", "w")])],
            exports(&[("shop", "w")]),
            Some(exports(&[("shop", "w"), ("shop", "x")])),
        ),
        (
            vec![to_peer.clone(), exports(&[("shop", "w"), ("shop", "x")])],
            exports(&[("shop", "w")]),
            Some(exports(&[("shop", "w"), ("*", "x")])),
        ),
        (
            vec![to_peer, exports(&[("*", "w")])],
            exports(&[("shop", "w")]),
            Some(exports(&[("shop", "x")])),
        ),
        (
            vec![intentions(&json!([web("allow")]), &["gone"])],
            intentions(&json!([web("deny")]), &["gone"]),
            Some(intentions(&json!([web("deny")]), &["gone", "absent"])),
        ),
        (
            vec![intentions(&json!([in_group("gone"), web("allow")]), &[])],
            intentions(&json!([in_group("gone"), web("deny")]), &[]),
            Some(intentions(&json!([in_group("gone"), in_group("absent")]), &[])),
        ),
        (vec![ingress(&["tcp", "pay"])], ingress(&["tcp"]), Some(ingress(&["tcp", "pay"]))),
        (vec![ingress(&["a", "b"]), terminating(&["a"])], ingress(&["a"]), None),
        (vec![ingress(&["a"]), terminating(&["a", "b"])], terminating(&["a"]), None),
        (
            vec![group("one", &["w", "x"]), group("two", &["w", "y"])],
            group("one", &["w"]),
            Some(group("one", &["w", "y"])),
        ),
        (vec![group("one", &["x", "w"]), group("two", &["w"])], group("one", &["w"]), None),
    ] {
        let mut store = stored(&entries);
        assert_eq!(store.put(&removal), "fine", "{removal}");
        if let Some(addition) = addition {
            assert_ne!(store.put(&addition), "fine", "{addition}");
        }
    }
}

#[test]
fn deletion_may_reveal_another_old_fault() {
    let subset = |name| json!({"Service": "db", "ServiceSubset": name});
    let mut store = stored(&[
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        json!({"Kind": "service-router", "Name": "web", "Routes": [{"Destination": subset("a")}]}),
        json!({"Kind": "service-resolver", "Name": "web", "Redirect": subset("b")}),
    ]);
    assert_eq!(store.clone().delete("service-resolver", "web"), "fine");
    assert_eq!(store.delete("service-router", "web"), "fine");
}
