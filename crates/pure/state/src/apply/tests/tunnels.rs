//! Tests of the tunnels that gateways report, and of the health that follows from them.

use model::{
    ServiceKind,
    catalog::Deregistration,
    peering::{TUNNEL_CHECK_ID, TunnelRole},
};

use super::*;
use crate::{
    APPLY_VERSION, GatewayId, Reader,
    feed::InstanceGroup,
    tunnels::{holds_tunnel, reporting_gateways},
};

fn gateway(node: &str, status: &str, is_outbound_only: bool) -> Command {
    let mut command = register(node, "edge", "edge", status);
    let Command::Register(registration) = &mut command else { panic!("not a registration") };
    let service = registration.service.as_mut().unwrap();
    service.kind = ServiceKind::MeshGateway;
    service.proxy.config.insert("outbound_only".into(), is_outbound_only.into());
    command
}

fn deregister(node: &str) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::default(),
        node: node.into(),
        namespace: "default".into(),
        service_id: "edge".into(),
        check_id: "".into(),
    })
}

fn report(node: &str, peerings: &[&str]) -> Command {
    let tenancy = Tenancy::default();
    let gateway =
        GatewayId { tenancy, service: "edge".into(), node: node.into(), id: "edge".into() };
    let peerings = Some(peerings.iter().map(|id| (*id).into()).collect());
    Command::GatewayTunnelsPut { gateway, peerings }
}

fn web(peer: &str) -> ServiceQuery {
    let scope = Scope::peer("default", peer);
    let namespace = "default".into();
    ServiceQuery { scope, namespace, name: "web".into(), connect: false, tags: Vec::new() }
}

/// Returns a hub with two gateways, which imports `web` from the sites `east` and `west`.
fn hub() -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    for name in ["east", "west"] {
        let epoch = start_peering(&mut store, name, name);
        apply(&mut store, Command::PeeringTunnel { id: name.into(), is_site: true });
        apply(&mut store, import(name, epoch, "web", vec![instance("n", "web", "w", "passing")]));
    }
    apply(&mut store, gateway("a", "passing", false));
    apply(&mut store, gateway("b", "passing", false));
    store
}

#[test]
fn site_is_healthy_only_while_a_healthy_gateway_holds_its_tunnel() {
    let mut store = hub();
    let mut set = Reader::new(&store).instance_set(&web("east"), None);
    let mut was_passing = false;
    for (command, is_passing) in [
        (report("a", &["west"]), false),
        (report("unregistered", &["east"]), false),
        (report("a", &["east"]), true),
        (gateway("a", "critical", false), false),
        (report("b", &["east"]), true),
        (deregister("b"), false),
        // A gateway that registers again has to report again.
        (gateway("b", "passing", false), false),
        (gateway("a", "warning", false), true),
        (report("a", &[]), false),
        (Command::PeeringTunnel { id: "east".into(), is_site: false }, true),
        (Command::ReapTombstones { index: u64::MAX }, true),
    ] {
        let reader = Reader::new(&store);
        reader.instance_set(&web("east"), Some(&set));
        let (before, dependencies) = reader.finish();
        let touched = apply(&mut store, command.clone()).touched;
        let wakes = touched.iter().any(|row| dependencies.iter().any(|it| it.is_triggered_by(row)));
        assert_eq!(wakes, is_passing != was_passing, "{command:?}");
        let refreshing = Reader::new(&store);
        set = refreshing.instance_set(&web("east"), Some(&set));
        let full = Reader::new(&store);
        assert_eq!(set, full.instance_set(&web("east"), None), "{command:?}");
        let index = full.finish().0;
        assert_eq!(refreshing.finish().0, index, "{command:?}");
        assert!(index > before || index == before && !wakes, "{command:?}");
        let status = set.get(0).unwrap().status().to_string();
        assert_eq!(status, if is_passing { "passing" } else { "critical" }, "{command:?}");
        was_passing = is_passing;
    }
    assert_eq!(reporting_gateways(&store).len(), 1);
}

#[test]
fn check_for_a_missing_tunnel_is_read_but_not_stored() {
    let mut store = hub();
    apply(&mut store, report("a", &["west"]));
    let has_check = |checks: &[Arc<HealthCheck>]| {
        checks.iter().any(|check| &*check.check_id == TUNNEL_CHECK_ID)
    };
    for (peer, expected) in [("east", true), ("west", false)] {
        let ServiceQuery { scope, namespace, .. } = web(peer);
        let group = InstanceGroup::named(&scope, &namespace, "web");
        assert!(!has_check(&group.instance(&store, &group.keys(&store)[0]).unwrap().checks));
        let all = store
            .query(&query::InstanceList { scope: scope.clone(), namespace: namespace.clone() });
        assert_eq!(has_check(&all[0].checks), expected);
        let of_node = query::NodeChecks {
            scope: scope.clone(),
            namespace: namespace.clone(),
            node: "n".into(),
        };
        assert_eq!(has_check(&store.query(&of_node)), expected);
        let critical = query::ChecksInState { scope, namespace, state: "critical".into() };
        assert_eq!(has_check(&store.query(&critical)), expected);
    }
}

#[test]
fn deleted_peering_leaves_no_tunnel() {
    let mut store = hub();
    apply(&mut store, report("a", &["east"]));
    let holds = |store: &Store| {
        let reader = Reader::new(store);
        let gateways = reader.mesh_gateways("default");
        gateways.iter().map(|gateway| holds_tunnel(&reader, gateway, "east")).collect::<Vec<_>>()
    };
    assert_eq!(holds(&store), [true, false]);
    apply(&mut store, Command::PeeringDelete { partition: "default".into(), name: "east".into() });
    assert_eq!(holds(&store), [false, false]);
    assert_eq!(store.peer_tunnels.rows.len(), 1);
}

#[test]
fn dialer_is_a_site_from_its_last_inbound_gateway_until_it_has_only_those() {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    for (name, tunnel) in [("hub", None), ("one-way", Some(TunnelRole::OneWay))] {
        let manual_addresses = vec!["hub:443".into()];
        let peering = StoredPeering { manual_addresses, tunnel, ..peering(name, name) };
        apply(&mut store, Command::PeeringEstablish { peering, active: secret("s"), group: None });
    }
    for (command, is_site) in [
        (gateway("a", "passing", false), false),
        (gateway("b", "passing", true), false),
        (deregister("a"), true),
        (deregister("b"), true),
        (gateway("a", "critical", false), false),
    ] {
        apply(&mut store, command.clone());
        assert_eq!(store.peering_by_id("hub").unwrap().dials_tunnel(), is_site, "{command:?}");
        assert!(!store.peering_by_id("one-way").unwrap().admits_calls());
    }
}

#[test]
fn site_keeps_its_tunnels_beside_an_inbound_gateway_from_version_10() {
    for (version, is_site) in [(9, false), (10, true)] {
        let mut store = Store::default();
        apply(&mut store, Command::RaiseApplyVersion { version });
        let manual_addresses = vec!["hub:443".into()];
        let peering = StoredPeering { manual_addresses, ..peering("hub", "hub") };
        apply(&mut store, Command::PeeringEstablish { peering, active: secret("s"), group: None });
        apply(&mut store, gateway("a", "passing", true));
        apply(&mut store, gateway("b", "passing", false));
        assert_eq!(store.peering_by_id("hub").unwrap().dials_tunnel(), is_site);
        apply(&mut store, deregister("a"));
        assert!(!store.peering_by_id("hub").unwrap().dials_tunnel());
    }
}
