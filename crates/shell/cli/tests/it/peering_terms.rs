//! Tests for `consul peering terms`, `suspend` and `resume`, and for tokens that expire.

use serde_json::{Value, json};

use crate::run::{CliRunner, Outcome};
use crate::server::{MockResponse, MockServer};

const PATH: &str = "/v1/operator/peering-terms/east";

fn run(server: &MockServer, line: &str) -> Outcome {
    CliRunner::against(server).consul(&line.split(' ').collect::<Vec<_>>())
}

/// Runs a command on stored terms, and returns its outcome and the terms that it sent, if any.
fn change(command: &str, cas_matches: bool) -> (Outcome, Option<Value>) {
    let stored = json!({"Name": "east", "Imports": ["db"], "MaxRate": 5, "ModifyIndex": 7});
    let server = MockServer::start(vec![
        MockResponse::get(PATH, stored),
        MockResponse::put(PATH, cas_matches),
        MockResponse::new("GET", "/v1/peering/east", 404, ""),
    ]);
    let outcome = run(&server, &format!("peering {command} -name east"));
    let requests = server.requests();
    let put = requests.iter().find(|it| it.line == format!("PUT {PATH}?cas=7"));
    (outcome, put.map(|it| serde_json::from_slice(&it.body).unwrap()))
}

#[test]
fn changes_only_the_given_terms() {
    for (flags, imports, rate) in [
        ("-hide-instances", json!(["db"]), json!(5)),
        ("-import api -import team/web", json!(["api", "team/web"]), json!(5)),
        ("-import-none -max-rate unset", json!([]), Value::Null),
        ("-import-all -max-rate 9", Value::Null, json!(9)),
    ] {
        let sent = change(&format!("terms set {flags}"), true).1.unwrap();
        assert_eq!([&sent["Imports"], &sent["MaxRate"]], [&imports, &rate], "{flags}");
    }
    assert!(change("terms delete", false).0.stderr.contains("changed concurrently"));
}

#[test]
fn a_mistake_writes_nothing() {
    for (command, cause) in [
        ("terms set", "Specify a term"),
        ("terms set -import a -import-all", "only one of"),
        ("terms set -import a,b", "separately"),
        ("terms set -ends tomorrow", "not an end date"),
        ("terms set -ends=", "not an end date"),
        ("terms set -max-rate 0", "admit no call"),
        ("terms set -max-connections -1", "whole number"),
        ("suspend", "No peering with name east"),
        ("resume", "No peering with name east"),
    ] {
        let (outcome, sent) = change(command, true);
        assert!(outcome.stderr.contains(cause), "{command}: {}", outcome.stderr);
        assert_eq!((outcome.exit, sent), (1, None), "{command}");
    }
}

#[test]
fn an_old_agent_is_named_and_its_token_is_not_printed() {
    let server = MockServer::start(vec![
        MockResponse::new("GET", PATH, 404, ""),
        MockResponse::post("/v1/peering/token", json!({"PeeringToken": "abc="})),
    ]);
    for command in ["terms set -hide-instances", "generate-token -expires-in 1h"] {
        let outcome = run(&server, &format!("peering {command} -name east"));
        assert!(outcome.stderr.contains("0.5 or later"), "{command}: {}", outcome.stderr);
        assert_eq!((outcome.exit, &*outcome.stdout), (1, ""), "{command}");
    }
    let stderr = run(&server, "peering generate-token -name east -expires-in 1h -export a").stderr;
    assert!(stderr.contains("is withheld, and applied -export"), "{stderr}");
}

#[test]
fn list_explains_an_active_peering_that_carries_no_calls() {
    let rows = json!([
        {"ID": "1", "Name": "east", "State": "ACTIVE", "Terms": {"Suspended": true, "MaxRate": 1}},
        {"ID": "2", "Name": "west", "State": "ACTIVE", "PeerTerms": {"Suspended": true}},
        {"ID": "3", "Name": "site", "State": "ACTIVE",
         "Tunnel": {"Role": "hub", "Problem": "no-tunnel", "Gateways": []}},
    ]);
    let server = MockServer::start(vec![MockResponse::get("/v1/peerings", rows)]);
    let stderr = run(&server, "peering list").stderr;
    for notice in [
        "the peering with east is suspended",
        "west reports that the peering is suspended",
        "site is ACTIVE: no healthy mesh gateway holds a tunnel",
    ] {
        assert!(stderr.contains(notice), "{stderr}");
    }
}

const GROUP_PATH: &str = "/v1/operator/peering-group/east";

#[test]
fn group_flag_sends_no_write_to_an_agent_without_groups() {
    let server = MockServer::start(vec![MockResponse::new("GET", GROUP_PATH, 404, "")]);
    for command in ["generate-token", "establish -peering-token abc", "terms set"] {
        let outcome = run(&server, &format!("peering {command} -name east -group shops"));
        assert!(outcome.stderr.contains("0.6 or later"), "{command}: {}", outcome.stderr);
    }
    assert!(server.requests().iter().all(|it| it.line.starts_with("GET ")));
}

#[test]
fn group_flag_with_a_term_changes_nothing() {
    let server = MockServer::start(Vec::new());
    for term in ["-import-all", "-max-rate unset"] {
        let outcome = run(&server, &format!("peering terms set -name east -group shops {term}"));
        assert!(outcome.stderr.contains("cannot be combined"), "{}", outcome.stderr);
    }
    assert!(server.requests().is_empty());
}

#[test]
fn a_suspension_by_the_group_is_shown_and_blocks_a_resume() {
    let shared = json!({"Name": "group:shops", "Suspended": true, "MaxRate": 1});
    let server = MockServer::start(vec![
        MockResponse::get(PATH, json!({"Name": "east", "MaxRate": 5})),
        MockResponse::get(GROUP_PATH, json!({"Group": "shops", "Terms": shared})),
        MockResponse::get("/v1/peering/east", json!({})),
    ]);
    let stdout = run(&server, "peering terms read -name east").stdout;
    for value in ["yes (from group:shops)", "5 per second (own)"] {
        assert!(stdout.contains(value), "{stdout}");
    }
    assert!(run(&server, "peering resume -name east").stderr.contains("group:shops is suspended"));
}

#[test]
fn set_prints_the_end_date_that_is_in_effect_for_a_member() {
    let shared = json!({"Name": "group:shops", "EndsAt": "2090-06-30T00:00:00Z"});
    let server = MockServer::start(vec![
        MockResponse::get(PATH, json!({"Name": "east"})),
        MockResponse::get(GROUP_PATH, json!({"Group": "shops", "Terms": shared})),
        MockResponse::put(PATH, true),
    ]);
    let later = run(&server, "peering terms set -name east -ends 2091-06-30").stdout;
    assert!(later.contains("2090-06-30T00:00:00Z (from group:shops)"), "{later}");
    assert!(later.contains("earlier end date of group:shops holds"), "{later}");
    let earlier = run(&server, "peering terms set -name east -ends 2089-06-30").stdout;
    assert!(earlier.ends_with("2089-06-30T00:00:00Z (own)\n"), "{earlier}");
}
