//! Positions the cards, boxes and edges of a graph, from left to right.
//!
//! `dagre` assigns the layers, breaks cycles, reduces crossings and keeps other cards out of a box.
//! Peer boxes need compound graphs, which `layout-rs` and `rust-sugiyama` do not support.
//! This module adds space for the headings of the boxes, and turns each route into a curve that
//! bends only between columns, so that it crosses no card and no label.
//! Lengths are in CSS pixels.

use std::collections::{BTreeMap, BTreeSet};

use dagre::{
    EdgeLabel, LayoutOptions, NodeLabel, RankDir,
    graph::{Graph, GraphOptions},
    layout::types::LabelPos,
};

const CARD_WIDTH: i32 = 148;
const CARD_HEIGHT: i32 = 56;
/// Width of an edge's label. The style sheet keeps the text within it.
const LABEL_WIDTH: i32 = 136;
/// Height of an edge's label. The edge runs through its center.
const LABEL_HEIGHT: i32 = 52;
const HEADING_HEIGHT: i32 = 36;
const BOX_PADDING: i32 = 10;
const MARGIN: i32 = 8;
/// Distance between the ends of two edges at one side of a card.
const PITCH: i32 = 10;
const ARROW_LENGTH: i32 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Rect {
    pub(super) x: i32,
    pub(super) y: i32,
    pub(super) width: i32,
    pub(super) height: i32,
}

impl Rect {
    const fn around((x, y): (i32, i32), width: i32, height: i32) -> Self {
        Self { x: x - width / 2, y: y - height / 2, width, height }
    }

    const fn center(self) -> (i32, i32) {
        (self.x + self.width / 2, self.y + self.height / 2)
    }

    fn union(self, other: Self) -> Self {
        let x = self.x.min(other.x);
        let y = self.y.min(other.y);
        let width = (self.x + self.width).max(other.x + other.width) - x;
        Self { x, y, width, height: (self.y + self.height).max(other.y + other.height) - y }
    }

    const fn padded(self, by: i32) -> Self {
        Self::around(self.center(), self.width + 2 * by, self.height + 2 * by)
    }
}

/// An edge, as SVG path data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) line: String,
    pub(super) arrow: String,
    pub(super) label: Rect,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layout<'a> {
    pub(super) bounds: Rect,
    pub(super) cards: BTreeMap<&'a str, Rect>,
    pub(super) boxes: BTreeMap<&'a str, Rect>,
    pub(super) routes: BTreeMap<Ends<'a>, Route>,
}

/// The IDs of an edge's source and destination.
pub(super) type Ends<'a> = (&'a str, &'a str);

