//! Two peered clusters with everything that could be mistaken for a fault, and no fault.

use std::time::{Duration, Instant};

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec, Traffic,
};
use product_tests::scratch::Scratch;
use product_tests::{poll, ports};
use serde_json::json;

use super::diagnosis::{Doctor, Verdict};
use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{HttpCall, TcpConnection, tcp, wait_for_tcp, wait_for_tcp_denial};
use crate::jwt::issuer::Issuer;

#[test]
fn doctor_stays_ok_with_rules_denials_idle_pools_and_stray_requests() {
    stays_ok_for(Duration::from_secs(15));
}

#[test]
#[ignore = "release: changes"]
fn doctor_stays_ok_for_ten_minutes() {
    stays_ok_for(Duration::from_mins(10));
}

fn stays_ok_for(duration: Duration) {
    let scratch = Scratch::new(&format!("healthy-{}", duration.as_secs())).unwrap();
    let clusters = ["east", "west"].map(|name| ClusterSpec::new(name).with_acls().start(&scratch));
    let doctors = clusters.each_ref().map(Doctor::for_empty);
    let [east, west] = &clusters;
    mesh::peer(east, west);
    let issuer = Issuer::new("login");
    east.write_config(&issuer.entry());
    let _gateway = east.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn);
    let names = ["api", "db", "vault"].map(|service| Proxy::ALL.map(|proxy| name(service, proxy)));
    east.export(&names.as_flattened().iter().map(String::as_str).collect::<Vec<_>>(), "west");
    let token = issuer.sign(&json!({}));
    let mut paths = Proxy::ALL.map(|proxy| Path::start(east, west, proxy, &token));
    let _edge = Edge::start(east);

    let check = || {
        clusters.iter().zip(&doctors).try_for_each(|(cluster, doctor)| {
            let seen = doctor.run(cluster);
            if seen.verdict == Verdict::Ok {
                Ok(())
            } else {
                Err(format!("{}: {seen}", cluster.name))
            }
        })
    };
    // The calls that failed while the proxies started are real failures.
    mesh::wait("both clusters are healthy", check);
    let start = Instant::now();
    while start.elapsed() < duration {
        check().unwrap_or_else(|error| panic!("after {:.0?} in {error}", start.elapsed()));
        let due = Instant::now() + Duration::from_secs(2);
        poll::repeat_while(|| Instant::now() < due);
    }
    for path in &mut paths {
        assert!(path.pool.iter_mut().all(|connection| connection.call().is_ok()));
        assert!(path.calls.iter().all(|calls| calls.tally().calls > 0));
        assert!(path.calls.iter().all(|calls| calls.tally().failures == 0));
    }
}

fn name(service: &str, proxy: Proxy) -> String {
    format!("{service}-{proxy:?}").to_lowercase()
}

/// Runs `call` once in each `interval`.
fn repeat(interval: Duration, call: impl Fn() -> Result<(), String> + Send + 'static) -> Traffic {
    let mut due = Instant::now();
    Traffic::start(move || {
        if Instant::now() < due {
            return Ok(());
        }
        due = Instant::now() + interval;
        call()
    })
}

/// Waits until `call` gets `status`, and then repeats it.
fn repeat_request(interval: Duration, call: HttpCall, port: u16, status: u16) -> Traffic {
    let send = move || match call.send(port)? {
        response if response.status == status => Ok(()),
        response => Err(format!("{call:?}: {response:?}")),
    };
    mesh::wait("a request gets its status", &send);
    repeat(interval, send)
}

/// A caller in `west` and three services in `east`, all with one kind of sidecar: `api` has HTTP
/// and JWT rules, `db` has only idle connections, and `vault` has never allowed the caller.
struct Path {
    calls: Vec<Traffic>,
    pool: Vec<TcpConnection>,
    _sidecars: Vec<RunningProxy>,
    _api: HttpBackend,
}

impl Path {
    fn start(east: &MeshCluster, west: &MeshCluster, proxy: Proxy, token: &str) -> Self {
        let [web, api, db, vault] = ["web", "api", "db", "vault"].map(|it| name(it, proxy));
        let api_backend = HttpBackend::start(&api);
        let [db_backend, vault_backend] = [&db, &vault].map(|name| TcpBackend::start(name));
        east.set_protocol(&api, "http");
        east.write_config(&json!({
            "Kind": "service-intentions", "Name": api, "JWT": {"Providers": [{"Name": "login"}]},
            "Sources": [{"Name": web, "Peer": "west", "Permissions": [
                {"Action": "deny", "HTTP": {"PathPrefix": "/admin"}},
                {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
            ]}],
        }));
        east.allow(&db, &[&format!("west/{web}")]);
        east.set_intentions(&vault, &json!([{"Name": web, "Peer": "west", "Action": "deny"}]));
        let mut sidecars = Vec::new();
        let mut caller = ServiceSpec::client(&web);
        for (name, port) in
            [(&api, api_backend.port), (&db, db_backend.port), (&vault, vault_backend.port)]
        {
            sidecars.push(east.start_sidecar(&east.register(ServiceSpec::new(name, port)), proxy));
            caller = caller.peer_upstream(name, "east");
        }
        let caller = west.register(caller);
        sidecars.push(west.start_sidecar(&caller, proxy));

        let [api_port, db_port, vault_port] = [&api, &db, &vault].map(|it| caller.upstream(it));
        wait_for_tcp(db_port, &db);
        let mut pool: Vec<_> = (0..4).map(|_| TcpConnection::open(db_port).unwrap()).collect();
        for connection in &mut pool {
            (0..3).for_each(|_| drop(connection.call().unwrap()));
        }
        wait_for_tcp_denial(vault_port, &vault_backend);
        let signed = |path| HttpCall::get(path).header("authorization", &format!("Bearer {token}"));
        let second = Duration::from_secs(1);
        let calls = vec![
            repeat_request(second / 2, signed("/orders"), api_port, 200),
            repeat_request(second, signed("/admin"), api_port, 403),
            repeat_request(second * 3, HttpCall::get("/orders"), api_port, 403),
            repeat(second, move || tcp(vault_port).err().map(drop).ok_or_else(|| "allowed".into())),
        ];
        Self { calls, pool, _sidecars: sidecars, _api: api_backend }
    }
}

/// An ingress gateway whose clients sometimes name an unknown host.
struct Edge {
    _calls: [Traffic; 2],
    _proxies: [RunningProxy; 2],
    _site: HttpBackend,
}

impl Edge {
    fn start(east: &MeshCluster) -> Self {
        let site = HttpBackend::start("site");
        east.set_protocol("site", "http");
        east.allow("site", &["edge"]);
        let service = east.register(ServiceSpec::new("site", site.port));
        let port = ports::free_port();
        east.write_config(&json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [
            {"Port": port, "Protocol": "http", "Services": [{"Name": "site", "Hosts": ["a.example"]}]},
        ]}));
        let proxies = [
            east.start_sidecar(&service, Proxy::BuiltIn),
            east.start_gateway(&GatewaySpec::ingress("edge"), Proxy::Envoy),
        ];
        let to = |host| HttpCall::get("/favicon.ico").header("host", host);
        let calls = [
            repeat_request(Duration::from_millis(500), to("a.example"), port, 200),
            repeat_request(Duration::from_secs(5), to("b.example"), port, 404),
        ];
        Self { _calls: calls, _proxies: proxies, _site: site }
    }
}
