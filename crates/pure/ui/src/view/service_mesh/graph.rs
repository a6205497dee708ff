//! Draws calls as one layered graph, with a card for each service and a box for each peer.
//!
//! The members of a peer group share a box, in which their services of one name share a card. An
//! edge can therefore stand for several calls, and shows the worst. The graph is SVG, because the
//! Content Security Policy forbids inline positions. Cards and labels are HTML within it, so the
//! browser fits their text. The selection is part of the URL, so it survives live updates.
//!
//! A phone has no space for the layers. It shows each caller instead, with a branch for each call.

mod layout;
mod scope;

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use troubleshoot::topology::Presence;

pub(super) use self::scope::MAX_EDGES;
use self::{
    layout::{Ends, Layout, Rect, Route},
    scope::Scope,
};
use super::{
    badges::{BLOCKED, BROKEN, OK, WARNING, rank},
    call::CallRow,
    party::{PartyLabel, UNKNOWN},
};
use crate::{
    context::{Badge, RenderContext},
    data::Calls,
    page::{ListOptions, MeshPage, Tab},
    url::element_id,
    view::figures::Figures,
};

/// Characters that fit on the two lines of a card's name.
const NAME_CHARS: usize = 29;

const LEGEND: [Badge; 5] = [OK, UNKNOWN, BLOCKED, WARNING, BROKEN];

#[derive(Clone, Debug, Default, Template)]
#[template(path = "graph.html")]
pub(super) struct Graph<'a> {
    label: String,
    /// `true` on a service's tab, where a card leads to its own tab instead of being selected.
    is_tab: bool,
    selected: Option<&'a PartyLabel>,
    /// `true` if the URL selects a service that has none of the calls.
    is_selection_missing: bool,
    /// URL of the Topology page: from a tab with its service selected, otherwise with none.
    topology_url: String,
    /// URL of the selection without the filters that may cut its paths; empty if there are none.
    unfiltered_url: String,
    /// The health and the number of the local mesh gateways.
    pub(super) gateways: Option<(Badge, String)>,
    bounds: Rect,
    boxes: Vec<Cluster>,
    cards: Vec<Card<'a>>,
    edges: Vec<Edge<'a>>,
    /// Description of the part that is drawn.
    scope: String,
    /// Number of calls in each state that are not drawn, worst first, and the URL that lists them.
    omitted: Vec<(Badge, usize, String)>,
}

/// The box of a peer, a peer group or another datacenter.
#[derive(Clone, Debug)]
struct Cluster {
    area: Rect,
    name: String,
    href: String,
    mark: Option<Badge>,
    detail: String,
}

impl Cluster {
    fn new(context: &RenderContext<'_>, name: &str, area: Rect) -> Self {
        let members = context.data.peers.iter().filter(|it| it.group.as_deref() == Some(name));
        let marks: Vec<Badge> = members.map(Badge::peer).collect();
        let (href, mark, detail) = if let Some(peer) = context.data.peer(name) {
            (context.peer_url(&peer.name, Tab::Overview), Some(Badge::peer(peer)), "peer".into())
        } else if let Some((mark, detail)) = worst_of_peers(&marks) {
            (context.peer_url(name, Tab::Overview), Some(mark), detail.replace(" of ", "/"))
        } else {
            (String::new(), None, "Remote cluster".into())
        };
        Self { area, name: name.to_owned(), href, mark, detail }
    }
}

/// Returns the worst of the statuses of some peers, and the number of peers that have it.
fn worst_of_peers(marks: &[Badge]) -> Option<(Badge, String)> {
    let worst = *marks.iter().min_by_key(|mark| rank(**mark))?;
    let text = match (marks.iter().filter(|mark| mark.word == worst.word).count(), marks.len()) {
        (_, 1) => "1 peer".to_owned(),
        (count, all) if count == all => format!("{all} peers"),
        (count, all) => format!("{count} of {all} peers"),
    };
    Some((worst, text))
}

