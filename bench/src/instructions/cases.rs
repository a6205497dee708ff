//! The workloads without ACLs. A change to their requests or settings needs a new baseline.

use std::time::Duration;

use product_tests::agent::{AgentSpec, Role, consul_command};
use product_tests::ports::free_port;
use product_tests::process::Process;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::clients::{self, Clients, encode, retry, wait_until_asleep};
use super::counter::{Counter, SAMPLES, pause};
use crate::catalog::{expect_rows, row_count};
use crate::harness::Target;
use crate::load::Connection;
use crate::server::Server;
use crate::sidecars::wait_for_first_call;

/// Replaces the harness's settings, because the default Raft timing suits Valgrind's speed better.
const SETTINGS: &str = r#"disable_update_check = true
connect { enabled = true }
autopilot { server_stabilization_time = "1s"  last_contact_threshold = "10s" }"#;

fn define(counter: &Counter<'_>, is_counted: bool) -> Result<AgentSpec, String> {
    let target = Target::Consul("agent".to_owned(), counter.program(is_counted).to_owned());
    Ok(AgentSpec {
        datacenter: "dc1".to_owned(),
        grpc_port: Some(free_port()),
        extra_hcl: SETTINGS.to_owned(),
        ..counter.harness.define_agent(&target, "")?
    })
}

/// Starts an agent, and waits until its leader has finished the work that follows an election.
async fn start(counter: &Counter<'_>, spec: AgentSpec) -> Result<Server, String> {
    let (_, mut agent) = counter.harness.spawn_agent(spec)?;
    agent.wait_for_first_write().await?;
    wait_for(&agent, "/v1/connect/ca/roots", |it| row_count(&it["Roots"]) > 0).await?;
    wait_for(&agent, "/v1/catalog/service/consul", |it| row_count(it) > 0).await?;
    Ok(agent)
}

async fn join(
    counter: &Counter<'_>,
    server: &Server,
    role: Role,
    is_counted: bool,
) -> Result<Server, String> {
    let join_ports = vec![server.agent_spec()?.serf_lan_port];
    start(counter, AgentSpec { role, join_ports, ..define(counter, is_counted)? }).await
}

async fn wait_for(agent: &Server, path: &str, is_done: fn(&Value) -> bool) -> Result<(), String> {
    let attempt = async || {
        let json = agent.request_json("GET", path, "").await?.json;
        if is_done(&json) { Ok(()) } else { Err(format!("{path} returned {json}")) }
    };
    retry(attempt).await.map_err(|error| agent.error_with_log(&error))
}

async fn connect(counter: &Counter<'_>, agent: &Server, count: usize) -> Result<Clients, String> {
    Clients::open(counter, agent.pid(), None, count, async || agent.connect().await).await
}

pub(super) async fn kv(counter: &mut Counter<'_>) -> Result<(), String> {
    let server = start(counter, define(counter, true)?).await?;
    let roles = [("", server.pid())];
    let mut puts = (0..).map(clients::put);
    let mut gets = (0..).map(clients::get);
    let mut many = connect(counter, &server, 64).await?;
    many.send(&mut puts, 1024).await?;
    counter.measure("kv get x64", &roles, 512, async || many.send(&mut gets, 512).await).await?;
    let mut one = connect(counter, &server, 1).await?;
    counter.measure("kv put x1", &roles, 32, async || one.send(&mut puts, 32).await).await?;
    counter.measure("kv put x64", &roles, 512, async || many.send(&mut puts, 512).await).await
}

pub(super) async fn register(counter: &mut Counter<'_>) -> Result<(), String> {
    let server = start(counter, define(counter, true)?).await?;
    let roles = [("", server.pid())];
    let mut requests = (0..).map(clients::register);
    let mut clients = connect(counter, &server, 64).await?;
    clients.send(&mut requests, 2048).await?;
    counter.instrument(&roles).await?;
    clients.send(&mut requests, 128).await?;
    let work = async || clients.send(&mut requests, 256).await;
    counter.record("register x64", &roles, 256, SAMPLES, work).await
}

