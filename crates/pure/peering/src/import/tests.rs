//! Tests for payload decoding and validation errors.

use std::sync::Arc;

use proptest::prelude::*;
use wire::peerstream::{ExportedService, ExportedServiceList};
use wire::service::{
    CheckServiceNode as Entry, ConnectProxyConfig, HealthCheck, Node as WireNode,
    NodeService as WireService, PeeringServiceMeta, ServiceAddress, ServiceConnect, Weights,
};

use super::*;

fn local_names() -> LocalNames {
    LocalNames { peer_name: "east".into(), partition: "default".into() }
}

fn entry(node: &str, id: &str) -> Entry {
    Entry {
        node: Some(WireNode {
            node: node.into(),
            id: "11111111-1111-1111-1111-111111111111".into(),
            peer_name: "forged".into(),
            partition: "forged".into(),
            ..WireNode::default()
        }),
        service: Some(WireService {
            id: id.into(),
            service: "web".into(),
            port: 80,
            peer_name: "forged".into(),
            weights: Some(Weights { passing: 3, warning: 2 }),
            ..WireService::default()
        }),
        checks: vec![HealthCheck {
            node: node.into(),
            check_id: format!("{id}:overall-check"),
            status: "passing".into(),
            service_id: id.into(),
            service_name: "web".into(),
            peer_name: "forged".into(),
            ..HealthCheck::default()
        }],
    }
}

fn payload(nodes: Vec<Entry>) -> Vec<u8> {
    ExportedService { nodes }.encode_to_vec()
}

fn names(services: Vec<String>) -> Vec<u8> {
    ExportedServiceList { services }.encode_to_vec()
}

fn decode_list(payload: &[u8]) -> Result<Vec<Str>, ImportError> {
    ListReader::default().read(payload).map(|list| list.display_names())
}

fn decode_any(resource: Resource, id: &str, payload: &Any) -> Result<ImportRequest, ImportError> {
    let skipped = &mut SkippedInstances::default();
    decode_upsert(resource, id, payload, &local_names(), &mut ListReader::default(), skipped)
}

fn import_entries(entries: Vec<Entry>) -> Result<ImportedService, ImportError> {
    decode_service("web", &payload(entries), &local_names())
}

#[test]
fn rows_use_local_peer_name_and_partition() {
    let imported = import_entries(vec![entry("n", "w")]).expect("sound");
    let CheckServiceNode { node, service, checks } = &imported.instances[0];
    for name in [&node.peer_name, &service.peer_name, &checks[0].peer_name] {
        assert_eq!(&**name, "east");
    }
    for partition in [&node.partition, &service.partition, &checks[0].partition] {
        assert_eq!(&**partition, "default");
    }
    assert_eq!((service.weights.passing, service.weights.warning), (3, 2));
}

#[test]
fn qualified_name_keeps_namespace_and_drops_partition() {
    let payload = payload(vec![entry("n", "w")]);
    let imported = decode_service("east/team/web", &payload, &local_names()).expect("sound");
    assert_eq!(qualified_name(&imported).to_string(), "team/web");
    assert_eq!(&*imported.instances[0].service.namespace, "team");
    assert_eq!(&*imported.instances[0].service.partition, "default");
    let listed = names(vec!["z".into(), "a/b/web".into(), "web".into(), "api".into()]);
    let names = decode_list(&listed).expect("sound");
    let names: Vec<_> = names.iter().map(ToString::to_string).collect();
    assert_eq!(names, ["b/web", "api", "web", "z"]);
}

#[test]
fn instance_is_imported_without_the_reserved_key() {
    let key = model::free_form::RESERVED_KEY;
    let mut sent = entry("n", "w");
    service_mut(&mut sent).meta = [key, "kept"].map(|it| (it.to_owned(), String::new())).into();
    service_mut(&mut sent).tagged_addresses.insert(key.to_owned(), ServiceAddress::default());
    let imported = import_entries(vec![sent]).expect("sound");
    let service = &imported.instances[0].service;
    assert_eq!((service.meta.len(), service.tagged_addresses.len()), (1, 0));
}

