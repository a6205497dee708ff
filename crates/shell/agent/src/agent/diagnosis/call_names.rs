//! Traces a call to a DNS name, such as `db.service.east.peer.consul` or `geo.query.consul`.
//!
//! The name is reduced to the service that a lookup returns, which [`troubleshoot_call`] traces.
//! The name itself is looked up too, because a tag, a port or a query's filters may exclude every
//! instance.

use dns::{Cluster, DomainName, Location, ParsedName};
use futures_util::future::BoxFuture;
use model::{
    Caller, CheckServiceNode, CheckStatus, NodeName, QualifiedName, Scope, ServiceName, Str,
    Tenancy, intention::Service, tenancy::DEFAULT,
};
use server::RpcError;
use state::{
    ServiceQuery,
    query::{GroupInstances, PreparedQueryResolve, QueryLookupError},
    references::Reference,
};
use troubleshoot::{
    call::{CallReport, CallRequest, Target, Trail, lookup::Lookup},
    report::{Code, Finding, Group},
};

use crate::{
    Agent,
    agent::diagnosis::call_trace::{dns::ask, troubleshoot_call},
    agent::diagnosis::references::read,
};

/// Maximum number of a prepared query's targets whose health is read.
const MAX_TARGETS: usize = 16;

/// Like [`troubleshoot_call`], but the destination may also be a name in the agent's DNS domain.
///
/// # Errors
/// See [`troubleshoot_call`].
pub fn troubleshoot_name<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    request: &'a CallRequest,
) -> BoxFuture<'a, Result<CallReport, RpcError>> {
    let is_local = request.destination.is_local() && request.source_peer.is_empty();
    let name = DomainName::parse(&request.destination.service.name).filter(|_| is_local);
    match name.and_then(|name| parse(agent, &name)) {
        Some(parsed) => Box::pin(trace(agent, caller, request, parsed)),
        None => troubleshoot_call(agent, caller, request),
    }
}

/// Parses a name in one of the agent's domains.
fn parse(agent: &Agent, name: &DomainName) -> Option<ParsedName> {
    let config = agent.config();
    let domains = [Some(&*config.dns.domain), config.dns.alt_domain.as_deref()];
    domains.into_iter().flatten().filter(|it| !matches!(*it, "" | ".")).find_map(|domain| {
        let (labels, _) = name.split_zone(&DomainName::parse(domain)?)?;
        let labels: Option<Vec<&str>> = labels.iter().map(|it| str::from_utf8(it).ok()).collect();
        dns::parse(&labels?, true)
    })
}

/// Returns the service `name` at `location`, or `None` in a datacenter that has no alias.
fn locate(agent: &Agent, name: &str, location: &Location) -> Option<Target> {
    let config = agent.startup_config();
    let peer = match &location.cluster {
        Cluster::Local => "",
        Cluster::Peer(peer) => peer.as_str(),
        Cluster::Datacenter(it) if it.eq_ignore_ascii_case(config.node.datacenter.as_str()) => "",
        Cluster::Datacenter(it) => config.datacenter_aliases.peer(it)?.as_str(),
    };
    let or =
        |label: Option<&str>, default: &str| Str::from(label.unwrap_or(default).to_lowercase());
    let partition = or(location.partition.as_deref(), &agent.local().node().partition);
    let namespace = or(location.namespace.as_deref(), DEFAULT);
    Some(Target::new(peer, Tenancy { partition, namespace }, &name.into()))
}

async fn trace(
    agent: &Agent,
    caller: &Caller,
    request: &CallRequest,
    parsed: ParsedName,
) -> Result<CallReport, RpcError> {
    agent.cluster().prepare(caller).await;
    let mut trail = Trail::default();
    let target = match Box::pin(resolve(agent, caller, &parsed)).await? {
        Ok(target) => target,
        Err(finding) => {
            trail.stop(*finding);
            return Ok(trail.into_report(request));
        }
    };
    let uses_dns = !matches!(parsed, ParsedName::Virtual { .. } | ParsedName::Connect { .. });
    if uses_dns && request.port.is_some() {
        let summary = "port applies only to a call through the mesh; name the service itself";
        trail.stop(Finding::new(Code::TraceFailed, summary));
        return Ok(trail.into_report(request));
    }
    let mut findings = Vec::new();
    let mut port = request.port.clone();
    if let Some(destination) = target.clone() {
        let node = if uses_dns { Str::default() } else { request.node.clone() };
        let call = CallRequest { destination, uses_dns, node, ..request.clone() };
        CallReport { findings, port, .. } = troubleshoot_call(agent, caller, &call).await?;
    }
    // The lookup uses the agent's token, so it must not show what the caller may not read.
    let identity = agent.cluster().identify(caller)?;
    let is_readable = target.is_none_or(|it| {
        identity.can_read_service(&it.scope(), &it.service.tenancy.namespace, &it.service.name)
    });
    if is_readable {
        let answer = look_up(agent, &request.destination.service.name, &parsed).await;
        if answer.code == Code::Dns {
            // A prepared query may have a token of its own.
            findings.retain(|it| it.code.group() != Group::Dns || !it.is_broken());
        } else if answer.is_broken() {
            // A client that gets no address makes no connection.
            findings.retain(|it| it.code.group() != Group::Reach);
        }
        findings.push(answer);
    }
    let _ = trail.extend(findings);
    Ok(CallReport { port, ..trail.into_report(request) })
}

