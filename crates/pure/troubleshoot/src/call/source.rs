//! The first hop: the registration of the source and of its sidecars.

use model::{CheckServiceNode, Str, catalog::CONNECT_PROXY};
use syntax::shell::quoted;

use super::{
    target::{Nearby, Target},
    trail::CallRequest,
};
use crate::report::{Finding, Status};

/// Maximum number of the source's sidecars that one trace follows.
pub const MAX_SIDECARS: usize = 16;

#[derive(Clone, Debug, Default)]
pub struct SourceFacts {
    /// The instances that have the source's name.
    pub instances: Vec<CheckServiceNode>,
    /// The sidecars, Connect-native instances and terminating gateways that represent the source.
    pub proxies: Vec<CheckServiceNode>,
    /// Set if ACLs may have removed instances or proxies.
    pub may_be_filtered: bool,
    /// The names of the local services that the token may read.
    pub local_names: Vec<Str>,
}

/// Returns the findings of the hop, and the sidecars to follow. Those on `own_node` come first,
/// because a dial from this agent takes the same route as theirs.
pub fn check(
    request: &CallRequest,
    own_node: &str,
    mut facts: SourceFacts,
) -> (Vec<Finding>, Vec<CheckServiceNode>) {
    let is_selected = |instance: &CheckServiceNode| {
        request.node.is_empty() || instance.node.node.eq_ignore_ascii_case(&request.node)
    };
    facts.instances.retain(is_selected);
    facts.proxies.retain(|proxy| is_selected(proxy) && &*proxy.service.kind == CONNECT_PROXY);
    if facts.proxies.is_empty() {
        return (vec![without_sidecar(request, facts)], Vec::new());
    }
    let (source, mut sidecars) = (Target::local(&request.source), facts.proxies);
    sidecars.sort_by_key(|sidecar| !sidecar.node.node.eq_ignore_ascii_case(own_node));
    let count = sidecars.len();
    let noun = if count == 1 { "sidecar" } else { "sidecars" };
    let mut findings = vec![Finding::ok("source", format!("{source} has {count} {noun}"))];
    if facts.may_be_filtered {
        findings.push(hidden(&source, "every"));
    }
    if count > MAX_SIDECARS {
        sidecars.truncate(MAX_SIDECARS);
        let summary = format!("only {MAX_SIDECARS} of the {count} sidecars are checked");
        findings.push(
            Finding::unknown("source.too-many", summary).detail("Select the others with -node."),
        );
    }
    (findings, sidecars)
}

/// Reports the hops of a source in another cluster, which only that cluster can check.
pub fn at_peer(request: &CallRequest) -> Finding {
    let summary = format!("the caller's side of {} is not checked", request.source_target());
    Finding::unknown("source.at-peer", summary)
        .detail("Run `consul troubleshoot call` there, with the destination as peer:NAME/SERVICE.")
        .actor(&*request.source_peer)
}

/// Adapts the findings of a sidecar to its outbound calls, which a closed public listener does not
/// stop. A closed upstream is found at its own hop.
pub fn outbound(mut findings: Vec<Finding>, acls_enabled: bool) -> Vec<Finding> {
    for finding in &mut findings {
        match finding.code.as_str() {
            "proxy.closed" => finding.status = Status::Warning,
            "proxy.never-connected" if acls_enabled => finding.details.push(
                "Without a token, ACLs may hide the registration from the proxy, which then \
                 reports that no sidecar is registered. Give it one with -token-file."
                    .to_owned(),
            ),
            _ => {}
        }
    }
    findings
}

fn hidden(source: &Target, quantifier: &str) -> Finding {
    let summary = format!("ACLs may hide sidecars of {source}");
    Finding::unknown("source.hidden", summary).detail(format!(
        "To see {quantifier} sidecar, the token needs service:read on {0} and on \
         {0}-sidecar-proxy, and node:read on all nodes.",
        source.service.name
    ))
}

fn without_sidecar(request: &CallRequest, facts: SourceFacts) -> Finding {
    let source = Target::local(&request.source);
    let is_own_proxy = |instance: &CheckServiceNode| {
        instance.service.connect.native || !instance.service.kind.is_empty()
    };
    if facts.instances.iter().any(is_own_proxy) {
        let summary = format!("the upstreams of {source} are not checked");
        return Finding::unknown("source.not-a-sidecar", summary).detail(
            "It is a Connect-native service, a proxy or a gateway. For a sidecar, name the \
             service that it represents.",
        );
    }
    if facts.may_be_filtered {
        return hidden(&source, "a");
    }
    if facts.instances.is_empty() && !request.node.is_empty() {
        let summary = format!("{source} is not registered on node {}", request.node);
        return Finding::broken("source.missing", summary);
    }
    let dns = format!(
        "If it calls without a sidecar, run `consul troubleshoot call -dns {} {}`.",
        source.argument(),
        request.destination.argument()
    );
    if facts.instances.is_empty() {
        let nearby = Nearby { local_names: facts.local_names, ..Nearby::default() };
        return nearby
            .unregistered("source.missing", &source)
            .detail("A proxy that is configured by flags alone cannot be traced.")
            .detail(dns);
    }
    Finding::broken("source.no-sidecar", format!("{source} has no sidecar"))
        .detail("Add `connect { sidecar_service {} }` to its definition, and register it again.")
        .detail(format!(
            "Then start the sidecar with `consul connect proxy -sidecar-for {}`, or with `consul \
             connect envoy`.",
            quoted(facts.instances.first().map_or("", |instance| &*instance.service.id))
        ))
        .detail(dns)
}