#[test]
fn lowercases_namespaces() {
    let payload = payload(vec![entry("n", "w")]);
    let imported = decode_service("east/Team/web", &payload, &local_names()).expect("sound");
    assert_eq!(qualified_name(&imported).to_string(), "team/web");
    assert_eq!(&*imported.instances[0].service.namespace, "team");
    let services = vec!["east/Team/web".into(), "east/team/web".into()];
    assert_eq!(decode_list(&names(services)).expect("sound"), ["team/web".into()]);
}

#[test]
fn service_name_match_is_unicode_case_insensitive() {
    let mut sent = entry("n", "w");
    service_mut(&mut sent).service = "é".into();
    let payload = payload(vec![sent]);
    let imported = decode_service("É", &payload, &local_names()).expect("sound");
    assert_eq!(&*imported.instances[0].service.service, "É");
}

#[test]
fn service_name_uses_resource_id_spelling() {
    let payload = payload(vec![entry("n", "w")]);
    let imported = decode_service("Web", &payload, &local_names()).expect("sound");
    assert_eq!(&*imported.instances[0].service.service, "Web");
    assert_eq!(&*imported.instances[0].checks[0].service_name, "Web");
}

#[test]
fn proxy_keeps_destination_and_peer_meta() {
    let mut sent = entry("n", "w");
    let service = sent.service.as_mut().expect("service");
    service.kind = "connect-proxy".into();
    service.proxy = Some(ConnectProxyConfig {
        destination_service_name: "web".into(),
        destination_service_id: "web-instance-0".into(),
        local_service_port: 9,
        ..ConnectProxyConfig::default()
    });
    service.connect = Some(ServiceConnect {
        peer_meta: Some(PeeringServiceMeta {
            sni: vec!["s".into()],
            spiffe_id: vec!["i".into()],
            protocol: "tcp".into(),
        }),
        ..ServiceConnect::default()
    });
    let address = |port| ServiceAddress { address: "a".into(), port };
    service.tagged_addresses.insert("wan".into(), address(8443));
    service.tagged_addresses.insert("consul-virtual".into(), address(-1));
    let imported = import_entries(vec![sent]).expect("sound");
    let row = &imported.instances[0].service;
    assert_eq!(&*row.proxy.destination_service_id, "web-instance-0");
    assert_eq!(row.proxy.local_service_port, 0);
    assert_eq!(&*row.connect.peer_meta.as_ref().expect("meta").sni[0], "s");
    let tags: Vec<&str> = row.tagged_addresses.keys().map(|tag| &**tag).collect();
    assert_eq!(tags, ["wan"], "each cluster has its own virtual addresses");
}

#[test]
fn first_duplicate_entry_wins() {
    let mut other = entry("n", "w");
    other.service.as_mut().expect("service").port = 81;
    let mut second = entry("n", "v");
    second.node.as_mut().expect("node").address = "elsewhere".into();
    let imported = import_entries(vec![entry("n", "w"), other, second]).expect("sound");
    assert_eq!(imported.instances.len(), 2);
    assert_eq!(imported.instances[1].service.port, 80);
    assert!(Arc::ptr_eq(&imported.instances[0].node, &imported.instances[1].node));
}

#[test]
fn missing_fields_get_catalog_defaults() {
    let mut sent = entry("n", "w");
    sent.service.as_mut().expect("service").weights = Some(Weights { passing: 0, warning: 5 });
    sent.checks[0].status.clear();
    sent.checks[0].node.clear();
    let imported = import_entries(vec![sent]).expect("sound");
    let row = &imported.instances[0];
    assert_eq!((row.service.weights.passing, row.service.weights.warning), (1, 1));
    assert_eq!((row.checks[0].status.as_str(), &*row.checks[0].node), ("critical", "n"));
    assert_eq!(import_entries(Vec::new()).expect("sound").instances, []);
}

