//! Tests of malicious names. Names with a required format are rejected, free-form names are stored
//! verbatim, and no name allows path traversal.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use product_tests::poll::{self, WAIT_TIMEOUT};
use serde_json::{Value, json};

use crate::sockets::send_raw_request;
use crate::subject::SeededAgent;

/// Returns names with path traversal, control characters, metacharacters or excessive length.
fn hostile_names() -> Vec<String> {
    let fixed = [
        "../../../../tmp/odd",
        "/etc/passwd",
        "..",
        ".",
        "a/b",
        "a\\b",
        "a\0b",
        "a\nb\r\nX-Odd: 1",
        "\u{1b}[2J",
        "bad name",
        "Ünï",
        "\u{202e}evil",
        "%2e%2e%2fodd",
        "a'b\"c;d`e$(f)",
        "-",
        "web.service.consul",
        "*",
    ];
    let long = ["k".repeat(300), "ü".repeat(3_000)];
    fixed.into_iter().map(str::to_owned).chain(long).collect()
}

#[test]
fn peer_partition_and_namespace_names_must_be_dns_labels() {
    let subject = SeededAgent::start("labels");
    for name in hostile_names() {
        let body = |key: &str| json!({ key: name }).to_string();
        let message = subject.expect_rejection(500, "POST", "/v1/peering/token", &body("PeerName"));
        assert!(message.contains("a valid peering name must consist of"), "{message}");
        for path in ["/v1/partition", "/v1/namespace"] {
            let message = subject.expect_rejection(400, "PUT", path, &body("Name"));
            assert!(
                message.contains("use 1 to 63 lower-case letters, digits and '-'"),
                "{message}"
            );
        }
        let in_body = json!({ "Name": "x", "Namespace": name }).to_string();
        if name != "*" {
            let message =
                subject.expect_rejection(400, "PUT", "/v1/agent/service/register", &in_body);
            assert!(message.contains("does not exist"), "{message}");
        }
    }
    let missing =
        subject.expect_rejection(400, "POST", "/v1/peering/token", "{\"PeerName\": \"\"}");
    assert!(missing.contains("PeerName is required"), "{missing}");
    subject.assert_unaffected();
}

/// As in Consul, services, checks and nodes may have any name. Names that are not valid in DNS are
/// omitted from DNS responses.
#[test]
fn service_and_node_names_are_stored_verbatim() {
    let mut subject = SeededAgent::start("kept");
    let names = hostile_names();
    for name in &names {
        let put = |path: &str, body: Value| {
            subject
                .agent
                .request_json("PUT", path, &body.to_string())
                .unwrap_or_else(|error| panic!("{error}"));
        };
        put("/v1/agent/service/register", json!({ "Name": name, "ID": name }));
        put("/v1/agent/check/register", json!({ "Name": name, "ID": name, "TTL": "60m" }));
        put("/v1/catalog/register", json!({ "Node": name, "Address": "192.0.2.7" }));
        let defaults = json!({ "Kind": "service-defaults", "Name": name });
        if name == "*" {
            let message = subject.expect_rejection(500, "PUT", "/v1/config", &defaults.to_string());
            assert!(message.contains("not a wildcard"), "{message}");
        } else {
            put("/v1/config", defaults);
        }
    }
    subject = subject.kill_and_restart();
    let agent = &subject.agent;
    for (path, key) in [
        ("/v1/agent/services", "ID"),
        ("/v1/agent/checks", "CheckID"),
        ("/v1/catalog/nodes", "Node"),
        ("/v1/config/service-defaults", "Name"),
    ] {
        let rows = agent.request_json("GET", path, "").unwrap();
        let listed = rows.as_array().map(|rows| rows.iter().collect::<Vec<_>>());
        let rows =
            listed.unwrap_or_else(|| rows.as_object().into_iter().flatten().map(|r| r.1).collect());
        let found: BTreeSet<&str> = rows.iter().filter_map(|row| row[key].as_str()).collect();
        for name in names.iter().filter(|name| *name != "*" || key != "Name") {
            assert!(found.contains(&**name), "{path} does not list {name:?}");
        }
    }
    let data = subject.scratch.path("subject-data");
    assert_eq!(
        files_outside_data_dir(&subject.scratch.path(""), &data),
        ["subject.hcl", "subject.log"]
    );
    for name in &names {
        let delete = |path: String| agent.request_json("DELETE", &path, "").map(drop);
        let body = json!({ "Node": name }).to_string();
        agent.request_json("PUT", "/v1/catalog/deregister", &body).unwrap();
        let escaped = percent_encode(name);
        for kind in ["service", "check"] {
            let path = format!("/v1/agent/{kind}/deregister/{escaped}");
            agent.request_json("PUT", &path, "").unwrap();
        }
        delete(format!("/v1/config/service-defaults/{escaped}")).unwrap();
    }
    assert!(subject.agent.request_json("GET", "/v1/status/leader", "").is_ok());
    subject.assert_serves_other_clients();
}

#[test]
fn kv_keys_are_percent_decoded_without_normalization() {
    let subject = SeededAgent::start("keys");
    let long = "k".repeat(60_000);
    for (path, key) in [
        ("..%2f..%2fetc%2fpasswd", "../../etc/passwd"),
        ("%2e%2e/%2e%2e/etc/shadow", "../../etc/shadow"),
        ("a/%2Fb/%2E/%2E%2E/c", "a//b/./../c"),
        ("100%2525", "100%25"),
        ("gr%C3%BCn%20+", "grün +"),
        (&*long, &*long),
    ] {
        let path = format!("/v1/kv/{path}");
        assert_eq!(subject.agent.request_json("PUT", &path, "odd"), Ok(Value::Bool(true)));
        let row = subject.agent.request_json("GET", &path, "").unwrap();
        assert_eq!(row[0]["Key"], key);
        assert_eq!(subject.agent.request_json("DELETE", &path, ""), Ok(Value::Bool(true)));
    }
    subject.assert_unaffected();
}

