//! The topology tab of a service.

use askama::{Template, filters::Safe};

use super::{
    call::{CallRow, CallTable, RatesNote, filter, rate_selector},
    graph::{Graph, MAX_EDGES},
    party::PartyLabel,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::ServiceTopology,
    page::MeshPage,
    url::encode_segment,
    view::{
        ICONS, bar::FilterBar, footer::ListFooter, service_header::ServiceHeader,
        traffic::TrafficSection,
    },
};

#[derive(Template)]
#[template(path = "service_topology.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    data: &'a ServiceTopology,
    header: ServiceHeader,
    /// The filters, if the graph cannot draw every call or a filter is set.
    bar: Option<FilterBar>,
    has_matches: bool,
    /// Selector of the metrics of the traffic that reaches the application; empty for none.
    inbound_rate: String,
    graph: Safe<String>,
    rates: RatesNote,
    unrouted: TrafficSection,
    table: CallTable,
    footer: ListFooter,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, data: &'a ServiceTopology) -> Self {
        let (service, label) = (&data.party.service, PartyLabel::new(context, &data.party));
        let mut rows = CallRow::sorted(context, data.downstreams.iter().chain(&data.upstreams));
        let list = &context.data.page.list;
        let is_crowded = data.downstreams.len() + data.upstreams.len() > MAX_EDGES;
        let needs_bar = is_crowded || !list.text.is_empty() || !list.status.is_empty();
        let path = MeshPage::ServiceTopology { name: service.name.clone().into() }.path();
        // The bar's links lead to local pages.
        let bar = (needs_bar && service.peer.is_local()).then(|| filter(context, &path, &mut rows));
        let subject = format!("Downstreams and upstreams of {}", service.name);
        let graph = Graph::new(context, subject.clone(), &rows, Some(&label));
        let graph = Safe(graph.to_string());
        let has_application = service.peer.is_local() && data.party.kind.is_typical();
        Self {
            context,
            icons: ICONS,
            data,
            header: ServiceHeader::new(context, &service.name, &data.party.kind, label.mark),
            bar,
            has_matches: !rows.is_empty(),
            inbound_rate: if has_application {
                rate_selector(context, service, None)
            } else {
                String::new()
            },
            graph,
            rates: RatesNote::new(context),
            unrouted: TrafficSection::new(context, "Calls without a route"),
            footer: ListFooter::paginate(context, &mut rows),
            table: CallTable::new(context, subject, rows),
            commands: commands(context, data),
        }
    }
}

fn commands(context: &RenderContext<'_>, data: &ServiceTopology) -> Commands {
    let service = &data.party.service;
    let mut path =
        format!("/v1/internal/ui/service-topology/{}?kind=", encode_segment(&service.name));
    if !service.peer.is_local() {
        path += &format!("&peer={}", encode_segment(&service.peer));
    }
    Commands::default().add_curl_get(context, &context.api_path(&path))
}
