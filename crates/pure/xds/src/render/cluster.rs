//! Clusters and their endpoints.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use mesh::{
    ApplicationAddress,
    plan::{Cluster, Discovery, Endpoint, EndpointList, Health, Plan, Protocol, UpstreamTls},
};
use model::{
    Str,
    config_entry::{LoadBalancer, UpstreamLimits},
};
use prost::encoding::{WireType, encode_key, encode_varint};

use super::{inputs::Inputs, output::Output, secrets::Secrets, tls};
use crate::{
    proto::{
        self, Address, Any, ClusterLoadAssignment, ConfigSource, Empty, HealthStatus, HttpVersions,
        LbEndpoint, Message, UpstreamHttpOptions,
        cluster::{DiscoveryType, DnsLookupFamily, LbPolicy},
    },
    resource::{Resource, ResourceType},
};

pub(super) const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
/// Name of the cluster of a sidecar's own service.
const LOCAL_APP: &str = "local_app";
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Overprovisioning factor that delays failover, in percent. With Envoy's default of 140, a
/// failover cluster would receive calls as soon as 29 % of the preferred endpoints are unhealthy.
const OVERPROVISIONING_FACTOR: u32 = 100_000;
/// Field number of `ClusterLoadAssignment.endpoints`.
const LOCALITIES_FIELD: u32 = 2;
/// Envoy's default for the minimum size of a hash ring.
const DEFAULT_MIN_RING_SIZE: u64 = 1024;
/// Envoy's limit on the size of a hash ring.
const MAX_RING_SIZE: u64 = 8 << 20;
/// Probes an idle connection after a minute, before NAT devices and load balancers forget it.
const KEEPALIVE: proto::TcpKeepalive = proto::TcpKeepalive {
    keepalive_time: Some(60),
    keepalive_interval: Some(10),
    keepalive_probes: Some(6),
};
const PING_INTERVAL: Duration = Duration::from_secs(15);
/// Time without a reply to a ping after which Envoy ends all calls of an HTTP/2 connection. On a
/// slow link, the ping waits behind their data.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// Renders a cluster and, if it uses EDS, its endpoints.
pub(super) fn render(
    name: &Str,
    cluster: &Cluster,
    plan: &Plan,
    inputs: &Inputs,
    secrets: &Secrets,
    output: &mut Output,
) {
    let timeout = Some(cluster.connect_timeout).filter(|timeout| !timeout.is_zero());
    let mut message = proto::Cluster {
        name: name.to_string(),
        connect_timeout: Some(proto::duration(timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT))),
        ..Default::default()
    };
    match tls::upstream(cluster, plan, secrets) {
        Ok(socket) => message.transport_socket = socket,
        Err(reason) => {
            output.warn(format!("{} cannot be called: {reason}", cluster.description));
            // Render a static cluster without endpoints, which needs no secret and fails every
            // call.
            output.add(ResourceType::Cluster, name, &message);
            return;
        }
    }
    message.circuit_breakers = cluster.limits.as_ref().map(circuit_breakers);
    if let Some(options) = http_options(name, cluster) {
        message.typed_extension_protocol_options.insert(HTTP_OPTIONS.into(), options);
    }
    let mut children = Vec::new();
    let mut balance = |endpoints: &EndpointList| {
        let has_fallback = inputs.with_fallback.contains(name);
        message.outlier_detection = Some(outlier_detection(cluster, has_fallback));
        if let Some(assignment) = set_endpoints(&mut message, cluster, endpoints) {
            let resource = Resource::from_encoded(name.clone(), assignment.into(), Vec::new());
            output.resources.insert(ResourceType::Endpoints, resource);
            children = vec![name.clone()];
        }
    };
    match &cluster.discovery {
        Discovery::Query(query) => match inputs.endpoints.get(query) {
            Some(result) => balance(&result.endpoints),
            None => balance(&EndpointList::default()),
        },
        Discovery::Static(result) => balance(&result.endpoints),
        Discovery::Application(address) => set_application(&mut message, address),
        Discovery::Failover(clusters) => set_failover(&mut message, clusters),
        Discovery::OriginalDestination => {
            message.set_type(DiscoveryType::OriginalDst);
            message.set_lb_policy(LbPolicy::ClusterProvided);
        }
    }
    let mut resource = Resource::new(name.clone(), &message, children);
    resource.is_aggregate = matches!(cluster.discovery, Discovery::Failover(_));
    output.resources.insert(ResourceType::Cluster, resource);
}

