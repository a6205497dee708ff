//! Flattening of nested splitters, which is needed because a proxy splits a request only once.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::{ChainNode, ChainSplit};
use crate::{
    Str,
    config_entry::{HeaderModifiers, InvalidEntry, ServiceSplit, reject},
};

/// Maximum number of splits in a chain after flattening. Each header modifier counts as an
/// additional split. The limit is needed because nested splitters multiply the number of splits.
const MAX_SPLITS: usize = 10_000;

/// Returns the router and splitter nodes in reverse topological order, failing on a cycle.
pub(super) fn reverse_topological_order(
    nodes: &BTreeMap<Str, ChainNode>,
    start: &Str,
) -> Result<Vec<Str>, InvalidEntry> {
    let mut path = Vec::new();
    let mut on_path = BTreeSet::new();
    let mut ordered = Vec::new();
    let mut done = BTreeSet::new();
    // A `None` on the stack indicates that all descendants of a node have been visited.
    let mut pending = vec![Some(start)];
    while let Some(next) = pending.pop() {
        let Some(key) = next else {
            if let Some(key) = path.pop() {
                on_path.remove(key);
                done.insert(key);
                ordered.push(Str::clone(key));
            }
            continue;
        };
        if on_path.contains(key) {
            path.push(key);
            let path: Vec<&str> = path.into_iter().map(|key| &**key).collect();
            return reject(format!("detected circular reference: [{}]", path.join(" -> ")));
        }
        let next = nodes.get(key).map(next_nodes).unwrap_or_default();
        if !next.is_empty() && !done.contains(key) {
            path.push(key);
            on_path.insert(key);
            pending.push(None);
            pending.extend(next.into_iter().map(Some));
        }
    }
    Ok(ordered)
}

/// Flattens nested splitters by replacing each split that leads to another splitter with that
/// splitter's splits. `order` must come from [`reverse_topological_order`]. The number of splits
/// created is added to `count`, and the function fails if `count` exceeds [`MAX_SPLITS`].
pub(super) fn flatten(
    nodes: &mut BTreeMap<Str, ChainNode>,
    order: &[Str],
    count: &mut usize,
) -> Result<(), InvalidEntry> {
    for key in order {
        let Some(ChainNode::Splitter { name, splits, .. }) = nodes.get(key) else { continue };
        let mut flat: Vec<ChainSplit> = Vec::new();
        for split in splits {
            match nodes.get(&split.next_node) {
                Some(ChainNode::Splitter { splits: inner, .. }) => {
                    let outer_modifier_count = header_modifier_count(split);
                    let costs = inner
                        .iter()
                        .map(|inner| 1 + outer_modifier_count + header_modifier_count(inner));
                    *count += costs.sum::<usize>();
                    if *count > MAX_SPLITS {
                        return reject(format!(
                            "splitter {:?} expands to more than {MAX_SPLITS} nested splits and header modifiers",
                            &**name
                        ));
                    }
                    flat.extend(inner.iter().map(|inner| merge_nested_split(split, inner)));
                }
                _ => flat.push(split.clone()),
            }
        }
        if let Some(ChainNode::Splitter { splits, .. }) = nodes.get_mut(key) {
            *splits = flat;
        }
    }
    Ok(())
}

fn header_modifier_count(split: &ChainSplit) -> usize {
    let ServiceSplit { request_headers, response_headers, .. } = &split.definition;
    [request_headers, response_headers].into_iter().flatten().map(HeaderModifiers::count).sum()
}

/// Merges the split `outer` with `inner`, one of the splits of the nested splitter that `outer`
/// points to.
fn merge_nested_split(outer: &ChainSplit, inner: &ChainSplit) -> ChainSplit {
    let before = &outer.definition;
    let after = &inner.definition;
    // A response passes through the splitters in reverse order, so the outer split's response
    // modifiers are applied last.
    let request = (before.request_headers.as_ref(), after.request_headers.as_ref());
    let response = (after.response_headers.as_ref(), before.response_headers.as_ref());
    ChainSplit {
        definition: ServiceSplit {
            request_headers: HeaderModifiers::merged(request.0, request.1),
            response_headers: HeaderModifiers::merged(response.0, response.1),
            ..after.clone()
        },
        weight: inner.weight.percentage_of(outer.weight),
        next_node: inner.next_node.clone(),
    }
}

/// Removes nodes that are no longer reachable from `start`.
pub(super) fn retain_reachable(nodes: &mut BTreeMap<Str, ChainNode>, start: &Str) {
    let mut used = BTreeSet::new();
    let mut pending = vec![start.clone()];
    while let Some(key) = pending.pop() {
        if !used.contains(&key) {
            let next = nodes.get(&key).map(next_nodes).unwrap_or_default();
            pending.extend(next.into_iter().cloned());
            used.insert(key);
        }
    }
    nodes.retain(|key, _| used.contains(key));
}

fn next_nodes(node: &ChainNode) -> Vec<&Str> {
    match node {
        ChainNode::Router { routes, .. } => routes.iter().map(|route| &route.next_node).collect(),
        ChainNode::Splitter { splits, .. } => splits.iter().map(|split| &split.next_node).collect(),
        ChainNode::Resolver { .. } => Vec::new(),
    }
}
