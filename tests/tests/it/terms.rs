//! Tests end dates and expiring tokens between real agents.

use std::time::{SystemTime, UNIX_EPOCH};

use product_tests::agent::Agent;
use product_tests::cluster::Datacenter;
use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;

use crate::consul_binary;

/// Runs a command, and returns its standard output and error, as an error if it failed.
fn run(agent: &Agent, command: &str) -> Result<String, String> {
    let output = agent.cli(&command.split(' ').collect::<Vec<_>>())?;
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Repeats a command until it succeeds and prints `expected`.
#[track_caller]
fn wait_for_output(agent: &Agent, command: &str, expected: &str) -> String {
    let result = poll::until(WAIT_TIMEOUT, || match run(agent, command)? {
        text if text.contains(expected) => Ok(text),
        text => Err(text),
    });
    result.unwrap_or_else(|text| panic!("{command}: {text}"))
}

fn in_seconds(seconds: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    model::Timestamp::from_millis((now + seconds) * 1_000).to_string()
}

fn generate_token(agent: &Agent, flags: &str) -> String {
    let text = wait_for_output(agent, &format!("peering generate-token {flags}"), "");
    text.lines().next().unwrap().to_owned()
}

#[test]
fn end_date_and_token_expiry_survive_an_election() {
    let scratch = Scratch::new("terms-election").unwrap();
    let mut east = Datacenter::start(&scratch, &consul_binary(), "east", 3, "");
    let west = Cluster::start(&scratch, &consul_binary(), "west", "east");
    let exports = peers::exported_services_entry(&["web"], &["west"]);
    east.leader().request_json("PUT", "/v1/config", &exports).unwrap();
    let web = r#"{"Node": "external", "Address": "192.0.2.1", "Service": {"Service": "web"}}"#;
    east.leader().request_json("PUT", "/v1/catalog/register", web).unwrap();
    let brief = generate_token(east.followers()[0], "-name other -expires-in 1s");
    west.establish(&generate_token(east.followers()[0], "-name west -expires-in 1h"));
    wait_for_output(&west.agent, "services imported-services", "web");

    let soon = in_seconds(86_400);
    run(east.followers()[0], &format!("peering terms set -name west -ends {soon}")).unwrap();
    wait_for_output(east.leader(), "peering list", &format!("with west ends at {soon}"));
    wait_for_output(&west.agent, "peering list", &format!("the peering ends at {soon}"));
    east.wait_for_log(&east.leader().spec.node, "the peering with west ends at", 1);

    // The date has to be in the future when the write is applied.
    east.wait("a near end date is set", || {
        run(east.leader(), &format!("peering terms set -name west -ends {}", in_seconds(3)))
    });
    east.kill_leader();
    west.wait_for_removed("web");
    wait_for_output(&west.agent, "peering list", "the peering ended at");
    wait_for_output(&west.agent, "peering read -name east", "Terms of the peer:\n    Suspended:");
    let error = run(east.leader(), "peering resume -name west").unwrap_err();
    assert!(error.contains("has passed"), "{error}");

    let north = Cluster::start(&scratch, &consul_binary(), "north", "east");
    east.wait("the token is rejected", || {
        let command = format!("peering establish -name east -peering-token {brief}");
        let error = run(&north.agent, &command).unwrap_err();
        error.contains("the peering token expired at").then_some(()).ok_or(error)
    });

    let text = run(east.leader(), "peering terms set -name west -ends unset").unwrap();
    assert!(text.contains("stays suspended"), "{text}");
    run(east.leader(), "peering resume -name west").unwrap();
    wait_for_output(&west.agent, "services imported-services", "web");
}

#[test]
fn resuming_is_no_stream_failure_on_either_side() {
    let scratch = Scratch::new("terms-resume").unwrap();
    let east = Cluster::start(&scratch, &consul_binary(), "east", "west");
    let west = Cluster::start(&scratch, &consul_binary(), "west", "east");
    peers::connect_with_retry(&west, &east);
    for (cluster, other) in [(&east, &west), (&west, &east)] {
        cluster.register("web", 8080);
        cluster.export(&["web"]);
        other.wait_for_imported("web", "passing");
    }
    let failures =
        || [&east, &west].map(|it| it.agent.process.log().matches("peering stream failed").count());
    let before = failures();
    for cluster in [&east, &west] {
        run(&cluster.agent, &format!("peering suspend -name {}", cluster.peer)).unwrap();
        cluster.wait_for_removed("web");
        run(&cluster.agent, &format!("peering resume -name {}", cluster.peer)).unwrap();
        east.wait_for_imported("web", "passing");
        west.wait_for_imported("web", "passing");
        assert_eq!(failures(), before, "after resuming {}", cluster.peer);
    }
}

#[test]
fn a_suspension_survives_a_restore_and_a_new_peering() {
    let scratch = Scratch::new("terms-restore").unwrap();
    let east = Cluster::start(&scratch, &consul_binary(), "east", "west");
    let west = Cluster::start(&scratch, &consul_binary(), "west", "east");
    peers::connect_with_retry(&west, &east);
    for (cluster, other) in [(&east, &west), (&west, &east)] {
        cluster.register("web", 8080);
        cluster.export(&["web"]);
        other.wait_for_imported("web", "passing");
    }
    let assert_suspended = || {
        for cluster in [&east, &west] {
            cluster.assert_synced();
            cluster.wait_for_removed("web");
            let path = format!("/v1/health/service/?peer={}", cluster.peer);
            let status = || cluster.agent.request("GET", &path, "").unwrap().status;
            poll::until(WAIT_TIMEOUT, || (status() == 503).then_some(()).ok_or("healthy")).unwrap();
        }
    };
    run(&east.agent, "snapshot save before.snap").unwrap();
    run(&east.agent, "peering suspend -name west").unwrap();
    assert_suspended();
    run(&east.agent, "snapshot restore before.snap").unwrap();
    assert_suspended();

    east.delete_peering();
    west.wait_for_state("TERMINATED");
    let token = west.generate_token();
    let text = run(&east.agent, &format!("peering establish -name west -peering-token {token}"));
    assert!(text.as_ref().unwrap().contains("terms (Suspended: yes)"), "{text:?}");
    assert_suspended();
    run(&east.agent, "peering resume -name west").unwrap();
    for cluster in [&east, &west] {
        cluster.wait_for_imported("web", "passing");
    }
}

#[test]
fn expiry_and_one_way_are_refused_without_effect_before_the_upgrade_ends() {
    let scratch = Scratch::new("terms-upgrade").unwrap();
    let limit = "raft_max_apply_version = 8\n";
    let mut east = Datacenter::start(&scratch, &consul_binary(), "east", 1, limit);
    east.add_client("east-client", "");
    let token = r#"{"PeerName": "west", "ExpiresIn": "1h", "Export": ["web"]}"#;
    let establish = r#"{"PeerName": "west", "PeeringToken": "unused", "OneWay": true}"#;
    for (path, body) in [("/v1/peering/token", token), ("/v1/peering/establish", establish)] {
        for agent in [east.leader(), east.agent("east-client")] {
            let reply = agent.request("POST", path, body).unwrap();
            assert_eq!(reply.status, 400, "{}", reply.body);
            assert!(reply.body.contains("finish the upgrade, or omit it"), "{}", reply.body);
        }
    }
    for path in ["/v1/peering/west", "/v1/config/exported-services/default"] {
        assert_eq!(east.leader().request("GET", path, "").unwrap().status, 404, "{path}");
    }
}
