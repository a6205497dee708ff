//! Streams, blocking queries, snapshots, and the limits on bad or unauthorized input.

use std::io::{ErrorKind, Read, Write};
use std::net::Shutdown;

use product_tests::agent::Agent;
use serde_json::{Value, json};

use super::client::*;

/// Waits for this number of blocked queries, plus the few that the server has itself.
fn wait_for_blocked(server: &Agent, count: f64) {
    let name = "rpc.queries_blocking";
    let has_count = |metrics: &Value| {
        let mut rows = metrics["Gauges"].as_array().into_iter().flatten();
        let row = rows.find(|row| row["Name"].as_str().unwrap().ends_with(name));
        row.is_some_and(|row| (count..count + 10.0).contains(&row["Value"].as_f64().unwrap()))
    };
    server.wait_for("/v1/agent/metrics", name, has_count);
}

#[test]
fn blocked_queries_are_acknowledged_cancelled_and_woken() {
    let server = start_server("");
    server.request_json("PUT", "/v1/kv/k", "old").unwrap();
    let mut session = Session::new(&server);
    let mut read = json!({"Key": "k", "Token": "root"});
    read["MinQueryIndex"] = session.call("KVS.Get", &read).unwrap()["Index"].clone();
    // More than the yamux library permits by default.
    let streams: Vec<u32> = (0..600).map(|_| session.open(&request("KVS.Get", &read))).collect();
    assert_eq!(session.receive(streams[0]), (ACK, Vec::new()));
    wait_for_blocked(&server, 600.0);
    streams[1..].iter().for_each(|stream| session.send(WINDOW_UPDATE, FIN, *stream, &[]));
    wait_for_blocked(&server, 1.0);
    server.request_json("PUT", "/v1/kv/k", "new").unwrap();
    assert_eq!(session.response(streams[0])[1]["Entries"][0]["Value"], "new");

    // The stream is reused, for a request in pieces whose index is from another history.
    read["MinQueryIndex"] = 1_000_000.into();
    request("KVS.Get", &read).chunks(3).for_each(|it| session.send(DATA, 0, streams[0], it));
    assert_eq!(session.response(streams[0])[1]["Entries"][0]["Value"], "new");
}

#[test]
fn bad_request_fails_only_its_own_call() {
    let server = start_server("telemetry { prometheus_retention_time = \"1m\" }");
    let mut session = Session::new(&server);
    for (method, body, error) in [
        ("No.Such\n", json!({}), "rpc: can't find method No.Such\\n"),
        ("KVS.List", json!([]), "expected a map"),
        ("KVS.List", json!({"Token": 1}), "Token is not UTF-8 text"),
        ("KVS.List", json!({"Token": "root", "Namespace": "a"}), "only the default partition"),
    ] {
        let text = session.call(method, &body).unwrap_err();
        assert!(text.contains(error), "{text}");
    }
    let overlapping = request("Status.Ping", &json!({})).repeat(2);
    for input in [&b"\xc1"[..], b"\x80\xdb\xff\xff\xff\xff", &overlapping] {
        let stream = session.open(input);
        assert_eq!([session.receive(stream).0, session.receive(stream).0], [ACK, RST]);
    }
    session.call("Status.Ping", &json!({})).unwrap();
    let metrics = server.request("GET", "/v1/agent/metrics?format=prometheus", "").unwrap().body;
    assert!(metrics.contains("consul_rpc_unknown_method 1\n"), "{metrics}");
}

#[test]
fn oversized_write_is_refused_unread_and_the_stream_stays_usable() {
    let server = start_server("");
    let mut socket = connect(&server, 0);
    let mut call = |value: String| {
        let body = json!({"Op": "set", "DirEnt": {"Key": "k", "Value": value}, "Token": "root"});
        socket.write_all(&request("KVS.Apply", &body)).unwrap();
        let [header, _] = [(); 2].map(|()| rmpv::decode::read_value(&mut socket).unwrap());
        to_json(&header)["Error"].as_str().unwrap().to_owned()
    };
    let error = call("x".repeat(12 << 20));
    assert!(error.starts_with("the request is too large"), "{error}");
    assert_eq!(call("small".to_owned()), "");
}

#[test]
fn open_streams_are_limited_until_the_connection_shows_a_token() {
    let server = start_server("");
    for token in ["unknown", "root"] {
        let mut session = Session::new(&server);
        session.call("Status.Ping", &json!({"Token": token})).unwrap();
        let result = (0..170).try_for_each(|batch| {
            let streams = (0..100).map(|number| 101 + 200 * batch + 2 * number);
            let frames = streams.flat_map(|id| Session::frame(WINDOW_UPDATE, SYN, id, &[]));
            session.socket.write_all(&frames.collect::<Vec<u8>>())?;
            session.socket.read_exact(&mut [0; 100 * 12])
        });
        assert_eq!(result.is_ok(), token == "root", "{result:?}");
        assert_ne!(result.map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    }
}

#[test]
fn snapshot_is_saved_and_restored_only_with_permission() {
    let server = start_server("");
    let exchange = |operation: u8, token: &str, archive: &[u8]| {
        let mut socket = connect(&server, 5);
        let header = pack(&json!({"Op": operation, "Token": token}));
        socket.write_all(&[&header, archive].concat()).unwrap();
        socket.shutdown(Shutdown::Write).unwrap();
        let header = to_json(&rmpv::decode::read_value(&mut socket).unwrap());
        let mut rest = Vec::new();
        socket.read_to_end(&mut rest).unwrap();
        (header["Error"].as_str().unwrap_or_default().to_owned(), rest)
    };
    let value = || server.request("GET", "/v1/kv/k?raw", "").unwrap().body;
    server.request_json("PUT", "/v1/kv/k", "saved").unwrap();
    let (_, archive) = exchange(0, "root", &[]);
    server.request_json("PUT", "/v1/kv/k", "later").unwrap();
    for (error, rest) in [exchange(0, "", &[]), exchange(1, "", &archive)] {
        assert!(error.starts_with("Permission denied") && rest.is_empty(), "{error}");
    }
    assert_ne!(exchange(1, "root", &archive[..archive.len() / 2]).0, "");
    assert_eq!(value(), "later");
    assert_eq!(exchange(1, "root", &archive).0, "");
    assert_eq!(value(), "saved");
}
