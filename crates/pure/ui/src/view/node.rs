//! The node page: instances, checks and sessions.

use std::collections::BTreeMap;

use askama::Template;
use model::{NodeService, ServiceKind, Str};
use syntax::shell::quoted;
use troubleshoot::topology::Health;

use super::{
    ICONS,
    checks::CheckTable,
    cluster::ClusterLabel,
    footer::ListFooter,
    freshness::FreshnessLabel,
    joined,
    service::address,
    sessions::{SessionTable, end_dialog},
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::Node,
    page::MeshPage,
    url,
};

#[derive(Template)]
#[template(path = "node.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    node: &'a Node,
    /// The status of the node checks.
    mark: Badge,
    has_stale_health: bool,
    /// Each service instance, with the worst status among its own, its sidecars' and the node's
    /// checks, and its URL.
    instances: Vec<(&'a NodeService, Badge, String)>,
    footer: ListFooter,
    cluster: ClusterLabel,
    /// Age of the imported data; `None` for a local node.
    freshness: Option<FreshnessLabel>,
    checks: CheckTable<'a>,
    sessions: SessionTable,
    /// Titles and rows of the tables of names and values. None is empty.
    tables: Vec<(&'static str, Vec<(&'a Str, &'a Str)>)>,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, node: &'a Node) -> Self {
        let location = &context.data.page.location;
        let peer = context.data.peer(&location.peer);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let has_stale_health = !is_stale && node.checks.iter().any(|it| it.marks_stale_health());
        let mut by_instance: BTreeMap<(String, &str), Health> = BTreeMap::new();
        for check in node.checks.iter().filter(|check| !check.service_id.is_empty()) {
            let key = (check.service_id.to_lowercase(), &*check.namespace);
            let worst = by_instance.entry(key).or_insert(Health::Unchecked);
            *worst = Health::from_status(&check.status).max(*worst);
        }
        let node_health =
            Health::worst(node.checks.iter().filter(|check| check.service_id.is_empty()));
        let own_health = |service: &NodeService| {
            let key = (service.id.to_lowercase(), &*service.namespace);
            by_instance.get(&key).map_or(node_health, |worst| node_health.max(*worst))
        };
        let mut sidecars: BTreeMap<_, Vec<&NodeService>> = BTreeMap::new();
        for proxy in
            node.services.iter().filter(|service| service.kind == ServiceKind::ConnectProxy)
        {
            let key = (proxy.proxy.destination_service_name.folded(), &*proxy.namespace);
            sidecars.entry(key).or_default().push(proxy);
        }
        let row = |service: &'a NodeService| {
            let is_own = |proxy: &&NodeService| {
                let id = &proxy.proxy.destination_service_id;
                id.is_empty() || id.eq_ignore_ascii_case(&service.id)
            };
            let proxies = sidecars.get(&(service.service.folded(), &*service.namespace));
            let proxies = proxies.into_iter().flatten().copied().filter(is_own);
            let worst = proxies.chain([service]).map(own_health).max();
            let (name, id) = (service.service.clone(), service.id.clone());
            let page =
                MeshPage::Instance { name: name.into(), node: node.node.node.clone().into(), id };
            let href = context.href_in_peer(&location.peer, &page.path());
            (service, Badge::health(worst.filter(|_| !is_stale)).or_stale(has_stale_health), href)
        };
        let mut instances: Vec<_> = node.services.iter().map(|service| row(service)).collect();
        instances.sort_by_key(|(_, mark, _)| mark.tone.sort_key());
        let name = &node.node.node;
        let commands = if location.peer.is_local() {
            Commands::new(format!(
                "consul catalog services -node={}{}",
                quoted(name),
                context.flags()
            ))
        } else {
            Commands::default()
        };
        let peer_query = match &*location.peer {
            "" => String::new(),
            peer => format!("?peer={}", url::encode_segment(peer)),
        };
        let path = format!("/v1/catalog/node/{}{peer_query}", url::encode_segment(name));
        let mut tables: Vec<(_, Vec<_>)> = vec![
            ("Metadata", node.node.meta.iter().collect()),
            ("Tagged addresses", node.node.tagged_addresses.iter().collect()),
        ];
        tables.retain(|(_, rows)| !rows.is_empty());
        Self {
            context,
            icons: ICONS,
            node,
            mark: Badge::health((!is_stale).then_some(node_health)).or_stale(has_stale_health),
            has_stale_health,
            footer: ListFooter::paginate(context, &mut instances),
            instances,
            cluster: ClusterLabel::new(context, &location.peer),
            freshness: peer.map(|peer| FreshnessLabel::new(context, peer)),
            checks: CheckTable::new(node.checks.iter().map(|check| &**check), is_stale),
            sessions: SessionTable::of_node(context, &node.sessions),
            tables,
            dialog: end_dialog(context, &node.sessions, None),
            commands: commands.add_curl_get(context, &context.api_path(&path)),
        }
    }

    fn row_id(&self, service: &NodeService) -> String {
        url::element_id("i", &[&service.namespace, &service.id])
    }

    fn address(&self, service: &NodeService) -> String {
        address(&self.node.node, service)
    }

    fn tags(&self, service: &NodeService) -> String {
        joined(&service.tags)
    }
}
