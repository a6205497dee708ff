//! The report on the exports and intentions that accompany a peering token.

use mesh::{
    Rule,
    peer_access::{AccessStep, EntryPlan, PeerAccess},
};
use model::{PeerName, QualifiedName, Str};
use serde::{Deserialize, Serialize};
use state::{
    Reader, Store,
    exports::{export_chain, has_mesh_gateway, is_mesh_service},
    peering::has_ever_connected,
    query,
};
use syntax::shell::quoted;

use super::report::peering_command;
use crate::{
    commands::PeeringVerb,
    report::{Code, Finding, Status},
};

/// The steps taken or planned, what may still keep calls from working, and the next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AccessReport {
    pub steps: Vec<AccessStep>,
    pub findings: Vec<Finding>,
    /// `true` if the peer has connected before, and so needs no new token.
    pub is_established: bool,
    pub next_command: String,
}

/// The peering to which a [`PeerAccess`] applies.
#[derive(Clone, Debug)]
pub struct AccessSubject {
    pub datacenter: Str,
    pub partition: Str,
    pub peer: PeerName,
    /// `true` if a peer's calls that match no intention are allowed.
    pub allows_by_default: bool,
}

impl AccessSubject {
    /// Reports on `plans`, which were computed from `store`.
    pub fn report(&self, store: &Store, access: &PeerAccess, plans: &[EntryPlan]) -> AccessReport {
        let Self { datacenter, partition, peer, .. } = self;
        let reader = Reader::new(store);
        let named = access.exports.iter().filter(|service| !service.name.is_wildcard());
        let has_callers = !access.callers.is_empty();
        let mut findings: Vec<Finding> =
            named.map(|service| self.service(&reader, service, has_callers)).collect();
        findings.extend(plans.iter().flat_map(|plan| &plan.restrictions).map(restriction));
        findings.dedup();
        if has_callers && self.allows_by_default {
            let summary = format!("the other services of {peer} are allowed by default");
            let finding = Finding::new(Code::IntentionDefaultAllow, summary);
            findings.push(finding);
        }
        let query = query::PeeringGet { partition: partition.clone(), name: peer.clone() };
        let is_established = store.query(&query).is_some_and(|row| {
            row.peering.state.is_live() && has_ever_connected(store, &row.peering)
        });
        if !is_established && peer.matches(datacenter) {
            let summary = format!("the peer's name, {peer}, is also this cluster's");
            let delete = peering_command(store, PeeringVerb::Delete, partition, peer);
            findings.push(Finding::new(Code::PeeringOwnName, summary).fix(format!(
                "-name names the other cluster. If this was the wrong host, run `{delete}`."
            )));
        }
        let next_command = if is_established {
            peering_command(store, PeeringVerb::Doctor, partition, peer).to_string()
        } else {
            // Suggest this datacenter as the peer's name, which cannot contain an underscore.
            let name = datacenter.replace('_', "-");
            format!("consul peering establish -name {} -peering-token TOKEN", quoted(&name))
        };
        let steps = plans.iter().flat_map(|plan| &plan.steps).cloned().collect();
        AccessReport { steps, findings, is_established, next_command }
    }

    fn service(&self, reader: &Reader<'_>, service: &QualifiedName, has_callers: bool) -> Finding {
        let partition = &self.partition;
        if !is_mesh_service(reader, partition, service) {
            if reader.exported_instances(partition, service).is_empty() {
                let summary = format!("no service {service} is registered");
                return Finding::new(Code::DestinationUnregistered, summary)
                    .with_status(Status::Warning)
                    .fix("Check the name. The export takes effect once it is registered.");
            }
            if has_callers {
                return Finding::new(Code::ExportNoSidecar, format!("{service} has no sidecar"))
                    .effect("The peer can discover it, but intentions apply only in the mesh.");
            }
            return Finding::new(Code::Export, format!("{service} is registered"));
        }
        let chain = export_chain(reader, partition, service, &self.datacenter);
        let is_routed = chain.iter().flat_map(|chain| chain.targets.values()).any(|target| {
            let is_same =
                target.namespace == service.namespace && target.service.matches(&service.name);
            target.peer.is_local() && !is_same
        });
        if has_callers && is_routed && has_mesh_gateway(reader, partition) {
            let summary = format!("calls to {service} can be routed to other services");
            return Finding::new(Code::ExportRouted, summary);
        }
        Finding::new(Code::Export, format!("{service} is in the service mesh"))
    }
}

fn restriction(rule: &Rule) -> Finding {
    let (code, effect) = if !rule.source.permissions.is_empty() {
        (Code::IntentionL7, "keeps its L7 permissions")
    } else if rule.decides_requests() {
        (Code::IntentionJwt, "requires a JWT in each request")
    } else {
        (Code::IntentionDenied, "remains denied")
    };
    Finding::new(code, format!("{} {effect}", rule.short_name())).with_status(Status::Warning)
}
