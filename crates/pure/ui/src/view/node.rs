//! The node page: instances, checks and sessions.

use std::collections::BTreeMap;

use askama::Template;
use model::NodeService;
use syntax::shell::quoted;

use super::{
    ICONS,
    checks::CheckTable,
    cluster::ClusterLabel,
    freshness::FreshnessLabel,
    joined,
    sessions::{SessionTable, end_dialog},
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{Health, Node},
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
    /// Each service instance, with a badge for the worst status among the instance's checks and the
    /// node's checks.
    instances: Vec<(&'a NodeService, Badge)>,
    cluster: ClusterLabel,
    /// Age of the imported data; `None` for a local node.
    freshness: Option<FreshnessLabel>,
    checks: CheckTable<'a>,
    sessions: SessionTable,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, node: &'a Node) -> Self {
        let location = &context.data.page.location;
        let peer = context.data.peer(&location.peer);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let mut by_instance: BTreeMap<(String, &str), Health> = BTreeMap::new();
        for check in node.checks.iter().filter(|check| !check.service_id.is_empty()) {
            let key = (check.service_id.to_lowercase(), &*check.namespace);
            let worst = by_instance.entry(key).or_insert(Health::Unchecked);
            *worst = Health::from_status(&check.status).max(*worst);
        }
        let node_health =
            Health::worst(node.checks.iter().filter(|check| check.service_id.is_empty()));
        let health = |service: &NodeService| {
            let key = (service.id.to_lowercase(), &*service.namespace);
            let worst = by_instance.get(&key).map_or(node_health, |worst| node_health.max(*worst));
            Badge::health((!is_stale).then_some(worst))
        };
        let instances = node.services.iter().map(|service| (&**service, health(service))).collect();
        let name = &node.node.node;
        let commands = match location.peer.is_empty() {
            true => Commands::new(format!(
                "consul catalog services -node={}{}",
                quoted(name),
                context.flags()
            )),
            false => Commands::default(),
        };
        let peer_query = match &*location.peer {
            "" => String::new(),
            peer => format!("?peer={}", url::encode_segment(peer)),
        };
        let path = format!("/v1/catalog/node/{}{peer_query}", url::encode_segment(name));
        Self {
            context,
            icons: ICONS,
            node,
            mark: Badge::health((!is_stale).then_some(node_health)),
            instances,
            cluster: ClusterLabel::new(context, &location.peer),
            freshness: peer.map(|peer| FreshnessLabel::new(context, peer)),
            checks: CheckTable::new(node.checks.iter().map(|check| &**check), is_stale),
            sessions: SessionTable::of_node(context, &node.sessions),
            dialog: end_dialog(context, &node.sessions, None),
            commands: commands.add_curl_get(context, &context.api_path(&path)),
        }
    }

    fn row_id(&self, service: &NodeService) -> String {
        url::element_id("i", &[&service.namespace, &service.id])
    }

    fn tags(&self, service: &NodeService) -> String {
        joined(&service.tags)
    }
}
