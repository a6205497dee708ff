//! The effect of closed filter chains on a proxy's check.

use checks::Outcome;
use mesh::plan::{Direction, Forwarding, Plan, ProxyKind};

/// Reports the filter chains that close every connection. The problem is critical if callers can
/// reach nothing through the proxy, so that a gateway keeps serving its other services.
///
/// The chains of named ports do not count. They close with the default chain, or else for one
/// export's routing rules, which is no fault of the gateway and has a warning in the plan.
pub(super) fn closed_chains(plan: &Plan) -> Option<Outcome> {
    let chains = || {
        plan.all_listeners()
            .flat_map(|listener| listener.filter_chains.iter().map(move |chain| (listener, chain)))
            .filter(|(_, chain)| chain.port.is_none())
    };
    let (name, reason) = chains().find_map(|(listener, chain)| match &chain.forwarding {
        Forwarding::Closed { reason } => Some((&listener.name, reason)),
        _ => None,
    })?;
    let is_unreachable = match plan.kind {
        ProxyKind::Sidecar => chains()
            .any(|(listener, chain)| listener.direction == Direction::Inbound && chain.is_closed()),
        _ => chains().all(|(_, chain)| chain.is_closed()),
    };
    let output = format!("listener {name} closes connections: {reason}");
    Some(if is_unreachable { Outcome::critical(output) } else { Outcome::warning(output) })
}
