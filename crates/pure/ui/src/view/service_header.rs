//! The title and tabs that all pages of a service share.

use askama::{Template, filters::HtmlSafe};
use model::{ServiceKind, ServiceName};

use super::service_labels::gateway_kind;
use crate::{
    context::{Badge, RenderContext},
    page::{MeshPage, PageKind},
    url::encode_segment,
};

#[derive(Clone, Debug, Template)]
#[template(path = "service_header.html")]
pub(super) struct ServiceHeader {
    name: ServiceName,
    /// The kind of gateway; empty for any other service.
    kind: &'static str,
    mark: Badge,
    list_url: String,
    dashboard_url: Option<String>,
    tabs: Vec<TabLink>,
}

impl HtmlSafe for ServiceHeader {}

#[derive(Clone, Debug)]
struct TabLink {
    word: &'static str,
    href: String,
    is_current: bool,
}

impl ServiceHeader {
    pub(super) fn new(
        context: &RenderContext<'_>,
        name: &ServiceName,
        kind: &ServiceKind,
        mark: Badge,
    ) -> Self {
        let (peer, topic) = (&context.data.page.location.peer, &context.data.page.topic);
        let tab = |word, page: MeshPage, is_current| TabLink {
            word,
            href: context.href_in_peer(peer, &page.path()),
            is_current,
        };
        let mut tabs = vec![
            TabLink {
                word: "Overview",
                href: context.service_url(peer, name),
                is_current: matches!(topic, PageKind::Service { .. }),
            },
            tab(
                "Topology",
                MeshPage::ServiceTopology { name: name.clone().into() },
                matches!(topic, PageKind::Mesh(MeshPage::ServiceTopology { .. })),
            ),
        ];
        // The exporting cluster routes the calls to an imported service.
        if peer.is_local() {
            let is_current = matches!(topic, PageKind::Mesh(MeshPage::Routing { .. }));
            tabs.push(tab("Routing", MeshPage::Routing { name: name.clone().into() }, is_current));
        }
        let (list_url, dashboard_url) = (context.href("services"), dashboard_url(context, name));
        Self { name: name.clone(), kind: gateway_kind(kind), mark, list_url, dashboard_url, tabs }
    }
}

/// Fills in the placeholders of the dashboard's URL. An imported service has none, because the
/// URL would lead to the local service of the same name.
fn dashboard_url(context: &RenderContext<'_>, name: &str) -> Option<String> {
    let location = &context.data.page.location;
    let template = context.shell.service_dashboard.as_ref().filter(|_| location.peer.is_local())?;
    let values = [
        ("{{Service.Name}}", name),
        ("{{Service.Namespace}}", &*location.tenancy.namespace),
        ("{{Service.Partition}}", &*location.tenancy.partition),
        ("{{Datacenter}}", &**context.local_name()),
    ];
    let fill = |url: String, (key, value): (&str, &str)| url.replace(key, &encode_segment(value));
    Some(values.into_iter().fold(template.to_string(), fill))
}
