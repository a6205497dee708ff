//! Tests of the msgpack methods that need no Consul binary.

use consul_format::{GoValue, Value, go};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::{
    hints, kv, rows, session,
    test_server::{ROOT, TestServer, USER},
    txn,
};

const LATIN1: &[u8] = b"caf\xe9";

/// Returns `true` if Go decodes each value of `sent` from `returned` with the same type.
fn is_returned(sent: &Value<'_>, returned: &Value<'_>) -> bool {
    match (sent, returned) {
        (Value::Map(fields), Value::Map(_)) => fields
            .iter()
            .all(|(key, sent)| is_returned(sent, returned.field(str::from_utf8(key).unwrap()))),
        (Value::List(sent), Value::List(all)) => {
            sent.len() == all.len() && sent.iter().zip(all).all(|(a, b)| is_returned(a, b))
        }
        _ => sent == returned,
    }
}

fn parse(mut bytes: &[u8]) -> Value<'_> {
    Value::read(&mut bytes).unwrap()
}

#[tokio::test]
async fn agent_without_a_token_learns_that_there_are_no_feature_gates() {
    let server = TestServer::start().await;
    let mut methods = crate::operator::METHODS.iter();
    let method = methods.find(|it| it.name == "Operator.FeatureGateGet").unwrap();
    let call = server.new_call("", go! { "Node": "c1", "AllowStale": true }.to_bytes());
    let reply = (method.handler)(&call).await.unwrap();
    let reply = parse(&reply.head).json().unwrap();
    assert_eq!([&reply["Uninitialized"], &reply["LastContact"]], [&json!(true), &json!(0)]);
}

#[tokio::test]
async fn anti_entropy_reads_rows_as_they_were_sent() {
    let server = TestServer::start().await;
    for tags in [Json::Null, json!([]), json!(["b", "a"])] {
        let service = GoValue::from(json!({
            "Kind": "connect-proxy", "ID": "p", "Service": "p", "Port": 1, "Tags": tags, "Meta": {},
            "Proxy": {
                "DestinationServiceName": "web", "MutualTLSMode": "permissive",
                "Config": {"float": 5.0, "integer": 5, "nested": [[], {}, null]},
                "Upstreams": [{"DestinationName": "db", "LocalBindPort": 2, "Config": {}}],
                "Expose": {"Paths": []},
            },
        }));
        let check = go! {
            "CheckID": "c", "ServiceID": "p", "ServiceTags": tags, "Output": LATIN1,
            "Definition": json!({"Interval": 1_500_000_000, "OutputMaxSize": 9, "Header": {}}),
        };
        let node = go! { "Node": "n", "Address": "192.0.2.1" };
        let body = node.clone().with("Service", service.clone()).with("Check", check.clone());
        server.call(ROOT, "Catalog.Register", body).await.unwrap();
        for (method, expected) in [
            ("Catalog.NodeServiceList", go! { "NodeServices": go! { "Services": vec![service] } }),
            ("Health.NodeChecks", go! { "HealthChecks": vec![check] }),
        ] {
            let reply = server.call_raw(ROOT, method, node.clone()).await.unwrap();
            let reply = parse(&reply);
            assert!(is_returned(&parse(&expected.to_bytes()), &reply), "{:?}", reply.json());
        }
    }
    server.0.shutdown().await;
}

#[test]
fn named_ports_are_streamed_and_read_back_without_the_default_port() {
    let ports = json!([{"Name": "http", "Port": 8080, "Default": true}]);
    let sent = GoValue::from(json!({"ID": "a", "Service": "a", "Port": 0, "Ports": ports}));
    let mut service = rows::service(&parse(&sent.to_bytes())).unwrap();
    service.fill_default_port();
    let returned = parse(&rows::service_as_sent(&service).to_bytes()).json().unwrap();
    assert_eq!((&returned["Port"], &returned["Ports"]), (&Json::Null, &ports));
    let streamed = super::protobuf::service(&service);
    let http = wire::service::ServicePort { name: "http".into(), port: 8080, default: true };
    assert_eq!((streamed.port, streamed.ports), (8080, vec![http]));
}

