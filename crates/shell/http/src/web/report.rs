//! Runs the checks of a page's diagnostic report, with the permissions of the page's caller.

use model::{Caller, PeerName, ServiceName, Str, Tenancy, intention::Service};
use server::ServerHealth;
use troubleshoot::call::{CallRequest, Target, request::RequestPath};
use ui::{
    Page,
    page::{CallDraft, PageKind},
    report::{Report, ReportContent, ReportKind, ServerRow},
};

use super::hosts;
use crate::{api::HttpApi, error::HttpError, peering_doctor};

/// Runs the checks. A failure to run them is part of the report.
pub(super) async fn run(
    api: &HttpApi,
    caller: &Caller,
    page: &Page,
    kind: ReportKind,
    test_path: Option<&str>,
) -> Report {
    let content = tokio::select! {
        biased;
        content = Box::pin(check(api, caller, page, kind, test_path)) => content,
        () = api.stopping() => Err(HttpError::shutting_down()),
    };
    Report {
        kind,
        checked_at: api.agent().cluster().now(),
        content: content.unwrap_or_else(|error| {
            if error.status == 403 {
                ReportContent::Denied(error.text)
            } else {
                ReportContent::Failed(error.text)
            }
        }),
    }
}

async fn check(
    api: &HttpApi,
    caller: &Caller,
    page: &Page,
    kind: ReportKind,
    test_path: Option<&str>,
) -> Result<ReportContent, HttpError> {
    let (agent, tenancy) = (api.agent(), &page.location.tenancy);
    let peer: Str = match &page.topic {
        PageKind::Peer { name, .. } => name.clone(),
        _ => "".into(),
    };
    let endpoint = match kind {
        ReportKind::Servers => "/v1/operator/autopilot/health".to_owned(),
        ReportKind::Doctor => "/v1/operator/doctor".to_owned(),
        ReportKind::Peerings => format!("/v1/peering/doctor/{peer}"),
        ReportKind::Call => "/v1/agent/troubleshoot/call".to_owned(),
        ReportKind::Hosts => "/v1/agent/members".to_owned(),
    };
    if agent.startup_config().http_access.blocks(endpoint.as_bytes()) {
        return Err(HttpError::blocked());
    }
    agent.cluster().prepare(caller).await;
    match (kind, &page.topic) {
        (ReportKind::Servers, _) => {
            let servers = agent.cluster().server_health(caller).await?;
            let (_, failure_tolerance) = ServerHealth::summarize(&servers);
            let servers = servers.into_iter().map(server_row).collect();
            Ok(ReportContent::Servers { servers, failure_tolerance })
        }
        (ReportKind::Doctor, _) => {
            // Open pages repeat this check, so they share one keyring query of the gossip pool.
            let allow_cached = true;
            let report = agent::diagnose_cluster(agent, caller, allow_cached).await?;
            Ok(ReportContent::Cluster(Box::new(report)))
        }
        (ReportKind::Hosts, _) => {
            Ok(ReportContent::Hosts(hosts::read(api, caller, &tenancy.partition).await))
        }
        (ReportKind::Peerings, _) => {
            let request =
                peering_doctor::request(agent, tenancy.partition.clone(), peer.into()).await;
            Ok(ReportContent::Diagnoses(agent.cluster().operate(caller, request).await?))
        }
        (ReportKind::Call, PageKind::Call(draft)) => {
            if !agent.startup_config().connect.enabled {
                return Err(HttpError::internal("the mesh is disabled; set connect.enabled"));
            }
            if test_path.is_some() && !draft.source_peer.is_empty() {
                return Err(HttpError::bad_request(
                    "the source is in a peer; send the test request from its cluster",
                ));
            }
            let path = test_path.map(str::parse::<RequestPath>).transpose();
            let path = path.map_err(|error| HttpError::bad_request(error.to_string()))?;
            let request = CallRequest { path, ..call_request(tenancy, draft)? };
            let report = agent::troubleshoot_name(agent, caller, &request).await?;
            Ok(ReportContent::Findings(report.findings))
        }
        (ReportKind::Call, _) => Err(HttpError::bad_request("this page names no call")),
    }
}