/// Configures balancing over `endpoints`, and encodes them if they are to be sent by EDS. Envoy
/// resolves host names only in a DNS cluster, which has its endpoints inline.
fn set_endpoints(
    message: &mut proto::Cluster,
    cluster: &Cluster,
    endpoints: &EndpointList,
) -> Option<Vec<u8>> {
    if let Some(balancer) = &cluster.load_balancer {
        set_load_balancer(message, balancer);
    }
    // Disable panic mode, in which Envoy calls unhealthy endpoints once they are the majority.
    let healthy_panic_threshold = Some(proto::Percent { value: 0.0 });
    message.common_lb_config = Some(proto::CommonLbConfig { healthy_panic_threshold });
    message.upstream_connection_options =
        Some(proto::UpstreamConnectionOptions { tcp_keepalive: Some(KEEPALIVE) });

    let overprovisioning_factor = Some(OVERPROVISIONING_FACTOR);
    let policy = Some(proto::LoadAssignmentPolicy { overprovisioning_factor });
    let priorities = match &cluster.preferred_locality {
        Some(own) => endpoints.encoded_by_proximity(own, encode_run),
        None => endpoints.encoded_runs(encode_run).map(|runs| vec![runs]),
    };
    let Some(priorities) = priorities else {
        set_dns(message);
        let cluster_name = message.name.clone();
        let endpoints = inline_endpoints(cluster, endpoints);
        message.load_assignment = Some(ClusterLoadAssignment { cluster_name, endpoints, policy });
        return None;
    };
    message.set_type(DiscoveryType::Eds);
    let eds_config = Some(ConfigSource::aggregated());
    message.eds_cluster_config = Some(proto::EdsClusterConfig { eds_config });

    // Concatenate the cached encodings of the runs without decoding them. Protobuf merges
    // concatenated messages, so the runs of one priority form one locality.
    let head = ClusterLoadAssignment { cluster_name: message.name.clone(), ..Default::default() };
    let mut encoded = head.encode_to_vec();
    let tail = ClusterLoadAssignment { policy, ..Default::default() }.encode_to_vec();
    for (priority, runs) in (0..).zip(priorities) {
        let field =
            proto::LocalityLbEndpoints { lb_endpoints: Vec::new(), priority }.encode_to_vec();
        let length = runs.iter().map(|run| run.len()).sum::<usize>() + field.len();
        encode_key(LOCALITIES_FIELD, WireType::LengthDelimited, &mut encoded);
        encode_varint(length as u64, &mut encoded);
        encoded.reserve_exact(length + tail.len());
        for run in runs {
            encoded.extend_from_slice(run);
        }
        encoded.extend(field);
    }
    encoded.extend(tail);
    Some(encoded)
}

/// Groups the endpoints of a DNS cluster by priority. Envoy requires consecutive priorities.
fn inline_endpoints(
    cluster: &Cluster,
    endpoints: &EndpointList,
) -> Vec<proto::LocalityLbEndpoints> {
    let mut groups: BTreeMap<_, Vec<LbEndpoint>> = BTreeMap::new();
    for endpoint in endpoints.iter().filter(|it| has_host(it)) {
        let proximity = cluster.preferred_locality.as_ref().map(|own| endpoint.proximity(own));
        groups.entry(proximity).or_default().push(lb_endpoint(endpoint));
    }
    let groups = groups.into_values().zip(0..);
    groups
        .map(|(lb_endpoints, priority)| proto::LocalityLbEndpoints { lb_endpoints, priority })
        .collect()
}

