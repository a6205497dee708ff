//! The effect of closed filter chains on a proxy's check.

use checks::Outcome;
use mesh::plan::{Direction, FilterChain, Forwarding, Plan, ProxyKind};

/// Reports the filter chains that close every connection. The problem is critical if callers can
/// reach nothing through the proxy, so that a gateway keeps serving its other services.
pub(super) fn closed_chains(plan: &Plan) -> Option<Outcome> {
    let is_closed = |chain: &FilterChain| matches!(chain.forwarding, Forwarding::Closed { .. });
    let chains = || {
        plan.all_listeners()
            .flat_map(|listener| listener.filter_chains.iter().map(move |chain| (listener, chain)))
    };
    let (name, reason) = chains().find_map(|(listener, chain)| match &chain.forwarding {
        Forwarding::Closed { reason } => Some((&listener.name, reason)),
        _ => None,
    })?;
    let is_unreachable = match plan.kind {
        ProxyKind::Sidecar => chains()
            .any(|(listener, chain)| listener.direction == Direction::Inbound && is_closed(chain)),
        _ => chains().all(|(_, chain)| is_closed(chain)),
    };
    let output = format!("listener {name} closes connections: {reason}");
    Some(if is_unreachable { Outcome::critical(output) } else { Outcome::warning(output) })
}