/// Writes through a client agent to one server: in Valgrind, the heartbeats of three would outweigh
/// the writes.
pub(super) async fn agent(counter: &mut Counter<'_>) -> Result<(), String> {
    for counts_server in [false, true] {
        let server = start(counter, define(counter, counts_server)?).await?;
        let client = join(counter, &server, Role::Client, !counts_server).await?;
        let role = if counts_server { ("server", server.pid()) } else { ("client", client.pid()) };
        let mut puts = (0..).map(clients::put);
        counter.instrument(&[role]).await?;
        let warm_up = async || {
            let mut clients = connect(counter, &client, 8).await?;
            clients.send(&mut puts, 1).await?;
            clients.send(&mut puts, 64).await.map(|()| clients)
        };
        let mut clients = retry(warm_up).await?;
        let work = async || clients.send(&mut puts, 128).await;
        counter.record("agent put x8", &[role], 128, SAMPLES, work).await?;
    }
    Ok(())
}

/// Exports 200 services of 20 instances on 20 nodes. An operation is one instance.
pub(super) async fn peering(counter: &mut Counter<'_>) -> Result<(), String> {
    let mut exporter = start(counter, define(counter, false)?).await?;
    let spec = AgentSpec { datacenter: "dc2".to_owned(), ..define(counter, false)? };
    let mut importer = start(counter, spec).await?;
    let mut requests =
        (0..).map(|it| clients::registration(&format!("svc-{:03}", it / 20), it % 20));
    connect(counter, &exporter, 64).await?.send(&mut requests, 4000).await?;
    // Valgrind starts only now, because the setup is much faster without it.
    for server in [&mut exporter, &mut importer] {
        let binary = counter.program(true).to_owned();
        server.spec = server.spec.take().map(|spec| AgentSpec { binary, ..spec });
        counter.harness.restart(server).await?;
    }
    let establish = async || {
        let token = exporter.request_json("POST", "/v1/peering/token", r#"{"PeerName":"dc2"}"#);
        let body = json!({"PeerName": "dc1", "PeeringToken": token.await?.json["PeeringToken"]});
        importer.request_json("POST", "/v1/peering/establish", &body.to_string()).await
    };
    retry(establish).await?;
    wait_for(&importer, "/v1/peering/dc1", |it| it["State"] == "ACTIVE").await?;
    wait_for(&exporter, "/v1/peering/dc2", |it| it["State"] == "ACTIVE").await?;

    let roles = [("exporter", exporter.pid()), ("importer", importer.pid())];
    counter.instrument(&roles).await?;
    sleep(Duration::from_secs(1)).await;
    let sync = async || export_all(&exporter, &importer).await;
    counter.record("first sync, instance", &roles, 4000, 1, sync).await?;
    let mut reader = importer.connect().await?;
    let read = async || {
        for number in (0..200).step_by(5) {
            let path = format!("/v1/health/service/svc-{number:03}?peer=dc1");
            let response = reader.exchange(&encode(&("GET", path, String::new()), None)).await?;
            let instances = serde_json::from_slice(response.body).unwrap_or_default();
            expect_rows("an imported service", &instances, 20)?;
        }
        Ok(())
    };
    counter.record("first read, instance", &roles[1..], 800, 1, read).await
}

/// Exports every service, and waits with few requests until the importer has stopped writing.
async fn export_all(exporter: &Server, importer: &Server) -> Result<(), String> {
    let services = json!([{"Name": "*", "Consumers": [{"Peer": "dc2"}]}]);
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
    exporter.request_json("PUT", "/v1/config", &entry.to_string()).await?;
    let mut index = 0;
    loop {
        let path = format!("/v1/catalog/service/svc-199?peer=dc1&index={index}&wait=6m");
        let reply = importer.request_json("GET", &path, "").await?;
        if row_count(&reply.json) > 0 {
            break;
        }
        index = reply.index;
    }
    let mut previous = String::new();
    loop {
        let status = importer.request_json("GET", "/v1/agent/self", "").await?.json;
        let applied = status["Stats"]["raft"]["applied_index"].as_str();
        let applied = applied.ok_or("/v1/agent/self reports no applied index")?;
        if applied == previous {
            return Ok(());
        }
        previous = applied.to_owned();
        sleep(Duration::from_millis(1500)).await;
        for server in [importer, exporter] {
            wait_until_asleep(server.pid(), Duration::from_secs(20)).await?;
        }
    }
}

/// Returns the outbound and the inbound proxy, and a connection through them to `backend`.
async fn start_sidecars(
    counter: &Counter<'_>,
    agent: &Server,
    backend: &Server,
    protocol: &str,
) -> Result<([Process; 2], Connection), String> {
    let put = async |path, body: Value| agent.request_json("PUT", path, &body.to_string()).await;
    let port = free_port();
    let [web, api] = ["web", "api"].map(|name| format!("{name}-{protocol}"));
    let source = if protocol == "http" {
        json!({"Name": web, "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/"}}]})
    } else {
        json!({"Name": web, "Action": "allow"})
    };
    put("/v1/config", json!({"Kind": "service-defaults", "Name": api, "Protocol": protocol}))
        .await?;
    put("/v1/config", json!({"Kind": "service-intentions", "Name": api, "Sources": [source]}))
        .await?;
    let upstream = json!({"DestinationName": api, "LocalBindPort": port});
    for (name, upstreams) in [(&api, json!([])), (&web, json!([upstream]))] {
        let service = json!({"Name": name, "Port": backend.ports.http, "Connect": {
            "SidecarService": {
                "Port": free_port(),
                "Check": {"TTL": "1h", "Status": "passing"},
                "Proxy": {"Upstreams": upstreams},
            },
        }});
        put("/v1/agent/service/register", service).await?;
    }
    let spawn = |name: &str| {
        let mut command = consul_command(counter.program(true));
        command.args(["connect", "proxy", "-sidecar-for", name]);
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", agent.ports.http));
        counter.harness.spawn(&format!("{name}-{port}"), command)
    };
    let proxies = [spawn(&web)?, spawn(&api)?];
    wait_for_first_call(port, &proxies).await?;
    Ok((proxies, Connection::open(port).await?))
}

