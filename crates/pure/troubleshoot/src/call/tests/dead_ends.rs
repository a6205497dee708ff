//! The commands that take a target without instances out of a discovery chain.

use serde_json::{Value, json};

use super::cluster::{Cluster, target};
use crate::call::dead_end::DeadEnd;
use crate::report::Finding;

/// Writes `entries`, and returns the entry that the command writes after the cluster accepted it.
fn remedy(entries: &[Value], dead: &str, filter: &str) -> Option<Value> {
    let mut cluster = Cluster::with_upstreams(&json!([]));
    let http = json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    [&http].into_iter().chain(entries).for_each(|entry| cluster.write(entry));
    let dead_end = DeadEnd { destination: &target("", "api"), target: &target("", dead), filter };
    let finding = dead_end.with_command(Finding::default(), &cluster.entries());
    let command = finding.remedy.commands().last()?;
    assert!(command.contains(" -cas ") && !command.contains("index=0"), "{command}");
    let entry = serde_json::from_str(command.split('\'').nth(1).unwrap()).unwrap();
    cluster.write(&entry);
    Some(entry)
}

fn router(routes: &[(&str, &str)]) -> Value {
    let route = |(path, service): &(&str, &str)| json!({"Match": {"HTTP": {"PathPrefix": path}}, "Destination": {"Service": service}});
    let routes: Value = routes.iter().map(route).collect();
    json!({"Kind": "service-router", "Name": "api", "Routes": routes})
}

fn splitter() -> Value {
    json!({"Kind": "service-splitter", "Name": "api", "Splits": [
        {"Weight": 56.67}, {"Weight": 33.33, "Service": "gone"}, {"Weight": 10, "Service": "v2"},
    ]})
}

#[test]
fn changes_only_the_part_that_names_the_target() {
    let routed = remedy(&[router(&[("/a", "gone"), ("/b", "v2")])], "gone", "").unwrap();
    assert_eq!(routed["Routes"].as_array().unwrap().len(), 1);
    assert_eq!(routed["Routes"][0]["Destination"]["Service"], "v2");

    let split = remedy(&[splitter()], "gone", "").unwrap();
    let weights = split["Splits"].as_array().unwrap().iter().map(|it| it["Weight"].to_string());
    assert_eq!(weights.collect::<Vec<_>>(), ["90.0", "10"]);

    let resolver = json!({
        "Kind": "service-resolver", "Name": "api", "DefaultSubset": "v2", "Meta": {"team": "a"},
        "Subsets": {"v2": {"Filter": "Service.Meta.version == v2"}},
    });
    let resolved = remedy(std::slice::from_ref(&resolver), "api", "Service.Meta.version == v2");
    let resolved = resolved.unwrap();
    assert_eq!(
        (&resolved["Subsets"], &resolved["Meta"]),
        (&resolver["Subsets"], &resolver["Meta"])
    );
    assert_eq!(resolved.get("DefaultSubset"), None);
}

#[test]
fn offers_nothing_that_is_ambiguous_or_may_hold_a_secret() {
    assert_eq!(remedy(&[router(&[("/a", "v2")])], "gone", ""), None);
    assert_eq!(remedy(&[splitter(), router(&[("/a", "gone")])], "gone", ""), None);
    let mut secret = router(&[("/a", "gone"), ("/b", "v2")]);
    secret["Routes"][1]["Destination"]["RequestHeaders"] = json!({"Set": {"authorization": "x"}});
    assert_eq!(remedy(&[secret], "gone", ""), None);
}
