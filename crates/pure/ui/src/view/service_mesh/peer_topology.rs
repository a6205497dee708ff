//! The topology across peers: one graph of the clusters, and one of the services whose calls cross
//! a peering. The filters narrow both graphs and the table.

use std::collections::BTreeMap;

use askama::Template;

use super::{
    call::{CallRow, CallTable, RatesNote, rank},
    graph::{Card, Graph, Hub, Spoke},
    party::{UNKNOWN, presence_badge},
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext, Tone},
    data::{PeerRow, PeerTopology, Presence},
    page::ListOptions,
    url::element_id,
    view::{ICONS, bar::FilterBar, footer::ListFooter},
};

const PATH: &str = "topology";
/// Maximum number of peers on each side of the local cluster.
const MAX_PEER_ROWS: usize = 8;
/// Maximum number of local services, and of cards on each side of one.
const MAX_HUBS: usize = 6;
const MAX_SERVICE_ROWS: usize = 4;

#[derive(Template)]
#[template(path = "topology.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    has_calls: bool,
    has_matches: bool,
    clusters: Graph,
    services: Graph,
    /// Number of local services with matching calls that the graph leaves out.
    omitted: usize,
    rates: RatesNote,
    table: CallTable,
    footer: ListFooter,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, data: &'a PeerTopology) -> Self {
        let list = &context.data.page.list;
        let mut rows = CallRow::sorted(context, &data.calls);
        let clusters = cluster_hub(context, data, &rows).limited(MAX_PEER_ROWS, "#calls");
        rows.retain(|row| {
            list.matches(row.peer(), [&*row.source.name, &*row.destination.name, row.peer()])
        });
        let statuses: Vec<_> = rows.iter().map(|row| (row.state.word, row.state.tone)).collect();
        rows.retain(|row| list.matches_status(row.state.word));
        let mut hubs = service_hubs(&rows);
        let omitted = hubs.len().saturating_sub(MAX_HUBS);
        hubs.truncate(MAX_HUBS);
        let hubs: Vec<Hub> =
            hubs.into_iter().map(|hub| hub.limited(MAX_SERVICE_ROWS, "#calls")).collect();
        let subject = format!("Calls between {} and its peers", context.local_name());
        Self {
            context,
            icons: ICONS,
            bar: FilterBar::new(context, PATH, "Search service or peer", &statuses)
                .with_clusters(context, PATH),
            has_calls: !data.calls.is_empty(),
            has_matches: !rows.is_empty(),
            clusters: Graph::new(
                "cluster-graph",
                format!("Peers of {}. The Peers page lists them.", context.local_name()),
                &[clusters],
            ),
            services: Graph::new(
                "service-graph",
                format!("{subject}. The table of calls has the same facts."),
                &hubs,
            ),
            omitted,
            rates: RatesNote::new(context),
            footer: ListFooter::paginate(context, &mut rows),
            table: CallTable::new(context, subject, rows),
            commands: Commands::new(format!("consul peering list{}", context.partition_flag())),
        }
    }
}

/// Groups calls by their local service. `rows` is sorted worst first, and so are the hubs.
fn service_hubs(rows: &[CallRow]) -> Vec<Hub> {
    let (mut hubs, mut positions) = (Vec::new(), BTreeMap::new());
    for row in rows {
        let is_outbound = row.source.cluster.is_empty();
        let local = if is_outbound { &row.source } else { &row.destination };
        let position = *positions.entry(local.name.to_lowercase()).or_insert_with(|| {
            let card = Card::service(local, "");
            hubs.push(Hub { card, inbound: Vec::new(), outbound: Vec::new() });
            hubs.len() - 1
        });
        let Some(hub) = hubs.get_mut(position) else { continue };
        if is_outbound {
            hub.outbound.push(Spoke::call(row, &row.destination));
        } else {
            hub.inbound.push(Spoke::call(row, &row.source));
        }
    }
    hubs
}

/// Puts the peers that may call this cluster on its left, and the others on its right. A peer that
/// does both is on both sides.
fn cluster_hub(context: &RenderContext<'_>, data: &PeerTopology, rows: &[CallRow]) -> Hub {
    let mut states: BTreeMap<(&str, bool), Vec<Badge>> = BTreeMap::new();
    for row in rows {
        states.entry((row.peer(), row.source.cluster.is_empty())).or_default().push(row.state);
    }
    let (mut inbound, mut outbound) = (Vec::new(), Vec::new());
    let list = &context.data.page.list;
    for peer in context.data.peers.iter().filter(|peer| list.includes_peer(&peer.name)) {
        let name = peer.name.to_ascii_lowercase();
        let calls = |is_outbound: bool| {
            states.get(&(name.as_str(), is_outbound)).cloned().unwrap_or_default()
        };
        let (from_peer, to_peer) = (calls(false), calls(true));
        let exports = data.exports.iter().find(|(other, _)| other.eq_ignore_ascii_case(&name));
        let exported = exports.map_or(0, |(_, count)| *count);
        let is_caller = exported > 0 || !from_peer.is_empty();
        if is_caller {
            inbound.push(peer_spoke(
                context,
                peer,
                format!("{exported} exported to it"),
                &from_peer,
            ));
        }
        if !is_caller || !to_peer.is_empty() || peer.imported.is_some_and(|count| count > 0) {
            let detail = peer.imported.map(|count| format!("{count} imported from it"));
            outbound.push(peer_spoke(context, peer, detail.unwrap_or_default(), &to_peer));
        }
    }
    inbound.sort_by_key(|spoke| rank(spoke.state));
    outbound.sort_by_key(|spoke| rank(spoke.state));
    let gateways = data.mesh_gateways;
    let card = Card {
        key: "local".to_owned(),
        title: context.local_name().to_string(),
        href: context.href("proxies"),
        mark: (gateways != Presence::Absent).then_some(presence_badge(gateways)),
        count: match gateways {
            Presence::Known { healthy, instances, .. } => {
                format!("{healthy} of {instances} gateways")
            }
            Presence::Absent => "No mesh gateway".to_owned(),
            Presence::Hidden | Presence::Untracked => "mesh gateways".to_owned(),
        },
        detail: "this cluster".to_owned(),
    };
    Hub { card, inbound, outbound }
}

/// Builds a peer's card. Its edge has the worst state of the calls, which are sorted worst first.
fn peer_spoke(
    context: &RenderContext<'_>,
    peer: &PeerRow,
    detail: String,
    calls: &[Badge],
) -> Spoke {
    let mark = Badge::peer(peer);
    let is_faulty = |state: &Badge| matches!(state.tone, Tone::Bad | Tone::Warn);
    let worst = calls.first().copied().unwrap_or(UNKNOWN);
    let alike = calls.iter().filter(|state| state.word == worst.word).count();
    let label = match calls.len() {
        0 => "No known call".to_owned(),
        total if worst.tone != Tone::Ok && worst.word != UNKNOWN.word => {
            format!("{alike}/{total} {}", worst.word.to_ascii_lowercase())
        }
        1 => "1 call".to_owned(),
        total => format!("{total} calls"),
    };
    let filter = ListOptions { peer: peer.name.clone(), ..ListOptions::default() };
    let card = Card {
        key: element_id("p", &[&peer.name]),
        title: peer.name.to_string(),
        href: context.list_url(PATH, &filter),
        mark: Some(mark),
        count: String::new(),
        detail,
    };
    let state = if is_faulty(&mark) && rank(mark) < rank(worst) { mark } else { worst };
    Spoke { card, state, label, note: String::new(), rate: String::new() }
}
