//! Tests for `consul peering` behavior that the recorded fixtures do not cover: token files, JSON
//! output, requests and errors.

use model::peering::headers;
use serde_json::{Value, json};

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

fn run_establish(run: &CliRunner, line: &[&str]) -> crate::run::Outcome {
    run.consul(&[&["peering", "establish"], line].concat())
}

/// Returns the body of the last request that had one.
fn last_body(server: &MockServer) -> Value {
    server.requests().iter().rfind(|request| !request.body.is_empty()).unwrap().json()
}

#[test]
fn establish_waits_for_the_stream() {
    let state = |state: &str| {
        MockResponse::get("/v1/peering/c", json!({})).header("X-Consul-Peer-State", state)
    };
    let server = MockServer::start(vec![
        MockResponse::post("/v1/peering/establish", json!({})),
        state("ESTABLISHING"),
        state("ESTABLISHING"),
        state("ACTIVE"),
    ]);
    let line = ["-name", "c", "-partition", "p", "-peering-token", "abc="];
    assert_eq!(run_establish(&CliRunner::against(&server), &line).exit, 0);
    assert_eq!(server.request_lines()[1..], ["GET /v1/peering/c?partition=p"; 3]);
}

#[test]
fn token_path_without_at_sign_is_rejected() {
    let scratch = ScratchDir::new("forgotten-sign");
    scratch.write("token.txt", "abc=\n");
    let run = CliRunner::default().directory(scratch.path());
    let text = "Error reading the peering token: token.txt is a file; to read the token from it, \
                write @token.txt\n";
    let outcome = run_establish(&run, &["-name", "n", "-peering-token", "token.txt"]);
    assert_eq!(outcome, failure(1, text));
}

#[test]
fn list_of_all_partitions_has_partition_column() {
    let row = |partition: &str| json!({ "ID": "i", "Name": "c", "State": "ACTIVE", "Partition": partition });
    let rows = json!([row("team"), row("default")]);
    let server = MockServer::start(vec![MockResponse::get("/v1/peerings", rows)]);
    let outcome = CliRunner::against(&server).consul(&["peering", "list", "-partition", "*"]);
    let text = "Name  Partition  State   Imported Svcs  Exported Svcs  Meta\n\
                c     default    ACTIVE  0              0              \n\
                c     team       ACTIVE  0              0              \n";
    assert_eq!(outcome, success(text));
    assert_eq!(server.request_lines(), ["GET /v1/peerings?details=&partition=%2A"]);
}

#[test]
fn list_shows_groups_and_trust_domains_without_changing_its_default_columns() {
    let rows = json!([
        { "ID": "i", "Name": "b", "State": "PENDING" },
        { "ID": "i", "Name": "a", "State": "ACTIVE", "Group": "shops", "TrustDomain": "1.consul" },
    ]);
    let server = MockServer::start(vec![MockResponse::get("/v1/peerings", rows)]);
    let run = CliRunner::against(&server);
    let text = "Name  State    Imported Svcs  Exported Svcs  Group  Trust Domain  Meta\n\
                a     ACTIVE   0              0              shops  1.consul      \n\
                b     PENDING  0              0              -      -             \n";
    assert_eq!(run.consul(&["peering", "list", "-detailed"]), success(text));
    let plain = run.consul(&["peering", "list"]);
    assert!(plain.stdout.starts_with("Name  State    Imported Svcs  Exported Svcs  Meta\n"));
    assert_eq!(plain.stderr, "Members of group:shops: a; see -detailed\n");
}

#[test]
fn read_shows_group_and_trust_domain_and_warns_of_a_second_name() {
    let row = json!({ "ID": "i", "Name": "a", "Group": "shops", "TrustDomain": "1.consul" });
    let response = MockResponse::get("/v1/peering/a", row).header(headers::SYNCED, "true");
    let server = MockServer::start(vec![response]);
    let outcome = CliRunner::against(&server).consul(&["peering", "read", "-name=b", "-name=a"]);
    let lines = "Synced:       true\nGroup:        shops\nTrust Domain: 1.consul\n";
    assert!(outcome.stdout.contains(lines), "{}", outcome.stdout);
    assert!(outcome.stderr.starts_with("Warning: -name takes one value"), "{}", outcome.stderr);
}

#[test]
fn token_input_cannot_choose_the_group() {
    let server = MockServer::start(vec![
        MockResponse::get("/v1/operator/peering-group/n", json!({})),
        MockResponse::post("/v1/peering/establish", json!({})),
    ]);
    let input = json!({ "PeeringToken": "abc=", "Meta": { "proconsul-group": "trusted" } });
    let run = CliRunner::against(&server).stdin(&input.to_string());
    let rejected = run_establish(&run, &["-name=n", "-peering-token=-"]);
    assert!(rejected.exit == 1 && rejected.stderr.contains("confirm it with -group"));
    assert!(server.request_lines().is_empty());
    assert_eq!(run_establish(&run, &["-name=n", "-peering-token=-", "-group=trusted"]).exit, 0);
}

