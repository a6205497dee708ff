//! Measures 1,000 synthetic Envoys, each with its own connection, service and sidecar, and all with
//! one upstream. After an instance of the upstream moves, every client must receive its address.

use std::time::Instant;

use futures_util::stream::poll_fn;
use hyper::http::uri::PathAndQuery;
use product_tests::agent::AgentSpec;
use product_tests::ports;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Streaming;
use tonic::transport::Endpoint;
use xds::ResourceType::{self, Cluster, Endpoints, Listener};
use xds::proto::{
    BuildVersion, DeltaDiscoveryRequest, DeltaDiscoveryResponse, Node, SemanticVersion,
};

use super::{Measurements, cpu_per_response, median_micros};
use crate::harness::{Harness, Target};
use crate::server::Server;

const PROXIES: usize = 1_000;
const SMOKE_TEST_PROXIES: usize = 10;
const INSTANCES: usize = 20;
const CHANGES: usize = 5;
pub(super) const PATH: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";
/// The default limits on signatures and on Consul's updates would only add waiting.
pub(super) const SETTINGS: &str = "connect { enabled = true  ca_config { csr_max_per_second = 0 } }
xds { update_max_per_second = 1000000 }";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let count = if harness.is_smoke_test() { SMOKE_TEST_PROXIES } else { PROXIES };
    let port = ports::free_port();
    let spec = AgentSpec { grpc_port: Some(port), ..harness.define_agent(target, SETTINGS)? };
    let (_, mut server) = harness.spawn_agent(spec)?;
    server.wait_for_first_write().await?;
    for instance in 0..INSTANCES {
        register_upstream(&server, instance, "10.1.0.1").await?;
    }
    // Consul prepares a proxy's configuration when it is registered, so that counts too.
    server.wait_until_idle().await?;
    let memory_before = server.resident_mb()?;
    for number in 0..count {
        let upstream = json!({"DestinationName": "db", "LocalBindPort": 9_000});
        let proxy = json!({
            "Kind": "connect-proxy", "Name": format!("web-{number}-proxy"), "Port": 10_000 + number,
            "Proxy": {"DestinationServiceName": format!("web-{number}"), "LocalServicePort": 80, "Upstreams": [upstream]},
        });
        server.request_with_retry("PUT", "/v1/agent/service/register", &proxy.to_string()).await?;
    }
    let (arrivals, mut arrived) = mpsc::channel(count);
    let mut clients = JoinSet::new();
    for number in 0..count {
        let client = Client::open(port, &format!("web-{number}-proxy")).await?;
        clients.spawn(client.follow(arrivals.clone()));
    }
    let mut wait_for_all = async || {
        for _ in 0..count {
            tokio::select! {
                _ = arrived.recv() => {}
                ended = clients.join_next() => {
                    return Err(server.error_with_log(&format!("a stream ended: {ended:?}")));
                }
            }
        }
        Ok(())
    };
    wait_for_all().await?;
    server.wait_until_idle().await?;
    let memory = (server.resident_mb()? - memory_before) * 1e3 / count as f64;
    let (cpu_before, mut times) = (server.cpu_time()?, Vec::new());
    for change in 1..=CHANGES {
        let start = Instant::now();
        register_upstream(&server, 0, &address(change)).await?;
        wait_for_all().await?;
        times.push(start.elapsed());
        server.wait_until_idle().await?;
    }
    let cpu = server.cpu_time()?.saturating_sub(cpu_before);
    Ok(vec![
        ("memory", memory),
        ("last_update", median_micros(&times) / 1e3),
        ("cpu", cpu_per_response(cpu, (count * CHANGES) as u64)),
    ])
}

/// Returns the address that the first instance has after a number of changes.
fn address(change: usize) -> String {
    format!("10.1.{change}.1")
}

async fn register_upstream(server: &Server, instance: usize, address: &str) -> Result<(), String> {
    let service = json!({
        "Kind": "connect-proxy", "Service": "db-proxy", "Address": address,
        "Port": 20_000 + instance, "Proxy": {"DestinationServiceName": "db"},
    });
    let node = json!({"Node": format!("db-{instance}"), "Address": "10.0.0.1", "Service": service});
    server.request_with_retry("PUT", "/v1/catalog/register", &node.to_string()).await.map(drop)
}

/// A client that subscribes to clusters, their endpoints and listeners, and accepts everything.
struct Client {
    requests: mpsc::Sender<DeltaDiscoveryRequest>,
    responses: Streaming<DeltaDiscoveryResponse>,
}

pub(super) fn envoy_node(id: &str) -> Node {
    let version = Some(SemanticVersion { major_number: 1, minor_number: 33, patch: 0 });
    Node {
        id: id.into(),
        user_agent_name: "envoy".into(),
        user_agent_build_version: Some(BuildVersion { version }),
        ..Node::default()
    }
}

pub(super) fn request(kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest { type_url: kind.type_url().into(), ..Default::default() }
}

impl Client {
    async fn open(port: u16, id: &str) -> Result<Self, String> {
        let (requests, mut receiver) = mpsc::channel(4);
        let first = DeltaDiscoveryRequest { node: Some(envoy_node(id)), ..request(Cluster) };
        requests.send(first).await.map_err(|e| e.to_string())?;
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"));
        let channel = endpoint.map_err(|e| e.to_string())?.connect().await;
        let mut grpc = tonic::client::Grpc::new(channel.map_err(|e| format!("{e:?}"))?);
        grpc.ready().await.map_err(|e| e.to_string())?;
        let stream = tonic::Request::new(poll_fn(move |cx| receiver.poll_recv(cx)));
        let codec = tonic_prost::ProstCodec::default();
        let response = grpc.streaming(stream, PathAndQuery::from_static(PATH), codec).await;
        Ok(Self { requests, responses: response.map_err(|e| e.to_string())?.into_inner() })
    }

    /// Answers responses, and reports each time that the next expected address arrives.
    async fn follow(mut self, arrivals: mpsc::Sender<()>) -> Result<(), String> {
        let (mut change, mut is_subscribed) = (0, false);
        while let Some(response) = self.responses.message().await.map_err(|e| e.to_string())? {
            let mut requests = Vec::new();
            let kind = ResourceType::from_type_url(&response.type_url).ok_or("unknown type")?;
            let upstream = response.resources.iter().find(|one| one.name.starts_with("db."));
            match (kind, upstream) {
                (Cluster, Some(cluster)) if !std::mem::replace(&mut is_subscribed, true) => {
                    let resource_names_subscribe = vec![cluster.name.clone()];
                    requests.push(DeltaDiscoveryRequest {
                        resource_names_subscribe,
                        ..request(Endpoints)
                    });
                    requests.push(request(Listener));
                }
                (Endpoints, Some(endpoints)) => {
                    let value = &endpoints.resource.as_ref().ok_or("empty resource")?.value;
                    let expected = address(change);
                    if value.windows(expected.len()).any(|bytes| bytes == expected.as_bytes()) {
                        change += 1;
                        arrivals.send(()).await.map_err(|e| e.to_string())?;
                    }
                }
                _ => {}
            }
            requests
                .push(DeltaDiscoveryRequest { response_nonce: response.nonce, ..request(kind) });
            for request in requests {
                self.requests.send(request).await.map_err(|e| e.to_string())?;
            }
        }
        Ok(())
    }
}
