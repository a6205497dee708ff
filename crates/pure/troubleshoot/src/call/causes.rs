//! The causes of one call in path order, and the choice of its root cause.
//!
//! Every report fills in the [`PathFacts`] that its reader may see, and shows the result.

use super::{
    crossing::Crossing,
    trail::{Verdict, explain},
};
use crate::{
    destination::Subject,
    report::{Finding, Status},
};

/// The facts about each part of a call's path. An empty part has no known fault.
#[derive(Debug, Default)]
pub struct PathFacts<'f> {
    /// The status of the source's proxies.
    pub source: Vec<Finding>,
    pub peering: Option<&'f Crossing>,
    /// `true` if the calling cluster has, or may have, instances of the destination.
    pub has_instances: bool,
    /// The endpoints of the source's proxy: an import, a local gateway, or a trace's dial to them.
    pub endpoints: Option<Verdict>,
    /// The hops from the export to the application.
    pub destination: Vec<Finding>,
    /// The finding about the calls that proxies have reported.
    pub observed: Option<Finding>,
}

/// Lists the hops of a call in path order: the source's proxy, terms, tunnels, peering, quota,
/// import, local gateway, destination and observed calls. The list ends at the first broken hop,
/// because later faults may be its effects.
pub fn causes(call: &Subject, facts: PathFacts<'_>) -> Vec<Finding> {
    let PathFacts { source: mut hops, peering, has_instances, endpoints, destination, observed } =
        facts;
    hops.extend(peering.into_iter().flat_map(|it| it.hops(call, has_instances)));
    match endpoints {
        Some(Verdict::Symptom { finding, may_be_denial }) => {
            hops.extend(explain(finding, may_be_denial, destination));
        }
        Some(Verdict::Final(hop)) => hops.extend([hop].into_iter().chain(destination)),
        None => hops.extend(destination),
    }
    hops.extend(observed);
    if let Some(broken) = hops.iter().position(Finding::is_broken) {
        hops.truncate(broken + 1);
    }
    hops
}

/// Returns the first of the most severe hops, or `None` if all are OK.
pub fn root_cause(hops: &[Finding]) -> Option<&Finding> {
    let worst = Status::of(hops);
    hops.iter().find(|hop| hop.status == worst && worst != Status::Ok)
}