/// A service, or the services of one name in a peer group.
struct Node<'a> {
    /// Name of the box; empty for the local cluster.
    cluster: String,
    /// The service in each cluster.
    members: BTreeMap<&'a str, &'a PartyLabel>,
}

impl<'a> Node<'a> {
    /// Adds a service to `nodes`, and returns the ID of its node.
    fn add(
        context: &RenderContext<'_>,
        nodes: &mut BTreeMap<String, Self>,
        label: &'a PartyLabel,
    ) -> String {
        let group = context.data.peer(&label.cluster).and_then(|peer| peer.group.as_deref());
        let is_one_peer = !context.data.page.list.peer.is_empty();
        let cluster = group.filter(|_| !is_one_peer).unwrap_or(&label.cluster);
        let id = element_id("node", &[cluster, &label.key()]);
        let empty = || Self { cluster: cluster.to_owned(), members: BTreeMap::new() };
        nodes.entry(id.clone()).or_insert_with(empty).members.insert(&label.cluster, label);
        id
    }

    fn worst(&self) -> Option<&'a PartyLabel> {
        self.members.values().copied().min_by_key(|label| rank(label.overall))
    }
}

#[derive(Clone, Debug)]
struct Card<'a> {
    id: String,
    area: Rect,
    label: &'a PartyLabel,
    name: String,
    cluster: String,
    href: String,
    mark: Option<Badge>,
    detail: String,
    is_selected: bool,
    is_dimmed: bool,
    /// Number of the service's calls that are not drawn, and the worst state among them.
    omitted: Option<(Badge, usize)>,
}

impl<'a> Card<'a> {
    fn new(id: &str, node: &Node<'a>, area: Rect) -> Option<Self> {
        let label = node.worst()?;
        let is_untracked = label.presence == Presence::Untracked && !label.is_stale;
        let marks: Vec<Badge> = node.members.values().map(|it| it.overall).collect();
        let (_, peers) = worst_of_peers(&marks)?;
        let detail = match label.kind.as_str() {
            _ if marks.len() > 1 => &peers,
            _ if node.cluster != label.cluster => &label.cluster,
            _ if is_untracked => "Health not tracked",
            _ if label.overall.word != label.mark.word => "",
            "" => label.count.trim_end_matches(" healthy"),
            "connect proxy" => "sidecar",
            _ => "gateway",
        };
        Some(Self {
            id: id.to_owned(),
            area,
            label,
            name: shortened(&label.name, NAME_CHARS),
            cluster: node.cluster.clone(),
            href: label.href.clone(),
            mark: (!is_untracked).then_some(label.overall),
            detail: detail.to_owned(),
            is_selected: false,
            is_dimmed: false,
            omitted: None,
        })
    }
}

#[derive(Clone, Debug)]
struct Edge<'a> {
    from: String,
    to: String,
    route: Route,
    /// The worst of the edge's calls.
    call: &'a CallRow,
    /// Such as `1 of 40 peers`; empty if the edge has one call.
    peers: String,
    /// The sum of the edge's calls.
    total: Option<Figures>,
    is_dimmed: bool,
}

/// An edge, and the card to which it leads.
type Branch<'g, 'a> = (&'g Edge<'a>, &'g Card<'a>);

