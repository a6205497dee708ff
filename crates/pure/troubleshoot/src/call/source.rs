//! The first hop: the registration of the source and of its sidecars.

use model::{CheckServiceNode, NodeName, ServiceKind, Str};
use syntax::{shell::quoted, spelling::closest};

use super::{gateway, target::Target, trail::CallRequest, vantage::Vantage};
use crate::{
    commands::Command,
    proxies::is_synthetic,
    report::{Code, Finding, Status},
};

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
    /// Set if a proxy that is configured by flags gets its configuration from this agent.
    pub has_unregistered_proxy: bool,
    /// Set if a sidecar that was deregistered from this agent still asks for its configuration.
    pub has_deregistered_proxy: bool,
    /// The names of the local services that the token may read.
    pub local_names: Vec<Str>,
}

/// The step of a trace that follows the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Follow these sidecars or gateways. Those on the agent's machine come first, because its
    /// connections take the same route as theirs.
    Sidecars(Vec<CheckServiceNode>),
    /// Skip to the destination, because the source's configuration is not known.
    Destination {
        /// `false` for a Connect-native source, which looks up the instances itself.
        follows_chain: bool,
    },
    /// End the trace, because the source's name is probably misspelled.
    Stop,
}

pub fn check(
    request: &CallRequest,
    vantage: Vantage<'_>,
    mut facts: SourceFacts,
) -> (Vec<Finding>, Next) {
    let is_selected =
        |node: &str| request.node.is_empty() || NodeName::of(node).matches_ascii(&request.node);
    facts.instances.retain(|instance| is_selected(&instance.node.node));
    facts
        .proxies
        .retain(|it| is_selected(&it.node.node) && it.service.kind == ServiceKind::ConnectProxy);
    facts.has_unregistered_proxy &= is_selected(vantage.node);
    facts.has_deregistered_proxy &= is_selected(vantage.node);
    let mut role = "sidecar";
    if facts.proxies.is_empty() {
        let gateways = facts.instances.iter().filter(|it| gateway::is_caller(it));
        facts.proxies.extend(gateways.cloned());
        let is_api = facts.proxies.iter().any(|it| it.service.kind == ServiceKind::ApiGateway);
        role = if is_api { "API gateway instance" } else { "ingress gateway instance" };
    }
    if facts.proxies.is_empty() {
        let (finding, next) = without_sidecar(request, vantage, &facts);
        return (vec![finding], next);
    }
    let source = Target::local(&request.source);
    let mut sidecars = facts.proxies;
    sidecars.sort_by_key(|sidecar| !vantage.shares_machine(&sidecar.node));
    let count = sidecars.len();
    let plural = if count == 1 { "" } else { "s" };
    let mut findings =
        vec![Finding::new(Code::Source, format!("{source} has {count} {role}{plural}"))];
    let is_bare = |it: &&CheckServiceNode| sidecars.iter().all(|own| own.node.node != it.node.node);
    if facts.may_be_filtered {
        findings.push(hidden(&source, "every"));
    } else if let Some(bare) = facts.instances.iter().find(is_bare) {
        let summary = format!("{source} has no sidecar on node {}", bare.node.node);
        let finding = Finding::new(Code::SourceNoSidecar, summary).with_status(Status::Unknown);
        findings.push(finding.evidence("The calls of that instance are not checked."));
    }
    if count > MAX_SIDECARS {
        sidecars.truncate(MAX_SIDECARS);
        let summary = format!("only {MAX_SIDECARS} of the {count} {role}s are checked");
        findings.push(Finding::new(Code::SourceTooMany, summary));
    }
    (findings, Next::Sidecars(sidecars))
}

/// Reports the hops of a source in another cluster, which only that cluster can check.
pub fn at_peer(request: &CallRequest) -> Finding {
    let summary = format!("the caller's side of {} is not checked", request.source_target());
    Finding::new(Code::SourceAtPeer, summary).in_peer(&*request.source_peer)
}

/// Reports a trace that was probably meant for the caller's cluster, and runs in the destination's.
pub fn in_wrong_cluster(request: &CallRequest) -> Finding {
    let summary = format!(
        "this cluster is {} itself: it has no such peer, and no service {}",
        request.destination.peer,
        request.source_target()
    );
    Finding::new(Code::SourceMissing, summary)
        .with_status(Status::Unknown)
        .fix("Run the command in the source's cluster.")
}

