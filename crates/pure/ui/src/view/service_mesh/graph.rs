//! Draws a topology as SVG.
//!
//! A graph is a stack of hubs. Each hub has its callers on one side and its destinations on the
//! other, so no edges cross and the same data always gives the same picture. A service that is
//! linked to several hubs has a card at each. The graph is drawn twice, in three columns and in
//! one, and the style sheet shows the layout that fits. Lengths are in CSS pixels.

use askama::{Template, filters::HtmlSafe};

use super::{call::CallRow, party::PartyLabel};
use crate::{
    context::{Badge, Tone},
    url::element_id,
};

/// Card size; `templates/graph.html` positions the text for it.
const CARD_WIDTH: usize = 212;
const CARD_HEIGHT: usize = 64;
const ROW_HEIGHT: usize = CARD_HEIGHT + 10;
const HUB_GAP: usize = 22;
/// Length of the straight part of an edge, which carries the labels.
const STUB: usize = 108;
/// Width of the curve between a stub and its hub.
const CURVE: usize = 48;
/// Position of the vertical line that joins the edges in the narrow layout.
const RAIL: usize = 10;
/// Characters that fit on a card's first line, and on each other line.
const TITLE_CHARS: usize = 24;
const LINE_CHARS: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct Card {
    /// Distinguishes the card from the others at the same place of a hub.
    pub(super) key: String,
    pub(super) title: String,
    pub(super) href: String,
    pub(super) mark: Option<Badge>,
    /// Text after the badge.
    pub(super) count: String,
    pub(super) detail: String,
}

impl Card {
    pub(super) fn service(label: &PartyLabel, path: &str) -> Self {
        let cluster = (!label.cluster.is_empty()).then(|| format!("in {}", label.cluster));
        let parts = cluster.into_iter().chain((!path.is_empty()).then(|| path.to_owned()));
        Self {
            key: element_id("s", &[&label.cluster, &label.name]),
            title: label.name.clone(),
            href: label.href.clone(),
            mark: Some(label.mark),
            count: label.count.clone(),
            detail: parts.collect::<Vec<_>>().join(", "),
        }
    }

    fn status(&self) -> String {
        let word = self.mark.map(|mark| mark.word).into_iter();
        let parts = word.chain((!self.count.is_empty()).then_some(self.count.as_str()));
        parts.collect::<Vec<_>>().join(" · ")
    }
}

/// A card beside a hub, with its edge.
#[derive(Clone, Debug)]
pub(super) struct Spoke {
    pub(super) card: Card,
    pub(super) state: Badge,
    pub(super) label: String,
    /// The tooltip's explanation of the edge.
    pub(super) note: String,
    /// Selector of the edge's metrics; empty for none.
    pub(super) rate: String,
}