/// Encodes endpoints as a part of a locality. Returns `None` if one has a host name.
fn encode_run(endpoints: &[Endpoint]) -> Option<Vec<u8>> {
    let usable = endpoints.iter().filter(|it| has_host(it));
    let converted = usable.map(|it| (!is_host_name(&it.address)).then(|| lb_endpoint(it)));
    let lb_endpoints = converted.collect::<Option<_>>()?;
    Some(proto::LocalityLbEndpoints { lb_endpoints, priority: 0 }.encode_to_vec())
}

fn has_host(endpoint: &Endpoint) -> bool {
    !host(&endpoint.address).is_empty()
}

fn set_application(message: &mut proto::Cluster, address: &ApplicationAddress) {
    message.set_type(DiscoveryType::Static);
    let address = match address {
        ApplicationAddress::Tcp(tcp) => {
            if is_host_name(&tcp.address) {
                set_dns(message);
            }
            Address::tcp(host(&tcp.address), tcp.port)
        }
        ApplicationAddress::Unix(path) => Address::unix(path, 0),
    };
    let endpoint = Some(proto::Endpoint { address: Some(address) });
    let only = LbEndpoint { endpoint, ..Default::default() };
    message.load_assignment = Some(assignment(&message.name, vec![only]));
}

pub(super) fn set_failover(message: &mut proto::Cluster, clusters: &[Str]) {
    if clusters.is_empty() {
        return;
    }
    let members =
        proto::AggregateCluster { clusters: clusters.iter().map(Str::to_string).collect() };
    let config = Any::pack("envoy.extensions.clusters.aggregate.v3.ClusterConfig", &members);
    message.set_lb_policy(LbPolicy::ClusterProvided);
    message.cluster_type = Some(proto::CustomClusterType {
        name: "envoy.clusters.aggregate".into(),
        typed_config: Some(config),
    });
}

/// Selects strict DNS, which resolves every endpoint's host name and also accepts IP addresses.
fn set_dns(message: &mut proto::Cluster) {
    message.set_type(DiscoveryType::StrictDns);
    message.set_dns_lookup_family(DnsLookupFamily::V4Preferred);
}

/// Removes the brackets of an IPv6 address.
pub(super) fn host(address: &str) -> &str {
    address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address)
}

fn is_host_name(address: &str) -> bool {
    host(address).parse::<IpAddr>().is_err()
}

pub(super) fn assignment(name: &str, lb_endpoints: Vec<LbEndpoint>) -> ClusterLoadAssignment {
    let endpoints = vec![proto::LocalityLbEndpoints { lb_endpoints, priority: 0 }];
    ClusterLoadAssignment { cluster_name: name.into(), endpoints, policy: None }
}

fn lb_endpoint(endpoint: &Endpoint) -> LbEndpoint {
    let address = Address::tcp(host(&endpoint.address), endpoint.port);
    let health = match endpoint.health {
        Health::Healthy => HealthStatus::Healthy,
        Health::Unhealthy => HealthStatus::Unhealthy,
    };
    LbEndpoint {
        endpoint: Some(proto::Endpoint { address: Some(address) }),
        health_status: health.into(),
        load_balancing_weight: Some(endpoint.weight.max(1).into()),
    }
}

