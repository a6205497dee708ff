//! Tests for the allocation and release of virtual IPs.

use model::{
    Str,
    catalog::{Deregistration, ServiceAddress},
};

use super::*;
use crate::APPLY_VERSION;

fn store_at_latest_version() -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    store
}

fn register_proxy(node_name: &str, service: &str) -> Command {
    let name = format!("{service}-proxy");
    let mut command = register(node_name, &name, &name, "passing");
    if let Command::Register(Registration { service: Some(row), .. }) = &mut command {
        row.kind = "connect-proxy".into();
        row.port = 21_000;
        row.proxy.destination_service_name = service.into();
    }
    command
}

fn deregister(node_name: &str, id: &str) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::default(),
        node: node_name.into(),
        namespace: "default".into(),
        service_id: id.into(),
        check_id: "".into(),
    })
}

fn put_entry_command(json: &serde_json::Value) -> Command {
    let mut entry = ConfigEntry::decode(json).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }
}

fn delete_entry_command(kind: &str, name: &str) -> Command {
    let kind = kind.into();
    let name = name.into();
    Command::ConfigDelete { tenancy: Tenancy::default(), kind, name, cas: None }
}

/// Returns the last octet of a service's virtual IP.
fn last_octet(store: &Store, service: &str) -> Option<u8> {
    let scope = Scope::default();
    let namespace = "default".into();
    let query = query::VirtualAddressGet { scope, namespace, service: service.into() };
    store.query(&query).map(|row| row.address().octets()[3])
}

/// Returns an instance's virtual tagged addresses.
fn virtual_tagged_addresses(store: &Store, id: &str) -> Vec<(String, String)> {
    let rows = store.services.rows.iter().filter(|(_, row)| &*row.value.id == id);
    let addresses = rows.flat_map(|(_, row)| row.value.tagged_addresses.clone());
    let virtual_tags = addresses.filter(|(tag, _)| tag.starts_with("consul-virtual"));
    virtual_tags.map(|(tag, to)| (tag.to_string(), format!("{}:{}", to.address, to.port))).collect()
}

#[test]
fn a_service_has_an_address_while_it_is_in_the_mesh() {
    let mut store = store_at_latest_version();
    apply(&mut store, register("n1", "web", "web", "passing"));
    assert_eq!(last_octet(&store, "web"), None, "not in the mesh yet");
    apply(&mut store, register_proxy("n1", "web"));
    apply(&mut store, register_proxy("n1", "db"));
    assert_eq!((last_octet(&store, "web"), last_octet(&store, "db")), (Some(1), Some(2)));
    let expected = [("consul-virtual".to_owned(), "240.0.0.1:21000".to_owned())];
    assert_eq!(virtual_tagged_addresses(&store, "web-proxy"), expected);
    // The virtual IP stays allocated as long as either the instance or its proxy is registered.
    apply(&mut store, deregister("n1", "web"));
    assert_eq!(last_octet(&store, "web"), Some(1));
    apply(&mut store, deregister("n1", "web-proxy"));
    assert_eq!(last_octet(&store, "web"), None);
    apply(&mut store, register_proxy("n2", "api"));
    apply(&mut store, register_proxy("n2", "cart"));
    assert_eq!(
        (last_octet(&store, "api"), last_octet(&store, "cart")),
        (Some(1), Some(3)),
        "freed addresses are reused"
    );
}

#[test]
fn writing_a_proxy_again_changes_nothing() {
    let mut store = store_at_latest_version();
    assert_ne!(apply(&mut store, register_proxy("n1", "web")).touched, []);
    assert_eq!(apply(&mut store, register_proxy("n1", "web")).touched, []);
}

#[test]
fn changing_proxy_destination_frees_old_address() {
    let mut store = store_at_latest_version();
    apply(&mut store, register_proxy("n1", "web"));
    let mut other = register_proxy("n1", "web");
    if let Command::Register(Registration { service: Some(row), .. }) = &mut other {
        row.proxy.destination_service_name = "db".into();
    }
    apply(&mut store, other);
    assert_eq!((last_octet(&store, "web"), last_octet(&store, "db")), (None, Some(2)));
}

#[test]
fn config_entry_allocates_address() {
    let mut store = store_at_latest_version();
    apply(&mut store, put_entry_command(&json!({"Kind": "service-resolver", "Name": "web"})));
    apply(&mut store, put_entry_command(&json!({"Kind": "service-defaults", "Name": "web"})));
    let all = json!({"Kind": "service-intentions", "Name": "*",
        "Sources": [{"Name": "a", "Action": "allow"}]});
    apply(&mut store, put_entry_command(&all));
    assert_eq!((last_octet(&store, "web"), last_octet(&store, "*")), (Some(1), None));
    apply(&mut store, delete_entry_command("service-resolver", "web"));
    assert_eq!(last_octet(&store, "web"), Some(1));
    apply(&mut store, delete_entry_command("service-defaults", "web"));
    assert_eq!(last_octet(&store, "web"), None);
}

