//! A peer's limits in Envoy, in the built-in gateway and behind a tunnel, and the counters of its
//! calls. The peers call the gateways directly, so that no sidecar pools or retries a call.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::time::Instant;

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::scratch::Scratch;
use product_tests::{peers, poll, ports};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::page;
use crate::tls_client::{TlsClient, trust_domain};

/// Each export with its sidecar, and `true` if it is an HTTP service.
const EXPORTS: [(&str, Proxy, bool); 4] = [
    ("db-envoy", Proxy::Envoy, false),
    ("db-built-in", Proxy::BuiltIn, false),
    ("api-envoy", Proxy::Envoy, true),
    ("api-built-in", Proxy::BuiltIn, true),
];
const MAX_CONNECTIONS: usize = 2;
/// Low enough for a busy machine to exceed it on all paths at once.
const MAX_RATE: f64 = 2.0;
const PAYLOAD_BYTES: usize = 999;
const TOO_MANY_REQUESTS: &str = "HTTP/1.1 429";

/// A peer's way to one export through one gateway.
struct Path<'a> {
    client: &'a TlsClient,
    port: u16,
    server_name: String,
    is_http: bool,
}

impl Path<'_> {
    /// Makes one call on a new connection, which stays open until the result is dropped.
    fn open(&self) -> Result<impl Sized + use<>, String> {
        let describe = |error: std::io::Error| format!("{}: {error}", self.server_name);
        let mut stream = BufReader::new(self.client.connect(self.port, &self.server_name)?);
        stream.get_ref().sock.set_nodelay(true).map_err(describe)?;
        let payload = format!("{}\n", "x".repeat(PAYLOAD_BYTES - 1));
        let head =
            format!("POST /echo HTTP/1.1\r\nhost: a\r\ncontent-length: {PAYLOAD_BYTES}\r\n\r\n");
        let request = if self.is_http { head + &payload } else { payload.clone() };
        stream.get_mut().write_all(request.as_bytes()).map_err(describe)?;
        let mut reply = String::new();
        while !reply.ends_with(&payload) {
            let length = stream.read_line(&mut reply).map_err(describe)?;
            if length == 0 || self.is_http && !reply.starts_with("HTTP/1.1 200") {
                return Err(reply);
            }
        }
        // Leave no data unread, which would turn the close into a reset.
        if reply.to_lowercase().contains("transfer-encoding: chunked") {
            stream.read_exact(&mut [0; "\r\n0\r\n\r\n".len()]).map_err(describe)?;
        }
        Ok(stream)
    }

    fn call(&self) -> Result<(), String> {
        self.open().map(drop)
    }

    fn open_many(&self, count: usize) -> Result<Vec<impl Sized + use<>>, String> {
        (0..count).map(|_| self.open()).collect()
    }

    fn assert_connection_limit(&self, other_peer: Option<&Self>) {
        let mut held = mesh::wait("the connection limit applies", || {
            let held = self.open_many(MAX_CONNECTIONS)?;
            if self.open().is_ok() {
                Err(format!("{} is unlimited", self.server_name))
            } else {
                Ok(held)
            }
        });
        if let Some(other) = other_peer {
            other.open_many(MAX_CONNECTIONS + 1).unwrap();
        }
        held.pop();
        mesh::wait("a closed connection frees its permit", || self.call());
    }

    /// Compares the admitted calls with those of an ideal bucket, whatever the machine's speed.
    fn assert_rate_limit(&self, other_peer: Option<&Self>) {
        // Keep the connections between attempts, because one burst has too few tokens for all.
        let mut held = Vec::new();
        mesh::wait("the connection limit is lifted", || {
            while held.len() <= MAX_CONNECTIONS {
                held.push(self.open()?);
            }
            Ok(())
        });
        drop(held);
        let (started_at, error) = mesh::wait("the bucket is empty", || {
            let mut attempts = (0..100).map(|_| (Instant::now(), self.call()));
            let refused = attempts.find_map(|(at, result)| Some((at, result.err()?)));
            refused.ok_or_else(|| format!("{} is unlimited", self.server_name))
        });
        assert!(!self.is_http || error.starts_with(TOO_MANY_REQUESTS), "{error}");
        let mut refilled_at = Instant::now();
        let mut tokens = 0.0_f64;
        let mut expected = 0.0;
        let mut admitted = 0.0;
        poll::repeat_while(|| {
            let now = Instant::now();
            let elapsed = now - std::mem::replace(&mut refilled_at, now);
            tokens = (tokens + elapsed.as_secs_f64() * MAX_RATE).min(MAX_RATE);
            expected += tokens.trunc();
            // Try twice more than there are tokens, so that a higher rate would show.
            for _ in 0..tokens as usize + 2 {
                admitted += f64::from(u8::from(self.call().is_ok()));
            }
            tokens = tokens.fract();
            if let Some(other) = other_peer {
                other.call().unwrap();
            }
            expected < 5.0 * MAX_RATE
        });
        let allowed = 1.0 + started_at.elapsed().as_secs_f64() * MAX_RATE;
        let range = 0.9 * expected..=1.1 * allowed;
        assert!(range.contains(&admitted), "{}: {admitted} not in {range:?}", self.server_name);
    }
}

