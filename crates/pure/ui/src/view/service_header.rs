//! The title and tabs that all pages of a service share.

use askama::{Template, filters::HtmlSafe};
use model::Str;

use crate::{
    context::{Badge, RenderContext},
    page::{MeshPage, PageKind},
};

#[derive(Clone, Debug, Template)]
#[template(path = "service_header.html")]
pub(super) struct ServiceHeader {
    name: Str,
    mark: Badge,
    list_url: String,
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
    pub(super) fn new(context: &RenderContext<'_>, name: &Str, mark: Badge) -> Self {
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
                MeshPage::ServiceTopology { name: name.clone() },
                matches!(topic, PageKind::Mesh(MeshPage::ServiceTopology { .. })),
            ),
        ];
        // The exporting cluster routes the calls to an imported service.
        if peer.is_empty() {
            let is_current = matches!(topic, PageKind::Mesh(MeshPage::Routing { .. }));
            tabs.push(tab("Routing", MeshPage::Routing { name: name.clone() }, is_current));
        }
        Self { name: name.clone(), mark, list_url: context.href("services"), tabs }
    }
}
