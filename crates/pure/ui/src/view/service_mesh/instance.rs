//! The page of one service instance.

use askama::Template;
use model::{CheckServiceNode, Str, catalog::Locality, mesh::port};
use troubleshoot::topology::Health;

use super::{call::CallRow, proxies::ProxyTable};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{Instance, UpstreamRow},
    url::encode_segment,
    view::{
        ICONS, checks::CheckTable, cluster::ClusterLabel, footer::ListFooter,
        freshness::FreshnessLabel, joined, service::address,
    },
};

#[derive(Template)]
#[template(path = "instance.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    data: &'a Instance,
    mark: Badge,
    has_stale_health: bool,
    service_url: String,
    node_url: String,
    cluster: ClusterLabel,
    /// Age of the imported data; `None` for a local instance.
    freshness: Option<FreshnessLabel>,
    facts: Vec<(&'static str, String)>,
    proxies: ProxyTable<'a>,
    /// Each upstream, with one of its destinations.
    upstreams: Vec<(&'a UpstreamRow, CallRow)>,
    footer: ListFooter,
    checks: CheckTable<'a>,
    /// Titles and rows of the tables of names and values. None is empty.
    tables: Vec<(&'static str, Vec<(String, String)>)>,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, data: &'a Instance) -> Self {
        let peer_name = &context.data.page.location.peer;
        let peer = context.data.peer(peer_name);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let CheckServiceNode { node, service, .. } = &data.instance;
        let has_stale_health = !is_stale && data.instance.is_health_stale();
        let checks = || data.sidecars.iter().chain([&data.instance]).flat_map(|it| &it.checks);
        let mut upstreams: Vec<(&UpstreamRow, CallRow)> = data
            .upstreams
            .iter()
            .map(|upstream| (upstream, CallRow::new(context, &upstream.call)))
            .collect();
        // Each row names its upstream's port beside the destination.
        for (upstream, row) in &mut upstreams {
            if let Some(port) = &upstream.port
                && let Some(rest) = row.path.strip_prefix(&format!("port {port}"))
            {
                row.path = rest.trim_start_matches(", ").to_owned();
            }
        }
        let mut api_path = format!("/v1/health/service/{}", encode_segment(&service.service));
        if !peer_name.is_local() {
            api_path += &format!("?peer={}", encode_segment(peer_name));
        }
        Self {
            context,
            icons: ICONS,
            data,
            mark: Badge::health((!is_stale).then(|| Health::worst(checks())))
                .or_stale(has_stale_health),
            has_stale_health,
            service_url: context.service_url(peer_name, &service.service),
            node_url: context.node_url(peer_name, &node.node),
            cluster: ClusterLabel::new(context, peer_name),
            freshness: peer.map(|peer| FreshnessLabel::new(context, peer)),
            facts: facts(data),
            proxies: ProxyTable::new(context, &data.proxies),
            footer: ListFooter::paginate(context, &mut upstreams),
            upstreams,
            checks: CheckTable::new(checks().map(|check| &**check), is_stale),
            tables: tables(data, !peer_name.is_local()),
            commands: Commands::default().add_curl_get(context, &context.api_path(&api_path)),
        }
    }
}

fn facts(data: &Instance) -> Vec<(&'static str, String)> {
    let service = &data.instance.service;
    let (weights, proxy) = (&service.weights, &service.proxy);
    let locality =
        Locality::inherited(service.locality.as_ref(), data.instance.node.locality.as_ref());
    let mut facts = vec![
        ("Address", address(&data.instance.node, service)),
        ("Kind", service.kind.as_str().replace('-', " ")),
        ("Sidecar of", proxy.destination_service_name.to_string()),
        ("Mesh", if service.connect.native { "Native" } else { "" }.to_owned()),
        ("Locality", locality.map(ToString::to_string).unwrap_or_default()),
        ("Weights", format!("{} passing, {} warning", weights.passing, weights.warning)),
        ("Tags", joined(&service.tags)),
    ];
    facts.retain(|(_, value)| !value.is_empty());
    facts
}

/// Returns the ports that the instance's proxies offer in the mesh. A peer announces only names.
fn mesh_ports(data: &Instance, is_imported: bool) -> Vec<(String, String)> {
    let mut rows = Vec::new();
    for proxy in data.sidecars.iter().chain([&data.instance]).map(|it| &it.service) {
        if proxy.kind.is_typical() {
            continue;
        }
        for name in port::listed(proxy, is_imported) {
            let local = proxy.proxy.local_service_ports.iter().find(|it| *it.name == *name);
            let target = match local.filter(|_| !is_imported) {
                Some(local) if local.default => format!("local port {} (default)", local.port),
                Some(local) => format!("local port {}", local.port),
                None => "offered by the peer".to_owned(),
            };
            let row = (name.to_owned(), target);
            if !rows.contains(&row) {
                rows.push(row);
            }
        }
    }
    rows
}

fn tables(data: &Instance, is_imported: bool) -> Vec<(&'static str, Vec<(String, String)>)> {
    let CheckServiceNode { node, service, .. } = &data.instance;
    let pair = |(name, value): (&Str, &Str)| (name.to_string(), value.to_string());
    let addresses = service.tagged_addresses.iter().map(|(name, tagged)| {
        let value = if tagged.address.contains(':') {
            format!("[{}]:{}", tagged.address, tagged.port)
        } else {
            format!("{}:{}", tagged.address, tagged.port)
        };
        (name.to_string(), value)
    });
    let ports = service.ports.iter().map(|port| (port.name.to_string(), port.port.to_string()));
    let proxies = data.sidecars.iter().chain([&data.instance]);
    let exposed = proxies.flat_map(|proxy| &proxy.service.proxy.expose.paths).map(|path| {
        let (outer, inner) = (path.listener_port, path.local_path_port);
        (path.path.to_string(), format!("port {outer} to local port {inner}"))
    });
    let mut tables: Vec<(&'static str, Vec<(String, String)>)> = vec![
        ("Service metadata", service.meta.iter().map(pair).collect()),
        ("Node metadata", node.meta.iter().map(pair).collect()),
        ("Tagged addresses", addresses.collect()),
        ("Named ports", ports.collect()),
        ("Mesh ports", mesh_ports(data, is_imported)),
        ("Exposed paths", exposed.collect()),
    ];
    tables.retain(|(_, rows)| !rows.is_empty());
    tables
}
