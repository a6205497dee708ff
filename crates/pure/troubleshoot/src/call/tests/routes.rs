//! Upstreams, discovery chains and their endpoints.

use model::mesh::proxy_status::{ConfigState, ProxyStatus};
use serde_json::json;

use super::cluster::{Cluster, nearby, target};
use crate::call::{
    Nearby, Target, Verdict,
    endpoints::{self, Circumstances},
    route,
    upstream::Found,
};
use crate::report::{Finding, Status};

fn calling_api() -> Cluster {
    Cluster::with_upstreams(&json!([{"DestinationName": "api", "LocalBindPort": 9191}]))
}

fn found(cluster: &Cluster, known: &[Target]) -> Found {
    cluster.upstream(known, &Nearby::default()).unwrap()
}

fn missing(cluster: &Cluster, destination: Target, nearby: &Nearby) -> Finding {
    *cluster.upstream(&[destination], nearby).unwrap_err()
}

/// Evaluates the primary cluster of the local upstream `api`.
fn unusable(cluster: &Cluster, facts: &Circumstances) -> Verdict {
    let api = [target("", "api")];
    let found = found(cluster, &api);
    let member = &found.branches[0].members[0];
    endpoints::unusable(&api[0], member, cluster.endpoints(member).error.unwrap(), facts)
}

fn among(nearby: Nearby) -> Circumstances {
    Circumstances { nearby, ..Circumstances::default() }
}

#[test]
fn plain_upstream_has_one_branch_and_no_routing() {
    let mut cluster = calling_api();
    cluster.register_sidecar("api", &json!([]), "passing");
    let found = found(&cluster, &[target("", "api")]);
    assert_eq!(found.finding.summary, "web calls api through upstream api on 127.0.0.1:9191");
    assert_eq!(route::describe(&target("", "api"), &found.branches), None);
    let member = &found.branches[0].members[0];
    let usable = endpoints::usable(member, &cluster.endpoints(member));
    assert_eq!(usable.summary, "api has endpoints (1 of 1 healthy)");
}

#[test]
fn names_omitted_peer_whichever_way_the_destination_is_written() {
    let cluster = calling_api();
    let imported = nearby(&["web"], &["east"]);
    let by_peer = missing(&cluster, target("east", "api"), &imported);
    assert_eq!(by_peer.summary, "api is imported from east: set destination_peer");
    assert_eq!(unusable(&cluster, &among(imported)), Verdict::Final(by_peer.clone()));
    let entry =
        r#"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"api","Peer":"east"}}"#;
    let write = "consul config write -partition=default -namespace=default";
    let command = format!("printf %s '{entry}' | {write} -cas -modify-index=0 -");
    assert_eq!(by_peer.remedy.commands(), [command]);
}

#[test]
fn offers_no_redirect_that_could_divert_a_local_service() {
    let hidden = Nearby { is_complete: false, ..nearby(&[], &["east"]) };
    for nearby in [nearby(&["API"], &["east"]), nearby(&["api-sidecar-proxy"], &["east"]), hidden] {
        let finding = missing(&calling_api(), target("east", "api"), &nearby);
        assert_eq!(
            (finding.code.as_str(), finding.remedy.commands().len()),
            ("upstream.peer-omitted", 0)
        );
    }
}

#[test]
fn does_not_choose_among_several_exporters() {
    let verdict = unusable(&calling_api(), &among(nearby(&[], &["east", "north"])));
    assert_eq!(verdict.finding().summary, "api is imported from east, north: set destination_peer");
    assert!(verdict.finding().remedy.commands().is_empty());
}

#[test]
fn follows_a_chain_without_a_plan_only_to_a_single_target() {
    let [api, next] = [target("", "api"), target("east", "api")];
    assert_eq!(route::only_target(&api, &[]), Ok(&api));
    assert_eq!(route::only_target(&api, std::slice::from_ref(&next)), Ok(&next));
    let several = route::only_target(&api, &[api.clone(), next]).unwrap_err();
    assert_eq!(several.status, Status::Unknown);
}