async fn look_up(agent: &Agent, name: &str, parsed: &ParsedName) -> Finding {
    let lookup = Lookup {
        target: &Target::local(&Service::in_default_tenancy("")),
        name,
        node: "(this agent)",
        only_passing: false,
        instances: &[],
        shows_addresses: false,
    };
    let mut finding = lookup.evaluate(&ask(agent, name).await);
    let advice = match parsed {
        ParsedName::Service { tag: None, port: None, .. } => return finding,
        ParsedName::Service { .. } => {
            "No healthy instance has the tag or the port in this name. Add it to one."
        }
        ParsedName::PreparedQuery { .. } => {
            "Compare the query's tags, metadata and OnlyPassing with the instances."
        }
        ParsedName::Node { .. } => "Register the node, or let the DNS token read it.",
        ParsedName::Ingress { .. } => "List this service in a healthy ingress gateway.",
        _ => return finding,
    };
    if finding.code == Code::DnsEmpty {
        finding.evidence.clear();
        advice.clone_into(&mut finding.remedy.text);
    }
    finding
}

/// Returns the service that a lookup of the name returns, if it returns one, or else the finding
/// that ends the trace.
async fn resolve(
    agent: &Agent,
    caller: &Caller,
    parsed: &ParsedName,
) -> Result<Result<Option<Target>, Box<Finding>>, RpcError> {
    let (name, location) = match parsed {
        ParsedName::Service { name, location, .. }
        | ParsedName::Connect { name, location }
        | ParsedName::Virtual { name, location, .. }
        | ParsedName::Ingress { name, location }
        | ParsedName::Node { name, location }
        | ParsedName::PreparedQuery { name, location } => (name, location),
        ParsedName::Address(_) => return Ok(Ok(None)),
    };
    let Some(target) = locate(agent, name, location) else {
        let summary = "the name is in another datacenter, which no datacenter alias maps to a peer";
        return Ok(Err(Box::new(Finding::new(Code::RouteOtherDatacenter, summary))));
    };
    let identity = agent.cluster().identify(caller)?;
    let hidden = |permission: &str| {
        Box::new(Finding::needs(Code::InstancesHidden, &format!("the state of {name}"), permission))
    };
    let scope = target.scope();
    let service = &target.service;
    Ok(match parsed {
        ParsedName::Node { .. } if identity.can_read_node(&scope, &NodeName::from(&**name)) => {
            Ok(None)
        }
        ParsedName::Node { .. } => Err(hidden("node:read on it")),
        ParsedName::Ingress { .. } => {
            let may_read =
                identity.can_read_service(&scope, &service.tenancy.namespace, &service.name);
            if may_read { Ok(None) } else { Err(hidden("service:read on it")) }
        }
        ParsedName::PreparedQuery { .. } => {
            let query = PreparedQueryResolve { partition: scope.partition, name: (&**name).into() };
            match read(agent, caller, &query).await? {
                Ok(query) => Ok(query_target(agent, caller, Reference::of_query(&query)).await?),
                Err(QueryLookupError::Hidden) => Err(hidden("query:read on it")),
                Err(error) => {
                    let summary = format!("the prepared query {name} cannot be executed: {error}");
                    Err(Box::new(Finding::new(Code::UpstreamUnknownQuery, summary)))
                }
            }
        }
        _ => match &location.group {
            None => Ok(Some(target)),
            Some(group) => {
                let member = group_target(agent, caller, &group.name, service).await?;
                let summary = format!("there is no sameness group {}", group.name);
                let missing = || Box::new(Finding::new(Code::DestinationMissing, summary));
                member.map(Some).ok_or_else(missing)
            }
        },
    })
}

fn at(scope: &Scope, namespace: &Str, service: &ServiceName) -> Target {
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    Target::new(&scope.peer, tenancy, service)
}

/// Returns the first target of a prepared query that has a healthy instance, or else its first.
async fn query_target(
    agent: &Agent,
    caller: &Caller,
    references: Vec<Reference>,
) -> Result<Option<Target>, RpcError> {
    let mut first = None;
    for reference in references.into_iter().take(MAX_TARGETS) {
        match reference {
            Reference::GroupService { group, service } => {
                return group_target(agent, caller, &group, &service).await;
            }
            Reference::Service { scope, service, .. } => {
                let target = at(&scope, &service.namespace, &service.name);
                let QualifiedName { namespace, name } = service;
                let query =
                    ServiceQuery { scope, namespace, name, connect: false, tags: Vec::new() };
                if read(agent, caller, &query).await?.iter().any(is_healthy) {
                    return Ok(Some(target));
                }
                first = first.or(Some(target));
            }
            _ => {}
        }
    }
    Ok(first)
}

/// Returns the service at the first member that has a healthy instance, or else any instance, or
/// else the local one. Returns `None` if there is no such group.
async fn group_target(
    agent: &Agent,
    caller: &Caller,
    group: &str,
    service: &Service,
) -> Result<Option<Target>, RpcError> {
    let query = GroupInstances {
        tenancy: service.tenancy.clone(),
        group: group.to_lowercase().into(),
        service: service.name.clone(),
        connect: false,
        tags: Vec::new(),
    };
    let Some(members) = read(agent, caller, &query).await? else { return Ok(None) };
    let healthy = members.iter().find(|member| member.instances.iter().any(is_healthy));
    Ok(Some(match healthy.or_else(|| members.first()) {
        Some(member) => at(&member.scope, &service.tenancy.namespace, &service.name),
        None => Target::local(service),
    }))
}

fn is_healthy(instance: &CheckServiceNode) -> bool {
    matches!(instance.status(), CheckStatus::Passing | CheckStatus::Warning)
}
