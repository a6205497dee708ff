//! The page of one node: what runs on it, and its checks.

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
    mark: Mark,
    cluster: Cluster,
    /// `None`: the node is ours.
    fresh: Option<Fresh>,
    checks: Checks<'a>,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, node: &'a Node) -> Self {
        let place = &look.facts.page.place;
        let peer = look.facts.peer(&place.peer);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let worst = node.checks.iter().map(|check| Health::of(&check.status)).max();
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
            mark: Mark::health((!is_stale).then(|| worst.unwrap_or(Health::Passing))),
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
