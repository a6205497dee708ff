//! The Topology page: a graph of the calls within the cluster and across its peerings, and a
//! summary of each peer. The filters narrow the graph and the table.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use troubleshoot::topology::Presence;

use super::{
    badges::{WARNING, rank},
    call::{CallRow, CallTable, RatesNote, filter},
    graph::{Graph, tally},
    party::overall_badge,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::PeerTopology,
    page::ListOptions,
    url::element_id,
    view::{ICONS, bar::FilterBar, footer::ListFooter, traffic::TrafficSection},
};

const PATH: &str = "topology";
const MAX_TILES: usize = 100;

#[derive(Template)]
#[template(path = "topology.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    has_calls: bool,
    has_matches: bool,
    graph: Safe<String>,
    tiles: Vec<Tile<'a>>,
    rates: RatesNote,
    unrouted: TrafficSection,
    table: CallTable,
    footer: ListFooter,
    commands: Commands,
}

/// The summary of one peer.
struct Tile<'a> {
    id: String,
    name: &'a str,
    /// URL of this page with only the peer's calls.
    href: String,
    is_current: bool,
    mark: Badge,
    /// Number of calls in each state, worst first.
    calls: Vec<(Badge, usize)>,
    /// Such as `3 exported · 1 imported`.
    services: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, data: &'a PeerTopology) -> Self {
        let mut rows = CallRow::sorted(context, data.calls.iter().chain(&data.local_calls));
        let tiles = tiles(context, data, &rows);
        let bar = filter(context, PATH, &mut rows).with_clusters(context, PATH);
        let name = context.local_name();
        let graph = (!rows.is_empty()).then(|| {
            let mut graph = Graph::new(context, format!("Calls of {name}"), &rows, None);
            graph.gateways = mesh_gateways(data);
            graph.to_string()
        });
        Self {
            context,
            icons: ICONS,
            bar,
            has_calls: !data.calls.is_empty() || !data.local_calls.is_empty(),
            has_matches: !rows.is_empty(),
            graph: Safe(graph.unwrap_or_default()),
            tiles,
            rates: RatesNote::new(context),
            unrouted: TrafficSection::new(context, "Calls without a route"),
            footer: ListFooter::paginate(context, &mut rows),
            table: CallTable::new(context, format!("Calls of {name}"), rows),
            commands: Commands::new(format!("consul troubleshoot traffic{}", context.flags()))
                .add_command(format!("consul peering list{}", context.partition_flag())),
        }
    }
}

/// Returns the health and the number of the local mesh gateways, if there are any.
fn mesh_gateways(data: &PeerTopology) -> Option<(Badge, String)> {
    let presence = data.mesh_gateways.presence;
    let Presence::Known { healthy, instances, .. } = presence else { return None };
    let mark = overall_badge(presence, data.mesh_gateways.proxy_fault.as_ref());
    Some((mark, format!("{healthy} of {instances}")))
}

/// Summarizes the peers, those with problems first.
fn tiles<'a>(context: &RenderContext<'a>, data: &PeerTopology, rows: &[CallRow]) -> Vec<Tile<'a>> {
    let mut by_peer: BTreeMap<&str, Vec<&CallRow>> = BTreeMap::new();
    for row in rows {
        by_peer.entry(row.peer()).or_default().push(row);
    }
    let mut tiles = Vec::new();
    for peer in &context.data.peers {
        let name = peer.name.folded();
        let exports = data.exports.iter().find(|(other, _)| other.matches(&name));
        let counts = [(exports.map(|(_, count)| *count), "exported"), (peer.imported, "imported")];
        let counts =
            counts.into_iter().filter_map(|(count, word)| Some(format!("{} {word}", count?)));
        let is_current = name.matches(&context.data.page.list.peer);
        let selected = if is_current { "".into() } else { peer.name.clone().into() };
        tiles.push(Tile {
            id: element_id("peer", &[&name]),
            name: &peer.name,
            href: context.list_url(PATH, &ListOptions { peer: selected, ..ListOptions::default() }),
            is_current,
            mark: Badge::peer(peer),
            calls: tally(by_peer.remove(name.as_str()).unwrap_or_default()),
            services: counts.collect::<Vec<_>>().join(" · "),
        });
    }
    tiles.sort_by_key(|tile| {
        let states = tile.calls.iter().map(|(state, _)| *state).chain([tile.mark]);
        let problem = states.map(rank).filter(|worst| *worst <= rank(WARNING)).min();
        (problem.unwrap_or(u8::MAX), tile.calls.is_empty())
    });
    tiles.truncate(MAX_TILES);
    tiles
}