/// Fetches responses of 128 bytes, and then of 4 MiB, on one connection.
pub(super) async fn sidecars(counter: &mut Counter<'_>) -> Result<(), String> {
    let agent = start(counter, define(counter, false)?).await?;
    let backend = counter.harness.start(&Target::Baseline).await?;
    for protocol in ["tcp", "http"] {
        let (proxies, mut connection) = start_sidecars(counter, &agent, &backend, protocol).await?;
        let roles = [("outbound", proxies[0].id()), ("inbound", proxies[1].id())];
        for (unit, operations, calls, bytes) in [("request", 200, 200, 128), ("MiB", 8, 2, 4 << 20)]
        {
            let request = encode(&("GET", format!("/fixed/{bytes}"), String::new()), None);
            let fetch = async || {
                for _ in 0..calls {
                    let response = connection.exchange(&request).await?;
                    response.ensure_success()?;
                    if response.body.len() != bytes {
                        return Err("a response is truncated".to_owned());
                    }
                }
                Ok(())
            };
            let title = format!("{protocol} sidecar, {unit}");
            counter.measure(&title, &roles, operations, fetch).await?;
        }
    }
    Ok(())
}

/// Counts only context switches: those of idle processes, and of a write on three servers.
pub(super) async fn idle(counter: &mut Counter<'_>) -> Result<(), String> {
    if !counter.is_native() {
        return Ok(());
    }
    let single = start(counter, define(counter, true)?).await?;
    let leader = start(counter, define(counter, true)?).await?;
    let client = join(counter, &leader, Role::Client, true).await?;
    let follower = join(counter, &leader, Role::Server, true).await?;
    let _third = join(counter, &leader, Role::Server, false).await?;
    let all_vote = |raft: &Value| (0..3).all(|index| raft["Servers"][index]["Voter"] == true);
    wait_for(&leader, "/v1/operator/raft/configuration", all_vote).await?;
    let agent = start(counter, define(counter, false)?).await?;
    let backend = counter.harness.start(&Target::Baseline).await?;
    let (proxies, _connection) = start_sidecars(counter, &agent, &backend, "http").await?;
    let roles = [
        ("leader", leader.pid()),
        ("follower", follower.pid()),
        ("client", client.pid()),
        ("single server", single.pid()),
        ("sidecar", proxies[0].id()),
    ];
    // Threads of the blocking pool end after ten idle seconds.
    sleep(Duration::from_secs(12)).await;
    let wait = async || pause(Duration::from_secs(20)).await;
    counter.record("idle, second", &roles, 20, 1, wait).await?;
    let mut puts = (0..).map(clients::put);
    let mut writer = connect(counter, &leader, 1).await?;
    let work = async || writer.send(&mut puts, 100).await;
    counter.measure("three servers, put x1", &roles[..2], 100, work).await
}
