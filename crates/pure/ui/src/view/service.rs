//! The service page: instances, checks and intentions.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use model::{CheckServiceNode, Node, NodeService, ServiceKind, Str, mesh::port};
use syntax::shell::quoted;
use troubleshoot::topology::{Health, Sidecars};

use super::{
    ICONS, bar::FilterBar, button::Button, callers::CallerTable, checks::CheckTable,
    cluster::ClusterLabel, footer::ListFooter, freshness::FreshnessLabel, joined,
    service_header::ServiceHeader, service_labels::external_sources, traffic::TrafficSection,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{Service, UiAction, external_source},
    page::{CallDraft, IntentionDraft, ListOptions, MeshPage, Page},
    url,
};

/// Number of instances that are listed without filters.
const FEW_INSTANCES: usize = 10;

#[derive(Template)]
#[template(path = "service.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    service: &'a Service,
    header: ServiceHeader,
    /// URL of the status of the service's proxies; empty if it has none in this cluster.
    proxies_url: String,
    /// URL of the form that checks a call to the service.
    check_url: String,
    count_label: String,
    cluster: ClusterLabel,
    /// Age of the imported data; `None` for a local service.
    freshness: Option<FreshnessLabel>,
    consumers: Vec<ClusterLabel>,
    registered_by: String,
    ports: String,
    tags: String,
    dns: String,
    traffic: TrafficSection,
    bar: Option<FilterBar>,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    checks: CheckTable<'a>,
    callers: CallerTable,
    /// `true` if the service has instances but none of them is in the mesh, so clients connect to
    /// the service directly.
    is_outside_mesh: bool,
    allow: Button,
    commands: Commands,
}

struct Row<'a> {
    id: String,
    instance: &'a CheckServiceNode,
    href: String,
    mark: Badge,
    status: Health,
    address: String,
    tags: String,
    checks: String,
    /// Status of the instance's sidecars; `None` if it has none.
    sidecar: Option<Badge>,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, service: &'a Service) -> Self {
        let location = &context.data.page.location;
        let peer = context.data.peer(&location.peer);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let sidecars = Sidecars::from_instances(&service.sidecars);
        let mut rows: Vec<Row<'a>> = service
            .instances
            .iter()
            .map(|item| row(context, item, &sidecars.for_instance(item), is_stale))
            .collect();
        rows.sort_by(|a, b| b.status.cmp(&a.status).then_with(|| a.id.cmp(&b.id)));
        let healthy = service.instances.iter().filter(|it| sidecars.is_healthy(it)).count();
        let sidecar_health = Health::worst(service.sidecars.iter().flat_map(|item| &item.checks));
        let worst = rows.iter().map(|row| row.status.max(sidecar_health)).max();
        let is_typical = |item: &CheckServiceNode| item.service.kind.is_typical();
        let tags: BTreeSet<_> =
            service.instances.iter().flat_map(|instance| &instance.service.tags).cloned().collect();
        let sources: BTreeSet<_> = service.instances.iter().filter_map(external_source).collect();
        let draft = IntentionDraft {
            destination: service.name.clone().into(),
            ..IntentionDraft::default()
        };
        let (destination, call_peer) = (service.name.clone(), location.peer.clone());
        let call = CallDraft {
            destination: destination.into(),
            peer: call_peer.into(),
            ..CallDraft::default()
        };
        let escaped = url::encode_segment(&service.name);
        let (peer_query, dns) = match &*location.peer {
            "" => (String::new(), format!("{}.service.consul", service.name)),
            peer => {
                let peer_query = format!("?peer={}", url::encode_segment(peer));
                (peer_query, format!("{}.service.{peer}.peer.consul", service.name))
            }
        };
        let commands = if location.peer.is_local() {
            Commands::new(format!(
                "consul catalog nodes -service={}{}",
                quoted(&service.name),
                context.partition_flag()
            ))
        } else {
            Commands::default()
        };
        Self {
            context,
            icons: ICONS,
            service,
            header: ServiceHeader::new(
                context,
                &service.name,
                service
                    .instances
                    .first()
                    .map_or(&ServiceKind::Typical, |instance| &instance.service.kind),
                worst
                    .filter(|_| !is_stale)
                    .map_or(Badge::health(None), |worst| Badge::service(worst, healthy > 0)),
            ),
            proxies_url: proxies_url(context, service),
            check_url: context.href("call") + &call.query(),
            count_label: match rows.len() - healthy {
                0 => rows.len().to_string(),
                _ => format!("{healthy} of {} healthy", rows.len()),
            },
            cluster: ClusterLabel::new(context, &location.peer),
            freshness: peer.map(|peer| FreshnessLabel::new(context, peer)),
            consumers: service
                .exported_to
                .iter()
                .map(|peer| ClusterLabel::new(context, peer))
                .collect(),
            registered_by: external_sources(sources),
            ports: mesh_ports(service, !location.peer.is_local()),
            tags: joined(&tags),
            dns: if escaped == *service.name { dns } else { String::new() },
            traffic: TrafficSection::new(context, "Traffic"),
            bar: filter(context, &escaped, &mut rows),
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            checks: CheckTable::new(
                service
                    .instances
                    .iter()
                    .chain(&service.sidecars)
                    .flat_map(|instance| &instance.checks)
                    .map(|check| &**check),
                is_stale,
            ),
            callers: CallerTable::new(context, &service.callers),
            is_outside_mesh: !service.is_in_mesh && service.instances.iter().any(is_typical),
            allow: Button::link(
                "Create intention",
                context.href("intentions") + &draft.query("?"),
                context.missing_permission(UiAction::WriteIntentions),
            ),
            commands: commands.add_curl_get(
                context,
                &context.api_path(&format!("/v1/health/service/{escaped}{peer_query}")),
            ),
        }
    }
}