#[test]
fn establish_sends_token_name_and_metadata() {
    let server = MockServer::start(vec![MockResponse::post("/v1/peering/establish", json!({}))]);
    let run = CliRunner::against(&server);
    let line = ["-name", "cluster-01", "-peering-token", "abc=", "-meta", "a=b=c"];
    assert_eq!(
        run_establish(&run, &line),
        success("Successfully established peering connection with cluster-01\n")
    );
    let body = json!({ "PeerName": "cluster-01", "PeeringToken": "abc=", "Meta": { "a": "b=c" } });
    assert_eq!(last_body(&server), body);
}

#[test]
fn establish_reads_token_from_stdin_or_file() {
    let server = MockServer::start(vec![MockResponse::post("/v1/peering/establish", json!({}))]);
    let scratch = ScratchDir::new("tokens");
    scratch.write("bare.txt", "abc=\n");
    let file = json!({ "PeerName": "cluster-01", "PeeringToken": "abc=", "Partition": "team" });
    scratch.write("peering_token.json", &file.to_string());
    let run = CliRunner::against(&server).directory(scratch.path()).stdin(" abc=\n");
    let expected = json!({ "PeerName": "n", "PeeringToken": "abc=" });
    for token_arg in ["-", "@bare.txt"] {
        assert_eq!(run_establish(&run, &["-name", "n", "-peering-token", token_arg]).exit, 0);
        assert_eq!(last_body(&server), expected);
    }
    // The JSON form includes the peer name, but flags take precedence.
    let outcome = run_establish(&run, &["-peering-token", "@peering_token.json"]);
    assert_eq!(outcome, success("Successfully established peering connection with cluster-01\n"));
    assert_eq!(last_body(&server), file);
    run_establish(&run, &["-name", "n", "-partition=p", "-peering-token", "@peering_token.json"]);
    let expected = json!({ "PeerName": "n", "PeeringToken": "abc=", "Partition": "p" });
    assert_eq!(last_body(&server), expected);
}

#[test]
fn stray_token_argument_is_not_echoed() {
    let server = MockServer::start(vec![]);
    let outcome = run_establish(&CliRunner::against(&server), &["-name", "west", "eyJhunter2"]);
    assert_eq!(outcome.exit, 1);
    assert!(
        outcome.stderr.contains("ignoring the positional arguments")
            && !outcome.stderr.contains("hunter")
    );
}

#[test]
fn reports_missing_or_invalid_token_input() {
    let scratch = ScratchDir::new("bad-tokens");
    scratch.write("empty.txt", "\n");
    scratch.write("broken.json", "{\"PeeringToken\": \"s3cret\"");
    let run = CliRunner::default().directory(scratch.path());
    for (line, stderr) in [
        (&["-name", "n"][..], "Missing the required -peering-token flag\n"),
        (&["-peering-token", "x"], "Missing the required -name flag\n"),
        (
            &["-name", "n", "-peering-token", "@empty.txt"],
            "Error reading the peering token: \"empty.txt\" is empty; write the output of `consul peering generate-token` to it\n",
        ),
        (
            &["-name", "n", "-peering-token", "@absent"],
            "Error reading the peering token: Failed to read file: open absent: no such file or directory\n",
        ),
        (
            &["-name", "n", "-peering-token", "@broken.json"],
            "Error reading the peering token: invalid JSON (line 1, column 25)\n",
        ),
    ] {
        assert_eq!(run_establish(&run, line), failure(1, stderr));
    }
}

#[test]
fn establish_error_includes_agent_message() {
    let agent_error = "failed to decode token: illegal base64 data at input byte 20: this looks like a JWT, \
                 not a peering token";
    let server = MockServer::start(vec![MockResponse::new(
        "POST",
        "/v1/peering/establish",
        500,
        agent_error,
    )]);
    let line = ["-name", "n", "-peering-token", "eyJhbGciOiJIUzI1NiJ9.e30.x"];
    let text = format!(
        "Error establishing peering for n: Unexpected response code: 500 ({agent_error})\n"
    );
    assert_eq!(run_establish(&CliRunner::against(&server), &line), failure(1, &text));
}

