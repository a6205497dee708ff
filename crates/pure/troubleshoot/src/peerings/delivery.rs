//! Applies the rules of the trace to each export in the mesh, so that a peering cannot look
//! healthier than a call across it.

use std::collections::BTreeSet;

use model::{Str, Tenancy, intention::Service, peering::Finding};
use state::{Reader, exports::is_mesh_service};

use super::{DiagnosisInput, Findings, intentions::requires_jwt, services::display_name};
use crate::{
    destination::delivery_findings,
    report::{Group as Hop, Status},
};

/// Maximum number of causes that one finding lists.
const MAX_CAUSES: usize = 5;

/// The exports whose calls have the same status.
#[derive(Default)]
struct Group {
    services: BTreeSet<Str>,
    causes: Vec<String>,
}

impl Group {
    fn add(&mut self, service: &Str, cause: String) {
        self.services.insert(service.clone());
        if self.causes.len() < MAX_CAUSES && !self.causes.contains(&cause) {
            self.causes.push(cause);
        }
    }

    fn into_finding(self, finding: fn(Vec<Str>, String) -> Finding) -> Option<Finding> {
        let Self { services, causes } = self;
        (!services.is_empty()).then(|| finding(services.into_iter().collect(), causes.join("; ")))
    }
}

/// Adds the faults on the paths to the exports, except for exports that a finding in `found`
/// already reports as failing. The added findings do not change the verdict.
pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let datacenter = Str::from(input.local_name);
    let explained: BTreeSet<&Str> = found.conclusive.iter().flat_map(failing_exports).collect();
    let mut all = found.conclusive.iter().chain(&found.inconclusive);
    let lists_proxies = all.any(|finding| matches!(finding, Finding::ProxiesCritical { .. }));
    let mut broken = Group::default();
    let mut unknown = Group::default();
    let mut degraded = Group::default();
    for export in reader.exports(&peering.partition).to_peer(&peering.name) {
        let name = display_name(&export);
        if explained.contains(&name) || !is_mesh_service(reader, &peering.partition, &export) {
            continue;
        }
        let tenancy =
            Tenancy { partition: peering.partition.clone(), namespace: export.namespace.clone() };
        let service = Service { name: export.name.clone(), tenancy };
        let hops = delivery_findings(reader, input.leader, &peering.name, service, &datacenter);
        let worst = Status::of(&hops);
        if worst != Status::Broken && requires_jwt(reader, input, &export) {
            unknown.add(&name, format!("an intention requires a JWT for calls to {name}"));
        }
        for hop in hops.into_iter().filter(|hop| hop.status == worst) {
            match hop.status {
                Status::Broken => broken.add(&name, hop.summary),
                Status::Unknown => unknown.add(&name, hop.summary),
                _ if lists_proxies && matches!(hop.code.group(), Hop::Sidecar | Hop::Gateway) => {}
                _ => degraded.add(&name, hop.summary),
            }
        }
    }
    let findings = [
        broken.into_finding(|services, reason| Finding::ExportsUncallable { services, reason }),
        unknown.into_finding(|services, reason| Finding::CallsUnchecked { services, reason }),
        degraded.into_finding(|services, reason| Finding::CallsDegraded { services, reason }),
    ];
    found.inconclusive.extend(findings.into_iter().flatten());
}

/// Returns the exports whose calls fail according to `finding`.
fn failing_exports(finding: &Finding) -> Vec<&Str> {
    match finding {
        Finding::ExportsUncallable { services, .. } => services.iter().collect(),
        Finding::ExportsCritical { services, .. } => services.iter().map(|it| &it.name).collect(),
        Finding::ExportsUnregistered { services, .. } => {
            services.iter().map(|it| &it.name).collect()
        }
        _ => Vec::new(),
    }
}
