//! Data for the page of one service instance.

use model::{
    CheckServiceNode, ServiceName, Str,
    catalog::Upstream,
    mesh::{central_config::merge_central_config, port},
};
use serde::{Deserialize, Serialize};
use state::{Reader, ServiceQuery, query::LeaderView};
use troubleshoot::topology::{Call, Calls, Chains, ProxyRow, Sidecars, mesh_endpoints_query};

use crate::location::PageLocation;

/// An instance with its sidecars.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub instance: CheckServiceNode,
    pub sidecars: Vec<CheckServiceNode>,
    /// The sidecars, or the instance itself if it is a proxy. Empty for an imported instance.
    pub proxies: Vec<ProxyRow>,
    pub upstreams: Vec<UpstreamRow>,
}

/// One destination of an upstream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamRow {
    /// The address or socket path at which the application reaches the upstream.
    pub listener: String,
    /// The destination's port, if the upstream names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    pub call: Call,
}

impl Instance {
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
        name: &ServiceName,
        node: &str,
        id: &str,
    ) -> Option<Self> {
        let query = mesh_endpoints_query(location.scope(), &location.tenancy.namespace, name);
        let endpoints = reader.query(&query);
        let instances = reader.query(&ServiceQuery { connect: false, ..query });
        let instance = instances.into_iter().find(|instance| {
            instance.node.node.matches_ascii(node) && instance.service.id.eq_ignore_ascii_case(id)
        })?;
        let sidecars: Vec<CheckServiceNode> = Sidecars::from_instances(&endpoints)
            .for_instance(&instance)
            .into_iter()
            .cloned()
            .collect();
        let partition = &location.tenancy.partition;
        let mut chains = Chains::new(&location.datacenter);
        let mut calls = Calls::new(reader, leader, partition, &location.datacenter);
        let mut upstreams = Vec::new();
        let mut proxies = ProxyRow::withdrawn(reader, leader, &location.tenancy);
        proxies.retain(|row| {
            let is_missing = location.peer.is_local() && sidecars.is_empty();
            is_missing
                && instance.node.node == row.report.node
                && row.serves(&location.tenancy.namespace, name)
        });
        // The peer has the status of an imported proxy, and its upstreams refer to that catalog.
        let is_local_proxy = |proxy: &&CheckServiceNode| {
            location.peer.is_local() && !proxy.service.kind.is_typical()
        };
        for proxy in sidecars.iter().chain([&instance]).filter(is_local_proxy) {
            proxies.push(ProxyRow::new(reader, proxy, leader));
            let Some(proxy) = merge_central_config(reader, &proxy.service) else { continue };
            for upstream in proxy.proxy.upstreams.iter().filter(|it| !it.centrally_configured) {
                for link in chains.upstream_links(reader, partition, &proxy, upstream) {
                    let call = calls.resolve(reader, link);
                    let port = port::folded(&upstream.destination_port);
                    upstreams.push(UpstreamRow { listener: listener(upstream), port, call });
                }
            }
        }
        Some(Self { instance, sidecars, proxies, upstreams })
    }
}

fn listener(upstream: &Upstream) -> String {
    let port = upstream.local_bind_port;
    match (&*upstream.local_bind_socket_path, &*upstream.local_bind_address) {
        ("", _) if port == 0 => String::new(),
        ("", "") => format!("127.0.0.1:{port}"),
        ("", host) if host.contains(':') => format!("[{host}]:{port}"),
        ("", host) => format!("{host}:{port}"),
        (path, _) => path.to_owned(),
    }
}
