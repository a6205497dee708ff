//! Diagnoses the hops at a call's destination, in this cluster or by asking a peer.

use futures_util::future::BoxFuture;
use model::{
    Caller, QualifiedName,
    intention::{self, Service},
};
use server::{InquireOfPeer, ReadOptions, RpcError, dial_local_applications};
use troubleshoot::{
    destination::{DestinationQuery, Host, Inquiry, Subject},
    report::Finding,
};

use crate::Agent;

/// Returns the findings in the order of the call's path, up to the first broken hop. A check that
/// `caller` may not make, or that fails, is a finding with the status `Unknown`.
///
/// With `peer`, the source is local and the destination's partition is that of the peering.
/// Otherwise the source may be in a peer.
pub fn diagnose<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    source: &'a intention::Caller,
    destination: &'a Service,
    peer: Option<&'a str>,
) -> BoxFuture<'a, Vec<Finding>> {
    Box::pin(async move {
        let peer = peer.unwrap_or_default().into();
        let subject = Subject { source: source.clone(), destination: destination.clone(), peer };
        let findings = if subject.peer.is_local() {
            Box::pin(diagnose_locally(agent, caller, &subject)).await
        } else {
            Box::pin(ask_peer(agent, caller, &subject)).await
        };
        findings.unwrap_or_else(|error| vec![describe_failure(&error, &subject)])
    })
}

async fn diagnose_locally(
    agent: &Agent,
    caller: &Caller,
    subject: &Subject,
) -> Result<Vec<Finding>, RpcError> {
    let config = agent.config();
    let query = DestinationQuery {
        source: subject.source.clone(),
        destination: subject.destination.clone(),
        datacenter: config.node.datacenter.as_str().into(),
        default: agent.proxy_configs().default_policy(),
    };
    let read = agent.cluster().query(caller, &query, ReadOptions::default()).await?;
    let mut facts = read.result.into_value();
    let host =
        Host { node: config.node.name.as_str().into(), address: config.cluster.advertise_lan };
    dial_local_applications(&mut facts, &host).await;
    Ok(facts.findings(subject))
}

async fn ask_peer(
    agent: &Agent,
    caller: &Caller,
    subject: &Subject,
) -> Result<Vec<Finding>, RpcError> {
    let name = |service: &Service| QualifiedName {
        namespace: service.tenancy.namespace.clone(),
        name: service.name.clone(),
    };
    let request = InquireOfPeer {
        partition: subject.destination.tenancy.partition.clone(),
        peer: subject.peer.clone(),
        inquiry: Inquiry {
            source: name(&subject.source.service),
            destination: name(&subject.destination),
        },
    };
    Ok(match agent.cluster().operate(caller, request).await? {
        Ok(facts) => facts.findings(subject),
        Err(no_reply) => vec![no_reply.finding(subject)],
    })
}

fn describe_failure(error: &RpcError, subject: &Subject) -> Finding {
    let Subject { source, destination, peer } = subject;
    let state = format!("the state of {}", destination.name);
    if !matches!(error, RpcError::PermissionDenied(_)) {
        return Finding::unknown("destination.unchecked", format!("{state} is unknown: {error}"));
    }
    let permission = match (peer.is_local(), source.peer.is_local()) {
        (true, true) => format!("service:read on {}", destination.name),
        (true, false) => format!("mesh:read, and service:read on {}", destination.name),
        (false, _) => "peering:read, and read access to all services and nodes".to_owned(),
    };
    Finding::needs("destination.unreadable", &state, &permission)
}