#[test]
fn validation_errors_name_the_field() {
    type Corruption = fn(&mut Entry);
    let cases: [(Corruption, &str); 9] = [
        (|entry| entry.node = None, "Nodes[1].Node must be set"),
        (|entry| entry.service = None, "Nodes[1].Service must be set"),
        (|entry| node_mut(entry).node.clear(), "Nodes[1].Node.Node must be set"),
        (|entry| service_mut(entry).id.clear(), "Nodes[1].Service.ID must be set"),
        (
            |entry| service_mut(entry).port = 65_536,
            "Nodes[1].Service.Port must be a port from 0 to 65535, but it is 65536",
        ),
        (
            |entry| service_mut(entry).service = "db".into(),
            r#"Nodes[1].Service.Service must be "web" to match ResourceID, not "db""#,
        ),
        (|entry| entry.checks[0].check_id.clear(), "Nodes[1].Checks.CheckID must be set"),
        (
            |entry| entry.checks[0].node = "other".into(),
            r#"Nodes[1].Checks.Node must be "m" to match the instance, not "other""#,
        ),
        (
            |entry| entry.checks[0].service_id = "x".into(),
            r#"Nodes[1].Checks.ServiceID must be "v" to match the instance, not "x""#,
        ),
    ];
    for (corrupt, text) in cases {
        let mut invalid = entry("m", "v");
        corrupt(&mut invalid);
        let entries = vec![entry("n", "w"), invalid, entry("o", "w")];
        assert_eq!(import_entries(entries.clone()).expect_err(text).to_string(), text);
        // An importer keeps the other instances, unless the payload is for another service.
        let skipped = &mut SkippedInstances::default();
        let valid = decode_valid_instances("web", &payload(entries), &local_names(), skipped);
        let expected = (!text.contains("ResourceID")).then_some(2);
        assert_eq!(valid.ok().map(|service| service.instances.len()), expected, "{text}");
    }
}

fn node_mut(entry: &mut Entry) -> &mut WireNode {
    entry.node.as_mut().expect("node")
}

fn service_mut(entry: &mut Entry) -> &mut WireService {
    entry.service.as_mut().expect("service")
}

#[test]
fn trust_bundle_gets_local_names_and_trailing_newlines() {
    let sent = PeeringTrustBundle {
        trust_domain: "td.consul".into(),
        peer_name: "forged".into(),
        root_pe_ms: vec!["a".into(), "b\n".into()],
        exported_partition: "p".into(),
        create_index: 9,
        ..PeeringTrustBundle::default()
    };
    let bundle = convert_trust_bundle(sent.clone(), &local_names()).expect("sound");
    assert_eq!(&*bundle.peer_name, "east");
    assert_eq!(bundle.root_pems, ["a\n", "b\n"]);
    assert_eq!((&*bundle.exported_partition, bundle.create_index), ("p", 0));

    let rootless = PeeringTrustBundle { root_pe_ms: Vec::new(), ..sent.clone() };
    assert_eq!(convert_trust_bundle(rootless, &local_names()), Err(ImportError::NoRoots));
    for name in ["*", "a.consul|.*", "a.consul/ns", &"a".repeat(254)] {
        for bundle in [
            PeeringTrustBundle { trust_domain: name.into(), ..sent.clone() },
            PeeringTrustBundle { exported_partition: name.into(), ..sent.clone() },
        ] {
            let error = convert_trust_bundle(bundle, &local_names()).unwrap_err();
            assert!(matches!(error, ImportError::InvalidTrustDomain), "{name}");
        }
    }
    let no_domain = PeeringTrustBundle { trust_domain: String::new(), ..sent };
    assert_eq!(convert_trust_bundle(no_domain, &local_names()), Err(ImportError::NoTrustDomain));
}

#[test]
fn rejects_empty_server_addresses() {
    let sent = |addresses: &[&str]| PeeringServerAddresses {
        addresses: addresses.iter().map(ToString::to_string).collect(),
    };
    assert_eq!(convert_server_addresses(&sent(&["a:1"])).expect("sound"), ["a:1".into()]);
    assert_eq!(convert_server_addresses(&sent(&[])), Err(ImportError::NoAddresses));
    assert_eq!(convert_server_addresses(&sent(&["a:1", ""])), Err(ImportError::NoAddresses));
}

#[test]
fn rejects_mismatched_payload_type() {
    let payload = Any { type_url: "x".into(), value: Vec::new() };
    let error = decode_any(Resource::ExportedServiceList, "", &payload).expect_err("type");
    assert_eq!(
        error.to_string(),
        "mismatched resourceURL \"type.googleapis.com/hashicorp.consul.internal.peerstream.\
         ExportedServiceList\" and Any typeUrl \"x\""
    );
}