impl<'a> Layout<'a> {
    /// Positions `nodes`, which maps the ID of each card to the name of its box, if it has one.
    pub(super) fn new(
        nodes: &BTreeMap<&'a str, Option<&'a str>>,
        edges: &BTreeSet<Ends<'a>>,
    ) -> Option<Self> {
        // `dagre` panics if one of its invariants fails. The page must still list the calls.
        let graph = std::panic::catch_unwind(|| layered(nodes, edges)).ok()?;
        let mut cards = BTreeMap::new();
        for &id in nodes.keys() {
            let node = graph.node(&card_key(id))?;
            let center = (pixels(node.x?), pixels(node.y?));
            cards.insert(id, Rect::around(center, CARD_WIDTH, card_height(id, edges)));
        }
        // Everything below the top of a box moves down by the height of its heading.
        let tops: BTreeSet<i32> = boxes(nodes, &cards).values().map(|it| it.y).collect();
        let shift = |y: i32| tops.range(..y).map(|_| HEADING_HEIGHT).sum::<i32>();
        cards.values_mut().for_each(|card| card.y += shift(card.center().1));
        let mut boxes = boxes(nodes, &cards);
        for area in boxes.values_mut() {
            area.y -= HEADING_HEIGHT;
            area.height += HEADING_HEIGHT;
        }
        let point = |x: f64, y: f64| (pixels(x), pixels(y) + shift(pixels(y)));
        let mut paths = BTreeMap::new();
        for &(from, to) in edges.iter().filter(|(from, to)| from != to) {
            let edge = graph.edge(&card_key(from), &card_key(to), None)?;
            let [_, inner @ .., _] = &*edge.points else { return None };
            let label = Rect::around(point(edge.x?, edge.y?), LABEL_WIDTH, LABEL_HEIGHT);
            let points = inner.iter().map(|it| point(it.x, it.y)).collect();
            paths.insert((from, to), Path { label, points });
        }
        let mut routes = routes(&cards, &paths)?;
        for &ends in edges.iter().filter(|(from, to)| from == to) {
            routes.insert(ends, self_loop(*cards.get(ends.0)?));
        }
        let bends = paths.values().flat_map(|it| &it.points).map(|it| Rect::around(*it, 0, 0));
        let labels = routes.values().map(|route| route.label);
        let areas = cards.values().chain(boxes.values()).copied().chain(labels).chain(bends);
        Some(Self { bounds: areas.reduce(Rect::union)?.padded(MARGIN), cards, boxes, routes })
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn pixels(length: f64) -> i32 {
    length.round() as i32
}

/// Returns a key that differs from those of boxes and of the nodes that `dagre` adds.
fn card_key(id: &str) -> String {
    format!("c{id}")
}

fn card_height(id: &str, edges: &BTreeSet<Ends<'_>>) -> i32 {
    let outbound: i32 = edges.iter().filter(|it| it.0 == id).map(|_| PITCH).sum();
    let inbound: i32 = edges.iter().filter(|it| it.1 == id).map(|_| PITCH).sum();
    CARD_HEIGHT.max(outbound.max(inbound) + PITCH)
}

fn layered(
    nodes: &BTreeMap<&str, Option<&str>>,
    edges: &BTreeSet<Ends<'_>>,
) -> Graph<NodeLabel, EdgeLabel> {
    let mut graph =
        Graph::with_options(GraphOptions { directed: true, multigraph: true, compound: true });
    for (&id, parent) in nodes {
        let loop_space = if edges.contains(&(id, id)) { 2 * LABEL_HEIGHT } else { 0 };
        let height = (card_height(id, edges) + loop_space).into();
        let node = NodeLabel { width: CARD_WIDTH.into(), height, ..NodeLabel::default() };
        graph.set_node(card_key(id), Some(node));
        if let Some(parent) = parent {
            let key = format!("b{}", hex::encode(parent));
            graph.set_node(&key, Some(NodeLabel::default()));
            graph.set_parent(&card_key(id), Some(&key));
        }
    }
    for (from, to) in edges.iter().filter(|(from, to)| from != to) {
        let label = EdgeLabel {
            width: LABEL_WIDTH.into(),
            // Labels may share the distance between two edges.
            height: (LABEL_HEIGHT - PITCH).into(),
            labelpos: LabelPos::Center,
            ..EdgeLabel::default()
        };
        graph.set_edge(card_key(from), card_key(to), Some(label), None);
    }
    let options = LayoutOptions {
        rankdir: RankDir::LR,
        nodesep: 12.0,
        edgesep: PITCH.into(),
        ranksep: 60.0,
        tie_keep_first: true,
        ..LayoutOptions::default()
    };
    dagre::layout(&mut graph, Some(options));
    graph
}

/// Returns the area around the cards of each box.
fn boxes<'a>(
    nodes: &BTreeMap<&str, Option<&'a str>>,
    cards: &BTreeMap<&str, Rect>,
) -> BTreeMap<&'a str, Rect> {
    let mut boxes = BTreeMap::<_, Rect>::new();
    for (parent, card) in nodes.values().zip(cards.values()) {
        let Some(parent) = *parent else { continue };
        let area = card.padded(BOX_PADDING);
        boxes.entry(parent).and_modify(|it| *it = it.union(area)).or_insert(area);
    }
    boxes
}