/// A cluster that exports [`EXPORTS`].
struct Exporter {
    _proxies: Vec<RunningProxy>,
    _backend: HttpBackend,
    domain: String,
    cluster: MeshCluster,
}

impl Exporter {
    fn new(cluster: MeshCluster, consumers: &[&str]) -> Self {
        let tcp = TcpBackend::start("db");
        let http = HttpBackend::start("api");
        let sources: Vec<String> = consumers.iter().map(|peer| format!("{peer}/web")).collect();
        let sources: Vec<&str> = sources.iter().map(String::as_str).collect();
        let proxies = EXPORTS.map(|(name, proxy, is_http)| {
            cluster.set_protocol(name, if is_http { "http" } else { "tcp" });
            cluster.allow(name, &sources);
            let port = if is_http { http.port } else { tcp.port };
            cluster.start_sidecar(&cluster.register(ServiceSpec::new(name, port)), proxy)
        });
        let entry = peers::exported_services_entry(&EXPORTS.map(|(name, ..)| name), consumers);
        cluster.write_config(&serde_json::from_str(&entry).unwrap());
        Self { _proxies: proxies.into(), _backend: http, domain: trust_domain(&cluster), cluster }
    }

    /// Returns the paths to all exports, under the server names of `peer`.
    fn paths<'a>(&self, client: &'a TlsClient, port: u16, peer: &str) -> [Path<'a>; 4] {
        EXPORTS.map(|(name, _, is_http)| {
            let server_name = format!("{name}.default.default.{peer}.external.{}", self.domain);
            Path { client, port, server_name, is_http }
        })
    }

    /// Sets each kind of limit for `west` in turn, and checks all paths at once. Each path of the
    /// table has a chain of its own, and may come with the same path of another peer.
    fn assert_limits(&self, table: &[(Path<'_>, Option<Path<'_>>)]) {
        let rate = json!({"MaxRate": MAX_RATE as u32});
        for (terms, is_rate) in [(json!({"MaxConnections": MAX_CONNECTIONS}), false), (rate, true)]
        {
            self.cluster.request("PUT", "/v1/operator/peering-terms/west", &terms);
            std::thread::scope(|scope| {
                for (path, other) in table {
                    scope.spawn(move || {
                        if is_rate {
                            path.assert_rate_limit(other.as_ref());
                        } else {
                            path.assert_connection_limit(other.as_ref());
                        }
                    });
                }
            });
        }
    }

    /// Returns the counters of `peer`, by `SERVICE COUNTER`.
    fn usage(&self, peer: &str) -> BTreeMap<String, u64> {
        let metrics = self.cluster.get("/v1/agent/metrics");
        let counter = |gauge: &Value| {
            let (_, name) = gauge["Name"].as_str()?.split_once("peering.usage.")?;
            let labels = Some(&gauge["Labels"]).filter(|labels| labels["peer_name"] == peer)?;
            Some((format!("{} {name}", labels["service"].as_str()?), gauge["Value"].as_u64()?))
        };
        metrics["Gauges"].as_array().unwrap().iter().filter_map(counter).collect()
    }
}

