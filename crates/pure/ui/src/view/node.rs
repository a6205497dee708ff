//! The node page: instances, checks and sessions.

use std::collections::BTreeMap;

use askama::Template;
use model::{NodeService, Session};
use syntax::shell::quoted;

use super::{ICONS, checks::Checks, cluster::Cluster, fresh::Fresh, joined};
use crate::{
    command::Commands,
    facts::{Health, Node},
    look::{Look, Mark},
    url,
};

#[derive(Template)]
#[template(path = "node.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    node: &'a Node,
    /// The status of the node checks.
    mark: Mark,
    /// Each instance with the worst of its own checks and the node's.
    instances: Vec<(&'a NodeService, Mark)>,
    cluster: Cluster,
    /// `None` for a local node.
    fresh: Option<Fresh>,
    checks: Checks<'a>,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, node: &'a Node) -> Self {
        let place = &look.facts.page.place;
        let peer = look.facts.peer(&place.peer);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let mut by_instance: BTreeMap<(String, &str), Health> = BTreeMap::new();
        for check in node.checks.iter().filter(|check| !check.service_id.is_empty()) {
            let key = (check.service_id.to_lowercase(), &*check.namespace);
            let worst = by_instance.entry(key).or_insert(Health::Unchecked);
            *worst = Health::of(&check.status).max(*worst);
        }
        let own = Health::worst(node.checks.iter().filter(|check| check.service_id.is_empty()));
        let health = |service: &NodeService| {
            let key = (service.id.to_lowercase(), &*service.namespace);
            let worst = by_instance.get(&key).map_or(own, |worst| own.max(*worst));
            Mark::health((!is_stale).then_some(worst))
        };
        let instances = node.services.iter().map(|one| (&**one, health(one))).collect();
        let name = &node.node.node;
        let commands = match place.peer.is_empty() {
            true => Commands::new(format!(
                "consul catalog services -node={}{}",
                quoted(name),
                look.flags()
            )),
            false => Commands::default(),
        };
        let of_peer = match &*place.peer {
            "" => String::new(),
            peer => format!("?peer={}", url::segment(peer)),
        };
        let path = format!("/v1/catalog/node/{}{of_peer}", url::segment(name));
        Self {
            look,
            icons: ICONS,
            node,
            mark: Mark::health((!is_stale).then_some(own)),
            instances,
            cluster: Cluster::of(look, &place.peer),
            fresh: peer.map(|peer| Fresh::of(look, peer)),
            checks: Checks::new(node.checks.iter().map(|check| &**check), is_stale),
            commands: commands.and_get(look, &look.call(&path)),
        }
    }

    fn row_id(&self, service: &NodeService) -> String {
        url::element_id("i", &[&service.namespace, &service.id])
    }

    fn session_id(&self, session: &Session) -> String {
        url::element_id("s", &[&session.id])
    }

    fn tags(&self, service: &NodeService) -> String {
        joined(&service.tags)
    }
}
