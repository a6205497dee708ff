//! Tests which commands and transactions a client may submit.

use model::{
    TxnOperation,
    free_form::{MAX_DEPTH, RESERVED_KEY, Unstorable},
    txn::{CatalogVerb, MAX_OPERATIONS},
};
use serde_json::{Value, json};
use state::{
    Command, Reply, Store,
    validation::{
        ValidationError::{Invalid, TooLarge},
        validate_storable, validate_txn,
    },
};

use super::samples::{self, command, export, kv, node, service, tenancy};

/// Size of the value of [`kv`], in bytes.
const VALUE_SIZE: usize = 5;

fn with(mut object: Value, field: &str, value: Value) -> Value {
    object[field] = value;
    object
}

fn register(peer: &str, service: &Value) -> Value {
    let scope = json!({"partition": "default", "peer": peer});
    json!({"Register": {"scope": scope, "node": node(), "service": service}})
}

fn deregister(peer: &str, node: &str) -> Value {
    json!({"Deregister": {
        "scope": {"partition": "default", "peer": peer}, "node": node, "namespace": "default",
        "service_id": "", "check_id": "",
    }})
}

fn proxy_without_destination() -> Value {
    with(service(), "Kind", json!("connect-proxy"))
}

fn service_with_invalid_meta() -> Value {
    with(service(), "Meta", json!({"not a key": ""}))
}

fn operation(sample: Value) -> TxnOperation {
    serde_json::from_value(sample).unwrap()
}

#[test]
fn accepts_every_sample_except_those_that_the_leader_builds() {
    let errors: Vec<String> = samples::commands()
        .iter_mut()
        .filter_map(|command| Some(command.validate(None).err()?.to_string()))
        .collect();
    let names = ["PeeringDelete", "SessionCreate", "Txn"];
    assert_eq!(errors, names.map(|name| format!("{name} cannot be sent as a plain command")));
}

#[test]
fn rejects_free_form_values_that_might_not_be_read_back() {
    let nested = |levels: usize| (0..levels).fold(json!(1), |inner, _| json!({"a": inner}));
    for (config, problem) in [
        (nested(MAX_DEPTH), None),
        (json!({"a": RESERVED_KEY}), None),
        (nested(MAX_DEPTH + 1), Some(Unstorable::TooDeep)),
        (json!({"a": [{"b": 1, RESERVED_KEY: "1"}]}), Some(Unstorable::ReservedKey)),
    ] {
        let expected = problem.map(|it| Invalid(it.to_string()));
        assert_eq!(validate_storable(&config).err(), expected);
        let row = with(service(), "Proxy", json!({"Config": config}));
        let mut write: Command = serde_json::from_value(register("", &row)).unwrap();
        assert_eq!(write.validate(None).err(), expected);
        for verb in [CatalogVerb::Set, CatalogVerb::Delete] {
            let row = serde_json::from_value(row.clone()).unwrap();
            let operations = [TxnOperation::Service(verb, "n".into(), row)];
            assert_eq!(validate_txn(&operations, None).err(), expected);
        }
    }
}

#[test]
fn rejects_invalid_commands() {
    let put_export = |export: Value| json!({"ServiceExportPut": {"export": export}});
    let misnamed = json!({"Name": "a b", "Partition": "default", "ModifyIndex": 0});
    let defaults = json!({"Kind": "proxy-defaults", "Name": "web"});
    for (sample, expected) in [
        (register("beta", &service()), "imported from a peer"),
        (register("", &proxy_without_destination()), "DestinationServiceName"),
        (deregister("beta", "node-1"), "imported from a peer"),
        (deregister("", ""), "Must provide node"),
        (json!({"KvPut": {"entry": kv("")}}), "Must provide key"),
        (json!({"KvDelete": {"tenancy": tenancy(), "key": ""}}), "Must provide key"),
        (json!({"ConfigPut": {"tenancy": tenancy(), "entry": defaults}}), "global"),
        (put_export(export("Shops")), "resource.id.name invalid"),
        (put_export(with(export("shops"), "Services", json!([]))), "service"),
        (json!({"PartitionPut": {"partition": misnamed}}), "a b"),
        (json!({"NamespacePut": {"namespace": misnamed}}), "a b"),
    ] {
        let result = command(&sample).validate(None);
        assert!(
            matches!(&result, Err(Invalid(text)) if text.contains(expected)),
            "{sample}: {result:?}"
        );
    }
}

#[test]
fn accepts_any_catalog_metadata_and_deleting_all_keys() {
    let delete_all = json!({"KvDelete": {"tenancy": tenancy(), "key": "", "recurse": true}});
    for sample in [register("", &service_with_invalid_meta()), delete_all] {
        assert_eq!(command(&sample).validate(None), Ok(()), "{sample}");
    }
}

#[test]
fn config_entry_takes_the_tenancy_that_is_authorized() {
    let entry = json!({"Kind": "service-resolver", "Name": "web", "Namespace": "other"});
    let mut put = command(&json!({"ConfigPut": {"tenancy": tenancy(), "entry": entry}}));
    put.validate(None).unwrap();
    let Command::ConfigPut { entry, .. } = put else { panic!("{put:?}") };
    assert_eq!(&**entry.tenancy().namespace(), "default");
}

#[test]
fn limits_values_and_transactions() {
    for name in ["KvPut", "KvAcquire", "KvRelease"] {
        let mut write = command(&json!({name: {"entry": kv("a")}}));
        assert_eq!(write.validate(Some(VALUE_SIZE)), Ok(()));
        assert!(matches!(write.validate(Some(VALUE_SIZE - 1)), Err(TooLarge(_))), "{name}");
    }
    let too_many = vec![operation(json!({"Kv": ["set", kv("a")]})); MAX_OPERATIONS + 1];
    assert!(matches!(validate_txn(&too_many, None), Err(TooLarge(_))));
    assert_eq!(validate_txn(&too_many[1..], Some(VALUE_SIZE)), Ok(()));
    assert!(matches!(validate_txn(&too_many[1..], Some(VALUE_SIZE - 1)), Err(TooLarge(_))));
}

#[test]
fn rules_of_an_operation_depend_on_its_verb() {
    for (sample, is_valid) in [
        (json!({"Kv": ["delete-tree", kv("")]}), true),
        (json!({"Kv": ["delete", kv("")]}), false),
        (json!({"Service": ["set", "a", service()]}), true),
        (json!({"Service": ["set", "a", service_with_invalid_meta()]}), false),
        (json!({"Service": ["cas", "a", proxy_without_destination()]}), false),
        (json!({"Service": ["delete", "a", proxy_without_destination()]}), true),
        (json!({"EndSession": [tenancy(), ""]}), false),
    ] {
        assert_eq!(validate_txn(&[operation(sample.clone())], None).is_ok(), is_valid, "{sample}");
    }
}

#[test]
fn log_entries_are_applied_without_validation() {
    let mut logged = command(&json!({"KvPut": {"entry": kv("")}}));
    assert!(logged.validate(None).is_err());
    let reply = Store::default().apply(1, &samples::envelope(0, logged)).reply;
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}