impl<'a> Graph<'a> {
    /// Draws `calls`, which have the worst first. `tab` is the service whose tab shows the graph.
    pub(super) fn new(
        context: &RenderContext<'_>,
        label: String,
        calls: &'a [CallRow],
        tab: Option<&'a PartyLabel>,
    ) -> Self {
        let list = &context.data.page.list;
        let mut nodes = BTreeMap::new();
        let mut add = |label| Node::add(context, &mut nodes, label);
        let focus = tab.map_or_else(|| list.focus.to_string(), &mut add);
        let ids: Vec<_> = calls.iter().map(|it| (add(&it.source), add(&it.destination))).collect();
        let mut bundles = BTreeMap::<Ends<'_>, Vec<&CallRow>>::new();
        let mut order = Vec::new();
        let mut faults = Vec::new();
        for (call, (from, to)) in calls.iter().zip(&ids) {
            let ends = (from.as_str(), to.as_str());
            if !bundles.contains_key(&ends) {
                order.push(ends);
                faults.extend(call.has_fault.then_some(ends));
            }
            bundles.entry(ends).or_default().push(call);
        }
        let selected = nodes.contains_key(&focus).then_some(&*focus);
        let (scope, drawn) = scope::choose(&order, &faults, selected);
        let visible = drawn.iter().flat_map(|ends| [ends.0, ends.1]).chain(selected);
        let parent = |id| nodes.get(id).map(|it| &*it.cluster).filter(|name| !name.is_empty());
        let visible = visible.map(|id| (id, parent(id))).collect();
        let select = |id: &str| {
            let list = ListOptions { focus: id.into(), ..list.clone() };
            context.list_url(&MeshPage::Topology.path(), &list)
        };
        let mut graph = Self {
            label,
            is_tab: tab.is_some(),
            selected: nodes.get(&focus).and_then(Node::worst),
            is_selection_missing: selected.is_none() && !focus.is_empty(),
            topology_url: select(if tab.is_some() { &focus } else { "" }),
            ..Self::default()
        };
        if let Some(layout) = Layout::new(&visible, &drawn) {
            graph.place(context, layout, &nodes, &mut bundles);
        }
        if let Some(selected) = selected {
            graph.highlight(selected, &order);
            if !list.text.is_empty() || !list.status.is_empty() {
                let all = ListOptions { text: "".into(), status: "".into(), ..list.clone() };
                graph.unfiltered_url = context.list_url(&MeshPage::Topology.path(), &all);
            }
        }
        for card in graph.cards.iter_mut().filter(|_| tab.is_none()) {
            card.href = select(if card.is_selected { "" } else { &card.id });
        }
        let omitted = tally(bundles.into_values().flatten());
        let count = calls.len() - omitted.iter().map(|(_, count)| count).sum::<usize>();
        let part = match scope {
            Scope::All => String::new(),
            Scope::Faults => ", the worst first".to_owned(),
            Scope::Around(id) => {
                let center = nodes.get(id).and_then(Node::worst);
                center.map(|it| format!(", those nearest to {}", it.name)).unwrap_or_default()
            }
        };
        graph.scope = format!("Showing {count} of {} calls{part}.", calls.len());
        for (state, count) in omitted {
            let status = state.word.to_ascii_lowercase().into();
            let list = ListOptions { status, focus: "".into(), page: 0, ..list.clone() };
            graph.omitted.push((state, count, list.query() + "#calls"));
        }
        graph
    }

