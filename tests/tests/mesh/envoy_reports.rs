//! The calls that real Envoys report, as the proxy status shows them.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use model::mesh::traffic::{Flow, FlowEnd, Reason, Traffic};
use product_tests::{
    mesh::{self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec, envoy},
    ports,
    scratch::Scratch,
};
use serde_json::{Value, json};

use crate::{
    backend::{HttpBackend, TcpBackend, listen},
    call::{self, HttpCall, HttpConnection, TcpConnection},
    jwt::issuer::Issuer,
    test_ca::TestCa,
};

fn traffic(cluster: &MeshCluster, proxy: &str) -> Option<Traffic> {
    let proxies = cluster.get(&format!("/v1/connect/proxy-status?service={proxy}"));
    serde_json::from_value(proxies[0]["Traffic"].clone()).unwrap()
}

#[track_caller]
fn wait_for_reporting(cluster: &MeshCluster, proxy: &str, expected: bool) {
    cluster.wait_for(&format!("/v1/connect/proxy-status?service={proxy}"), |proxies| {
        proxies[0]["LastReport"]["Connected"] == true
            && proxies[0]["Traffic"].is_object() == expected
    });
}

/// Returns the flow `SOURCE>DESTINATION` of a proxy, if it has a call that ended with `outcome`.
fn flow(
    cluster: &MeshCluster,
    proxy: &str,
    pair: &str,
    outcome: Option<Reason>,
) -> Result<Flow, String> {
    let name = |end: &Option<FlowEnd>| match end {
        Some(end) if end.peer.is_local() => end.service.name.to_string(),
        Some(end) => format!("{}/{}", end.peer, end.service.name),
        None => String::new(),
    };
    let flows = traffic(cluster, proxy).ok_or("it does not report")?.flows;
    let found = flows.iter().find(|Flow { key, recent, .. }| {
        let count =
            outcome.map_or_else(|| recent.calls - recent.failed(), |it| recent.failed_for(it));
        count > 0 && format!("{}>{}", name(&key.source), name(&key.destination)) == pair
    });
    found.cloned().ok_or_else(|| format!("{proxy} has no {pair} with {outcome:?}: {flows:?}"))
}

#[track_caller]
fn wait_for_flow(cluster: &MeshCluster, proxy: &str, pair: &str, outcome: Option<Reason>) -> Flow {
    mesh::wait("the call is reported", || flow(cluster, proxy, pair, outcome))
}

fn listener_updates(envoy: &RunningProxy) -> u64 {
    envoy.stat("listener_manager.listener_modified", "").unwrap()
}

fn set_reporting(cluster: &MeshCluster, is_on: bool) {
    let config = json!({"report_traffic": is_on});
    cluster.write_config(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
}

#[test]
fn single_calls_are_reported_with_their_caller_and_reason() {
    let scratch = Scratch::new("envoy-reports").unwrap();
    let dc = ClusterSpec::new("dc").with_acls().start(&scratch);
    let http = HttpBackend::start("api");
    let tcp = TcpBackend::start("db");
    let log = scratch.path("access.log");
    let logs =
        json!({"Enabled": true, "Type": "file", "Path": log, "TextFormat": "%ACCESS_LOG_TYPE%"});
    dc.write_config(&json!({"Kind": "proxy-defaults", "Name": "global", "AccessLogs": logs}));
    dc.set_protocol("api", "http");
    dc.set_protocol("rpc", "grpc");
    dc.allow("api", &["edge"]);
    dc.allow("db", &["web"]);
    dc.allow("rpc", &["web"]);
    let port = ports::free_port();
    let listener =
        json!({"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["*"]}]});
    dc.write_config(&json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]}));
    let upstreams = ["api", "db", "rpc", "absent"];
    let services = [
        upstreams.into_iter().fold(ServiceSpec::client("web"), ServiceSpec::upstream),
        ServiceSpec::new("api", http.port),
        ServiceSpec::new("db", tcp.port),
        ServiceSpec::client("rpc"),
    ]
    .map(|spec| dc.register(spec));
    let envoys = services.each_ref().map(|service| dc.start_sidecar(service, Proxy::Envoy));
    let edge = dc.start_gateway(&GatewaySpec::ingress("edge"), Proxy::Envoy);
    for (envoy, count) in [(&envoys[0], 3), (&edge, 1)] {
        mesh::wait_eq("the upstreams are healthy", count, || {
            envoy.admin("/ready")?;
            envoy.stat("cluster.", ".consul.membership_healthy")
        });
    }
    // Health checks are not calls.
    wait_for_reporting(&dc, "db", true);
    assert_eq!(traffic(&dc, "db"), Some(Traffic::default()));

    let [api, db, rpc, absent] = upstreams.map(|name| services[0].upstream(name));
    let probe = HttpCall::get("/").header("user-agent", ::mesh::traffic::PROBE_USER_AGENT);
    assert_eq!(probe.send(api).unwrap().status, 403);
    assert_eq!(HttpCall::get("/private").send(api).unwrap().status, 403);
    http.fail_next(1, 500);
    assert_eq!(HttpCall::get("/private").send(port).unwrap().status, 500);
    HttpCall::grpc("/private/Call").send_http2(rpc).unwrap();
    call::tcp(absent).unwrap_err();
    call::http(services[1].public_port, "/private").unwrap_err();
    let mut open = TcpConnection::open(db).unwrap();
    open.call().unwrap();
    for (proxy, pair, outcome) in [
        ("web", "web>api", Some(Reason::ErrorResponse)),
        ("api", "web>api", Some(Reason::Denied)),
        ("edge", "edge>api", Some(Reason::ErrorResponse)),
        ("api", "edge>api", Some(Reason::Application)),
        ("web", "web>rpc", Some(Reason::ErrorResponse)),
        ("rpc", "web>rpc", Some(Reason::ConnectFailed)),
        ("web", "web>absent", Some(Reason::NoHealthyEndpoint)),
        ("api", ">api", Some(Reason::CallerTls)),
        ("web", "web>db", None),
        ("db", "web>db", None),
    ] {
        let flow = wait_for_flow(&dc, proxy, pair, outcome);
        assert_eq!(flow.recent.calls, 1, "{flow:?}");
        assert!(outcome.is_some() || flow.latency.is_some(), "{flow:?}");
        assert!(!format!("{flow:?}").contains("private"), "{flow:?}");
    }

    dc.allow("db", &["other"]);
    call::wait_for_tcp_denial(db, &tcp);
    wait_for_flow(&dc, "db", "web>db", Some(Reason::Denied));
    wait_for_flow(&dc, "web", "web>db", Some(Reason::Reset));
    envoys.iter().chain([&edge]).for_each(RunningProxy::assert_no_rejections);
    let lines = product_tests::log::read(&log);
    assert!(lines.contains("DownstreamEnd") && !lines.contains("Periodic"), "{lines}");
}