impl Spoke {
    pub(super) fn call(row: &CallRow, far_end: &PartyLabel) -> Self {
        Self {
            card: Card::service(far_end, &row.path),
            state: row.state,
            label: match row.state.tone {
                Tone::Bad | Tone::Warn => row.state.word,
                _ => row.decision.word,
            }
            .to_owned(),
            note: row.note.clone(),
            rate: row.rate.clone(),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Hub {
    pub(super) card: Card,
    /// Worst first.
    pub(super) inbound: Vec<Spoke>,
    /// Worst first.
    pub(super) outbound: Vec<Spoke>,
}

impl Hub {
    /// Limits each side to `rows` cards. The last one then stands for all that are left out, has
    /// the worst state among them, and links to `href`.
    pub(super) fn limited(mut self, rows: usize, href: &str) -> Self {
        for spokes in [&mut self.inbound, &mut self.outbound] {
            if spokes.len() <= rows {
                continue;
            }
            let rest = spokes.split_off(rows.saturating_sub(1));
            let Some(worst) = rest.first() else { continue };
            let alike = rest.iter().filter(|spoke| spoke.state.word == worst.state.word).count();
            let card = Card {
                key: "more".to_owned(),
                title: format!("{} more", rest.len()),
                href: href.to_owned(),
                mark: None,
                count: format!("{alike} {}", worst.state.word.to_ascii_lowercase()),
                detail: "See the table".to_owned(),
            };
            let (label, note, rate) = (worst.state.word.to_owned(), String::new(), String::new());
            spokes.push(Spoke { card, state: worst.state, label, note, rate });
        }
        self
    }
}

#[derive(Clone, Debug, Template)]
#[template(path = "graph.html")]
pub(super) struct Graph {
    id: &'static str,
    label: String,
    layouts: [Layout; 2],
}

impl HtmlSafe for Graph {}

#[derive(Clone, Debug, Default)]
struct Layout {
    /// `wide` or `narrow`.
    name: &'static str,
    width: usize,
    height: usize,
    /// Path data of the lines from the stubs to their hubs.
    trunks: String,
    nodes: Vec<Node>,
}

/// A card at its position.
#[derive(Clone, Debug)]
struct Node {
    id: String,
    x: usize,
    y: usize,
    href: String,
    /// The card's and the edge's text, not shortened.
    tooltip: String,
    title: String,
    icon: &'static str,
    tone: &'static str,
    status: String,
    detail: String,
    edge: Option<Edge>,
}

/// The straight part of an edge, relative to its card.
#[derive(Clone, Debug)]
struct Edge {
    /// The `transform` that moves the stub's start to the origin.
    offset: String,
    points_left: bool,
    tone: &'static str,
    label: String,
    rate: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stub {
    RightOfCard,
    LeftOfCard,
    /// To the left of the card, and pointing away from it.
    LeftOfCardReversed,
}

impl Graph {
    /// Lays out `hubs`. `id` must be unique on the page.
    pub(super) fn new(id: &'static str, label: String, hubs: &[Hub]) -> Self {
        Self { id, label, layouts: [wide(id, hubs), narrow(id, hubs)] }
    }
}

fn wide(id: &str, hubs: &[Hub]) -> Layout {
    let hub_x = CARD_WIDTH + STUB + CURVE;
    let outbound_x = 2 * hub_x;
    let mut layout = Layout { name: "wide", width: outbound_x + CARD_WIDTH, ..Layout::default() };
    let mut top = 0;
    for hub in hubs {
        let id = format!("{id}-wide-{}", hub.card.key);
        let rows = hub.inbound.len().max(hub.outbound.len()).max(1);
        let row_y = |row: usize, count: usize| top + (rows - count + 2 * row) * ROW_HEIGHT / 2;
        let hub_y = row_y(0, 1);
        let mut curve = |x: usize, from: usize, to: usize| {
            let (middle, end) = (x + CURVE / 2, x + CURVE);
            let (from, to) = (from + CARD_HEIGHT / 2, to + CARD_HEIGHT / 2);
            layout.trunks += &format!("M{x} {from}C{middle} {from} {middle} {to} {end} {to}");
        };
        let mut nodes = Vec::new();
        for (row, spoke) in hub.inbound.iter().enumerate() {
            let y = row_y(row, hub.inbound.len());
            curve(CARD_WIDTH + STUB, y, hub_y);
            nodes.push(Node::spoke(&format!("{id}-in"), spoke, (0, y), Stub::RightOfCard));
        }
        nodes.push(Node::card(id.clone(), &hub.card, (hub_x, hub_y)));
        for (row, spoke) in hub.outbound.iter().enumerate() {
            let y = row_y(row, hub.outbound.len());
            curve(hub_x + CARD_WIDTH, hub_y, y);
            nodes.push(Node::spoke(&format!("{id}-out"), spoke, (outbound_x, y), Stub::LeftOfCard));
        }
        layout.nodes.append(&mut nodes);
        layout.height = top + (rows - 1) * ROW_HEIGHT + CARD_HEIGHT;
        top = layout.height + HUB_GAP;
    }
    layout
}

fn narrow(id: &str, hubs: &[Hub]) -> Layout {
    let x = RAIL + STUB;
    let mut layout = Layout { name: "narrow", width: x + CARD_WIDTH, ..Layout::default() };
    let mut y = 0;
    for hub in hubs {
        let id = format!("{id}-narrow-{}", hub.card.key);
        let first = y + CARD_HEIGHT / 2;
        for spoke in &hub.inbound {
            let stub = Stub::LeftOfCardReversed;
            layout.nodes.push(Node::spoke(&format!("{id}-in"), spoke, (x, y), stub));
            y += ROW_HEIGHT;
        }
        layout.nodes.push(Node::card(id.clone(), &hub.card, (0, y)));
        for spoke in &hub.outbound {
            y += ROW_HEIGHT;
            layout.nodes.push(Node::spoke(&format!("{id}-out"), spoke, (x, y), Stub::LeftOfCard));
        }
        // The hub's card covers the middle of the rail.
        layout.trunks += &format!("M{RAIL} {first}V{}", y + CARD_HEIGHT / 2);
        layout.height = y + CARD_HEIGHT;
        y = layout.height + HUB_GAP;
    }
    layout
}

impl Node {
    fn card(id: String, card: &Card, (x, y): (usize, usize)) -> Self {
        let status = card.status();
        let parts = [card.title.as_str(), status.as_str(), card.detail.as_str()];
        let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        Self {
            id,
            x,
            y,
            href: card.href.clone(),
            tooltip: parts.join(", "),
            title: shortened(&card.title, TITLE_CHARS),
            icon: card.mark.map_or("more", |mark| mark.icon),
            tone: card.mark.map_or("", |mark| mark.tone.as_str()),
            status: shortened(&status, LINE_CHARS - 3),
            detail: shortened(&card.detail, LINE_CHARS),
            edge: None,
        }
    }

    fn spoke(prefix: &str, spoke: &Spoke, position: (usize, usize), stub: Stub) -> Self {
        let mut node = Self::card(format!("{prefix}-{}", spoke.card.key), &spoke.card, position);
        node.tooltip = format!("{}. {}. {}", node.tooltip, spoke.label, spoke.note);
        let middle = CARD_HEIGHT / 2;
        node.edge = Some(Edge {
            offset: match stub {
                Stub::RightOfCard => format!("translate({CARD_WIDTH} {middle})"),
                _ => format!("translate(-{STUB} {middle})"),
            },
            points_left: stub == Stub::LeftOfCardReversed,
            tone: spoke.state.tone.as_str(),
            label: spoke.label.clone(),
            rate: spoke.rate.clone(),
        });
        node
    }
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
    use proptest::prelude::*;

    use super::*;

    fn card(name: &str) -> Card {
        let (key, title) = (name.to_owned(), name.to_owned());
        let (href, count, detail) = (String::new(), String::new(), String::new());
        Card { key, title, href, mark: None, count, detail }
    }

    fn hub(name: &str, inbound: usize, outbound: usize) -> Hub {
        let spoke = |index: usize| Spoke {
            card: card(&index.to_string()),
            state: Badge::small(Tone::Bad, "critical", "Broken"),
            label: String::new(),
            note: String::new(),
            rate: String::new(),
        };
        Hub {
            card: card(name),
            inbound: (0..inbound).map(spoke).collect(),
            outbound: (0..outbound).map(spoke).collect(),
        }
    }

    #[test]
    fn last_card_stands_for_the_omitted_ones_with_their_state() {
        let limited = hub("a", 2_000, 5).limited(5, "#calls");
        assert_eq!((limited.inbound.len(), limited.outbound.len()), (5, 5));
        let last = &limited.inbound[4].card;
        assert_eq!((&*last.title, &*last.count), ("1996 more", "1996 broken"));
        assert_eq!(limited.outbound[4].card.title, "4");
    }

    #[test]
    fn long_names_keep_both_ends() {
        assert_eq!(shortened("payments-eu-west-0042", 11), "payme…-0042");
        assert_eq!(shortened("注文注文注文注文", 9), "注文…注文");
        assert_eq!(shortened("web", 11), "web");
    }

    proptest! {
        #[test]
        fn cards_are_inside_the_picture_and_never_overlap(
            sizes in prop::collection::vec((0..6_usize, 0..6_usize), 1..4),
        ) {
            let hubs: Vec<Hub> = sizes
                .iter()
                .enumerate()
                .map(|(index, (inbound, outbound))| hub(&format!("h{index}"), *inbound, *outbound))
                .collect();
            for layout in Graph::new("g", String::new(), &hubs).layouts {
                for (index, a) in layout.nodes.iter().enumerate() {
                    prop_assert!(a.x + CARD_WIDTH <= layout.width);
                    prop_assert!(a.y + CARD_HEIGHT <= layout.height);
                    for b in &layout.nodes[..index] {
                        prop_assert_ne!(&a.id, &b.id);
                        let is_apart =
                            a.x.abs_diff(b.x) >= CARD_WIDTH || a.y.abs_diff(b.y) >= CARD_HEIGHT;
                        prop_assert!(is_apart);
                    }
                }
            }
        }
    }
}
