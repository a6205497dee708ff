//! Tests that a host's ACL tokens write only to its own node.

use super::*;
use crate::Consistency;

#[tokio::test]
async fn service_token_writes_only_to_the_node_of_its_host() {
    assert_confinement(true).await;
}

#[tokio::test]
async fn service_token_writes_to_any_node_if_enforcement_is_off() {
    assert_confinement(false).await;
}

async fn assert_confinement(is_enforced: bool) {
    let mut options = crate::tests::options(None);
    options.acl.enforces_host_node = is_enforced;
    let it = Fixture::start_with(options).await;
    let token = it.token(json!({"Services": ["web"]})).await;
    let tokens = it.grant(&request(&token, "own")).await.tokens;
    let caller = Caller::Client(Some(tokens[2].secret_id.clone()));
    // A client agent follows the servers' setting through these rules.
    let rules = it.server.cluster().backend().acl.token_rules(&caller).unwrap().unwrap();
    assert_eq!(rules.host_node.is_some(), is_enforced);
    for (node, is_allowed) in [("own", true), ("other", !is_enforced)] {
        let scope = json!({"partition": "default", "peer": ""});
        let service = json!({"ID": "web", "Service": "web"});
        let register = json!({"Register": {
            "scope": scope, "node": {"Node": node, "Address": "10.0.0.1"}, "service": service,
            "skip_node_update": true, "checks": [],
        }});
        it.apply(register.clone()).await;
        // An agent asks this before it changes its own services and checks.
        let identity = it.server.cluster().identify(&caller).unwrap();
        let error = identity.confine(DEFAULT, &NodeName::from(node)).err();
        let is_confined = error.as_ref().map(|it| it.to_string().contains("another host"));
        assert_eq!(is_confined, (!is_allowed).then_some(true), "{node}: {error:?}");
        let txn = serde_json::from_value(json!([{"Service": ["set", node, service]}])).unwrap();
        let outcome = it.server.cluster().transact(&caller, txn, Consistency::Default).await;
        let errors = outcome.unwrap().err().unwrap_or_default();
        let is_confined = errors.first().map(|error| error.what.contains("another host"));
        assert_eq!(is_confined, (!is_allowed).then_some(true), "{node}: {errors:?}");
        let deregister = json!({"Deregister": {
            "scope": scope, "node": node, "namespace": "default", "service_id": "web", "check_id": "",
        }});
        for command in [register, deregister] {
            let command: Command = serde_json::from_value(command).unwrap();
            let error = it.server.cluster().command(&caller, command).await.err();
            let is_confined = error.as_ref().map(|it| it.to_string().contains("another host"));
            assert_eq!(is_confined, (!is_allowed).then_some(true), "{node}: {error:?}");
        }
    }
    it.server.shutdown().await;
}