/// Returns the port of a server that sends half of each response's body.
fn start_stalling_backend() -> u16 {
    let port = ports::free_port();
    let listener = listen(port);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                while stream.read(&mut [0; 16_384]).is_ok_and(|count| count > 0) {
                    _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndo");
                }
            });
        }
    });
    port
}

#[test]
fn a_stalled_body_and_a_missing_key_set_are_reported() {
    let scratch = Scratch::new("envoy-reports").unwrap();
    let dc = ClusterSpec::new("dc").start(&scratch);
    let key_port = ports::free_port();
    let keys = json!({"Remote": {"URI": format!("http://127.0.0.1:{key_port}/private")}});
    let issuer = Issuer::new("idp");
    let mut provider = issuer.entry();
    provider["JSONWebKeySet"] = keys;
    dc.write_config(&provider);
    dc.set_protocol("half", "http");
    dc.set_protocol("signed", "http");
    dc.write_config(&json!({
        "Kind": "service-intentions", "Name": "signed", "JWT": {"Providers": [{"Name": "idp"}]},
        "Sources": [{"Name": "web", "Action": "allow"}],
    }));
    let services = [
        ServiceSpec::client("web").upstream("half").upstream("signed"),
        ServiceSpec::new("half", start_stalling_backend()),
        ServiceSpec::client("signed"),
    ]
    .map(|spec| dc.register(spec));
    let envoys = services.each_ref().map(|service| dc.start_sidecar(service, Proxy::Envoy));
    for proxy in ["web", "half"] {
        mesh::wait("the stalled body is reported", || {
            let address = ("127.0.0.1", services[0].upstream("half"));
            let mut caller = TcpStream::connect(address).map_err(|e| e.to_string())?;
            caller.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
            _ = caller.write_all(b"GET / HTTP/1.1\r\nHost: half\r\n\r\n");
            _ = caller.read_to_end(&mut Vec::new());
            drop(caller);
            flow(&dc, proxy, "web>half", Some(Reason::Stalled))
        });
    }

    let bearer = format!("Bearer {}", issuer.sign(&json!({})));
    let request = HttpCall::get("/").header("authorization", &bearer);
    let flow = mesh::wait("the key set is reported", || {
        request.send(services[0].upstream("signed"))?;
        flow(&dc, "signed", "web>signed", Some(Reason::KeySet))
    });
    let expected = format!("jwt-provider idp gets no key set from 127.0.0.1, port {key_port}");
    assert_eq!(&*flow.last_error.unwrap().detail, expected);
    envoys.iter().for_each(RunningProxy::assert_no_rejections);
}

