//! The hops of a call that finds its destination by DNS and connects without a sidecar.

use model::CheckServiceNode;
use server::RpcError;
use troubleshoot::{
    call::{
        Stopped, Verdict,
        dns::{self, DnsAccess},
        explain,
    },
    report::Finding,
};

use super::tracer::Tracer;

pub(super) async fn trace(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let request = tracer.request;
    let target = &request.destination;
    tracer.check_peering(target).await?;
    let instances = tracer.instances(target, false).await?;
    let mut nearby = tracer.nearby(target).await?;
    nearby.is_complete = tracer.may_read(target) && tracer.may_read_nodes(target);
    match dns::instances(target, &instances, &nearby) {
        Verdict::Final(finding) => tracer.trail.push(finding)?,
        Verdict::Symptom { finding, .. } => {
            let mut hops = tracer.destination_hops(target).await;
            // Sidecars, gateways and intentions play no part in this call.
            hops.retain(|hop| {
                hop.code.starts_with("export") || hop.code.starts_with("destination")
            });
            tracer.trail.extend(explain(finding, false, hops))?;
        }
    }
    if instances.is_empty() {
        return Ok(());
    }
    check_token(tracer, Some(&instances)).await?;
    let source = request.source_target();
    let sources = tracer.instances(&source, false).await?;
    let vantage = tracer.vantage();
    let nodes = || sources.iter().map(|instance| &*instance.node);
    // The agent that was asked stands for the source, unless the source runs only elsewhere.
    let is_here = nodes().any(|node| vantage.shares_machine(node));
    let untested = vantage.untested(request, nodes(), &[]).filter(|_| !is_here);
    let mut dials = tracer.dial(target, dns::addresses(&instances), None).await;
    dials.is_caller_elsewhere = untested.is_some();
    tracer.trail.extend(dials.verdicts().iter().map(|verdict| verdict.finding().clone()))?;
    tracer.trail.extend(untested)
}

/// Checks that this agent's DNS token sees one of the destination's `instances`. Without them, it
/// checks the lookup of a virtual IP, which involves no node.
pub(super) async fn check_token(
    tracer: &mut Tracer<'_>,
    instances: Option<&[CheckServiceNode]>,
) -> Result<(), Stopped> {
    let cluster = tracer.agent.cluster();
    let target = &tracer.request.destination;
    if !cluster.acls_enabled() {
        return Ok(());
    }
    let caller = tracer.agent.agent_tokens().dns_caller();
    cluster.prepare(&caller).await;
    let scope = target.scope();
    let service = &target.service;
    let access = match cluster.identify(&caller) {
        Ok(token) if !token.is_unresolved() => {
            let reads_nodes = instances
                .is_none_or(|all| all.iter().any(|it| token.can_read_node(&scope, &it.node.node)));
            let reads = token.can_read_service(&scope, &service.tenancy.namespace, &service.name);
            match (reads && reads_nodes, tracer.agent.agent_tokens().has_dns_token()) {
                (true, _) => DnsAccess::Allowed,
                (false, true) => DnsAccess::Denied,
                (false, false) => DnsAccess::Unset,
            }
        }
        Err(RpcError::TokenNotFound { .. }) => DnsAccess::UnknownToken,
        _ => {
            let summary = "the DNS token could not be resolved";
            return tracer.trail.push(Finding::unknown("dns.unchecked", summary));
        }
    };
    let finding = dns::token(target, tracer.vantage().node, access, instances.is_some());
    tracer.trail.push(finding)
}