/// An edge's label, and its position in each column between its ends.
struct Path {
    label: Rect,
    points: Vec<(i32, i32)>,
}

fn routes<'a>(
    cards: &BTreeMap<&str, Rect>,
    paths: &BTreeMap<Ends<'a>, Path>,
) -> Option<BTreeMap<Ends<'a>, Route>> {
    // The length of the straight part in each column.
    let labels = paths.values().map(|it| (it.label.center().0, LABEL_WIDTH));
    let widths: BTreeMap<i32, i32> =
        labels.chain(cards.values().map(|it| (it.center().0, CARD_WIDTH))).collect();
    // The edges at each side of a card end in the order of their next points, so they do not cross.
    let mut sides = BTreeMap::<_, BTreeSet<_>>::new();
    for (&ends, path) in paths {
        for (id, (x, y)) in [(ends.0, *path.points.first()?), (ends.1, *path.points.last()?)] {
            let side = (x - cards.get(id)?.center().0).signum();
            sides.entry((id, side)).or_default().insert((y, ends));
        }
    }
    let mut ports = BTreeMap::new();
    for ((id, side), edges) in sides {
        let card = cards.get(id)?;
        let (x, y) = card.center();
        let count = i32::try_from(edges.len()).ok()?;
        let pitch = PITCH.min((card.height - PITCH) / count);
        for (index, (_, ends)) in (0..).zip(edges) {
            let offset = pitch * (2 * index + 1 - count) / 2;
            ports.insert((id, ends), (x + side * CARD_WIDTH / 2, y + offset));
        }
    }
    let mut routes = BTreeMap::new();
    for (&ends, path) in paths {
        let (mut x, mut y) = *ports.get(&(ends.0, ends))?;
        let (tip_x, tip_y) = *ports.get(&(ends.1, ends))?;
        // The edge that closes a cycle runs from right to left.
        let direction = (tip_x - x).signum();
        let base = tip_x - direction * ARROW_LENGTH;
        let mut line = format!("M{x} {y}");
        let runs = path.points.iter().filter_map(|&(x, y)| Some((x, y, widths.get(&x)? / 2)));
        for (center, next_y, reach) in runs.chain([(base, tip_y, 0)]) {
            let start = center - direction * reach;
            let bend = x.midpoint(start);
            x = center + direction * reach;
            line += &format!("C{bend} {y} {bend} {next_y} {start} {next_y}H{x}");
            y = next_y;
        }
        let arrow = format!("M{tip_x} {tip_y}L{base} {}v8z", tip_y - 4);
        routes.insert(ends, Route { line, arrow, label: path.label });
    }
    Some(routes)
}

