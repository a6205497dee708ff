//! The hops of one branch of an upstream, from its failover targets to the destination.

use std::sync::Arc;

use mesh::{
    HostPort, builtin,
    plan::{Discovery, Endpoints, EndpointsQuery, Plan, Protocol, UpstreamError, UpstreamTls},
};
use model::{ConfigEntry, Scope, ServiceKind, peering::TunnelRole};
use pki::{ServiceIdentity, TlsOptions};
use state::query::{ConfigEntryGet, InstancesOfKind};
use troubleshoot::proxies::{ProxyStatusQuery, cause};
use troubleshoot::{
    call::{
        Stopped, Target, Verdict,
        dial::{Outcome, SITE_TIMEOUT, TIMEOUT, frozen_gateway},
        endpoints::{self, Circumstances},
        route::{self, Branch, Member},
        sidecar::Liveness,
    },
    report::{Code, Finding},
};

use super::{
    probe::{Handshake, liveness},
    tracer::Tracer,
};
use crate::agent::diagnosis::references::standby;

/// Maximum number of a branch's standby targets whose exports, proxies and intentions are checked.
const MAX_STANDBYS: usize = 4;

/// The sidecar whose calls are traced.
pub(super) struct Origin<'o> {
    /// Set if it runs on another machine than this agent.
    pub(super) is_elsewhere: bool,
    pub(super) plan: &'o Plan,
    /// Descriptions of the clusters whose endpoints the sidecar's own token may not read.
    pub(super) hidden_upstreams: &'o [String],
    pub(super) chain_error: Option<&'o str>,
}

/// Checks the sidecar's token, which may see less than the token of the trace.
pub(super) fn check_token(
    tracer: &mut Tracer<'_>,
    origin: &Origin<'_>,
    branch: &Branch,
) -> Result<(), Stopped> {
    let request = tracer.request;
    let is_hidden = |name: &str| origin.hidden_upstreams.iter().any(|it| it == name);
    let destination = request.destination.to_string();
    // A sidecar that may not read the destination gets none of its discovery chain.
    let is_cut_off = is_hidden(&destination)
        || branch.members.iter().all(|member| is_hidden(&member.cluster.description));
    let hidden = branch.members.first().filter(|_| is_cut_off);
    let source = request.source_target();
    tracer.trail.extend(hidden.map(|member| endpoints::hidden_from_proxy(&source, member)))
}

pub(super) async fn trace(
    tracer: &mut Tracer<'_>,
    origin: &Origin<'_>,
    branch: &Branch,
) -> Result<(), Stopped> {
    let destination = &tracer.request.destination;
    let mut members = Vec::new();
    for member in &branch.members {
        members.push((member, read_endpoints(tracer, member).await?));
    }
    // Without a usable member, the primary is at fault. If ACLs hide one, it may be in use.
    let may_be_used = |error| matches!(error, None | Some(UpstreamError::FilteredByAcls));
    let chosen = members.iter().position(|(_, found)| may_be_used(found.error)).unwrap_or(0);
    let Some((member, found)) = members.get(chosen) else { return Ok(()) };
    let target = member.target.as_ref().unwrap_or(destination);
    let mut context = branch.context(destination);
    for (index, (other, theirs)) in members.iter().enumerate().filter(|(at, _)| *at != chosen) {
        if index > chosen
            && may_be_used(found.error)
            && let Some(cause) = standby_fault(tracer, target, other, index - chosen).await
        {
            let warning = route::failover_warning(other, member, true, &cause.summary);
            tracer.trail.push(standby::with_cause(warning, cause))?;
            continue;
        }
        let Some(error) = theirs.error.filter(|_| !may_be_used(theirs.error)) else { continue };
        let why = error.to_string();
        if may_be_used(found.error) {
            tracer.trail.push(route::failover_warning(other, member, index > chosen, &why))?;
        } else {
            context.push(format!("Failover to {} fails too: {why}.", other.cluster.description));
        }
    }
    if !target.is_local() {
        let has_instances = !found.endpoints.is_empty() || may_be_used(found.error);
        let peering = Verdict::Final(tracer.peering(target, has_instances).await?);
        tracer.conclude(target, peering.with_context(&context)).await?;
    }
    if let Some(error) = found.error {
        let facts = circumstances(tracer, origin, member, error).await?;
        let verdict = endpoints::unusable(destination, member, error, &facts);
        tracer.conclude(target, verdict.with_context(&context)).await?;
    } else {
        tracer.trail.push(endpoints::usable(member, found))?;
        let instances = tracer.instances(target, true).await?;
        tracer.check_stale_health(&instances)?;
        tracer.trail.extend(endpoints::locality(member, found))?;
        for verdict in Box::pin(dial(tracer, origin, member, target, found)).await? {
            tracer.conclude(target, verdict.with_context(&context)).await?;
        }
    }
    tracer.check_destination(target).await
}