/// As in Consul, the application is called in the caller's HTTP version, so that WebSockets work.
fn http_options(name: &str, cluster: &Cluster) -> Option<Any> {
    if !matches!(cluster.protocol, Protocol::Http2 | Protocol::Grpc) {
        return None;
    }
    // The cluster of a named port is `local_app~PORT`.
    let follows_caller = matches!(cluster.discovery, Discovery::Application(_))
        && name.split('~').next() == Some(LOCAL_APP);
    let connection_keepalive = cluster.has_http2_keepalive.then(|| proto::KeepaliveSettings {
        interval: Some(proto::duration(PING_INTERVAL)),
        timeout: Some(proto::duration(PING_TIMEOUT)),
    });
    let versions = Some(HttpVersions {
        http_protocol_options: follows_caller.then_some(Empty {}),
        http2_protocol_options: Some(proto::Http2ProtocolOptions { connection_keepalive }),
    });
    let options = UpstreamHttpOptions {
        explicit_http_config: versions.filter(|_| !follows_caller),
        use_downstream_protocol_config: versions.filter(|_| follows_caller),
    };
    Some(Any::pack(HTTP_OPTIONS, &options))
}

fn circuit_breakers(limits: &UpstreamLimits) -> proto::CircuitBreakers {
    let limit = |value: Option<i64>| {
        value.filter(|value| *value >= 0).map(|value| u32::try_from(value).unwrap_or(u32::MAX))
    };
    let thresholds = proto::Thresholds {
        max_connections: limit(limits.max_connections),
        max_pending_requests: limit(limits.max_pending_requests),
        max_requests: limit(limits.max_concurrent_requests),
    };
    proto::CircuitBreakers { thresholds: vec![thresholds] }
}

fn outlier_detection(cluster: &Cluster, has_fallback: bool) -> proto::OutlierDetection {
    // No health check covers the network path to a peer, so Envoy must eject the gateways that
    // fail. It may eject all of them only if a healthy fallback can take the calls. Otherwise
    // all calls would fail for the 30 seconds of the ejection.
    let max_percent = if has_fallback { 100 } else { 50 };
    let is_peer =
        matches!(&cluster.tls, Some(UpstreamTls::Mutual { peer, .. }) if !peer.is_local());
    // Also raise the ejection limit if calls prefer a locality. A zone's only endpoint gets all
    // calls from that zone, and Envoy's default limit of 10 % would not eject it from a small
    // cluster.
    let may_eject_more = is_peer || cluster.preferred_locality.is_some();
    let check = cluster.passive_health_check.clone().unwrap_or_default();
    let positive =
        |time: Option<Duration>| time.filter(|time| !time.is_zero()).map(proto::duration);
    let percent = |value: Option<u32>| value.map(|value| value.min(100));
    proto::OutlierDetection {
        consecutive_5xx: Some(check.max_failures).filter(|count| *count > 0),
        interval: positive(check.interval.to_std()),
        base_ejection_time: positive(check.base_ejection_time.and_then(|time| time.to_std())),
        max_ejection_percent: percent(check.max_ejection_percent)
            .or_else(|| may_eject_more.then_some(max_percent)),
        enforcing_consecutive_5xx: percent(check.enforcing_consecutive_5xx),
    }
}

fn set_load_balancer(message: &mut proto::Cluster, balancer: &LoadBalancer) {
    let policy = LbPolicy::from_str_name(&balancer.policy.to_ascii_uppercase());
    let policy = policy.filter(|policy| *policy != LbPolicy::ClusterProvided).unwrap_or_default();
    message.set_lb_policy(policy);
    if let (LbPolicy::LeastRequest, Some(config)) = (policy, &balancer.least_request_config) {
        // Envoy compares at least two endpoints.
        let choice_count = Some(config.choice_count.max(2));
        message.least_request_lb_config = Some(proto::LeastRequestLbConfig { choice_count });
    }
    if let (LbPolicy::RingHash, Some(config)) = (policy, &balancer.ring_hash_config) {
        let or = |size: u64, default: u64| if size == 0 { default } else { size };
        let maximum = or(config.maximum_ring_size, MAX_RING_SIZE).min(MAX_RING_SIZE);
        message.ring_hash_lb_config = Some(proto::RingHashLbConfig {
            minimum_ring_size: Some(
                or(config.minimum_ring_size, DEFAULT_MIN_RING_SIZE).min(maximum),
            ),
            maximum_ring_size: Some(maximum),
        });
    }
}
