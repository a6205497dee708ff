//! Tests that a stream through mesh gateways is blamed on the gateway that is down.

use super::*;

/// Returns a cluster that peers through its gateway at [`ADDRESS`].
pub(super) fn with_gateway(status: &str) -> Fixture {
    let mut fixture = Fixture::new();
    let entry = json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    fixture.apply(&json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    let gateway = json!({"Kind": "mesh-gateway", "ID": "edge", "Service": "edge", "Port": 8503});
    fixture.apply(&json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "node": node(),
        "service": gateway, "checks": [check("edge", status, "")],
    }}));
    fixture
}

#[test]
fn acceptor_names_its_only_gateway_if_that_is_down() {
    for (status, is_named) in [("critical", true), ("passing", false)] {
        let probe = ConnectionProbe::AwaitingDialer;
        let summary =
            with_gateway(status).diagnose("cluster-b", PeeringState::Failing, probe).summary;
        assert_eq!(summary.contains("the mesh gateway on vm is down"), is_named, "{summary}");
    }
}

#[test]
fn dialer_blames_its_own_gateway_only_if_that_is_down() {
    for (status, place) in [("critical", "Here:"), ("passing", "On cluster-a:")] {
        let cause = Finding::LocalGatewayFailed { address: ADDRESS.into(), reason: "eof".into() };
        assert_eq!(with_gateway(status).diagnose_dial_failure(cause).steps[0].purpose, place);
    }
}

#[test]
fn dialer_names_the_gateway_of_its_peer() {
    let mut fixture = Fixture::new();
    let Reply::Index(epoch) = fixture.apply(&json!({"ImportBegin": {"id": "a"}})) else { panic!() };
    let name = "web-sidecar-proxy";
    let proxy = json!({
        "Kind": "connect-proxy", "ID": name, "Service": name, "Port": 8503,
        "Proxy": {"DestinationServiceName": "web"},
    });
    let instance = json!({"Node": node(), "Service": proxy, "Checks": []});
    let service = json!({"namespace": "default", "name": name, "instances": [instance]});
    fixture.apply(&json!({"ReplaceImported": {"id": "a", "epoch": epoch, "services": [service]}}));
    let diagnosis =
        fixture.diagnose_dial_failure(Finding::ConnectionRefused { address: ADDRESS.into() });
    assert!(diagnosis.summary.starts_with("the mesh gateway of cluster-a"), "{diagnosis:?}");
    assert!(!diagnosis.details.concat().contains("grpc_tls"));
}
