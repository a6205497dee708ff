//! The topology tab of a service.

use askama::Template;

use super::{
    call::{CallRow, CallTable, RatesNote, rank, rate_selector},
    graph::{Card, Graph, Hub, Spoke},
    party::PartyLabel,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::ServiceTopology,
    url::encode_segment,
    view::{ICONS, footer::ListFooter, service_header::ServiceHeader},
};

/// Maximum number of cards on each side of the service.
const MAX_ROWS: usize = 10;

#[derive(Template)]
#[template(path = "service_topology.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    data: &'a ServiceTopology,
    header: ServiceHeader,
    is_empty: bool,
    /// Selector of the metrics of the traffic that reaches the application; empty for none.
    inbound_rate: String,
    graph: Graph,
    rates: RatesNote,
    table: CallTable,
    footer: ListFooter,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, data: &'a ServiceTopology) -> Self {
        let (service, label) = (&data.party.service, PartyLabel::new(context, &data.party));
        let mut rows = CallRow::sorted(context, &data.downstreams);
        let upstreams = CallRow::sorted(context, &data.upstreams);
        let card = Card::service(&label, &data.party.kind.replace('-', " "));
        let hub = Hub {
            card: Card { href: String::new(), ..card },
            inbound: rows.iter().map(|row| Spoke::call(row, &row.source)).collect(),
            outbound: upstreams.iter().map(|row| Spoke::call(row, &row.destination)).collect(),
        };
        rows.extend(upstreams);
        rows.sort_by_key(|row| rank(row.state));
        let subject = format!("Downstreams and upstreams of {}", service.name);
        let has_application = service.peer.is_empty() && data.party.kind.is_empty();
        Self {
            context,
            icons: ICONS,
            data,
            header: ServiceHeader::new(context, &service.name, label.mark),
            is_empty: rows.is_empty(),
            inbound_rate: match has_application {
                true => rate_selector(context, service, None),
                false => String::new(),
            },
            graph: Graph::new(
                "graph",
                format!("{subject}. The table of calls has the same facts."),
                &[hub.limited(MAX_ROWS, "#calls")],
            ),
            rates: RatesNote::new(context),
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
    if !service.peer.is_empty() {
        path += &format!("&peer={}", encode_segment(&service.peer));
    }
    Commands::default().add_curl_get(context, &context.api_path(&path))
}