fn server_row(health: ServerHealth) -> ServerRow {
    let ServerHealth { server, release, version, problem, last_contact, .. } = health;
    ServerRow {
        id: server.id,
        name: server.node,
        address: server.address,
        release,
        version,
        is_leader: server.is_leader,
        is_voter: server.is_voter,
        last_contact,
        last_index: server.last_index,
        problem,
    }
}

fn call_request(tenancy: &Tenancy, draft: &CallDraft) -> Result<CallRequest, HttpError> {
    if !draft.peer.is_empty() && !draft.partition.is_empty() {
        return Err(HttpError::bad_request(
            "a service in a peer has no partition; clear the destination partition",
        ));
    }
    if !draft.source_peer.is_empty() && !draft.peer.is_empty() {
        return Err(HttpError::bad_request(
            "both services are in peers; check the call in the source's cluster",
        ));
    }
    let or_own = |name: &Str, own: &Str| if name.is_empty() { own.clone() } else { name.clone() };
    let destination = Tenancy {
        partition: or_own(&draft.partition, &tenancy.partition),
        namespace: or_own(&draft.namespace, &tenancy.namespace),
    };
    let namespace = or_own(&draft.source_namespace, &tenancy.namespace);
    let names = [&draft.source, &draft.destination, &namespace, &destination.namespace];
    if names.iter().any(|name| &***name == "*") {
        return Err(HttpError::bad_request("a wildcard cannot be traced; name one service"));
    }
    if draft.source.contains('/') || draft.destination.contains('/') {
        return Err(HttpError::bad_request(
            "a service name has no slash; choose the peer or namespace in its own field",
        ));
    }
    // A peer's services are identified without their partition, as in the API.
    let cluster = if draft.source_peer.is_empty() { tenancy.clone() } else { Tenancy::default() };
    let tenancy = Tenancy { namespace, ..cluster };
    let source = Service { name: draft.source.clone().into(), tenancy };
    let request = CallRequest::new(
        source,
        Target::new(&draft.peer, destination, &ServiceName::from(&draft.destination)),
    );
    let port = troubleshoot::ports::parse(&draft.port);
    let port = port.map_err(|error| HttpError::bad_request(error.to_string()))?;
    Ok(CallRequest {
        source_peer: PeerName::of(&draft.source_peer).folded().into(),
        port,
        ..request
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(query: &str) -> Result<CallRequest, HttpError> {
        let page = Page::parse("_lab/~team/dc1/call", query).unwrap();
        let PageKind::Call(draft) = &page.topic else { panic!("{page:?}") };
        call_request(&page.location.tenancy, draft)
    }

    #[test]
    fn destination_defaults_to_the_tenancy_of_the_page() {
        let local = request("source=web&destination=api").unwrap();
        assert_eq!(local.destination.service.tenancy, local.source.tenancy);
        assert_eq!(
            request("source=web&destination=api&port=gRPC").unwrap().port,
            Some("grpc".into())
        );
        let query = "source=web&destination=api&destination-peer=East&destination-ns=shop";
        let Target { peer, service } = request(query).unwrap().destination;
        let Tenancy { partition, namespace } = service.tenancy;
        assert_eq!([&*peer, &*partition, &*namespace], ["east", "lab", "shop"]);
    }

    #[test]
    fn rejects_calls_that_cannot_be_traced() {
        for query in [
            "source=*&destination=api",
            "source=web&destination=api&port=a.b",
            "source=web&source-peer=west&destination=api&destination-peer=east",
            "source=web&destination=api&destination-ns=*",
            "source=web&destination=peer:east/api",
            "source=web&destination=api&destination-peer=east&destination-partition=lab",
        ] {
            assert!(request(query).is_err(), "{query}");
        }
    }
}