    /// Adds the elements of `layout`, and removes their calls from `bundles`.
    fn place<'n>(
        &mut self,
        context: &RenderContext<'_>,
        layout: Layout<'n>,
        nodes: &BTreeMap<String, Node<'a>>,
        bundles: &mut BTreeMap<Ends<'n>, Vec<&'a CallRow>>,
    ) {
        self.bounds = layout.bounds;
        self.boxes.extend(layout.boxes.iter().map(|(name, it)| Cluster::new(context, name, *it)));
        for (ends, route) in layout.routes {
            let calls = bundles.remove(&ends).unwrap_or_default();
            let states: Vec<Badge> = calls.iter().map(|call| call.state).collect();
            let peers = worst_of_peers(&states).filter(|_| calls.len() > 1);
            let total = calls.iter().filter_map(|call| call.calls).reduce(Calls::plus);
            self.edges.extend(calls.first().map(|call| Edge {
                from: ends.0.to_owned(),
                to: ends.1.to_owned(),
                route,
                call,
                total: total.map(Figures::of_calls),
                peers: peers.map(|(_, text)| text).unwrap_or_default(),
                is_dimmed: false,
            }));
        }
        for (id, area) in layout.cards {
            let own = bundles.iter().filter(|(ends, _)| ends.0 == id || ends.1 == id);
            let states = own.flat_map(|(_, calls)| calls).map(|call| call.state);
            let omitted = states.clone().min_by_key(|it| rank(*it)).map(|it| (it, states.count()));
            let card = nodes.get(id).and_then(|node| Card::new(id, node, area));
            self.cards.extend(card.map(|card| Card { omitted, ..card }));
        }
        // The Tab key follows the direction of the calls.
        self.cards.sort_by_key(|card| (card.area.x, card.area.y));
    }

    /// Returns each caller with its edges and their destinations: first the callers with a fault,
    /// and otherwise in the direction of the calls. A selection leaves out what it dims.
    fn branches(&self) -> Vec<(&Card<'a>, Vec<Branch<'_, 'a>>)> {
        let mut callers = Vec::new();
        for card in &self.cards {
            let own = self.edges.iter().filter(|it| it.from == card.id && !it.is_dimmed);
            let mut calls: Vec<_> = own
                .filter_map(|edge| Some((edge, self.cards.iter().find(|it| it.id == edge.to)?)))
                .collect();
            calls.sort_by_key(|(edge, _)| (!edge.call.has_fault, rank(edge.call.state)));
            if !calls.is_empty() || self.edges.is_empty() {
                callers.push((card, calls));
            }
        }
        callers.sort_by_key(|(_, calls)| !calls.iter().any(|(edge, _)| edge.call.has_fault));
        callers
    }

    fn fault_count(&self) -> usize {
        self.edges.iter().filter(|edge| edge.call.has_fault).count()
    }

    /// Dims everything that is not on a path through the selected card.
    fn highlight(&mut self, selected: &str, edges: &[Ends<'_>]) {
        let paths = scope::paths(edges, selected);
        let reached: BTreeSet<&str> = paths.keys().flat_map(|ends| [ends.0, ends.1]).collect();
        for edge in &mut self.edges {
            edge.is_dimmed = !paths.contains_key(&(&*edge.from, &*edge.to));
        }
        for card in &mut self.cards {
            card.is_selected = card.id == selected;
            card.is_dimmed = !card.is_selected && !reached.contains(&*card.id);
        }
    }
}

/// Counts calls by state, worst first.
pub(super) fn tally<'r>(calls: impl IntoIterator<Item = &'r CallRow>) -> Vec<(Badge, usize)> {
    let mut counts = BTreeMap::new();
    for call in calls {
        counts.entry(rank(call.state)).or_insert((call.state, 0)).1 += 1;
    }
    counts.into_values().collect()
}

/// Replaces the middle of a long text with an ellipsis, because similar names tend to differ at
/// their ends. A character beyond the Latin scripts counts twice, since it may be twice as wide.
fn shortened(text: &str, limit: usize) -> String {
    let width = |c: char| if c < '\u{1100}' { 1 } else { 2 };
    if text.chars().map(width).sum::<usize>() <= limit {
        return text.to_owned();
    }
    let take = |chars: &mut dyn Iterator<Item = char>| -> Vec<char> {
        let mut used = 0;
        let fits = |c: &char| {
            used += width(*c);
            used <= (limit - 1) / 2
        };
        chars.take_while(fits).collect()
    };
    let (start, end) = (take(&mut text.chars()), take(&mut text.chars().rev()));
    start.into_iter().chain(['…']).chain(end.into_iter().rev()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_keep_both_ends() {
        assert_eq!(shortened("payments-eu-west-0042", 11), "payme…-0042");
        assert_eq!(shortened("注文注文注文注文", 9), "注文…注文");
        assert_eq!(shortened("web", 11), "web");
    }
}