#[test]
fn port_beyond_16_bits_is_stored_as_none_and_returned_as_sent() {
    for port in [-1, 70_000] {
        let sent = GoValue::from(json!({"ID": "a", "Service": "a", "Port": port})).to_bytes();
        let service = rows::service(&parse(&sent)).unwrap();
        assert_eq!(service.port, 0);
        let returned = rows::service_as_sent(&service).to_bytes();
        assert_eq!(parse(&returned).json().unwrap()["Port"], port);
    }
}

#[test]
fn usual_rows_need_no_hints() {
    let sent = json!({"ID": "a", "Service": "a", "Tags": null, "TaggedAddresses": {}, "Meta": null,
        "Proxy": {"MutualTLSMode": "", "Upstreams": null, "TransparentProxy": {"DialedDirectly": false}}});
    let service = rows::service(&parse(&GoValue::from(sent).to_bytes())).unwrap();
    assert!(service.encoding_hints.is_none());
}

#[test]
fn hints_cannot_change_a_stored_value() {
    let hints = GoValue::from(json!({"Service": "admin", "Tags": [], "Port": 2.0, "Address": "x"}));
    let stored = json!({"Service": "web", "Tags": ["a"], "Port": 1});
    let hints = model::catalog::EncodingHints::new(hints.to_bytes());
    let restored = hints::restore(GoValue::from(&stored), &hints).to_bytes();
    assert_eq!(parse(&restored).json(), Some(stored));
}

#[test]
fn unreadable_names_never_widen_a_deletion() {
    let delete_tree = |entry: GoValue| {
        kv::command(&parse(&go! { "Op": "delete-tree", "DirEnt": entry }.to_bytes())).is_ok()
    };
    assert!(delete_tree(go! { "Key": "" }));
    assert!(!delete_tree(go! { "Key": LATIN1 }));
    assert!(!delete_tree(go! { "Key": "", "Namespace": "team" }));
    assert!(!delete_tree(GoValue::Nil));
    let deregister = |field: &'static str, value: &[u8]| {
        rows::deregistration(&parse(&go! { "Node": "n" }.with(field, value).to_bytes())).is_ok()
    };
    assert!(deregister("ServiceID", b"web"));
    assert!(!deregister("ServiceID", LATIN1));
    assert!(!deregister("PeerName", b"east"));
}

