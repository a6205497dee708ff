//! Lays out calls in three columns: their sources, this page's services, and their destinations.
//!
//! Cards and labels are HTML, so the browser fits their text, and the style sheet stacks the
//! columns on a narrow screen. Only the edges are SVG. Each has a slot of its own beside its outer
//! card, so labels never overlap. The Content Security Policy forbids inline positions, so this
//! module repeats the vertical layout of `graph.css` to aim the edges. Lengths are in CSS pixels.

use std::collections::{BTreeMap, BTreeSet};

use askama::{Template, filters::HtmlSafe};
use troubleshoot::topology::Presence;

use super::{
    badges::{AVAILABLE, BLOCKED, BROKEN, DEGRADED, rank},
    call::CallRow,
    party::{PartyLabel, UNKNOWN},
};
use crate::{
    context::{Badge, RenderContext},
    page::Tab,
    url::element_id,
};

/// Maximum number of edges on each side.
pub(super) const MAX_EDGES: usize = 12;
/// Height of an edge's slot, and of a card with one edge.
const SLOT: usize = 56;
/// Height of a middle card with more than [`FEW_EDGES`] on a side.
const TALL_CARD: usize = 144;
const FEW_EDGES: usize = 4;
/// Distance between the ends of two edges at a middle card.
const PITCH: usize = 11;
/// Sum of the margins above and below a card.
const CARD_MARGIN: usize = 8;
const GROUP_HEADER: usize = 46;
const GROUP_FOOTER: usize = 6;
const GROUP_GAP: usize = 12;
/// Rounds of reordering.
const SWEEPS: usize = 3;
/// Characters that fit on the two lines of a card's name.
const NAME_CHARS: usize = 35;

const LEGEND: [Badge; 5] = [AVAILABLE, UNKNOWN, BLOCKED, DEGRADED, BROKEN];

#[derive(Clone, Debug, Template)]
#[template(path = "graph.html")]
pub(super) struct Graph<'a> {
    id: &'static str,
    label: String,
    middle: Cluster,
    hubs: Vec<Hub<'a>>,
    /// Sources, then destinations.
    sides: [Side<'a>; 2],
    legend: [Badge; 5],
}

/// The heading of a box of cards.
#[derive(Clone, Debug)]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) href: String,
    pub(super) mark: Option<Badge>,
    pub(super) detail: String,
}

impl Cluster {
    /// Describes a peer or a datacenter, or the local cluster if `name` is empty.
    pub(super) fn new(context: &RenderContext<'_>, name: &str) -> Self {
        let peer = context.data.peer(name);
        let (name, detail) = match name {
            "" => (&**context.local_name(), "This cluster"),
            _ => (name, if peer.is_some() { "peer" } else { "Remote cluster" }),
        };
        Self {
            name: name.to_owned(),
            href: peer.map(|peer| context.peer_url(&peer.name, Tab::Overview)).unwrap_or_default(),
            mark: peer.map(Badge::peer),
            detail: detail.to_owned(),
        }
    }
}

/// A service as a box.
#[derive(Clone, Debug, Template)]
#[template(path = "graph_card.html")]
struct Card<'a> {
    label: &'a PartyLabel,
    name: String,
    mark: Option<Badge>,
    detail: String,
}

impl HtmlSafe for Card<'_> {}

impl<'a> Card<'a> {
    fn new(label: &'a PartyLabel) -> Self {
        let is_untracked = label.presence == Presence::Untracked && !label.is_stale;
        let detail = match label.kind.as_str() {
            _ if is_untracked => "Health is not tracked",
            _ if label.overall.word != label.mark.word => "",
            "" => label.count.trim_end_matches(" healthy"),
            "connect proxy" => "sidecar",
            _ => "gateway",
        };
        Self {
            label,
            name: shortened(&label.name, NAME_CHARS),
            mark: (!is_untracked).then_some(label.overall),
            detail: detail.to_owned(),
        }
    }
}

/// A card of the middle column.
#[derive(Clone, Debug)]
struct Hub<'a> {
    id: String,
    card: Card<'a>,
    is_tall: bool,
    /// Position of the card's center.
    y: usize,
}

#[derive(Clone, Debug)]
struct Side<'a> {
    title: &'static str,
    is_outbound: bool,
    groups: Vec<Group<'a>>,
    /// Number of calls in each state that are not drawn, worst first.
    omitted: Vec<(Badge, usize)>,
}

#[derive(Clone, Debug)]
struct Group<'a> {
    id: String,
    cluster: Cluster,
    spokes: Vec<Spoke<'a>>,
}

