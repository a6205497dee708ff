//! The name, link and health of a service in a topology or a discovery chain.

use askama::{Template, filters::HtmlSafe};
use model::ServiceName;
use troubleshoot::{
    report::Status,
    topology::{Party, Presence, ProxyFault, ServiceRef},
};

use crate::{
    context::{Badge, RenderContext, Tone},
    page::MeshPage,
    view::rule::display_name,
};

pub(super) const UNKNOWN: Badge = Badge::small(Tone::None, "unknown", "Unknown");

/// Renders as the service's name, with its cluster if that is not the local one.
#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if href.is_empty() %}{{ name }}{% else %}<a href="{{ href }}">{{ name }}</a>{% endif %}{% if !cluster.is_empty() %} <span class="soft">in {{ cluster }}</span>{% endif %}"#,
    ext = "html"
)]
pub(super) struct PartyLabel {
    pub(super) name: String,
    /// Such as `ingress gateway`; empty for a typical service.
    pub(super) kind: String,
    /// The peer or datacenter; empty for the local cluster.
    pub(super) cluster: String,
    /// URL of the service's topology; empty if it has no page.
    pub(super) href: String,
    /// The presence, unless it is the last state of a peer that is not connected.
    pub(super) presence: Presence,
    pub(super) is_stale: bool,
    pub(super) mark: Badge,
    /// `mark`, or the status of the service's proxies if that is worse.
    pub(super) overall: Badge,
    /// Such as `2 of 3 healthy`; empty if unknown.
    pub(super) count: String,
}

impl HtmlSafe for PartyLabel {}

impl PartyLabel {
    pub(super) fn new(context: &RenderContext<'_>, party: &Party) -> Self {
        let service = &party.service;
        let is_stale = context.data.peer(&service.peer).is_some_and(|peer| peer.is_stale());
        let presence = party.current_presence(is_stale);
        let has_page = matches!(party.presence, Presence::Known { .. });
        Self {
            name: name(context, service),
            kind: party.kind.as_str().replace('-', " "),
            cluster: format!("{}{}", service.peer, service.datacenter),
            href: if has_page { url(context, service) } else { String::new() },
            presence,
            is_stale,
            mark: presence_badge(presence),
            overall: overall_badge(presence, party.proxy_fault.as_ref()),
            count: match presence {
                Presence::Known { healthy, instances, .. } => {
                    format!("{healthy} of {instances} healthy")
                }
                _ => String::new(),
            },
        }
    }

    /// Returns the name under which a service is unique in its cluster.
    pub(super) fn key(&self) -> String {
        ServiceName::of(&self.name).key().into_owned()
    }
}

pub(super) fn overall_badge(presence: Presence, fault: Option<&ProxyFault>) -> Badge {
    let health = presence_badge(presence);
    let Some(fault) = fault.filter(|fault| fault.status != Status::Unknown) else { return health };
    let proxies = if fault.is_total {
        Badge::small(Tone::Bad, "critical", "Proxy fault")
    } else {
        Badge::small(Tone::Warn, "warning", "Proxy fault")
    };
    if proxies.tone.sort_key() < health.tone.sort_key() { proxies } else { health }
}

const fn presence_badge(presence: Presence) -> Badge {
    match presence {
        Presence::Known { status, healthy, .. } => Badge::service(status, healthy > 0),
        Presence::Absent => Badge::small(Tone::Bad, "critical", "No instances"),
        Presence::Hidden | Presence::Untracked => UNKNOWN,
    }
}

/// Returns the name, with as much of its tenancy as differs from the page's.
fn name(context: &RenderContext<'_>, service: &ServiceRef) -> String {
    let ServiceRef { partition, namespace, name, .. } = service;
    let here = &context.data.page.location.tenancy;
    if service.is_hidden() {
        "Services hidden by ACLs".to_owned()
    } else if service.is_query {
        format!("{name} (prepared query)")
    } else if *partition != here.partition {
        model::FullName { peer: "", partition, namespace, name }.to_string()
    } else if *namespace != here.namespace {
        model::FullName::in_namespace(namespace, name).to_string()
    } else {
        display_name(name)
    }
}

fn url(context: &RenderContext<'_>, service: &ServiceRef) -> String {
    let page = MeshPage::ServiceTopology { name: service.name.clone().into() };
    prefix(context, service, &service.peer) + &page.path()
}

/// Returns the start of the URL of a page in the tenancy of `service`.
pub(in crate::view) fn prefix(
    context: &RenderContext<'_>,
    service: &ServiceRef,
    peer: &str,
) -> String {
    let mut location = context.data.page.location.clone();
    location.tenancy.partition = service.partition.clone();
    location.tenancy.namespace = service.namespace.clone();
    format!("{}{}", context.shell.base, location.prefix(peer))
}