#[test]
fn tells_apart_the_reasons_for_a_missing_upstream() {
    let cluster = Cluster::with_upstreams(&json!([
        {"DestinationName": "api", "DestinationPeer": "west", "LocalBindPort": 9191},
        {"DestinationName": "biling", "LocalBindPort": 9192},
        {"DestinationName": "cache"},
    ]));
    let names = nearby(&["billing", "cache", "web"], &[]);
    let cases = [
        (target("east", "api"), "upstream.other-target", "peer:west/default/api"),
        (target("", "billing"), "upstream.missing", "biling may be a misspelling"),
        (target("east", "db"), "upstream.missing", r#"destination_peer = "east""#),
        (target("", "cache"), "upstream.no-listener", "local_bind_port"),
        (target("", "cachr"), "destination.missing", "Did you mean cache?"),
    ];
    for (destination, code, detail) in cases {
        let finding = missing(&cluster, destination, &names);
        assert_eq!((finding.code.as_str(), finding.status), (code, Status::Broken));
        assert!(finding.details().concat().contains(detail), "{finding:?}");
    }
}

#[test]
fn destination_typed_without_its_peer_is_no_alarm() {
    let upstream = json!({"DestinationName": "api", "DestinationPeer": "east", "LocalBindPort": 1});
    let cluster = Cluster::with_upstreams(&json!([upstream]));
    let finding = missing(&cluster, target("", "api"), &nearby(&["web"], &["east"]));
    assert_eq!(finding.status, Status::Unknown);
    assert_eq!(
        finding.remedy.commands(),
        ["consul troubleshoot call default/default/web peer:east/default/api"]
    );
}

#[test]
fn follows_each_split_and_names_its_share() {
    let mut cluster = calling_api();
    cluster.write(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
    );
    cluster.write(&json!({"Kind": "service-splitter", "Name": "api", "Splits": [
        {"Weight": 87.5}, {"Weight": 12.5, "Service": "canary"}, {"Weight": 0, "Service": "old"},
    ]}));
    let api = target("", "api");
    let branches = found(&cluster, std::slice::from_ref(&api)).branches;
    let routing = route::describe(&api, &branches).unwrap();
    assert_eq!(routing.evidence, ["87.5% of requests to api", "12.5% of requests to canary"]);
    let context = ["The discovery chain of api sends 12.5% of requests to canary."];
    assert_eq!(branches[1].context(&api), context);
}

#[test]
fn lists_failover_targets_in_order() {
    let mut cluster = calling_api();
    cluster.write(&json!({"Kind": "service-resolver", "Name": "api", "Failover": {
        "*": {"Targets": [{"Service": "backup"}, {"Peer": "east"}]},
    }}));
    let known = [target("", "api"), target("", "backup"), target("east", "api")];
    let members = found(&cluster, &known).branches.remove(0).members;
    let targets: Vec<Target> = members.into_iter().filter_map(|member| member.target).collect();
    assert_eq!(targets, known);
}

#[test]
fn finds_the_upstream_that_is_redirected_to_a_peer() {
    let mut cluster = calling_api();
    cluster
        .write(&json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "api", "Peer": "east"}}));
    let found = found(&cluster, &[target("east", "api")]);
    assert!(found.finding.summary.contains("through upstream api on"), "{found:?}");
    assert!(found.branches[0].members[0].is_for(&target("east", "api")));
}

#[test]
fn blames_the_resolver_for_a_missing_target_or_an_empty_subset() {
    let mut cluster = calling_api();
    cluster
        .write(&json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "v2"}}));
    let verdict = unusable(&cluster, &among(nearby(&["api"], &[])));
    assert_eq!(verdict.finding().code, "route.missing-target");

    cluster.register_sidecar("api", &json!([]), "passing");
    cluster.write(&json!({
        "Kind": "service-resolver", "Name": "api", "DefaultSubset": "v2",
        "Subsets": {"v2": {"Filter": "Service.Meta.version == v2"}},
    }));
    let facts = Circumstances { has_other_subsets: true, ..Circumstances::default() };
    assert_eq!(unusable(&cluster, &facts).finding().summary, "subset v2 of api is empty");
}

#[test]
fn leaves_the_cause_of_bad_health_to_the_destination() {
    let mut cluster = calling_api();
    let registered = among(nearby(&["api"], &[]));
    assert!(matches!(unusable(&cluster, &registered), Verdict::Symptom { .. }));
    cluster.register_sidecar("api", &json!([]), "critical");
    let verdict = unusable(&cluster, &registered);
    assert!(matches!(verdict, Verdict::Symptom { may_be_denial: false, .. }), "{verdict:?}");
    assert_eq!(verdict.finding().code, "endpoints.unhealthy");
}

#[test]
fn rejection_counts_only_for_the_upstreams_own_port() {
    let found = found(&calling_api(), &[target("", "api")]);
    let rejection = |address: &str| {
        let problem = Some(format!("cannot bind '{address}': Address already in use"));
        found.rejection(&ProxyStatus {
            state: ConfigState::Rejected,
            problem,
            ..Default::default()
        })
    };
    assert!(rejection("127.0.0.1:9191").unwrap().is_broken());
    assert_eq!(rejection("127.0.0.1:91910"), None);
}

#[test]
fn names_the_warning_that_empties_a_subset_with_only_passing() {
    let mut cluster = calling_api();
    cluster.register_sidecar("api", &json!([]), "warning");
    cluster.write(&json!({
        "Kind": "service-resolver", "Name": "api", "DefaultSubset": "live",
        "Subsets": {"live": {"OnlyPassing": true}},
    }));
    let instances = cluster.instances("api", true);
    let verdict = unusable(&cluster, &Circumstances { instances, ..Circumstances::default() });
    let details = verdict.finding().details().concat();
    assert!(
        details.contains("OnlyPassing") && details.contains("\"alive\" is warning"),
        "{details}"
    );
}