/// Returns the reason why calls would fail at the standby that is `rank` places after `active`.
async fn standby_fault(
    tracer: &Tracer<'_>,
    active: &Target,
    member: &Member,
    rank: usize,
) -> Option<Finding> {
    let target = member.target.as_ref().filter(|it| rank <= MAX_STANDBYS && !it.is_same(active))?;
    Box::pin(standby::fault(tracer.agent, tracer.caller, &tracer.request.source, target)).await
}

async fn read_endpoints(tracer: &mut Tracer<'_>, member: &Member) -> Result<Endpoints, Stopped> {
    match &member.cluster.discovery {
        Discovery::Query(query) => tracer.read(query).await,
        Discovery::Static(endpoints) => Ok(endpoints.clone()),
        Discovery::Application(_) | Discovery::Failover(_) | Discovery::OriginalDestination => {
            let summary = format!("the addresses of {} are not known", member.cluster.description);
            Err(tracer.trail.stop(Finding::new(Code::EndpointsUnlisted, summary)))
        }
    }
}

async fn circumstances(
    tracer: &mut Tracer<'_>,
    origin: &Origin<'_>,
    member: &Member,
    error: UpstreamError,
) -> Result<Circumstances, Stopped> {
    let chain_error = origin.chain_error.map(str::to_owned);
    let mut facts = Circumstances { chain_error, ..Circumstances::default() };
    let Some(target) = &member.target else { return Ok(facts) };
    if error == UpstreamError::NoLocalGateway {
        let scope = Scope::local(&target.service.tenancy.partition);
        facts.gateways =
            tracer.read(&InstancesOfKind { scope, kind: ServiceKind::MeshGateway }).await?;
        if let Some(gateway) = facts.gateways.first() {
            let tenancy = model::Tenancy::of_partition(&gateway.service.partition);
            let query =
                ProxyStatusQuery { tenancy, service: Some(gateway.service.service.clone()) };
            let reports = tracer.try_read(&query).await.unwrap_or_default();
            let explained =
                reports.iter().filter(|it| it.current().and_then(cause::Cause::of).is_some());
            let findings = explained.flat_map(|it| it.findings(crate::system::wall_clock::now()));
            facts.gateway_faults = findings.filter(|it| it.is_broken()).collect();
        }
    }
    if error == UpstreamError::UnknownPort {
        facts.proxies = tracer.instances(target, true).await?;
    }
    if error == UpstreamError::Unhealthy && endpoints::is_only_passing(member) {
        facts.instances = tracer.instances(target, false).await?;
    }
    if error == UpstreamError::NoInstance && target.is_local() {
        facts.nearby = tracer.nearby(target).await?;
        facts.entries = chain_entries(tracer).await?;
        if let Discovery::Query(EndpointsQuery::Connect { filter, .. }) = &member.cluster.discovery
            && !filter.is_empty()
        {
            let all = tracer.read(&target.endpoints_query()).await?;
            facts.has_other_subsets = !all.endpoints.is_empty();
        }
    }
    Ok(facts)
}

/// Reads the entries that route the destination's calls, if it has healthy endpoints of its own.
async fn chain_entries(tracer: &mut Tracer<'_>) -> Result<Vec<Arc<ConfigEntry>>, Stopped> {
    let destination = &tracer.request.destination;
    let mut entries = Vec::new();
    if !destination.is_local() || tracer.read(&destination.endpoints_query()).await?.error.is_some()
    {
        return Ok(entries);
    }
    for kind in ["service-resolver", "service-splitter", "service-router"] {
        let tenancy = destination.service.tenancy.clone();
        let name = destination.service.name.clone();
        let query = ConfigEntryGet { tenancy, kind: kind.into(), name: name.into() };
        entries.extend(tracer.try_read(&query).await.ok().flatten());
    }
    Ok(entries)
}