#[test]
fn terminating_gateway_is_tagged_with_linked_addresses() {
    let mut store = store_at_latest_version();
    let mut gateway = register("n1", "out", "out", "passing");
    if let Command::Register(Registration { service: Some(row), .. }) = &mut gateway {
        row.kind = "terminating-gateway".into();
    }
    apply(&mut store, gateway);
    let links = |names: &[&str]| {
        let services: Vec<_> = names.iter().map(|name| json!({"Name": name})).collect();
        put_entry_command(
            &json!({"Kind": "terminating-gateway", "Name": "out", "Services": services}),
        )
    };
    apply(&mut store, links(&["db", "mail", "*"]));
    let tags = |store: &Store| -> Vec<String> {
        virtual_tagged_addresses(store, "out")
            .into_iter()
            .map(|(tag, to)| format!("{tag} {to}"))
            .collect()
    };
    assert_eq!(tags(&store), ["consul-virtual:db 240.0.0.1:0", "consul-virtual:mail 240.0.0.2:0"]);
    apply(&mut store, links(&["mail"]));
    assert_eq!(tags(&store), ["consul-virtual:mail 240.0.0.2:0"]);
    assert_eq!((last_octet(&store, "db"), last_octet(&store, "mail")), (None, Some(2)));
    apply(&mut store, delete_entry_command("terminating-gateway", "out"));
    assert_eq!((tags(&store), last_octet(&store, "mail")), (Vec::new(), None));
}

#[test]
fn raising_apply_version_allocates_missing_addresses() {
    let mut store = Store::default();
    let mut gateway = register("n1", "out", "out", "passing");
    if let Command::Register(Registration { service: Some(row), .. }) = &mut gateway {
        row.kind = "terminating-gateway".into();
        let address = ServiceAddress { address: "192.0.2.1".into(), port: 1 };
        row.tagged_addresses.insert("consul-virtual:db".into(), address);
    }
    apply(&mut store, gateway);
    assert_eq!(
        virtual_tagged_addresses(&store, "out").len(),
        1,
        "stored tagged addresses are unchanged"
    );
    apply(&mut store, register_proxy("n1", "web"));
    apply(&mut store, put_entry_command(&json!({"Kind": "service-resolver", "Name": "db"})));
    assert_eq!(
        (last_octet(&store, "web"), virtual_tagged_addresses(&store, "web-proxy")),
        (None, Vec::new())
    );
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    assert_eq!((last_octet(&store, "web"), last_octet(&store, "db")), (Some(1), Some(2)));
    assert_eq!(
        (
            virtual_tagged_addresses(&store, "web-proxy").len(),
            virtual_tagged_addresses(&store, "out").len()
        ),
        (1, 0)
    );
}

#[test]
fn manual_address_belongs_to_one_service() {
    let mut store = store_at_latest_version();
    for name in ["one", "two"] {
        apply(&mut store, put_entry_command(&json!({"Kind": "service-resolver", "Name": name})));
    }
    let assign = |store: &mut Store, service: &str, addresses: &[&str]| {
        let addresses: Vec<Str> = addresses.iter().map(|address| Str::from(*address)).collect();
        let tenancy = Tenancy::default();
        let service = service.into();
        apply(store, Command::VirtualAddressesPut { tenancy, service, addresses }).reply
    };
    let unassigned_from = |reply: Reply| match reply {
        Reply::Reassigned(services) => services.map(|services| {
            services
                .into_iter()
                .map(|service| service.service_name.name.to_string())
                .collect::<Vec<_>>()
        }),
        other => panic!("{other:?}"),
    };
    assert_eq!(unassigned_from(assign(&mut store, "absent", &["1.1.1.1"])), None);
    assert_eq!(
        unassigned_from(assign(&mut store, "one", &["1.1.1.1", "2.2.2.2"])),
        Some(Vec::new())
    );
    assert_eq!(unassigned_from(assign(&mut store, "absent", &["1.1.1.1"])), None);
    assert_eq!(
        unassigned_from(assign(&mut store, "two", &["2.2.2.2"])),
        Some(vec!["one".to_owned()])
    );
    let Reply::Rejected(error) = assign(&mut store, "two", &["::1"]) else { panic!() };
    assert_eq!(error.to_string(), "\"::1\" is not a valid IPv4 address");
    let nine = ["1.1.1.1"; 9];
    assert!(matches!(assign(&mut store, "two", &nine), Reply::Rejected(_)));
}
