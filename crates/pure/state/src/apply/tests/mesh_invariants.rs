//! Property tests of the watch and index invariants for results built from several tables:
//! discovery chains, merged proxy configs, gateways and prepared queries.

use model::{
    catalog::Deregistration,
    mesh::discovery_chain::{ChainRequest, Overrides, ServiceId},
};
use proptest::prelude::*;
use serde_json::Value;

use super::{
    invariants::check_invariants,
    probe::{Probe, probes},
    *,
};

const NAMES: [&str; 3] = ["a", "B", "ab"];

fn name() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&NAMES[..])
}

/// Generates config entries that reference each other.
fn any_entry() -> impl Strategy<Value = Value> {
    let protocol = || prop::sample::select(vec!["tcp", "http"]);
    let target = || prop::sample::select(vec!["a", "b", "*"]);
    prop_oneof![
        protocol().prop_map(
            |protocol| json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": protocol}})
        ),
        (name(), protocol()).prop_map(
            |(name, protocol)| json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol})
        ),
        name().prop_map(|name| json!({"Kind": "service-defaults", "Name": name,
            "Destination": {"Addresses": ["x.example"], "Port": 1}})),
        (name(), name()).prop_map(
            |(name, to)| json!({"Kind": "service-resolver", "Name": name, "Redirect": {"Service": to}})
        ),
        (name(), name()).prop_map(|(name, to)| json!({"Kind": "service-resolver", "Name": name,
            "Failover": {"*": {"Service": to}}})),
        (name(), name()).prop_map(|(name, to)| json!({"Kind": "service-splitter", "Name": name,
            "Splits": [{"Weight": 100, "Service": to}]})),
        (name(), name()).prop_map(|(name, to)| json!({"Kind": "service-router", "Name": name,
            "Routes": [{"Destination": {"Service": to}}]})),
        (target(), protocol()).prop_map(|(to, protocol)| json!({"Kind": "ingress-gateway", "Name": "in",
            "Listeners": [{"Port": 1, "Protocol": protocol, "Services": [{"Name": to}]}]})),
        target().prop_map(
            |to| json!({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": to}]})
        ),
    ]
}

fn any_instance() -> impl Strategy<Value = Command> {
    let kind = prop::sample::select(vec![
        ("", ""),
        ("connect-proxy", "a"),
        ("connect-proxy", "b"),
        ("ingress-gateway", ""),
        ("terminating-gateway", ""),
    ]);
    (name(), kind, name()).prop_map(|(node, (kind, destination), service)| {
        let service = match kind {
            "ingress-gateway" => "in",
            "terminating-gateway" => "out",
            _ => service,
        };
        let mut command = register(node, service, "id", "passing");
        if let Command::Register(Registration { service: Some(row), .. }) = &mut command {
            row.kind = kind.into();
            row.proxy.destination_service_name = destination.into();
        }
        command
    })
}

fn any_query() -> impl Strategy<Value = Command> {
    (name(), name(), any::<bool>(), any::<bool>()).prop_map(|(id, name, is_template, is_delete)| {
        let kind = if is_template { "name_prefix_match" } else { "" };
        let query = json!({"ID": id, "Name": name, "Template": {"Type": kind},
            "Service": {"Service": "${name.full}"}});
        let query = serde_json::from_value(query).unwrap();
        if is_delete {
            Command::PreparedQueryDelete { partition: "default".into(), id: id.into() }
        } else {
            Command::PreparedQueryPut { query, create: true }
        }
    })
}

fn any_command() -> impl Strategy<Value = Command> {
    let tenancy = Tenancy::default;
    let read = |json: &Value| {
        let mut entry = ConfigEntry::decode(json).ok()?;
        entry.normalize().ok()?;
        Some(entry)
    };
    prop_oneof![
        4 => any_entry().prop_filter_map("invalid entry", move |json| read(&json))
            .prop_map(move |entry| Command::ConfigPut { tenancy: tenancy(), entry, cas: None }),
        2 => any_entry().prop_map(move |entry| {
            let text = |field: &str| entry[field].as_str().unwrap().into();
            let (kind, name) = (text("Kind"), text("Name"));
            Command::ConfigDelete { tenancy: tenancy(), kind, name, cas: None }
        }),
        3 => any_instance(),
        1 => name().prop_map(|node| Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: node.into(),
            namespace: "default".into(),
            service_id: "".into(),
            check_id: "".into(),
        })),
        1 => any_query(),
        1 => name().prop_map(|node| {
            let row = json!({"Node": node, "Coord": {}});
            Command::CoordinatesPut(vec![serde_json::from_value(row).unwrap()])
        }),
        1 => (1..40_u64).prop_map(|index| Command::ReapTombstones { index }),
    ]
}

fn queries() -> Vec<Box<dyn Probe>> {
    let tenancy = Tenancy::default;
    let partition = || "default".into();
    let mut queries = probes![
        query::AllGatewayServices { partition: partition() },
        query::GatewayServices { tenancy: tenancy(), gateway: "in".into() },
        query::GatewayServices { tenancy: tenancy(), gateway: "out".into() },
        query::PreparedQueryList { partition: partition() },
        query::CoordinateList { partition: partition() },
    ];
    for name in ["a", "b", "ab"] {
        let connect_query = ServiceQuery {
            scope: Scope::default(),
            namespace: "default".into(),
            name: name.into(),
            connect: true,
            tags: Vec::new(),
        };
        let service = ServiceId { tenancy: tenancy(), name: name.into() };
        let overrides = Overrides::default();
        queries.extend(probes![
            query::MergeCentralConfig(connect_query.clone()),
            connect_query,
            ChainRequest { service, datacenter: "dc1".into(), overrides },
            query::IngressInstances { tenancy: tenancy(), service: name.into() },
            query::VirtualAddressGet {
                scope: Scope::default(),
                namespace: "default".into(),
                service: name.into(),
            },
            query::PreparedQueryResolve { partition: partition(), name: name.into() },
        ]);
    }
    queries
}

/// Builds a store with a CA, which discovery chains require.
fn store() -> Store {
    let mut store = Store::default();
    let root = json!({
        "ID": "1", "Name": "Consul CA Root Cert", "SerialNumber": 8, "SigningKeyID": "cc:dd",
        "ExternalTrustDomain": "home", "NotBefore": "2026-01-02T03:04:05Z",
        "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "root", "IntermediateCerts": null,
        "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let ca =
        json!({"CaInitialise": {"cluster_id": "home", "roots": [root], "private_key": "none"}});
    apply(&mut store, serde_json::from_value(ca).unwrap());
    apply(&mut store, Command::RaiseApplyVersion { version: crate::APPLY_VERSION });
    store
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]
    #[test]
    fn changed_mesh_result_fires_watch_and_raises_index(
        commands in prop::collection::vec(any_command(), 1..50),
    ) {
        check_invariants(store(), commands, &queries())?;
    }
}
