//! Tests of the extensions' arguments.

use proptest::prelude::*;
use serde_json::json;

use super::*;

fn extension(name: &str, arguments: &Value) -> EnvoyExtension {
    let name = format!("builtin/{name}").into();
    EnvoyExtension { name, arguments: arguments.as_object().cloned(), ..EnvoyExtension::default() }
}

fn authz(uri: &str) -> Value {
    json!({"Config": {"GrpcService": {"Target": {"URI": uri, "Timeout": "500ms"}}}})
}

fn patch(path: &str, value: &Value) -> Value {
    let filter = json!({"ResourceType": "cluster", "TrafficDirection": "outbound"});
    json!({"Patches": [{"ResourceFilter": filter, "Op": "add", "Path": path, "Value": value}]})
}

#[test]
fn invalid_argument_is_named() {
    let code = json!({"VmConfig": {"Code": {}}});
    let wasm = json!({"Protocol": "tcp", "ListenerType": "inbound", "PluginConfig": code});
    for (name, arguments, expected) in [
        ("lua", json!({}), "[0][builtin/lua]: Script is required"),
        ("lua", json!({"Script": "x"}), "Listener must be inbound or outbound"),
        ("lua", json!({"Script": {}}), "\"Script\" expected a string"),
        ("lua", json!({"Script": "x", "Listener": "inbound", "ProxyType": "x"}), "ProxyType must"),
        ("ext-authz", json!({"Config": {}}), "Config.GrpcService or HttpService must be set"),
        ("ext-authz", authz("example.test:80"), "Config.GrpcService.Target.URI must be localhost"),
        ("ext-authz", authz("localhost"), "with a port"),
        ("otel-access-logging", json!({"Config": {}}), "Config.GrpcService is required"),
        ("wasm", wasm, "PluginConfig.VmConfig.Code.Local or Remote must be set"),
        ("property-override", patch("/", &json!(1)), "Patches[0].Path must name a field"),
        ("property-override", patch("/respect_dns_ttl", &json!(1)), "Value must be a boolean"),
        (
            "property-override",
            patch("/outlier_detection", &json!({"max_ejection_percent": 101})),
            "Value.max_ejection_percent must be a whole number from 0 to 100",
        ),
    ] {
        let error = validate_arguments(&[extension(name, &arguments)]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn unsupported_extension_may_be_stored() {
    let tls = extension("property-override", &patch("/transport_socket", &json!({})));
    for extension in [tls, extension("aws/lambda", &json!({"ARN": "x"}))] {
        assert!(matches!(extension.actions(), Err(ExtensionError::Unsupported(_))));
        assert_eq!(validate_arguments(&[extension]), Ok(()));
    }
}

#[test]
fn balancing_and_http_options_can_be_patched() {
    for (path, value, numbers, expected) in [
        ("/lb_policy", json!("MAGLEV"), &[6][..], 5),
        ("/lb_policy", json!(1), &[6], 1),
        ("/common_http_protocol_options/idle_timeout/seconds", json!(9), &[29, 1, 1], 9),
        ("/http2_protocol_options/max_concurrent_streams", json!(7), &[14, 2, 1], 7),
    ] {
        let parsed = extension("property-override", &patch(path, &value)).actions().unwrap();
        let Change::Patch { edits, .. } = &parsed.actions[0].change else { panic!() };
        assert_eq!((&edits[0].path[..], &edits[0].value), (numbers, &FieldValue::Varint(expected)));
    }
    let reserved = extension("property-override", &patch("/lb_policy", &json!(4)));
    assert!(validate_arguments(&[reserved]).is_err());
}

#[test]
fn hcl_blocks_equal_objects_and_unknown_keys_are_listed() {
    let target = json!([{"uri": "tcp://:9191", "timeout": "0.5s"}]);
    let blocks = json!({"config": [{"grpc_service": [{"target": target}]}], "Colour": "red"});
    let Actions { mut actions, unknown_keys } = extension("ext-authz", &blocks).actions().unwrap();
    let plain = extension("ext-authz", &authz("localhost:9191")).actions().unwrap();
    assert_eq!(actions, plain.actions);
    assert!(matches!(&unknown_keys[..], [only] if only.contains("\"Colour\"")));

    actions[0].change.set_cluster("server");
    let Change::Filter(filter) = &actions[0].change else { panic!() };
    for config in [&filter.http, &filter.network] {
        let service = &config.as_ref().unwrap().fields["grpc_service"];
        assert_eq!(service["envoy_grpc"]["cluster_name"], "server");
        assert_eq!(service["timeout"], "0.500s");
    }
}

proptest! {
    #[test]
    fn arbitrary_arguments_do_not_panic(
        text in "[-+.,:/~>=v0-9é ]{0,12}",
        path in "(/(outlier_detection|interval|seconds|value|dns_lookup_family|é|)){0,4}",
        number in any::<f64>(),
    ) {
        let is_met = satisfies("1.2.3", &text);
        prop_assert!(!is_met || find_malformed_constraint(&text).is_none());
        drop(extension("ext-authz", &authz(&text)).actions());
        for value in [json!(number), json!([text]), json!({"seconds": number}), json!([])] {
            drop(extension("property-override", &patch(&path, &value)).actions());
        }
    }
}
