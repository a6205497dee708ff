//! The hops of a call that finds its destination by DNS and connects without a sidecar.

use std::{io, net::SocketAddr};

use ::dns::{DomainName, RecordData, RecordType, codec};
use futures_util::future::join_all;
use model::CheckServiceNode;
use server::RpcError;
use tokio::{net::UdpSocket, time::timeout};
use troubleshoot::{
    call::{
        Stopped, Verdict,
        dial::TIMEOUT,
        dns::{self, DnsAccess},
        explain,
        listener::dial_address,
        lookup::{self, Answer, Lookup},
        request::not_sent,
    },
    pairs::Settings,
    report::{Code, Finding, Group, Status},
};

use super::{request::send, tracer::Tracer};
use crate::Agent;

/// Maximum size of an answer over UDP without EDNS, in bytes.
const MAX_ANSWER_BYTES: usize = 512;

pub(super) async fn trace(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let request = tracer.request;
    let target = &request.destination;
    tracer.check_peering(target).await?;
    let instances = tracer.instances(target, false).await?;
    tracer.trail.extend(troubleshoot::terms::hidden(&instances).filter(|_| !target.is_local()))?;
    let mut nearby = tracer.nearby(target).await?;
    nearby.is_complete = tracer.may_read(target) && tracer.may_read_nodes(target);
    match dns::instances(target, &instances, &nearby) {
        Verdict::Final(finding) => tracer.trail.push(finding)?,
        Verdict::Symptom { finding, .. } => {
            let mut hops = tracer.destination_hops(target).await;
            // Sidecars, gateways and intentions play no part in this call.
            hops.retain(|hop| matches!(hop.code.group(), Group::Export | Group::Destination));
            tracer.trail.extend(explain(finding, false, hops))?;
        }
    }
    if instances.is_empty() {
        return Ok(());
    }
    tracer.check_stale_health(&instances)?;
    let answer = look_up(tracer, "service", &instances).await;
    let token = check_token(tracer, Some(&instances)).await;
    let token = token.filter(|it| !dns::is_disproved(it, &answer));
    let effect = [format!("{}.", answer.summary)];
    let token = token.map(|it| Verdict::Final(it).with_context(&effect).finding().clone());
    tracer.trail.extend(token)?;
    tracer.trail.push(answer)?;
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
    match &request.path {
        Some(path) if tracer.may_act_as_source() => {
            let mut requests = Vec::new();
            for (address, _) in dials.outcomes {
                requests.push(Box::pin(send(address, path, None)));
            }
            let exchanges = join_all(requests).await;
            tracer.trail.extend(exchanges.iter().map(|it| it.finding(&Settings::default())))?;
        }
        Some(_) => tracer.trail.push(not_sent("it needs service:write on the source"))?,
        None => {}
    }
    // A query from this machine passes no firewall that drops the packets of other hosts.
    let mut listeners = tracer.agent.startup_config().listeners.dns.iter();
    let public = listeners.find(|it| !it.ip().is_loopback()).filter(|_| sources.is_empty());
    tracer.trail.extend(untested.or_else(|| {
        let summary = format!("the DNS port {} was not tested from other hosts", public?.port());
        let advice =
            format!("{source} is not registered. If it runs elsewhere, send a query there.");
        Some(Finding::new(Code::ReachOtherNode, summary).fix(advice))
    }))
}

/// Checks the DNS lookup of the destination's virtual IP. A failed lookup is only a warning,
/// because the application may call the destination by another address.
pub(super) async fn check_virtual(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let token = check_token(tracer, None).await;
    let is_allowed = Status::of(&token) == Status::Ok;
    tracer.trail.extend(token)?;
    if !is_allowed || !tracer.may_read(&tracer.request.destination) {
        return Ok(());
    }
    let mut answer = look_up(tracer, "virtual", &[]).await;
    if answer.is_broken() {
        answer.set_status(Status::Warning);
    }
    tracer.trail.push(answer)
}

async fn look_up(tracer: &Tracer<'_>, kind: &str, instances: &[CheckServiceNode]) -> Finding {
    let target = &tracer.request.destination;
    let startup = tracer.agent.startup_config();
    let partition = &tracer.agent.local().node().partition;
    let name = lookup::name(target, kind, partition, &startup.dns.domain);
    let answer = ask(tracer.agent, &name).await;
    let lookup = Lookup {
        target,
        name: &name,
        node: tracer.vantage().node,
        only_passing: tracer.agent.config().dns.only_passing && !instances.is_empty(),
        instances,
        shows_addresses: tracer.may_read_nodes(target),
    };
    lookup.evaluate(&answer)
}

/// Sends `name` to this agent's DNS listener.
pub(crate) async fn ask(agent: &Agent, name: &str) -> Answer {
    match (agent.startup_config().listeners.dns.first(), DomainName::parse(name)) {
        (None, _) => Answer::Disabled,
        (_, None) => Answer::InvalidName,
        (Some(bound), Some(name)) => {
            let server = dial_address(*bound);
            let answer = timeout(TIMEOUT, resolve(server, &name)).await;
            let answer = answer.unwrap_or_else(|elapsed| Err(elapsed.into()));
            answer.unwrap_or_else(|error| Answer::Failed { server, reason: error.to_string() })
        }
    }
}

async fn resolve(server: SocketAddr, name: &DomainName) -> io::Result<Answer> {
    let socket = UdpSocket::bind((server.ip(), 0)).await?;
    socket.connect(server).await?;
    let mut code = u8::MAX;
    let mut addresses = Vec::new();
    let mut aliases = Vec::new();
    for kind in [RecordType::A, RecordType::Aaaa] {
        socket.send(&codec::encode_question(rand::random(), name, kind)).await?;
        let mut reply = Vec::with_capacity(MAX_ANSWER_BYTES);
        socket.recv_buf(&mut reply).await?;
        // The response code is in the low bits of the header's fourth byte.
        code = code.min(reply.get(3).ok_or(io::ErrorKind::InvalidData)? & 0x0f);
        for record in codec::decode_records(&reply) {
            match record.data {
                RecordData::Address(address) => addresses.push(address.to_string()),
                RecordData::Cname(alias) => aliases.push(alias.to_string()),
                _ => {}
            }
        }
    }
    addresses.sort();
    aliases.dedup();
    Ok(Answer::Received { server, code, addresses, aliases })
}

/// Checks that this agent's DNS token sees one of the destination's `instances`. Without them, it
/// checks the lookup of a virtual IP, which involves no node.
async fn check_token(
    tracer: &Tracer<'_>,
    instances: Option<&[CheckServiceNode]>,
) -> Option<Finding> {
    let cluster = tracer.agent.cluster();
    let target = &tracer.request.destination;
    if !cluster.acls_enabled() {
        return None;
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
            return Some(Finding::new(Code::DnsUnchecked, summary));
        }
    };
    let partition = &tracer.agent.local().node().partition;
    Some(dns::token(target, tracer.vantage().node, partition, access, instances.is_some()))
}