/// Routes the calls of a service to itself above its card.
fn self_loop(card: Rect) -> Route {
    let rise = LABEL_HEIGHT / 2;
    let left = card.x + 12;
    let right = card.x + card.width - 12;
    let top = card.y;
    Route {
        line: format!("M{right} {top}v-{}q0-8-8-8H{}q-8 0-8 8V{}", rise - 8, left + 8, top - 8),
        arrow: format!("M{left} {top}l-4-{ARROW_LENGTH}h8z"),
        label: Rect::around((card.center().0, top - rise), right - left - 2, LABEL_HEIGHT),
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_set, prelude::*, sample::select};

    use super::{super::MAX_EDGES, *};

    const IDS: &[&str] = &["a", "b", "c", "d", "e", "f", "p/a", "p/b", "p/c", "q/a", "q/b", "r/a"];

    fn overlap(a: Rect, b: Rect) -> bool {
        let both = a.union(b);
        both.width < a.width + b.width && both.height < a.height + b.height
    }

    /// Returns points along a route's line. A quarter circle is taken as its enclosing corner.
    fn points(line: &str) -> Vec<(f64, f64)> {
        let mut at = (0.0, 0.0);
        let mut found = Vec::new();
        let arguments = line.split(char::is_alphabetic).skip(1);
        for (command, text) in line.matches(char::is_alphabetic).zip(arguments) {
            let text = text.replace('-', " -");
            let numbers: Vec<f64> = text.split_whitespace().map(|it| it.parse().unwrap()).collect();
            let (x, y) = at;
            let curve = match (command, &*numbers) {
                ("M", &[x, y]) => [(x, y); 4],
                ("C", &[x1, y1, x2, y2, x3, y3]) => [at, (x1, y1), (x2, y2), (x3, y3)],
                ("H", &[to]) => [at, at, (to, y), (to, y)],
                ("V", &[to]) => [at, at, (x, to), (x, to)],
                ("v", &[by]) => [at, at, (x, y + by), (x, y + by)],
                ("q", &[x1, y1, x2, y2]) => {
                    [at, (x + x1, y + y1), (x + x1, y + y1), (x + x2, y + y2)]
                }
                other => panic!("unknown command {other:?} in {line}"),
            };
            found.extend((0..=64).map(|step| {
                let t = f64::from(step) / 64.0;
                let u = 1.0 - t;
                let weights = [u * u * u, 3.0 * u * u * t, 3.0 * u * t * t, t * t * t];
                let terms = curve.into_iter().zip(weights);
                terms.fold((0.0, 0.0), |sum, ((x, y), it)| (sum.0 + x * it, sum.1 + y * it))
            }));
            at = curve[3];
        }
        found
    }

    /// Returns `true` if a point is inside `area` by more than the error of rounding.
    fn contains(area: Rect, (x, y): (f64, f64)) -> bool {
        let within = |at: f64, start: i32, length: i32| {
            at > f64::from(start + 1) && at < f64::from(start + length - 1)
        };
        within(x, area.x, area.width) && within(y, area.y, area.height)
    }

    fn graphs() -> impl Strategy<Value = BTreeSet<Ends<'static>>> {
        let edge = (select(&IDS[..6]), select(IDS), any::<bool>());
        btree_set(edge.prop_map(|(a, b, flip)| if flip { (b, a) } else { (a, b) }), 1..=MAX_EDGES)
    }

    fn nodes_of<'a>(edges: &BTreeSet<Ends<'a>>) -> BTreeMap<&'a str, Option<&'a str>> {
        let ids = edges.iter().flat_map(|it| [it.0, it.1]);
        ids.map(|id| (id, id.split_once('/').map(|it| it.0))).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn only_its_own_edge_enters_a_label_and_only_between_its_lines(edges in graphs()) {
            let layout = Layout::new(&nodes_of(&edges), &edges).unwrap();
            for (ends, route) in &layout.routes {
                let line = points(&route.line);
                prop_assert!(line.iter().any(|it| contains(route.label, *it)), "{ends:?}");
                for (owner, Route { label, .. }) in &layout.routes {
                    let is_between_lines =
                        |y: f64| owner == ends && (y - f64::from(label.center().1)).abs() <= 1.0;
                    let mut inside = line.iter().filter(|it| contains(*label, **it));
                    let stray = inside.find(|it| !is_between_lines(it.1));
                    prop_assert!(stray.is_none(), "{ends:?} crosses {owner:?} at {stray:?}");
                    prop_assert!(owner == ends || !overlap(label.padded(-1), route.label));
                }
            }
        }

        #[test]
        fn every_edge_is_routed_and_a_box_holds_only_its_own_cards(edges in graphs()) {
            let nodes = nodes_of(&edges);
            let layout = Layout::new(&nodes, &edges).unwrap();
            prop_assert!(layout.routes.keys().eq(&edges));
            for (id, card) in &layout.cards {
                let labels = layout.routes.values().map(|it| &it.label);
                let others = layout.cards.values().chain(labels);
                prop_assert_eq!(others.filter(|it| overlap(**it, *card)).count(), 1);
                for (name, area) in &layout.boxes {
                    prop_assert_eq!(overlap(*area, *card), nodes[id] == Some(*name));
                }
            }
        }
    }
}