#[tokio::test]
async fn shared_health_responses_respect_each_readers_filters_and_token() {
    let server = TestServer::start().await;
    for (name, status) in [("a", "passing"), ("b", "warning"), ("c", "critical")] {
        server.register(name, name, status).await;
    }
    server.grant(&[r#"service "web" read"#, r#"node "b" read"#]).await;
    for (token, mut body, expected) in [
        (ROOT, json!({}), "abc"),
        (ROOT, json!({"HealthFilterType": 1}), "ab"),
        (ROOT, json!({"HealthFilterType": 2}), "a"),
        (ROOT, json!({"Filter": "Service.ID != a"}), "bc"),
        (ROOT, json!({"NodeMetaFilters": {"name": "c"}}), "c"),
        (ROOT, json!({"TagFilter": true, "ServiceTags": ["B"]}), "b"),
        (ROOT, json!({"PeerName": "east"}), ""),
        (USER, json!({}), "b"),
        ("", json!({}), ""),
    ] {
        body["ServiceName"] = json!("web");
        let reply = server.call(token, "Health.ServiceNodes", &body).await.unwrap();
        let rows = reply["Nodes"].as_array().unwrap().iter();
        let ids: String = rows.map(|row| row["Service"]["ID"].as_str().unwrap()).collect();
        assert_eq!(ids, expected, "{body}");
        assert_eq!(reply["ResultsFilteredByACLs"], token == USER);
        assert_ne!(reply["Index"], 0);
    }
    server.0.shutdown().await;
}

#[tokio::test]
async fn index_of_a_key_is_its_modify_index_after_a_change_of_permissions() {
    let server = TestServer::start().await;
    server.call(ROOT, "KVS.Apply", json!({"Op": "set", "DirEnt": {"Key": "k"}})).await.unwrap();
    server.grant(&[r#"key "k" read"#]).await;
    let read = server.call(USER, "KVS.Get", json!({"Key": "k"})).await.unwrap();
    assert_eq!(read["Entries"][0]["ModifyIndex"], read["Index"].as_u64().unwrap());
    server.0.shutdown().await;
}

#[tokio::test]
async fn lock_has_one_holder_until_its_session_ends() {
    let server = TestServer::start().await;
    server.register("n", "a", "passing").await;
    let call = async |name: &str, body: Json| server.call(ROOT, name, body).await.unwrap();
    let create = json!({"Op": "create", "Session": {"Node": "n"}});
    let first = call("Session.Apply", create.clone()).await;
    let second = call("Session.Apply", create).await;
    let lock = |session: &Json| json!({"Op": "lock", "DirEnt": {"Key": "k", "Session": session}});
    assert_eq!(call("KVS.Apply", lock(&first)).await, true);
    assert_eq!(call("KVS.Apply", lock(&second)).await, false);
    call("Session.Apply", json!({"Op": "destroy", "Session": {"ID": first}})).await;
    assert_eq!(call("Session.Renew", json!({"SessionID": first})).await["Sessions"], Json::Null);
    assert_eq!(call("KVS.Apply", lock(&second)).await, true);
    let delete = json!({"Ops": [{"KV": {"Verb": "delete", "DirEnt": {"Key": "k"}}}]});
    assert_eq!(call("Txn.Read", delete).await["Errors"][0]["OpIndex"], 0);
    assert_eq!(call("KVS.Get", json!({"Key": "k"})).await["Entries"][0]["Session"], second);
    server.0.shutdown().await;
}

#[tokio::test]
async fn event_is_authorized_by_the_name_in_its_payload() {
    let server = TestServer::start().await;
    server.grant(&[r#"event "deploy" write"#]).await;
    let fire = async |name: &str| {
        let payload = GoValue::packed([go! { "ID": USER, "n": name, "v": 1_u8 }]);
        server.call(USER, "Internal.EventFire", go! { "Name": "deploy", "Payload": payload }).await
    };
    assert!(fire("_rexec").await.unwrap_err().starts_with("Permission denied"));
    fire("deploy").await.unwrap();
    assert_eq!(&*server.0.events().recent()[0].id, USER);
    server.0.shutdown().await;
}

fn arbitrary_request() -> impl Strategy<Value = GoValue> {
    let names = "Node Service Check Checks Proxy Config Definition Interval Tags KV DirEnt Key Verb \
                 Op Session ServiceChecks NodeMeta set";
    let name = prop::sample::select(names.split(' ').collect::<Vec<_>>());
    let leaf = prop_oneof![
        Just(GoValue::Nil),
        any::<i64>().prop_map(GoValue::Int),
        any::<f64>().prop_map(GoValue::Float),
        any::<Vec<u8>>().prop_map(GoValue::Raw),
        name.clone().prop_map(GoValue::from),
    ];
    leaf.prop_recursive(5, 64, 5, move |inner| {
        let fields = prop::collection::vec((name.clone(), inner.clone()), 0..5);
        let items = prop::collection::vec(inner, 0..3);
        prop_oneof![3 => fields.prop_map(GoValue::map), 1 => items.prop_map(GoValue::List)]
    })
}

proptest! {
    #[test]
    fn decoders_do_not_panic(request in arbitrary_request(), other in arbitrary_request()) {
        let bytes = request.to_bytes();
        let sent = parse(&bytes);
        drop(rows::registration(&sent, &"dc1".into()));
        drop(rows::service(&sent).map(|row| rows::service_as_sent(&row)));
        drop(rows::check(&sent).map(|row| rows::check_as_sent(&row)));
        drop(kv::command(&sent));
        drop(txn::operation(&sent, &"dc1".into()));
        drop(session::new_session(&sent));
        hints::restore(other, &model::catalog::EncodingHints::new(bytes.clone()));
    }
}