async fn dial(
    tracer: &mut Tracer<'_>,
    origin: &Origin<'_>,
    member: &Member,
    target: &Target,
    found: &Endpoints,
) -> Result<Vec<Verdict>, Stopped> {
    let mut handshake = handshake(tracer, origin.plan, member).await;
    if let Ok(handshake) = &mut handshake
        && !target.is_local()
        && tracer.tunnels(target.scope()).await.is_some_and(|it| it.role != TunnelRole::Hub)
    {
        handshake.timeout = SITE_TIMEOUT;
    }
    let tls = handshake.as_ref().ok();
    let mut dials = tracer.dial(target, addresses(found), tls).await;
    dials.is_local_gateway = endpoints::uses_local_gateway(member);
    tracer.path.behind_gateways.extend(dials.is_local_gateway.then(|| target.clone()));
    dials.is_caller_elsewhere = origin.is_elsewhere;
    let mut verdicts = dials.verdicts();
    if let Some(gateway) = dials.stuck_gateway() {
        verdicts = vec![Box::pin(locate_stall(tracer, target, gateway, tls)).await?];
    }
    if let Err(reason) = handshake {
        let summary = format!("the certificate of {target} was not checked: {reason}");
        verdicts.push(Verdict::Final(Finding::new(Code::CertificateUnchecked, summary)));
    }
    Ok(verdicts)
}

/// Finds the hop at which a TLS handshake through the local `gateway` stalls, by testing that
/// gateway and its next hop separately.
async fn locate_stall(
    tracer: &mut Tracer<'_>,
    target: &Target,
    gateway: &HostPort,
    tls: Option<&Handshake>,
) -> Result<Verdict, Stopped> {
    if liveness(Some(gateway.clone()), true).await == Liveness::Silent {
        return Ok(frozen_gateway(gateway));
    }
    // A site has no address, and only its gateways may connect to the hub.
    if let Some(summary) = tracer.tunnels(target.scope()).await {
        return Ok(troubleshoot::call::dial::stalled_between_gateways(target, &summary));
    }
    let remote = tracer.read(&target.endpoints_query()).await?;
    let beyond = tracer.dial(target, addresses(&remote), tls).await;
    let stalled = beyond.outcomes.iter().find(|(_, outcome)| *outcome == Outcome::NoHandshake);
    let stalled = stalled.map(|(address, _)| address);
    // Blame the next hop only if this agent runs on the gateway's machine. From another machine,
    // that hop may be unreachable by design.
    if stalled.is_none()
        && beyond.vantage.is_own_address(&gateway.address)
        && let Some(cause) = beyond.verdicts().into_iter().find(|it| it.finding().is_broken())
    {
        let context = ["The local mesh gateway cannot complete the connection either.".to_owned()];
        return Ok(cause.with_context(&context));
    }
    let is_frozen = liveness(stalled.cloned(), true).await == Liveness::Silent;
    Ok(beyond.behind_gateway(stalled.filter(|_| is_frozen)))
}

fn addresses(found: &Endpoints) -> Vec<HostPort> {
    let healthy = endpoints::healthy(found).into_iter();
    healthy.map(|endpoint| HostPort { address: endpoint.address, port: endpoint.port }).collect()
}

/// Builds the TLS configuration with which the source's sidecar calls `member`.
async fn handshake(tracer: &Tracer<'_>, plan: &Plan, member: &Member) -> Result<Handshake, String> {
    let Some(UpstreamTls::Mutual { identity, peer, sni, spiffe_ids }) = &member.cluster.tls else {
        return Err("the upstream does not use mutual TLS".to_owned());
    };
    let bundle = plan.trust.upstream_bundle(peer).ok_or("the peer's CA roots are missing")?;
    if matches!(tracer.caller, model::Caller::PartitionReader(_)) {
        return Err("no certificate is signed on behalf of a host".to_owned());
    }
    let leaf = tracer.agent.leaf_certs().get(tracer.caller, identity).await;
    let leaf = leaf.map_err(|error| format!("no leaf certificate for {identity}: {error}"))?;
    let parameters = builtin::tls_parameters(plan.tls.outgoing.as_ref());
    let is_http2 = matches!(member.cluster.protocol, Protocol::Http2 | Protocol::Grpc);
    let alpn: &[&[u8]] = if is_http2 { &[b"h2"] } else { &[] };
    let port = member.cluster.port.clone();
    let options = TlsOptions { parameters, alpn, port: port.clone(), ..TlsOptions::default() };
    let config = ServiceIdentity::new(&leaf.chain_pem, &leaf.private_key)
        .and_then(|own| own.client_config_with(bundle, spiffe_ids, &options))
        .map_err(|error| error.to_string())?;
    Ok(Handshake { config, server_name: pki::sni(sni), is_http2, port, timeout: TIMEOUT })
}