/// Limits are enforced before a small payload can expand in memory.
#[test]
fn enforces_size_limits_while_decoding() {
    let error =
        |payload: &[u8]| decode_service("web", payload, &local_names()).expect_err("refused");
    let error_after = |change: fn(&mut Entry)| {
        let mut large = entry("n", "v");
        change(&mut large);
        error(&payload(vec![entry("n", "w"), large])).to_string()
    };
    let large = error_after(|row| service_mut(row).address = "x".repeat(MAX_IMPORT_BYTES));
    assert_eq!(large, "Nodes[1] is larger than 524288 bytes");
    // This instance is small on the wire but large when decoded, because each stored check repeats
    // the node and service names.
    let large = error_after(|row| {
        let check = row.checks.remove(0);
        let numbered = |number| HealthCheck { check_id: format!("{number}"), ..check.clone() };
        row.checks = (0..5_000).map(numbered).collect();
    });
    assert_eq!(large, "Nodes[1] is larger than 1048576 bytes");
    let long = error_after(|row| service_mut(row).id = "x".repeat(MAX_NAME_LEN + 1));
    assert_eq!(long, "Nodes[1].Service.ID is longer than 1024 bytes");
    let long = "x".repeat(MAX_NAME_LEN + 1);
    let message = decode_service(&long, &[], &local_names()).expect_err("long").to_string();
    assert_eq!(message, "ResourceID is longer than 1024 bytes");
    assert_eq!(decode_list(&names(vec!["a".into(), long])), Ok(vec!["a".into()]));
    // Duplicate instances also count against the budget.
    let single_instance = payload(vec![entry("n", "w")]);
    let limit = MAX_ROWS_BYTES / INSTANCE_BYTES;
    let many = single_instance.repeat(MAX_ROWS_BYTES / (INSTANCE_BYTES + CHECK_BYTES) + 1);
    assert_eq!(error(&many), ImportError::TooManyInstances { entry: 68_266, limit });
    let many = names(vec!["a".into(); MAX_LIST_NAMES + 1]);
    assert_eq!(decode_list(&many), Err(ImportError::TooManyNames { limit: MAX_LIST_NAMES }));
    assert_eq!(decode_list(&[10, 1, 0xff]), Ok(Vec::new()));
    let value = vec![0; MAX_IMPORT_BYTES + 1];
    for resource in [Resource::TrustBundle, Resource::ServerAddresses] {
        let payload = Any { type_url: resource.url().into(), value: value.clone() };
        let error = decode_any(resource, "", &payload).expect_err("refused");
        assert_eq!(error, ImportError::PayloadTooLarge { limit: MAX_IMPORT_BYTES });
    }
}

/// Repeated occurrences of a message field are merged, as protobuf requires.
#[test]
fn merges_instance_split_across_fields() {
    let whole = entry("n", "w");
    let half = |service| Entry { node: None, service, checks: Vec::new() };
    let service = whole.service.clone().expect("service");
    let id = WireService { id: service.id.clone(), ..WireService::default() };
    let rest = WireService { id: String::new(), ..service };
    let node = Entry { service: None, checks: Vec::new(), ..whole.clone() };
    let checks = Entry { node: None, service: None, ..whole.clone() };
    let encoded_parts =
        [half(Some(rest)), checks, node, half(Some(id))].map(|part| part.encode_to_vec());
    let bytes = encoded_parts.concat();
    let mut payload = vec![10];
    payload.extend([bytes.len() as u8 & 0x7f | 0x80, (bytes.len() >> 7) as u8]);
    payload.extend(bytes);
    assert_eq!(decode_service("web", &payload, &local_names()), import_entries(vec![whole]));
}

/// Exported rows are imported unchanged, apart from the peer name.
#[test]
fn export_import_round_trip() {
    let sent = import_entries(vec![entry("n", "w"), entry("m", "v")]).expect("sound");
    let mut exported = sent.instances.clone();
    for row in &mut exported {
        Arc::make_mut(&mut row.node).peer_name = "".into();
        Arc::make_mut(&mut row.service).peer_name = "".into();
    }
    let reimported = decode_service(
        "web",
        &crate::export::service_payload(&exported).encode_to_vec(),
        &local_names(),
    )
    .expect("sound");
    for (before, after) in sent.instances.iter().zip(&reimported.instances) {
        assert_eq!((&before.node, &before.service), (&after.node, &after.service));
        assert_eq!(after.checks.len(), 1);
    }
}