#[test]
fn rejects_undecodable_paths() {
    let subject = SeededAgent::start("paths");
    for path in [
        "/v1/kv/",
        "/v1/catalog/service/",
        "/v1/catalog/node/",
        "/v1/health/service/",
        "/v1/agent/service/deregister/",
        "/v1/peering/",
        "/v1/partition/",
        "/v1/config/service-defaults/",
    ] {
        let method = if path.contains("/agent/") { "PUT" } else { "GET" };
        for (name, expected) in [
            ("a%00b", "non-printable character"),
            ("a%0d%0ab", "non-printable character"),
            ("a%1b%5b2J", "non-printable character"),
            ("%e2%80%8b", "non-printable character"),
            ("a%ffb", "not UTF-8"),
            ("%c0%ae%c0%ae", "not UTF-8"),
            ("a%zz", "two hexadecimal digits"),
            ("a%4", "two hexadecimal digits"),
        ] {
            let message = subject.expect_rejection(400, method, &format!("{path}{name}"), "");
            assert!(message.contains(expected), "{path}{name}: {message}");
        }
    }
    let port = subject.agent.spec.http_port;
    for bytes in [&b"a\xffb"[..], b"a\x01b", b"a\0b", b"a b"] {
        let request = [
            b"PUT /v1/kv/",
            bytes,
            b" HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
        ]
        .concat();
        let response = send_raw_request(port, &request);
        assert!(response.starts_with("HTTP/1.1 400 "), "{bytes:?}: {response}");
    }
    for (path, location) in [
        ("/v1/catalog/../agent/leave", "/v1/agent/leave"),
        ("//evil.example/v1/kv/x", "/evil.example/v1/kv/x"),
        ("/v1//peerings", "/v1/peerings"),
        ("/v1/kv/../agent/leave", "/v1/agent/leave"),
    ] {
        let response = subject.agent.request("GET", path, "").unwrap();
        assert_eq!((response.status, response.header("Location")), (307, Some(location)), "{path}");
    }
    subject.assert_unaffected();
}

/// Returns the sorted entry names of `dir`, excluding the data directory `data`. Also asserts that
/// all service and check files are inside `data`.
fn files_outside_data_dir(dir: &Path, data: &Path) -> Vec<String> {
    let outside = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let mut outside: Vec<String> =
        outside.map(|name| name.to_string_lossy().into_owned()).collect();
    outside.retain(|name| dir.join(name) != data);
    outside.sort();
    let stored = |sub: &str| {
        fs::read_dir(data.join(sub))
            .unwrap()
            .filter(|entry| entry.as_ref().unwrap().path().is_file())
            .count()
    };
    let count = hostile_names().len();
    // The fixture adds one service and one check.
    assert_eq!(
        (stored("services"), stored("checks")),
        (count + 1, count + 1),
        "service and check file counts"
    );
    outside
}

fn percent_encode(name: &str) -> String {
    name.bytes().map(|byte| format!("%{byte:02x}")).collect()
}

/// The DNS server survives invalid names and malformed packets.
#[test]
fn dns_survives_hostile_names_and_malformed_packets() {
    let port = product_tests::ports::free_port();
    let subject = SeededAgent::start_with_config("dns", &format!("ports {{ dns = {port} }}"));
    for name in hostile_names() {
        let body = json!({ "Name": name, "ID": name, "Port": 1 }).to_string();
        subject.agent.request_json("PUT", "/v1/agent/service/register", &body).unwrap();
    }
    let build_query = |name: &[u8]| {
        let labels: Vec<u8> = [name, b"service", b"consul"]
            .iter()
            .flat_map(|label| [&[label.len() as u8][..], label].concat())
            .collect();
        [&[7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0][..], &labels, &[0, 0, 33, 0, 1]].concat()
    };
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let query_rcode = |packet: &[u8]| -> Result<u8, String> {
        socket.send_to(packet, ("127.0.0.1", port)).unwrap();
        let mut reply = [0; 2_048];
        let length = socket.recv(&mut reply).map_err(|error| error.to_string())?;
        reply[..length]
            .get(3)
            .map(|flags| flags & 15)
            .ok_or_else(|| "truncated response".to_owned())
    };
    for name in [&b"a\0b"[..], b"a\nb", b"..", b"a/b", b"\xff\xfe", b"\x1b[2J", b"*"] {
        let code = query_rcode(&build_query(name)).unwrap();
        assert!(code == 0 || code == 3, "{name:?}: {code}");
    }
    // Malformed packets get an error or no response, and valid queries still succeed.
    let valid_query = build_query(b"web");
    for length in 0..valid_query.len() {
        socket.send_to(&valid_query[..length], ("127.0.0.1", port)).unwrap();
    }
    socket.send_to(&[0xff; 512], ("127.0.0.1", port)).unwrap();
    let result = poll::until(WAIT_TIMEOUT, || match query_rcode(&valid_query)? {
        0 => Ok(()),
        code => Err(format!("code {code}")),
    });
    assert_eq!(result, Ok(()));
    assert_eq!(product_tests::log::find_panic_line(&subject.agent.process.log()), None);
}