/// A card of an outer column, with its edges.
#[derive(Clone, Debug)]
struct Spoke<'a> {
    id: String,
    card: Card<'a>,
    edges: Vec<Edge<'a>>,
}

#[derive(Clone, Debug)]
struct Edge<'a> {
    call: &'a CallRow,
    /// The service in the middle column.
    near: &'a PartyLabel,
    /// Positions of the slot's center, and of the end at the middle card.
    y: usize,
    hub_y: usize,
}

impl Edge<'_> {
    /// Returns the end at the middle card, relative to the top of the slot.
    fn end(&self) -> isize {
        (self.hub_y + SLOT / 2).cast_signed() - self.y.cast_signed()
    }

    /// Returns the path in a box that is 100 wide and has the slot's height.
    fn path(&self, side: &Side<'_>) -> String {
        let (slot, hub) = (SLOT / 2, self.end());
        if side.is_outbound {
            format!("M0 {hub}C22 {hub} 14 {slot} 36 {slot}H100")
        } else {
            format!("M0 {slot}H64C86 {slot} 78 {hub} 100 {hub}")
        }
    }
}

impl<'a> Graph<'a> {
    /// Draws the calls into and out of the middle column, each sorted worst first. `focus` is in
    /// that column even if it has no call.
    pub(super) fn new(
        context: &RenderContext<'_>,
        label: String,
        middle: Cluster,
        focus: Option<&'a PartyLabel>,
        [inbound, outbound]: [(&'static str, &[&'a CallRow]); 2],
    ) -> Self {
        let mut sides = [Side::new(context, inbound, false), Side::new(context, outbound, true)];
        let hubs = arrange(&mut sides, focus);
        Self { id: "graph", label, middle, hubs, sides, legend: LEGEND }
    }

    /// Draws the calls within the local cluster. A call starts in the middle column if its source
    /// is the destination of another call, and otherwise in the left column.
    pub(super) fn local(context: &RenderContext<'_>, label: String, calls: &[&'a CallRow]) -> Self {
        let called: BTreeSet<_> =
            calls.iter().take(2 * MAX_EDGES).map(|call| call.destination.key()).collect();
        let (onward, first): (Vec<&CallRow>, Vec<&CallRow>) =
            calls.iter().partition(|call| called.contains(&call.source.key()));
        let sides = [("Calls", &*first), ("Onward calls", &*onward)];
        Self {
            id: "local-graph",
            ..Self::new(context, label, Cluster::new(context, ""), None, sides)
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

impl<'a> Side<'a> {
    fn new(
        context: &RenderContext<'_>,
        (title, calls): (&'static str, &[&'a CallRow]),
        is_outbound: bool,
    ) -> Self {
        let (drawn, omitted) = calls.split_at(calls.len().min(MAX_EDGES));
        let side = if is_outbound { "out" } else { "in" };
        let mut clusters: BTreeMap<&str, BTreeMap<String, Spoke<'a>>> = BTreeMap::new();
        for &call in drawn {
            let (near, far) = if is_outbound {
                (&call.source, &call.destination)
            } else {
                (&call.destination, &call.source)
            };
            let id = element_id(side, &[&far.cluster, &far.key()]);
            let spoke = || Spoke { id, card: Card::new(far), edges: Vec::new() };
            let spoke =
                clusters.entry(&far.cluster).or_default().entry(far.key()).or_insert_with(spoke);
            spoke.edges.push(Edge { call, near, y: 0, hub_y: 0 });
        }
        let groups = clusters.into_iter().map(|(name, spokes)| Group {
            id: element_id(side, &[name]),
            cluster: Cluster::new(context, name),
            spokes: spokes.into_values().collect(),
        });
        Self {
            title,
            is_outbound,
            groups: groups.collect(),
            omitted: tally(omitted.iter().copied()),
        }
    }

    fn height(&self) -> usize {
        let spokes = self.groups.iter().flat_map(|group| &group.spokes);
        let cards: usize = spokes.map(|spoke| spoke.edges.len() * SLOT + CARD_MARGIN).sum();
        let boxes = self.groups.len() * (GROUP_HEADER + GROUP_FOOTER + GROUP_GAP);
        (cards + boxes).saturating_sub(GROUP_GAP)
    }

    /// Returns the edges from top to bottom.
    fn edges(&mut self) -> impl Iterator<Item = &mut Edge<'a>> {
        let spokes = self.groups.iter_mut().flat_map(|group| &mut group.spokes);
        spokes.flat_map(|spoke| &mut spoke.edges)
    }

    /// Orders the cards of each box by the middle cards that their edges lead to.
    fn follow(&mut self, hubs: &[Hub<'_>], height: usize) {
        for edge in self.edges() {
            let hub = hubs.iter().find(|hub| edge.near.is(hub.card.label));
            edge.hub_y = hub.map_or(0, |hub| hub.y);
        }
        for group in &mut self.groups {
            group.spokes.iter_mut().for_each(|spoke| spoke.edges.sort_by_key(|edge| edge.hub_y));
            group.spokes.sort_by_key(|spoke| mean(spoke.edges.iter().map(|edge| edge.hub_y)));
        }
        self.place(height);
    }

    /// Positions the slots of a column that is centered in `height`.
    fn place(&mut self, height: usize) {
        let mut y = (height - self.height()) / 2;
        for group in &mut self.groups {
            y += GROUP_HEADER;
            for spoke in &mut group.spokes {
                for edge in &mut spoke.edges {
                    edge.y = y + (CARD_MARGIN + SLOT) / 2;
                    y += SLOT;
                }
                y += CARD_MARGIN;
            }
            y += GROUP_FOOTER + GROUP_GAP;
        }
    }
}

fn mean(values: impl IntoIterator<Item = usize>) -> usize {
    let (sum, count) = values.into_iter().fold((0, 0), |(sum, count), it| (sum + it, count + 1));
    sum.checked_div(count).unwrap_or(0)
}

/// Builds the middle column and positions everything. To avoid crossings, each card repeatedly
/// moves to the mean position of its neighbors. The order does not depend on health, so cards stay
/// in place while the same calls are drawn.
fn arrange<'a>(sides: &mut [Side<'a>; 2], focus: Option<&'a PartyLabel>) -> Vec<Hub<'a>> {
    let outer_height = sides.iter().map(Side::height).max().unwrap_or(0);
    sides.iter_mut().for_each(|side| side.place(outer_height));
    let mut hubs = Vec::new();
    for _ in 0..SWEEPS {
        hubs = order_hubs(sides, focus);
        let height = place_hubs(&mut hubs, outer_height);
        sides.iter_mut().for_each(|side| side.follow(&hubs, height));
    }
    // The edges of one card end side by side, in the order of their slots.
    for side in sides {
        for hub in &hubs {
            let ends: Vec<_> = side.edges().filter(|edge| edge.near.is(hub.card.label)).collect();
            let top = hub.y - ends.len().saturating_sub(1) * PITCH / 2;
            ends.into_iter().enumerate().for_each(|(at, edge)| edge.hub_y = top + at * PITCH);
        }
    }
    hubs
}