/// Lists the ports that callers can name. A call to a port reaches only the sidecars that offer it.
fn mesh_ports(service: &Service, is_imported: bool) -> String {
    let mut counts: BTreeMap<Str, usize> = BTreeMap::new();
    for sidecar in &service.sidecars {
        let names = port::listed(&sidecar.service, is_imported).filter_map(port::folded);
        for name in names.collect::<BTreeSet<_>>() {
            *counts.entry(name).or_default() += 1;
        }
    }
    let all = service.sidecars.len();
    let describe = |(name, count): (Str, usize)| {
        if count == all { name.to_string() } else { format!("{name} ({count} of {all} proxies)") }
    };
    counts.into_iter().map(describe).collect::<Vec<_>>().join(", ")
}

/// Applies the page's filters to the instances of a local service, if it has many.
fn filter(
    context: &RenderContext<'_>,
    escaped: &str,
    rows: &mut Vec<Row<'_>>,
) -> Option<FilterBar> {
    let Page { list, location, .. } = &context.data.page;
    if rows.len() <= FEW_INSTANCES || !location.peer.is_local() {
        return None;
    }
    rows.retain(|Row { instance, address, tags, .. }| {
        list.matches("", [&*instance.service.id, &*instance.node.node, &**address, &**tags])
    });
    let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
    rows.retain(|row| list.matches_status(row.mark.word));
    let path = format!("services/{escaped}");
    Some(FilterBar::new(context, &path, "Search instance, node or tag", &statuses))
}

fn proxies_url(context: &RenderContext<'_>, service: &Service) -> String {
    let is_proxy = |instance: &CheckServiceNode| !instance.service.kind.is_typical();
    let has_proxies = service.sidecars.iter().chain(&service.instances).any(is_proxy);
    if !has_proxies || !context.data.page.location.peer.is_local() {
        return String::new();
    }
    let list = ListOptions { text: service.name.clone().into(), ..ListOptions::default() };
    context.list_url("proxies", &list)
}

/// Returns the instance's socket path, or its host and port.
pub(super) fn address(node: &Node, service: &NodeService) -> String {
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    match (&*service.socket_path, service.port) {
        ("", 0) => host.to_string(),
        ("", port) if host.contains(':') => format!("[{host}]:{port}"),
        ("", port) => format!("{host}:{port}"),
        (path, _) => path.to_owned(),
    }
}

fn row<'a>(
    context: &RenderContext<'_>,
    instance: &'a CheckServiceNode,
    sidecars: &[&CheckServiceNode],
    is_stale: bool,
) -> Row<'a> {
    let (node, service) = (&instance.node, &instance.service);
    let health = |check: &std::sync::Arc<model::HealthCheck>| Health::from_status(&check.status);
    let sidecar_health = Health::worst(sidecars.iter().flat_map(|item| &item.checks));
    let status = Health::worst(&instance.checks).max(sidecar_health);
    // Skip the sidecars' node checks, which the instance's checks already include.
    let sidecar_checks =
        sidecars.iter().flat_map(|item| &item.checks).filter(|item| !item.service_id.is_empty());
    let checks: Vec<_> = instance.checks.iter().chain(sidecar_checks).collect();
    let passing = checks.iter().filter(|check| health(check) == Health::Passing).count();
    let (name, id) = (service.service.clone(), service.id.clone());
    let page = MeshPage::Instance { name: name.into(), node: node.node.clone().into(), id };
    let has_stale_health = !is_stale && instance.is_health_stale();
    Row {
        href: context.href_in_peer(&service.peer_name, &page.path()),
        id: url::element_id("i", &[&node.node, &service.namespace, &service.id]),
        instance,
        sidecar: (!sidecars.is_empty()).then(|| {
            Badge::health((!is_stale).then_some(sidecar_health)).or_stale(has_stale_health)
        }),
        mark: Badge::health((!is_stale).then_some(status)).or_stale(has_stale_health),
        status,
        address: address(node, service),
        tags: joined(&service.tags),
        checks: match checks.len() - passing {
            0 => passing.to_string(),
            _ => format!("{passing} of {}", checks.len()),
        },
    }
}