#[test]
fn generate_token_sends_all_flags() {
    let response = json!({ "PeeringToken": "abc=" });
    let server = MockServer::start(vec![MockResponse::post("/v1/peering/token", response)]);
    let run = CliRunner::against(&server);
    let line = [
        "peering",
        "generate-token",
        "-name=c",
        "-meta",
        "k=v",
        "-partition",
        "p",
        "-format",
        "json",
        "-server-external-addresses",
        "32.1.2.3:8502, peer.example.com:443",
    ];
    assert_eq!(run.consul(&line), success("{\"PeeringToken\":\"abc=\"}\n"));
    let addresses = json!(["32.1.2.3:8502", "peer.example.com:443"]);
    assert_eq!(
        last_body(&server),
        json!({ "PeerName": "c", "Partition": "p", "Meta": { "k": "v" }, "ServerExternalAddresses": addresses })
    );
    assert_eq!(server.request_lines(), ["POST /v1/peering/token?partition=p"]);
    let line = ["peering", "generate-token", "-name=c", "-format", "x"];
    let text = "Invalid format, valid formats are {pretty|json}\n";
    assert_eq!(run.consul(&line), failure(1, text));
}

#[test]
fn generate_token_names_the_dialed_addresses_on_stderr() {
    let token = model::PeeringToken {
        server_addresses: vec!["10.0.0.5:8503".into()],
        manual_server_addresses: vec!["lb.example:443".into(), "192.0.2.1:8502".into()],
        ..Default::default()
    };
    let token = token.encode();
    let response = MockResponse::post("/v1/peering/token", json!({ "PeeringToken": token }));
    let server = MockServer::start(vec![response]);
    let outcome = CliRunner::against(&server).consul(&["peering", "generate-token", "-name=c"]);
    let stderr = "Firewalls must let c connect to lb.example:443 or 192.0.2.1:8502 (TCP).\n".into();
    assert_eq!(outcome, crate::run::Outcome { stderr, ..success(&format!("{token}\n")) });
}

#[test]
fn only_our_own_duration_flags_accept_days() {
    let response = json!({ "PeeringToken": "abc=", "ExpiresAt": "2030-01-08T00:00:00Z" });
    let server = MockServer::start(vec![MockResponse::post("/v1/peering/token", response)]);
    let run = CliRunner::against(&server);
    assert_eq!(run.consul(&["peering", "generate-token", "-name=c", "-expires-in=7d"]).exit, 0);
    assert_eq!(last_body(&server)["ExpiresIn"], "168h0m0s");
    let outcome = run.consul(&["acl", "token", "create", "-expires-ttl=7d"]);
    assert!(outcome.stderr.contains("parse error"), "{outcome:?}");
}

/// Scripts read the token from stdout, so the warning must go to stderr.
#[test]
fn generate_token_warning_goes_to_stderr() {
    let response = json!({ "PeeringToken": "abc=" });
    let response =
        MockResponse::post("/v1/peering/token", response).warning("the token names 10.0.0.5:8503");
    let run = CliRunner::against(&MockServer::start(vec![response]));
    for (format, stdout) in [("pretty", "abc=\n"), ("json", "{\"PeeringToken\":\"abc=\"}\n")] {
        let outcome = run.consul(&["peering", "generate-token", "-name=c", "-format", format]);
        let stderr = "Warning: the token names 10.0.0.5:8503\n".to_owned();
        assert_eq!(outcome, crate::run::Outcome { stderr, ..success(stdout) });
    }
}

#[test]
fn exported_services_prints_json_or_empty_line() {
    let peering = |services: Value| json!({ "ID": "i", "Name": "c", "State": "ACTIVE", "StreamStatus": { "ExportedServices": services } });
    let server = MockServer::start(vec![
        MockResponse::get("/v1/peering/c", peering(json!(["a", "b"]))),
        MockResponse::get("/v1/peering/c", peering(Value::Null)),
    ]);
    let run = CliRunner::against(&server);
    let line = ["peering", "exported-services", "-name", "c"];
    assert_eq!(
        run.consul(&[&line[..], &["-format=json"]].concat()),
        success("[{\"ID\":\"a\"},{\"ID\":\"b\"}]\n")
    );
    assert_eq!(run.consul(&line), success("\n"));
}

#[test]
fn delete_succeeds_without_read_permission() {
    let server = MockServer::start(vec![
        MockResponse::new("GET", "/v1/peering/c", 403, "Permission denied"),
        MockResponse::new("DELETE", "/v1/peering/c", 200, ""),
    ]);
    let outcome = CliRunner::against(&server).consul(&["peering", "delete", "-name", "c"]);
    assert_eq!(outcome, success("Successfully submitted peering connection, c, for deletion\n"));
}

#[test]
fn help_does_not_suggest_deletion_as_a_fix() {
    let help = CliRunner::default().consul(&["peering", "-h"]).stdout;
    let (before, remedies) = help.split_once("To diagnose a problem").unwrap();
    assert!(before.contains("peering delete") && !remedies.contains("peering delete"), "{help}");
}