/// Returns the middle cards in the order of their edges' slots.
fn order_hubs<'a>(sides: &mut [Side<'a>; 2], focus: Option<&'a PartyLabel>) -> Vec<Hub<'a>> {
    let mut neighbors: BTreeMap<String, (&PartyLabel, [Vec<usize>; 2])> = BTreeMap::new();
    neighbors.extend(focus.map(|focus| (focus.key(), (focus, Default::default()))));
    for side in sides {
        let is_outbound = side.is_outbound;
        for edge in side.edges() {
            let entry = neighbors.entry(edge.near.key());
            let (_, [inbound, outbound]) = entry.or_insert_with(|| (edge.near, Default::default()));
            if is_outbound { outbound } else { inbound }.push(edge.y);
        }
    }
    let hubs = neighbors.into_iter().map(|(key, (label, ends))| Hub {
        id: element_id("hub", &[&key]),
        card: Card::new(label),
        is_tall: ends.iter().any(|ends| ends.len() > FEW_EDGES),
        y: mean(ends.concat()),
    });
    let mut hubs: Vec<Hub<'a>> = hubs.collect();
    hubs.sort_by_key(|hub| hub.y);
    hubs
}

/// Positions the middle cards, and returns the graph's height. The box of a single card is
/// centered; several cards share the whole height.
fn place_hubs(hubs: &mut [Hub<'_>], outer_height: usize) -> usize {
    let size = |hub: &Hub<'_>| CARD_MARGIN + if hub.is_tall { TALL_CARD } else { SLOT };
    let needed = GROUP_HEADER + hubs.iter().map(size).sum::<usize>() + GROUP_FOOTER;
    let (height, count) = (outer_height.max(needed), hubs.len());
    let mut y = GROUP_HEADER;
    for (position, hub) in hubs.iter_mut().enumerate() {
        hub.y = y + size(hub) / 2 + (height - needed) * (2 * position + 1) / (2 * count);
        y += size(hub);
    }
    height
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
