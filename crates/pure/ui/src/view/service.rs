//! The service page: instances, checks and intentions.

use std::collections::BTreeSet;

use askama::Template;
use model::CheckServiceNode;
use syntax::shell::quoted;

use super::{
    ICONS, button::Button, callers::CallerTable, checks::Checks, cluster::Cluster, foot::Foot,
    fresh::Fresh, joined,
};
use crate::{
    command::Commands,
    facts::{Act, Health, Service, Sidecars},
    look::{Look, Mark},
    page::Draft,
    url,
};

#[derive(Template)]
#[template(path = "service.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    service: &'a Service,
    mark: Mark,
    counted: String,
    cluster: Cluster,
    /// `None` for a local service.
    fresh: Option<Fresh>,
    consumers: Vec<Cluster>,
    tags: String,
    dns: String,
    rows: Vec<Row<'a>>,
    foot: Foot,
    checks: Checks<'a>,
    callers: CallerTable,
    /// `true` if the service has instances but none is in the mesh, so clients connect directly.
    is_outside_mesh: bool,
    allow: Button,
    commands: Commands,
}

struct Row<'a> {
    id: String,
    instance: &'a CheckServiceNode,
    mark: Mark,
    status: Health,
    address: String,
    checks: String,
    /// The status of its sidecars; `None` if it has none.
    sidecar: Option<Mark>,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, service: &'a Service) -> Self {
        let place = &look.facts.page.place;
        let peer = look.facts.peer(&place.peer);
        let is_stale = peer.is_some_and(|peer| peer.is_stale());
        let sidecars = Sidecars::among(&service.sidecars);
        let mut rows: Vec<Row<'a>> =
            service.instances.iter().map(|one| row(one, &sidecars.of(one), is_stale)).collect();
        rows.sort_by(|a, b| b.status.cmp(&a.status).then_with(|| a.id.cmp(&b.id)));
        let passing = rows.iter().filter(|row| !row.status.is_failing()).count();
        let of_sidecars = Health::worst(service.sidecars.iter().flat_map(|one| &one.checks));
        let worst = rows.iter().map(|row| row.status.max(of_sidecars)).max();
        let is_typical = |one: &CheckServiceNode| one.service.kind.is_empty();
        let tags: BTreeSet<_> =
            service.instances.iter().flat_map(|instance| &instance.service.tags).cloned().collect();
        let draft = Draft { destination: service.name.clone(), ..Draft::default() };
        let escaped = url::segment(&service.name);
        let (of_peer, dns) = match &*place.peer {
            "" => (String::new(), format!("{}.service.consul", service.name)),
            peer => {
                let of_peer = format!("?peer={}", url::segment(peer));
                (of_peer, format!("{}.service.{peer}.peer.consul", service.name))
            }
        };
        let commands = match place.peer.is_empty() {
            true => Commands::new(format!(
                "consul catalog nodes -service={}{}",
                quoted(&service.name),
                look.partition_flag()
            )),
            false => Commands::default(),
        };
        Self {
            look,
            icons: ICONS,
            service,
            mark: Mark::health(worst.filter(|_| !is_stale)),
            counted: match rows.len() - passing {
                0 => rows.len().to_string(),
                _ => format!("{passing} of {} passing", rows.len()),
            },
            cluster: Cluster::of(look, &place.peer),
            fresh: peer.map(|peer| Fresh::of(look, peer)),
            consumers: service.exported_to.iter().map(|peer| Cluster::of(look, peer)).collect(),
            tags: joined(&tags),
            dns: if escaped == *service.name { dns } else { String::new() },
            foot: Foot::cut(look, &format!("services/{escaped}"), &mut rows),
            rows,
            checks: Checks::new(
                service
                    .instances
                    .iter()
                    .chain(&service.sidecars)
                    .flat_map(|instance| &instance.checks)
                    .map(|check| &**check),
                is_stale,
            ),
            callers: CallerTable::new(look, &service.callers),
            is_outside_mesh: !service.is_in_mesh && service.instances.iter().any(is_typical),
            allow: Button::link(
                "Create intention",
                look.to("intentions") + &draft.query("?"),
                look.lacking(Act::Authorise),
            ),
            commands: commands
                .and_get(look, &look.call(&format!("/v1/health/service/{escaped}{of_peer}"))),
        }
    }
}

fn row<'a>(
    instance: &'a CheckServiceNode,
    sidecars: &[&CheckServiceNode],
    is_stale: bool,
) -> Row<'a> {
    let (node, service) = (&instance.node, &instance.service);
    let health = |check: &std::sync::Arc<model::HealthCheck>| Health::of(&check.status);
    let of_sidecars = Health::worst(sidecars.iter().flat_map(|one| &one.checks));
    let status = Health::worst(&instance.checks).max(of_sidecars);
    // The instance's checks already include the node checks.
    let own = sidecars.iter().flat_map(|one| &one.checks).filter(|one| !one.service_id.is_empty());
    let checks: Vec<_> = instance.checks.iter().chain(own).collect();
    let passing = checks.iter().filter(|check| health(check) == Health::Passing).count();
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    Row {
        id: url::element_id("i", &[&node.node, &service.namespace, &service.id]),
        instance,
        sidecar: (!sidecars.is_empty()).then(|| Mark::health((!is_stale).then_some(of_sidecars))),
        mark: Mark::health((!is_stale).then_some(status)),
        status,
        address: match (&*service.socket_path, service.port) {
            ("", 0) => host.to_string(),
            ("", port) if host.contains(':') => format!("[{host}]:{port}"),
            ("", port) => format!("{host}:{port}"),
            (path, _) => path.to_owned(),
        },
        checks: match checks.len() - passing {
            0 => passing.to_string(),
            _ => format!("{passing} of {}", checks.len()),
        },
    }
}