proptest! {
    /// Arbitrary payload bytes are either decoded or rejected.
    #[test]
    fn decoding_never_panics(
        id in "\\PC{0,12}",
        bytes in proptest::collection::vec(any::<u8>(), 0..200),
        resource_index in 0usize..4,
    ) {
        let resource = [
            Resource::ExportedService,
            Resource::ExportedServiceList,
            Resource::TrustBundle,
            Resource::ServerAddresses,
        ][resource_index];
        let payload = Any { type_url: resource.url().into(), value: bytes };
        let _ = decode_any(resource, &id, &payload);
    }
}

#[test]
fn invalid_named_ports_are_rejected() {
    let mut sent = entry("n", "w");
    let port = wire::service::ServicePort { name: "http".into(), port: 80, default: false };
    sent.service.as_mut().unwrap().ports.push(port);
    let error = import_entries(vec![sent]).unwrap_err().to_string();
    assert_eq!(error, "Nodes[0].Service: one of the Ports must be marked as Default");
}

#[test]
fn applications_ports_on_a_proxy_are_ignored() {
    let mut sent = entry("n", "w");
    let ports = vec![wire::service::ServicePort { name: "http".into(), port: 80, default: true }];
    let kind = "connect-proxy".to_owned();
    sent.service = sent.service.map(|it| WireService { kind, port: 20_000, ports, ..it });
    let imported = import_entries(vec![sent]).unwrap();
    let service = &imported.instances[0].service;
    assert_eq!((service.port, service.ports.len()), (20_000, 0));
    assert_eq!(model::mesh::port::listed(service, true).count(), 0);
}

#[test]
fn named_ports_are_imported_from_consul_and_from_earlier_releases() {
    use wire::service::{LegacyPort, ServicePort};

    let current = vec![ServicePort { name: "http".into(), port: 8080, default: true }];
    let legacy = vec![LegacyPort { name: "http".into(), port: 8080, default: true }];
    for (port, ports, legacy_ports) in [
        (0, current.clone(), Vec::new()),
        (8080, Vec::new(), legacy.clone()),
        (8080, current, legacy),
    ] {
        let mut sent = entry("n", "w");
        sent.service = sent.service.map(|it| WireService { port, ports, legacy_ports, ..it });
        let imported = import_entries(vec![sent]).unwrap();
        let service = &imported.instances[0].service;
        let named: Vec<_> = service.ports.iter().map(|it| (&*it.name, it.port)).collect();
        assert_eq!((service.port, named), (8080, vec![("http", 8080)]));
    }
}

#[test]
fn repeated_check_id_keeps_the_worst_status() {
    for checks in [
        [("w:c", "passing"), ("w:c", "critical")],
        [("w:c", "critical"), ("w:c", "passing")],
        [("w:C", "critical"), ("w:c", "warning")],
    ] {
        let mut sent = entry("n", "w");
        let check = sent.checks.remove(0);
        sent.checks.extend(checks.map(|(id, status)| HealthCheck {
            check_id: id.into(),
            status: status.into(),
            ..check.clone()
        }));
        let imported = import_entries(vec![sent]).unwrap();
        let stored = imported.instances[0].checks.iter();
        let statuses: Vec<_> = stored.map(|check| check.status.as_str()).collect();
        assert_eq!(statuses, ["critical"], "{checks:?}");
    }
}

#[test]
fn instances_on_one_node_never_share_a_check_id() {
    let mut sent = vec![entry("n", "a"), entry("n", "b"), entry("n", "C")];
    for instance in &mut sent[..2] {
        instance.checks[0].check_id = "http".into();
    }
    let imported = import_entries(sent).unwrap();
    let ids: Vec<_> = imported.instances.iter().map(|row| &*row.checks[0].check_id).collect();
    assert_eq!(ids, ["a:http", "b:http", "C:overall-check"]);
}