fn hidden(source: &Target, quantifier: &str) -> Finding {
    let summary = format!("ACLs may hide sidecars of {source}");
    Finding::new(Code::SourceHidden, summary).fix(format!(
        "To see {quantifier} sidecar, the token needs service:read on {0} and on \
         {0}-sidecar-proxy, and node:read on all nodes.",
        source.service.name
    ))
}

fn without_sidecar(
    request: &CallRequest,
    vantage: Vantage<'_>,
    facts: &SourceFacts,
) -> (Finding, Next) {
    let source = Target::local(&request.source);
    let through_chain = Next::Destination { follows_chain: true };
    let untraced = |what: &str| {
        let summary = format!("the caller's side is not checked, because {source} {what}");
        Finding::new(Code::SourceNotASidecar, summary)
    };
    if facts.instances.iter().any(|instance| instance.service.connect.native) {
        let finding = untraced("is Connect-native")
            .evidence("It finds the destination and connects to it itself.");
        return (finding, Next::Destination { follows_chain: false });
    }
    if let Some(CheckServiceNode { service, .. }) =
        facts.instances.iter().find(|instance| !instance.service.kind.is_typical())
    {
        let finding = untraced(&format!("is of kind {}", service.kind));
        if service.kind != ServiceKind::ConnectProxy {
            let advice = "Check that its config entry lists the destination.";
            return (finding.fix(advice), through_chain);
        }
        let advice = format!("Name {} as the source.", service.proxy.destination_service_name);
        return (finding.fix(advice), Next::Stop);
    }
    if facts.has_unregistered_proxy {
        let finding = untraced("has a proxy that is configured by flags")
            .fix("Compare its -upstream flags with the destination, and see its log.")
            .on_host(vantage.node);
        return (finding, through_chain);
    }
    if facts.may_be_filtered {
        return (hidden(&source, "a"), through_chain);
    }
    if facts.has_deregistered_proxy {
        let summary = format!("the sidecar of {source} was deregistered while it was running");
        let finding = Finding::new(Code::SourceNoSidecar, summary)
            .with_status(Status::Unknown)
            .evidence("Until it stops, it uses its last configuration, and reports no calls.")
            .fix("Register it again with `consul services register`.")
            .on_host(vantage.node);
        return (finding, through_chain);
    }
    // Only its own agent knows of a proxy that is configured by flags.
    let is_here = |node: &str| NodeName::of(node).matches_ascii(vantage.node);
    let instance = facts.instances.iter().min_by_key(|instance| !is_here(&instance.node.node));
    let is_certain = is_here(instance.map_or(&request.node, |instance| &instance.node.node));
    let status = if is_certain { Status::Broken } else { Status::Unknown };
    let (mut finding, next) = match instance {
        Some(instance) => (no_sidecar(status, &source, instance), through_chain),
        None => match closest(&source.service.name, facts.local_names.iter().map(|it| &**it))
            .filter(|name| **name != *source.service.name)
        {
            Some(name) => (
                unregistered(status, request).evidence(format!("Did you mean {name}?")),
                Next::Stop,
            ),
            None => {
                let advice = "Register it with `consul services register` or `consul connect run`.";
                (unregistered(status, request).fix(advice), through_chain)
            }
        },
    };
    finding.evidence.extend((!is_certain).then(|| {
        "A proxy that is configured by flags alone is known only to the agent on its node.".into()
    }));
    let destination = request.destination.full_name();
    let trace =
        Command::Trace { source: source.full_name(), destination, dns: true, node: "", port: "" };
    let dns = format!("Calls without a sidecar are checked only by `{trace}`.");
    (finding.evidence(dns), next)
}

fn unregistered(status: Status, request: &CallRequest) -> Finding {
    let place = match &*request.node {
        "" => String::new(),
        node => format!(" on node {node}"),
    };
    let summary = format!("{} is not registered{place}", request.source_target());
    Finding::new(Code::SourceMissing, summary).with_status(status)
}

fn no_sidecar(status: Status, source: &Target, instance: &CheckServiceNode) -> Finding {
    let summary = format!("{source} has no sidecar on node {}", instance.node.node);
    let finding = Finding::new(Code::SourceNoSidecar, summary).with_status(status);
    if is_synthetic(&instance.node) {
        return finding.fix("Annotate its pods with consul.hashicorp.com/connect-inject=true.");
    }
    finding.on_host(instance.node.node.as_str()).fix(format!(
        "Add `connect {{ sidecar_service {{}} }}` to its definition, register it again, and start \
         `consul connect proxy{} -sidecar-for {}`.",
        source.command_scope(),
        quoted(&instance.service.id)
    ))
}
