//! The branches that routes, splits and failover give to an upstream.

use std::collections::BTreeSet;

use mesh::plan::{Cluster, Discovery, Forwarding, Plan, Route};
use model::{Str, config_entry::HttpRouteMatch};

use super::target::Target;
use crate::report::{Code, Finding};

/// Start of the evidence that says which branch of a discovery chain has a fault. The trail
/// recognizes the line by this prefix, and copies it to the finding with the cause.
pub(super) const CONTEXT: &str = "The discovery chain of";
/// The weight of a split that takes all of a route's requests.
const FULL_WEIGHT: u32 = 10_000;

/// The clusters that serve one share of the calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// Description of the share, such as `10% of requests`. Empty for all calls.
    pub share: String,
    /// In failover order. Never empty.
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub cluster: Cluster,
    /// `None` for a cluster that cannot be called and names no known service.
    pub target: Option<Target>,
}

impl Member {
    /// Resolves the cluster's target. A cluster that cannot be called has only a description, which
    /// is looked up in `known`.
    fn new(cluster: &Cluster, known: &[Target]) -> Self {
        let is_described =
            |target: &&Target| target.to_string().eq_ignore_ascii_case(&cluster.description);
        let target = match &cluster.discovery {
            Discovery::Query(query) => Target::of_query(query),
            _ => known.iter().find(is_described).cloned(),
        };
        Self { cluster: cluster.clone(), target }
    }

    pub fn is_for(&self, target: &Target) -> bool {
        self.target.as_ref().is_some_and(|own| own.is_same(target))
    }
}

impl Branch {
    /// Resolves the cluster `name` of a plan.
    pub(super) fn new(plan: &Plan, name: &Str, share: String, known: &[Target]) -> Option<Self> {
        let cluster = plan.clusters.get(name)?;
        let members: Vec<Member> = match &cluster.discovery {
            Discovery::Failover(names) => {
                let clusters = names.iter().filter_map(|name| plan.clusters.get(name));
                clusters.map(|cluster| Member::new(cluster, known)).collect()
            }
            _ => vec![Member::new(cluster, known)],
        };
        (!members.is_empty()).then_some(Self { share, members })
    }

    /// Returns the lines that tie a fault of this branch to the call for `destination`.
    pub fn context(&self, destination: &Target) -> Vec<String> {
        let share = if self.share.is_empty() { "calls" } else { self.share.as_str() };
        let is_plain = |first: &Member| {
            self.share.is_empty() && (first.target.is_none() || first.is_for(destination))
        };
        let first = self.members.first().filter(|first| !is_plain(first));
        let line = |first: &Member| {
            format!("{CONTEXT} {destination} sends {share} to {}.", first.cluster.description)
        };
        first.map(line).into_iter().collect()
    }

    fn describe(&self) -> String {
        let names: Vec<&str> = self.members.iter().map(|it| &*it.cluster.description).collect();
        let share = if self.share.is_empty() { "all calls" } else { self.share.as_str() };
        format!("{share} to {}", names.join(", failing over to "))
    }
}

/// Lists the branches of a filter chain. `known` holds the targets of the discovery chain.
pub fn branches(plan: &Plan, forwarding: &Forwarding, known: &[Target]) -> Vec<Branch> {
    let branch = |share: String, name: &Str| Branch::new(plan, name, share, known);
    match forwarding {
        Forwarding::Closed { .. } => Vec::new(),
        Forwarding::Tcp { cluster, .. } => branch(String::new(), cluster).into_iter().collect(),
        Forwarding::Http(http) => {
            let mut found = Vec::new();
            for host in &http.virtual_hosts {
                for (index, route) in host.routes.iter().enumerate() {
                    let shares =
                        route.clusters.iter().map(|to| (share(route, index, to.weight), to));
                    found.extend(shares.filter_map(|(share, to)| branch(share, &to.cluster)));
                    // The first match applies, so later routes get no requests.
                    if matches_all(&route.matching) {
                        break;
                    }
                }
            }
            found
        }
    }
}

fn matches_all(matching: &HttpRouteMatch) -> bool {
    let any_path = HttpRouteMatch { path_prefix: "/".into(), ..HttpRouteMatch::default() };
    [HttpRouteMatch::default(), any_path].contains(matching)
}

fn share(route: &Route, index: usize, weight: u32) -> String {
    let matching = &route.matching;
    let mut paths = [&matching.path_exact, &matching.path_prefix, &matching.path_regex].into_iter();
    let requests = match paths.find(|path| !path.is_empty()) {
        Some(path) => format!("requests for {path}"),
        None if *matching != HttpRouteMatch::default() => format!("requests of Routes[{index}]"),
        None if index > 0 => "other requests".to_owned(),
        None if weight == FULL_WEIGHT => return String::new(),
        None => "requests".to_owned(),
    };
    match weight {
        FULL_WEIGHT => requests,
        _ => format!("{}% of {requests}", f64::from(weight) / 100.0),
    }
}

/// Describes the routing, unless all calls simply go to the destination.
pub fn describe(destination: &Target, branches: &[Branch]) -> Option<Finding> {
    let is_plain = |branch: &Branch| match &branch.members[..] {
        [only] => branch.share.is_empty() && (only.target.is_none() || only.is_for(destination)),
        _ => false,
    };
    if branches.iter().all(is_plain) {
        return None;
    }
    let finding = Finding::new(Code::Route, format!("the discovery chain of {destination} sends"));
    Some(finding.evidence_lines(branches.iter().map(Branch::describe)))
}

/// Returns the only target of the destination's discovery chain, for a source whose own plan is not
/// known.
///
/// # Errors
/// Fails if there are several, because the source's configuration decides which are in use.
pub fn only_target<'t>(
    destination: &'t Target,
    targets: &'t [Target],
) -> Result<&'t Target, Box<Finding>> {
    let first = targets.first().unwrap_or(destination);
    if targets.iter().all(|target| target.is_same(first)) {
        return Ok(first);
    }
    let names: BTreeSet<String> = targets.iter().map(Target::to_string).collect();
    let summary = format!("the discovery chain of {destination} was not followed");
    let names = Vec::from_iter(names).join(", ");
    Err(Box::new(
        Finding::new(Code::RouteUnchecked, summary).evidence(format!("It leads to {names}.")),
    ))
}

/// Reports a failover member that cannot be called: either a preferred member that proxies skip
/// now, or a standby that they could not fail over to.
pub fn failover_warning(member: &Member, active: &Member, is_standby: bool, why: &str) -> Finding {
    let member = &member.cluster.description;
    let active = &active.cluster.description;
    if is_standby {
        Finding::new(
            Code::RouteFailoverUnusable,
            format!("calls could not fail over to {member}: {why}"),
        )
    } else {
        Finding::new(
            Code::RouteFailedOver,
            format!("calls fail over to {active}, because {member} cannot be called: {why}"),
        )
    }
}
