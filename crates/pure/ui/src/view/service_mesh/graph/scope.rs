//! Chooses the edges to draw if a graph has too many, and finds the paths through a service.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use super::layout::Ends;

/// Maximum number of edges that are drawn. It also bounds the time that the layout takes.
pub(in crate::view) const MAX_EDGES: usize = 24;
/// Number of edges up to which healthy neighbors are added to those that need attention.
const MAX_EDGES_WITH_NEIGHBORS: usize = 12;
/// Maximum number of edges between the center of a neighborhood and its other services.
const MAX_DISTANCE: usize = 2;

/// The part of a graph that is drawn.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope<'a> {
    All,
    Faults,
    Around(&'a str),
}

/// Returns the edges that lead to or from `center`, with their distance. Its own edges have 1.
pub(super) fn paths<'a>(edges: &[Ends<'a>], center: &str) -> BTreeMap<Ends<'a>, usize> {
    let mut found = BTreeMap::new();
    for is_forward in [true, false] {
        let mut next = BTreeMap::<&str, Vec<_>>::new();
        for &edge in edges {
            let (near, far) = if is_forward { edge } else { (edge.1, edge.0) };
            next.entry(near).or_default().push((edge, far));
        }
        let mut queue = VecDeque::from([(center, 1_usize)]);
        while let Some((node, distance)) = queue.pop_front() {
            for (edge, far) in next.remove(node).unwrap_or_default() {
                let known = found.entry(edge).or_insert(distance);
                *known = distance.min(*known);
                queue.push_back((far, distance + 1));
            }
        }
    }
    found
}

/// Chooses at most [`MAX_EDGES`] of `edges`. `faults` are those that need attention. Both have the
/// worst first.
pub(super) fn choose<'a>(
    edges: &[Ends<'a>],
    faults: &[Ends<'a>],
    selected: Option<&'a str>,
) -> (Scope<'a>, BTreeSet<Ends<'a>>) {
    if edges.len() <= MAX_EDGES {
        return (Scope::All, edges.iter().copied().collect());
    }
    if let Some(center) = selected.or_else(|| most_connected(edges).filter(|_| faults.is_empty())) {
        let distances = paths(edges, center);
        let mut near = edges.to_vec();
        near.retain(|edge| distances.get(edge).is_some_and(|it| *it <= MAX_DISTANCE));
        near.sort_by_key(|edge| distances.get(edge));
        return (Scope::Around(center), near.into_iter().take(MAX_EDGES).collect());
    }
    let mut chosen: BTreeSet<_> = faults.iter().copied().take(MAX_EDGES).collect();
    let sources: BTreeSet<_> = chosen.iter().map(|edge| edge.0).collect();
    for &caller in edges.iter().filter(|edge| sources.contains(edge.1)) {
        if chosen.len() < MAX_EDGES_WITH_NEIGHBORS {
            chosen.insert(caller);
        }
    }
    (Scope::Faults, chosen)
}

fn most_connected<'a>(edges: &[Ends<'a>]) -> Option<&'a str> {
    let mut degrees = BTreeMap::<_, usize>::new();
    for node in edges.iter().flat_map(|edge| [edge.0, edge.1]) {
        *degrees.entry(node).or_default() += 1;
    }
    degrees.into_iter().min_by_key(|(_, degree)| Reverse(*degree)).map(|(node, _)| node)
}
