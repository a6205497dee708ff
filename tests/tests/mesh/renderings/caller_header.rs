//! The removal of `x-consul-caller` from everything that Envoy forwards.

use std::io::{BufRead, BufReader, Read};

use mesh::plan::{CallerHeader, Cluster, Forwarding, Protocol};
use product_tests::ports;
use product_tests::scratch::Scratch;
use xds::Release;

use super::envoy::Envoy;
use super::plans::*;
use crate::backend::{self, HttpBackend};
use crate::call::{self, HttpCall, HttpConnection, marker};
use crate::test_ca::TestCa;
use crate::tls_client::stall;

const FORGED: [&str; 6] = [
    "x-consul-caller",
    "X-Consul-Caller",
    "X_CONSUL_CALLER",
    "x-consul_caller",
    "x.consul.caller",
    "x~consul!caller",
];
const SIMILAR: &str = "x-consul-caller-id";

/// Returns the names that arrive of [`FORGED`] and [`SIMILAR`].
fn send_headers(connection: &mut HttpConnection, backend: &HttpBackend) -> Vec<String> {
    let path = format!("/{}", marker());
    let request = FORGED.iter().fold(HttpCall::get(&path), |it, name| it.header(name, "forged"));
    assert_eq!(connection.send(&request.header(SIMILAR, "kept")).unwrap().status, 200);
    let headers = backend.find(&path).unwrap().headers;
    headers.into_keys().filter(|name| name.contains("caller")).collect()
}

fn check_headers_and_trailers(release: Release) {
    let scratch = Scratch::new("caller-header").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let backend = HttpBackend::start("api");
    let mut plan = empty_plan(&home, &east);
    let [http1, grpc] =
        [("http1", Protocol::Http), ("grpc", Protocol::Grpc)].map(|(name, protocol)| {
            plan.clusters.insert(name.into(), Cluster { protocol, ..application(backend.port) });
            listen(&mut plan, name, vec![chain(name, http(name, |http| http.protocol = protocol))])
        });
    let mut envoy = Envoy::start_as(release, &scratch, &update(&plan, &home), &[]);
    let mut open = HttpConnection::http1(http1).unwrap();
    assert_eq!(send_headers(&mut open, &backend).len(), FORGED.len());
    let trailers = [&FORGED[..], &[SIMILAR]].concat();
    assert_eq!(call::echo_trailers(grpc, &trailers).unwrap().len(), FORGED.len());

    let settings = [CallerHeader::Remove, CallerHeader::Set];
    for (listener, setting) in plan.listeners.iter_mut().zip(settings) {
        let Forwarding::Http(http) = &mut listener.filter_chains[0].forwarding else { panic!() };
        http.caller_header = setting;
    }
    envoy.apply(&update(&plan, &home));
    assert_eq!(send_headers(&mut open, &backend), [SIMILAR]);
    for port in [http1, grpc] {
        for connection in [HttpConnection::http1(port), HttpConnection::http2(port)] {
            assert_eq!(send_headers(&mut connection.unwrap(), &backend), [SIMILAR]);
        }
    }
    assert_eq!(call::echo_trailers(grpc, &trailers).unwrap(), [SIMILAR]);
    assert_eq!(call::echo_trailers(grpc, &FORGED), Ok(Vec::new()));
    assert_eq!(envoy.proxy.stat("", "lua.errors"), Ok(0));
}

#[test]
fn every_spelling_is_removed_from_headers_and_trailers() {
    check_headers_and_trailers(Release::default());
    check_headers_and_trailers(Release::OLDEST);
}

#[test]
fn neither_an_upgrade_nor_a_chunked_body_carries_the_header() {
    let scratch = Scratch::new("caller-upgrade").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let application_port = ports::free_port();
    let listener = backend::listen(application_port);
    let mut plan = empty_plan(&home, &east);
    plan.clusters.insert("app".into(), application(application_port));
    let forwarding = http("app", |http| http.caller_header = CallerHeader::Remove);
    let port = listen(&mut plan, "public", vec![chain("public", forwarding)]);
    let _envoy = Envoy::start(&scratch, &update(&plan, &home));

    // Returns all that the application reads. It responds once it has read the line `last`.
    let exchange = |request: &str, last: &str| {
        let _client = stall(port, request.as_bytes());
        let mut socket = listener.accept().unwrap().0;
        socket.set_read_timeout(Some(call::CALL_TIMEOUT)).unwrap();
        let mut reader = BufReader::new(socket.try_clone().unwrap());
        let mut received = String::new();
        while !received.ends_with(last) {
            assert_ne!(reader.read_line(&mut received).unwrap(), 0, "{received}");
        }
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        std::io::Write::write_all(&mut socket, response).unwrap();
        reader.read_to_string(&mut received).unwrap();
        assert!(!received.contains("forged"), "{received}");
        received
    };
    let forged = "X_Consul_Caller: forged\r\n";
    let start = format!("/ HTTP/1.1\r\nhost: api\r\n{forged}");
    let upgrade = format!("GET {start}connection: upgrade\r\nupgrade: websocket\r\n\r\n");
    // The application declines the upgrade, so it would read what follows as a request.
    let received = exchange(&format!("{upgrade}GET {start}\r\n"), "\r\n\r\n");
    assert!(received.contains("upgrade: websocket"), "{received}");
    let chunked =
        format!("POST {start}transfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n{forged}\r\n");
    exchange(&chunked, "a\r\n0\r\n");
}
