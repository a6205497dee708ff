//! The Topology page: a graph of the cluster's own calls, one of the calls that cross a peering,
//! and a summary of each peer. The filters narrow the graphs and the table.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use troubleshoot::topology::Presence;

use super::{
    badges::{DEGRADED, rank},
    call::{CallRow, CallTable, RatesNote, filter},
    graph::{Cluster, Graph, tally},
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
    /// Each graph that has a call, with its title.
    graphs: Vec<(String, Safe<String>)>,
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
        let (local, remote): (Vec<&CallRow>, Vec<&CallRow>) =
            rows.iter().partition(|row| row.peer().is_empty());
        let mut graphs = Vec::new();
        if !local.is_empty() {
            let graph = Graph::local(context, format!("Calls within {name}"), &local);
            graphs.push((format!("Within {name}"), Safe(graph.to_string())));
        }
        if !remote.is_empty() {
            let (outbound, inbound): (Vec<&CallRow>, Vec<&CallRow>) =
                remote.iter().partition(|row| row.source.cluster.is_empty());
            let subject = format!("Calls between {name} and its peers");
            let sides = [("Calls from peers", &*inbound), ("Calls to peers", &*outbound)];
            let graph = Graph::new(context, subject, local_cluster(context, data), None, sides);
            graphs.push(("Across peerings".to_owned(), Safe(graph.to_string())));
        }
        Self {
            context,
            icons: ICONS,
            bar,
            has_calls: !data.calls.is_empty() || !data.local_calls.is_empty(),
            has_matches: !rows.is_empty(),
            graphs,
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

/// Describes the local cluster by its mesh gateways, if it has any.
fn local_cluster(context: &RenderContext<'_>, data: &PeerTopology) -> Cluster {
    let cluster = Cluster::new(context, "");
    let presence = data.mesh_gateways.presence;
    let Presence::Known { healthy, instances, .. } = presence else { return cluster };
    Cluster {
        mark: Some(overall_badge(presence, data.mesh_gateways.proxy_fault.as_ref())),
        detail: format!("{healthy} of {instances} gateways"),
        ..cluster
    }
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
        let problem = states.map(rank).filter(|worst| *worst <= rank(DEGRADED)).min();
        (problem.unwrap_or(u8::MAX), tile.calls.is_empty())
    });
    tiles.truncate(MAX_TILES);
    tiles
}
