//! Filter chains and clusters for named ports.

use std::io::{BufRead, BufReader};

use mesh::plan::{ChainMatch, Cluster, FilterChain, Forwarding, Protocol};
use product_tests::mesh::wait_eq;
use product_tests::scratch::Scratch;

use super::Connection;
use super::envoy::Envoy;
use super::plans::*;
use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, marker};
use crate::test_ca::{TestCa, service_uri};
use crate::tls_client::stall;

/// Returns the chains of the default port and of `admin`, whose clusters are `main` and `admin`.
fn with_ports(matching: &ChainMatch, forwarding: impl Fn(&str) -> Forwarding) -> Vec<FilterChain> {
    let to = |(cluster, port): (&str, Option<&str>)| FilterChain {
        matching: matching.clone(),
        port: port.map(Into::into),
        tls: mutual(api()),
        ..chain(cluster, forwarding(cluster))
    };
    [("main", None), ("admin", Some("admin"))].map(to).into()
}

#[test]
fn alpn_selects_a_listed_port_under_each_condition_and_closes_any_other() {
    let scratch = Scratch::new("port-chains").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let mut plan = empty_plan(&home, &east);
    let backends = ["main", "admin"].map(|name| {
        let backend = TcpBackend::start(name);
        plan.clusters.insert(name.into(), application(backend.port));
        backend
    });
    let names = ChainMatch::ServerNames(vec!["api".into(), "other".into()]);
    let gateway = listen(&mut plan, "gateway", with_ports(&names, tcp));
    // This listener's permissive chain is for another port, so TLS is inspected on its own.
    let permissive = |port| FilterChain {
        matching: ChainMatch::Destination { addresses: Vec::new(), port: Some(port) },
        ..chain("permissive", tcp("greeter"))
    };
    let mut chains = with_ports(&ChainMatch::Any, tcp);
    chains.push(permissive(backends[0].port));
    let sidecar = listen(&mut plan, "sidecar", chains);
    // A connection to this listener looks like one that was redirected from the permissive port.
    let redirected = listen(&mut plan, "redirected", with_ports(&ChainMatch::Any, tcp));
    plan.listeners[2].filter_chains.push(permissive(redirected));
    let greeter_port = product_tests::ports::free_port();
    let greeter = crate::backend::listen(greeter_port);
    plan.clusters.insert("greeter".into(), application(greeter_port));
    let mut envoy = Envoy::start_with(&scratch, &update(&plan, &home), &["--drain-time-s", "1"]);

    let web = east.client(&[&service_uri(EAST, "web")]);
    let admin = web.offering(&["consul~admin", "consul~"]);
    let assert_closed = |port_name: &str, port, server_name| {
        let line = marker();
        let reply = web.offering(&[port_name, "consul~"]).send(port, server_name, &line);
        assert!(reply.is_err() && !backends.iter().any(|it| it.has_received(&line)), "{reply:?}");
    };
    for (port, name) in [(sidecar, "api"), (gateway, "api"), (gateway, "other")] {
        assert_eq!(web.call(port, name).as_deref(), Ok("main"));
        assert_eq!(web.offering(&["h2", "http/1.1"]).call(port, name).as_deref(), Ok("main"));
        assert_eq!(admin.call(port, name).as_deref(), Ok("admin"));
        let stream = admin.connect(port, name).unwrap();
        assert_eq!(stream.conn.alpn_protocol(), Some(&b"consul~admin"[..]));
        assert_closed("consul~unknown", port, name);
    }
    assert_closed("consul~admin", gateway, "unknown");

    // The application speaks first on the permissive port, which an inspector would stall.
    std::thread::spawn(move || {
        std::io::Write::write_all(&mut greeter.accept().unwrap().0, b"hello\n").unwrap();
    });
    assert_eq!(BufReader::new(stall(redirected, b"")).lines().next().unwrap().unwrap(), "hello");

    // Renaming a port ends its connections, and no others.
    let mut kept = Connection::open(&web, sidecar);
    let mut removed = Connection::open(&admin, sidecar);
    assert_eq!((&*kept.send("a\n"), &*removed.send("a\n")), ("main:a\n", "admin:a\n"));
    plan.listeners[1].filter_chains[1].port = Some("renamed".into());
    envoy.apply(&update(&plan, &home));
    wait_eq("the removed port's connection is closed", "", || Ok(removed.send("b\n")));
    assert_closed("consul~admin", sidecar, "api");
    assert_eq!(kept.send("c\n"), "main:c\n");

    // A gateway closes the calls for a port even if it has none left.
    plan.listeners[0].filter_chains.truncate(1);
    envoy.apply(&update(&plan, &home));
    wait_eq("the last port is removed", true, || Ok(admin.call(gateway, "api").is_err()));
    assert_closed("consul~admin", gateway, "api");
    assert_eq!(web.call(gateway, "api").as_deref(), Ok("main"));
}

#[test]
fn clusters_select_their_port_in_each_http_version() {
    let scratch = Scratch::new("port-clusters").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let mut plan = empty_plan(&home, &east);
    let (main, admin) = (HttpBackend::start("main"), HttpBackend::start("admin"));
    let uri = service_uri(HOME, "api");
    let callers = [Protocol::Http, Protocol::Http2, Protocol::Grpc].map(|protocol| {
        let name = |cluster: &str| format!("{protocol:?}-{cluster}");
        let forwarding = |cluster: &str| http(&name(cluster), |http| http.protocol = protocol);
        let public = listen(&mut plan, &name("public"), with_ports(&ChainMatch::Any, forwarding));
        for (cluster, port) in [("main", main.port), ("admin", admin.port)] {
            plan.clusters.insert(name(cluster).into(), Cluster { protocol, ..application(port) });
        }
        let ports = ["admin", "unknown"].map(|port| {
            let cluster = format!("to-{port}");
            let upstream =
                Cluster { protocol, port: Some(port.into()), ..verified(public, api(), "", &uri) };
            plan.clusters.insert(name(&cluster).into(), upstream);
            listen(&mut plan, &name(&cluster), vec![chain(&cluster, forwarding(&cluster))])
        });
        (protocol, ports)
    });
    let _envoy = Envoy::start(&scratch, &update(&plan, &home));

    for (protocol, [listed, unknown]) in callers {
        let path = format!("/{}", marker());
        assert_eq!(call::http(listed, &path).as_deref(), Ok("admin"), "{protocol:?}");
        assert_eq!(admin.find(&path).unwrap().is_http2, protocol != Protocol::Http);
        assert_eq!(HttpCall::get("/").send(unknown).unwrap().status, 503, "{protocol:?}");
        if protocol != Protocol::Http {
            let response = HttpCall::grpc("/a.B/C").send_http2(listed).unwrap();
            assert_eq!((&*response.body, &*response.headers["grpc-status"]), ("admin", "0"));
        }
    }
    assert_eq!(main.requests().len(), 0);
}
