//! JWT rules, Envoy extensions and proxies without an agent.

use super::*;
use crate::{cluster::dataplanes, proxies::ProxyStatusQuery};

fn problems(findings: &[Finding]) -> String {
    let problems = findings.iter().filter(|it| it.status != Status::Ok);
    Vec::from_iter(problems.map(|it| format!("{} {}", it.status, it.code))).join(", ")
}

#[test]
fn peer_learns_that_a_jwt_is_needed_but_not_the_provider() {
    let mut east = East::healthy();
    east.use_http();
    east.write(&json!({"Kind": "jwt-provider", "Name": "okta", "Issuer": "okta",
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}}}));
    east.write(&json!({"Kind": "service-intentions", "Name": "api",
        "JWT": {"Providers": [{"Name": "okta"}]},
        "Sources": [{"Name": "web", "Peer": "west", "Action": "allow"}]}));
    assert_eq!(problems(&east.peer_view()), "UNKNOWN intention.jwt");
    assert!(last(&east.own_view("west")).details().concat().contains("okta"));
    // An earlier release reads these two fields, and reports an L7 intention.
    let reply = east.reply();
    assert!(reply.contains(r#""RequiresJwt":false"#) && reply.contains("PerRequest"), "{reply}");
    assert!(!reply.contains("okta"), "{reply}");
}

#[test]
fn extension_stays_unknown_after_a_dial_and_hides_no_closed_port() {
    let mut east = East::healthy();
    let lua = json!({"Name": "builtin/lua", "Arguments": {"Listener": "inbound", "Script": "--"}});
    east.write(&json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http",
        "EnvoyExtensions": [lua]}));
    assert_eq!(problems(&east.peer_view()), "UNKNOWN extension.inbound");
    assert!(!east.reply().contains("lua"));
    let host = Host { node: "n1".into(), address: Ipv4Addr::LOCALHOST.into() };
    for (is_accepted, expected) in
        [(true, "UNKNOWN extension.inbound"), (false, "BROKEN application.refused")]
    {
        let mut facts = east.facts("");
        let address = facts.applications_on(&host)[0];
        facts.record_dial(&host, address, is_accepted);
        assert_eq!(problems(&facts.findings(&subject("", ""))), expected);
    }
}

#[test]
fn dataplane_with_passing_checks_is_ok_only_with_a_current_status() {
    let mut east = East::healthy();
    let node = json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "service": null, "checks": [],
        "node": {"Node": "n1", "Address": "10.9.0.1", "Meta": {"synthetic-node": "true"}},
    }});
    east.apply(serde_json::from_value(node).unwrap());
    let status = |state, is_closed: bool| ProxyStatus {
        state,
        server: Some("s1".into()),
        problem: is_closed.then(|| "closed".into()),
        problem_is_critical: is_closed,
        ..ProxyStatus::default()
    };
    let failing = "WARNING dataplane.failing";
    for (report, trace, doctor) in [
        (Some(status(ConfigState::Current, false)), "", ""),
        (None, "UNKNOWN sidecar.unreported", "UNKNOWN dataplane.unchecked"),
        (Some(status(ConfigState::Current, true)), "BROKEN sidecar.config", failing),
        (Some(status(ConfigState::Denied, false)), "BROKEN sidecar.config", failing),
        (Some(status(ConfigState::Rejected, false)), "UNKNOWN sidecar.config", failing),
        (Some(status(ConfigState::Disconnected, false)), "UNKNOWN sidecar.disconnected", failing),
    ] {
        east.1 = report;
        assert_eq!(problems(&east.own_view("")), trace);
        assert_eq!(problems(&east.peer_view()), trace);
        let all = ProxyStatusQuery { tenancy: Tenancy::default(), service: None };
        let proxies = all.run(&Reader::new(&east.0), &east);
        assert_eq!(problems(&dataplanes::findings(&proxies, east.now())), doctor);
    }
}
