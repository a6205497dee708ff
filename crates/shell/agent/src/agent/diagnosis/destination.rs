//! Diagnoses the hops at a call's destination, in this cluster or by asking a peer.

use futures_util::future::BoxFuture;
use model::Caller;
use server::{DialFromGateways, InquireOfPeer, ReadOptions, RpcError, dial_local_applications};
use troubleshoot::{
    destination::{DestinationQuery, Facts, Host, Inquiry, NoReply, Subject},
    report::{Code, Finding},
};

use crate::Agent;

/// The state of a destination.
#[derive(Clone, Debug)]
pub struct Observed {
    pub findings: Vec<Finding>,
    pub subject: Subject,
    /// The destination's facts; `None` if they could not be read, in which case a finding says so.
    pub facts: Option<Facts>,
}

/// Returns the findings in the order of the call's path, up to the first broken hop. A check that
/// `caller` may not make, or that fails, is a finding with the status `Unknown`.
///
/// For a destination in a peer, the source is local and the destination's partition is that of the
/// peering. Otherwise the source may be in a peer. Without `may_dial`, no agent of this cluster
/// connects to the destination.
pub fn observe<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    subject: Subject,
    may_dial: bool,
) -> BoxFuture<'a, Observed> {
    Box::pin(async move {
        let result = if subject.peer.is_local() {
            Box::pin(diagnose_locally(agent, caller, &subject, may_dial)).await.map(Ok)
        } else {
            Box::pin(ask_peer(agent, caller, &subject)).await
        };
        let (findings, facts) = match result {
            Ok(Ok(facts)) => (facts.findings(&subject), Some(facts.about(&subject))),
            Ok(Err(no_reply)) => (vec![no_reply.finding(&subject)], None),
            Err(error) => (vec![describe_failure(&error, &subject)], None),
        };
        Observed { findings, subject, facts }
    })
}

async fn diagnose_locally(
    agent: &Agent,
    caller: &Caller,
    subject: &Subject,
    may_dial: bool,
) -> Result<Facts, RpcError> {
    let config = agent.config();
    let query = DestinationQuery {
        source: subject.source.clone(),
        destination: subject.destination.clone(),
        port: subject.port.clone(),
        datacenter: config.node.datacenter.as_str().into(),
        default: agent.proxy_configs().default_policy(),
    };
    let read = agent.cluster().query(caller, &query, ReadOptions::default()).await?;
    let mut facts = read.result.into_value();
    if !may_dial {
        return Ok(facts);
    }
    let host =
        Host { node: config.node.name.as_str().into(), address: config.cluster.advertise_lan };
    dial_local_applications(&mut facts, &host).await;
    if facts.has_gateways() {
        // The test fails if the caller lacks the permissions or the servers are older. The findings
        // then treat the gateways' connections as untested.
        let tested = agent.cluster().operate(caller, DialFromGateways(query)).await;
        facts.record_reachability(tested.unwrap_or_default());
    }
    Ok(facts)
}

async fn ask_peer(
    agent: &Agent,
    caller: &Caller,
    subject: &Subject,
) -> Result<Result<Facts, NoReply>, RpcError> {
    let request = InquireOfPeer {
        partition: subject.destination.tenancy.partition.clone(),
        peer: subject.peer.clone(),
        inquiry: Inquiry::about(subject, false),
    };
    // The leader may be another server, and the reply concerns only this partition.
    let is_own = matches!(caller, Caller::PartitionReader(own) if *own == request.partition);
    let caller = if is_own { Caller::Agent } else { caller.clone() };
    agent.cluster().operate(&caller, request).await
}

fn describe_failure(error: &RpcError, subject: &Subject) -> Finding {
    let Subject { source, destination, peer, .. } = subject;
    let state = format!("the state of {}", destination.name);
    if !matches!(error, RpcError::PermissionDenied(_)) {
        return Finding::new(Code::DestinationUnchecked, format!("{state} is unknown: {error}"));
    }
    let permission = match (peer.is_local(), source.peer.is_local()) {
        (true, true) => format!("service:read on {}", destination.name),
        (true, false) => format!("mesh:read, and service:read on {}", destination.name),
        (false, _) => "peering:read, and read access to all services and nodes".to_owned(),
    };
    Finding::needs(Code::DestinationUnreadable, &state, &permission)
}