#[test]
fn a_call_through_a_mesh_gateway_is_attributed_to_the_peers_service() {
    let scratch = Scratch::new("envoy-reports").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&east, &west);
    let backend = HttpBackend::start("api");
    east.set_protocol("api", "http");
    east.allow("api", &["west/web"]);
    east.export(&["api"], "west");
    let api = east.register(ServiceSpec::new("api", backend.port));
    let web = west.register(ServiceSpec::client("web").peer_upstream("api", "east"));
    let _proxies = [
        east.start_sidecar(&api, Proxy::Envoy),
        west.start_sidecar(&web, Proxy::Envoy),
        east.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy),
    ];
    for (cluster, proxy, pair) in [
        (&west, "web", "web>east/api"),
        (&east, "mesh-gateway", "west/web>api"),
        (&east, "api", "west/web>api"),
    ] {
        mesh::wait("the calls are reported", || {
            call::http(web.upstream("api"), "/")?;
            flow(cluster, proxy, pair, None)
        });
    }
}

#[test]
fn only_the_operators_switch_changes_listeners() {
    let scratch = Scratch::new("envoy-reports").unwrap();
    let mut dc = ClusterSpec::new("dc").start(&scratch);
    set_reporting(&dc, false);
    dc.set_protocol("absent", "http");
    let web = dc.register(ServiceSpec::client("web").upstream("absent"));
    let mut envoy = dc.start_sidecar(&web, Proxy::Envoy);
    envoy.wait("it is ready", |envoy| envoy.admin("/ready"));
    wait_for_reporting(&dc, "web", false);
    let has = |text: &str| envoy.admin("/config_dump").map(|dump| dump.contains(text));
    assert_eq!(has("consul_report"), Ok(false));

    set_reporting(&dc, true);
    wait_for_reporting(&dc, "web", true);
    let restart = |dc: &mut MeshCluster| {
        dc.datacenter.kill(&dc.node);
        dc.datacenter.launch(&dc.node);
        dc.datacenter.leader();
    };

    // Neither a new key nor sampling changes a listener.
    let updates = listener_updates(&envoy);
    restart(&mut dc);
    wait_for_reporting(&dc, "web", true);
    let is_sampled = || {
        let routes = envoy.admin("/config_dump?resource=dynamic_route_configs")?;
        Ok(routes.contains("consul_report_sampling"))
    };
    // Many callers keep Envoy busy on a loaded machine too.
    let flood = [(); 16].map(|()| {
        let mut connection = HttpConnection::http1(web.upstream("absent")).unwrap();
        mesh::Traffic::start(move || {
            (0..20).try_for_each(|_| connection.send(&HttpCall::get("/")).map(drop))
        })
    });
    mesh::wait_eq("a flood of failures is sampled", true, is_sampled);
    drop(flood);
    wait_for_flow(&dc, "web", "web>absent", Some(Reason::NoHealthyEndpoint));
    mesh::wait_eq("sampling ends with the flood", false, is_sampled);
    assert_eq!(listener_updates(&envoy), updates);

    // As after an upgrade, the agent finds an Envoy whose listeners do not report.
    set_reporting(&dc, false);
    mesh::wait_eq("Envoy has no cluster for reports", false, || {
        Ok(envoy.admin("/clusters")?.contains("consul_report"))
    });
    restart(&mut dc);
    wait_for_reporting(&dc, "web", false);
    set_reporting(&dc, true);
    wait_for_reporting(&dc, "web", true);
    envoy.assert_no_rejections();
}

/// Like `consul-dataplane`'s, this bootstrap has no cluster that reports could use.
#[test]
fn an_envoy_with_another_bootstrap_reports_directly_and_follows_the_certificate() {
    let scratch = Scratch::new("envoy-reports").unwrap();
    let dc = ClusterSpec::new("dc").with_grpc_tls().start(&scratch);
    let web = dc.register(ServiceSpec::client("web").upstream("absent"));
    let flags = ["connect", "envoy", "-bootstrap", "-sidecar-for=web", "-admin-bind=127.0.0.1:0"];
    let bootstrap = String::from_utf8(dc.command().args(flags).output().unwrap().stdout).unwrap();
    scratch.write("bootstrap.json", &bootstrap.replace("local_agent", "custom")).unwrap();
    let mut command = Command::new(envoy::binary());
    command.args(["--disable-hot-restart", "--concurrency", "1", "--config-path"]);
    command.arg(scratch.path("bootstrap.json"));
    let _envoy = scratch.spawn("envoy", command).unwrap();
    wait_for_reporting(&dc, "web", true);

    let (certificate, key) = TestCa::new("next").issue(&["CN=agent", "DNS=localhost"]);
    scratch.write("dc-tls/dc-client-consul-0.pem", &certificate).unwrap();
    scratch.write("dc-tls/dc-client-consul-0-key.pem", &key).unwrap();
    dc.request("PUT", "/v1/agent/reload", &Value::Null);
    mesh::wait("the calls are reported", || {
        call::tcp(web.upstream("absent")).unwrap_err();
        flow(&dc, "web", "web>absent", Some(Reason::NoHealthyEndpoint))
    });
}