/// Returns the counters after `calls` calls to each export.
fn usage_of(calls: usize) -> BTreeMap<String, u64> {
    let counters = EXPORTS.into_iter().flat_map(|(service, _, is_http)| {
        let sent = if is_http { PAYLOAD_BYTES } else { PAYLOAD_BYTES + "db:".len() };
        [("calls", 1), ("received_bytes", PAYLOAD_BYTES), ("sent_bytes", sent)]
            .map(|(name, each)| (format!("{service} {name}"), (calls * each) as u64))
    });
    counters.collect()
}

#[test]
fn both_gateways_limit_one_peer_and_both_sidecars_count_its_calls() {
    let scratch = Scratch::new("peer-limits").unwrap();
    let [east, west, north] =
        ["east", "west", "north"].map(|it| ClusterSpec::new(it).start(&scratch));
    mesh::peer(&east, &west);
    mesh::peer(&east, &north);
    let [as_west, as_north] = [&west, &north].map(|it| TlsClient::as_service(it, "web"));
    let path = "/v1/operator/peering-terms/west";
    let error = east.agent().request_json("PUT", path, r#"{"MaxRate": 1}"#).unwrap_err();
    assert!(error.contains("none is registered"), "{error}");

    let gateways = Proxy::ALL
        .map(|proxy| east.start_gateway(&GatewaySpec::mesh().id(&format!("{proxy:?}")), proxy));
    let east = Exporter::new(east, &["west", "north"]);
    let paths = |client, peer| {
        gateways
            .iter()
            .flat_map(|gateway| east.paths(client, gateway.port, peer))
            .collect::<Vec<_>>()
    };
    let limited = paths(&as_west, "west");
    let unlimited = paths(&as_north, "north");
    let mut borrowed = paths(&as_west, "north");
    borrowed.retain(|path| !path.is_http);
    for path in limited.iter().chain(&borrowed) {
        mesh::wait("a call succeeds", || path.call());
    }

    // One plan admits both peers, so `north` needs no attempts that would add to its counters.
    for path in unlimited.iter().cycle().take(10 * unlimited.len()) {
        path.call().unwrap();
    }
    mesh::wait_eq("the counters equal the load", usage_of(20), || Ok(east.usage("north")));

    // Envoy's sidecars replace their listeners for the first limit. Calls must not race with that.
    east.cluster.request("PUT", path, &json!({"MaxConnections": 1_000}));
    for path in &borrowed {
        mesh::wait_eq("another peer's name is denied", true, || Ok(path.call().is_err()));
    }
    let table: Vec<_> = limited.into_iter().zip(unlimited.into_iter().map(Some)).collect();
    east.assert_limits(&table);
    assert!(borrowed.iter().all(|path| path.call().is_err()));
    gateways[0].assert_no_rejections();

    east.cluster.request("DELETE", "/v1/peering/north", &Value::Null);
    mesh::wait_eq("the deleted peer's counters are freed", 0, || Ok(east.usage("north").len()));
    assert_eq!(east.usage("west").len(), usage_of(0).len());
}

#[test]
fn site_limits_the_calls_that_arrive_through_its_tunnels() {
    let scratch = Scratch::new("tunnel-limits").unwrap();
    let [site, hub] = ["east", "west"].map(|it| ClusterSpec::new(it).start(&scratch));
    let tunnel_port = ports::free_port();
    let configs = [json!({"outbound_only": true}), json!({"tunnel_port": tunnel_port})];
    let _gateways = [(&site, &configs[0]), (&hub, &configs[1])].map(|(cluster, config)| {
        cluster
            .write_config(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
        let port = ports::free_port();
        let gateway = json!({"Kind": "mesh-gateway", "Name": "mesh-gateway", "Address": "127.0.0.1",
            "Port": port, "Proxy": {"Config": config}});
        cluster.request("PUT", "/v1/agent/service/register", &gateway);
        cluster.start_proxy("mesh-gateway", port, Proxy::BuiltIn, &["-gateway=mesh"], None)
    });
    mesh::peer(&hub, &site);
    let site = Exporter::new(site, &["west"]);
    let client = TlsClient::as_service(&hub, "web");
    let table = site.paths(&client, tunnel_port, "west").map(|path| (path, None));
    for (path, _) in &table {
        mesh::wait("a call succeeds", || path.call());
    }
    site.assert_limits(&table);
}

#[test]
fn limits_page_continues_the_mesh_gateway_page() {
    let text = crate::gateways::read_mesh_gateway_page();
    let (setup, _) = text.split_once("The call depends on the gateways.").unwrap();
    let commands = page::run(format!("{setup}{}", page::read("docs/peering/limits.md")));
    assert!(commands > 15, "only {commands} commands were run");
}

/// Runs a command, and returns its standard output.
fn run(cluster: &MeshCluster, command: &str) -> Result<String, String> {
    let output = cluster.agent().cli(&command.split(' ').collect::<Vec<_>>())?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if output.status.success() { Ok(text) } else { Err(format!("{output:?}")) }
}

#[test]
fn customer_has_its_groups_terms_from_the_first_call_and_no_access_after_leaving() {
    let scratch = Scratch::new("peer-group").unwrap();
    let [hub, west, north] =
        ["east", "west", "north"].map(|it| ClusterSpec::new(it).start(&scratch));
    let gateways = Proxy::ALL
        .map(|proxy| hub.start_gateway(&GatewaySpec::mesh().id(&format!("{proxy:?}")), proxy));
    let hub = Exporter::new(hub, &["group:customers"]);
    let terms =
        format!("peering terms set -name group:customers -max-connections {MAX_CONNECTIONS}");
    mesh::wait("the group has terms", || run(&hub.cluster, &terms));
    let report = run(&hub.cluster, "peering doctor").unwrap();
    assert!(report.contains("the group has no members"), "{report}");

    let join = |customer: &MeshCluster| {
        let generate = format!("peering generate-token -name {} -group customers", customer.name);
        mesh::wait("the customer is peered", || {
            let token = run(&hub.cluster, &generate)?;
            run(customer, &format!("peering establish -name east -peering-token {token}"))
        });
        TlsClient::as_service(customer, "web")
    };
    let as_north = join(&north);
    let as_west = join(&west);
    let paths = |client, peer| {
        let all = gateways.iter().flat_map(|gateway| hub.paths(client, gateway.port, peer));
        all.collect::<Vec<_>>()
    };
    let leaving = paths(&as_west, "west");
    let staying = paths(&as_north, "north");
    for path in &leaving {
        let _held = mesh::wait("the first calls succeed", || path.open_many(MAX_CONNECTIONS));
        assert!(path.call().is_err(), "{} is unlimited", path.server_name);
    }
    for path in leaving.iter().chain(&staying) {
        mesh::wait("a member's call succeeds", || path.call());
    }
    let import = "/v1/health/service/db-envoy?peer=east";
    let imported = west.wait_for(import, |rows| rows[0].is_object());
    let known = json!([imported, west.get("/v1/peering/east")]).to_string();
    assert!(!known.contains("customers"), "{known}");
    let report = mesh::wait("the group is healthy", || {
        run(&hub.cluster, "peering doctor -name group:customers")
    });
    assert!(report.contains("west") && report.contains("north"), "{report}");

    // Without limits, a TCP call under another member's server name passes the gateways. It shows
    // whether the sidecars refuse a former member too.
    run(&hub.cluster, "peering terms delete -name group:customers").unwrap();
    let mut borrowed = paths(&as_west, "north");
    borrowed.retain(|path| !path.is_http);
    for path in &borrowed {
        mesh::wait("the sidecar admits a member", || path.call());
    }
    run(&hub.cluster, "peering terms set -name west -group unset").unwrap();
    west.wait_for(import, |rows| rows[0].is_null());
    for path in leaving.iter().chain(&borrowed) {
        mesh::wait_eq("the former member is refused", true, || Ok(path.call().is_err()));
    }
    for path in &staying {
        mesh::wait("the other member's call succeeds", || path.call());
    }
    assert!(leaving.iter().chain(&borrowed).all(|path| path.call().is_err()));
}
