//! Findings about the services that are exported to a connected peer.
//!
//! The rules of the trace decide whether calls reach an export, so a peering cannot look healthier
//! than a call across it. The other rules cover what a trace does not see.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, QualifiedName, Scope, ServiceKind, Str,
    catalog::{CONSUL_SERVICE_NAME, SIDECAR_SUFFIX},
    intention::Service,
    peering::{
        FailingCheck, Finding, Peering, UnhealthyInstance, UnhealthyService, UnregisteredService,
    },
};
use peering::Export;
use state::{
    Reader,
    exports::{is_mesh_service, terminating_gateways},
    query::{InstancesOfKind, ServiceList},
};
use syntax::spelling::closest;

use super::{
    DiagnosisInput, Findings, ReportContext,
    instances::{MAX_INSTANCES, describe, if_down, shown, unhealthy},
    report::{MAX_NAMES, Report, join_names, merge_reports, pluralize, ratio, with_export_steps},
};
use crate::{
    address::{ServerMachines, has_loopback, is_loopback},
    authorization::admits_peer,
    destination::{delivery_findings, service_in},
    groups,
    proxies::{ALIAS_CHECK, ProxyReport, ProxyStatusQuery},
    report::{Code, Finding as Hop, Status},
};

/// Maximum number of causes that one finding lists.
const MAX_CAUSES: usize = 5;
const NEEDS_GATEWAY: &str =
    "only a mesh gateway applies its router, splitter or redirect, and none is registered";

pub(super) type Exports = BTreeMap<QualifiedName, Vec<CheckServiceNode>>;

pub(super) fn read(reader: &Reader<'_>, partition: &str, names: &[QualifiedName]) -> Exports {
    names.iter().map(|it| (it.clone(), reader.exported_instances(partition, it))).collect()
}

/// The exports, sorted by their faults.
#[derive(Default)]
struct Survey {
    unregistered: Vec<QualifiedName>,
    critical: Vec<UnhealthyService>,
    denied: Vec<Str>,
    /// Outside the mesh, although an intention suggests that they were meant to be in it.
    unenforced: Vec<Str>,
    bypassed: Vec<Str>,
    loopback: Vec<Str>,
    /// `true` if a loopback address cannot work, because the clusters span several machines.
    is_misdirected: bool,
    /// The worst hops of each export's trace, with `true` if they decide the verdict.
    hops: Vec<(Str, Hop, bool)>,
    /// The unhealthy proxies, by their service's name and then by node and ID.
    proxies: BTreeMap<Str, BTreeMap<(Str, Str), UnhealthyInstance>>,
    /// The faults that the agents of those proxies report.
    statuses: Vec<Hop>,
}

/// `working` has the exports, case-folded, to which the peer's latest calls succeeded.
pub(super) fn add_findings(
    input: &DiagnosisInput<'_>,
    exports: &Exports,
    working: &BTreeSet<QualifiedName>,
    found: &mut Findings<'_>,
) {
    let reader = &Reader::new(input.store);
    let partition = &*input.row.peering.partition;
    let datacenter = &Str::from(input.local_name);
    let gateways = reader.mesh_gateways(partition);
    let machines = ServerMachines::read(input.store);
    let mut survey = Survey::default();
    // Unlike `gateways`, these include the gateways whose token lacks the mesh permission.
    let all_gateways =
        InstancesOfKind { scope: Scope::local(partition), kind: ServiceKind::MeshGateway };
    let is_cut_off = exports.keys().any(|it| is_mesh_service(reader, partition, it))
        && survey.add_proxies(input, &reader.query(&all_gateways));
    for (service, instances) in exports {
        let export = Export { reader, datacenter, partition, service };
        let is_in_mesh = is_mesh_service(reader, partition, service);
        let dialed = match (is_in_mesh, gateways.is_empty()) {
            (false, _) => instances.clone(),
            (true, true) => export.route(false).direct_endpoints,
            (true, false) => gateways.clone(),
        };
        // Intentions apply to the services at which a call ends.
        let targets = (is_in_mesh && !gateways.is_empty()).then(|| export.target_names()).flatten();
        let targets = targets.unwrap_or_else(|| vec![service.clone()]);
        let is_cut_off = survey.add_sidecars(input, &targets) || is_cut_off;
        let is_open = |it: &QualifiedName| admits(input, it, false);
        if is_in_mesh && !dialed.is_empty() && !targets.is_empty() && !targets.iter().any(is_open) {
            survey.denied.push(shown(service));
        }
        // A site's peer never dials its gateways.
        let dialed = if is_in_mesh && input.row.dials_tunnel() { Vec::new() } else { dialed };
        let is_misdirected = dialed.iter().any(|it| machines.is_misdirected(it, input.row));
        let is_suspect = |it: &CheckServiceNode| has_loopback(it) && !is_loopback(&it.node.address);
        if is_misdirected || dialed.iter().any(is_suspect) {
            survey.loopback.push(shown(service));
        }
        survey.is_misdirected |= is_misdirected;
        let needs_gateway = gateways.is_empty() && export.is_rerouted();
        if needs_gateway && reader.has_proxy(partition, service) {
            survey.bypassed.push(shown(service));
        }
        if let Some(down) = if_down(service, instances) {
            survey.critical.push(down);
        } else if instances.is_empty() && !export.is_rerouted() {
            survey.unregistered.push(service.clone());
        } else if needs_gateway && dialed.is_empty() && instances.is_empty() {
            let hop = Hop::new(Code::ExportUncallable, format!("{service}: {NEEDS_GATEWAY}"));
            survey.hops.push((shown(service), hop, true));
        } else if !is_misdirected {
            survey.trace(input, service, is_cut_off, working.contains(&service.case_folded()));
            if !is_in_mesh && admits(input, service, true) {
                survey.unenforced.push(shown(service));
            }
        }
    }
    survey.report_services(input, exports, found);
    survey.report_paths(found);
    if let Some(Finding::ExportsUncallable { services, reason }) =
        &input.observed.unreachable_exports
    {
        let (finding, summary) =
            failed_test(found.context.peer, services.clone(), reason.clone(), working);
        let is_conclusive = matches!(finding, Finding::ExportsUncallable { .. });
        found.add(finding, is_conclusive, Report::new(summary).with_cause(services, reason));
    }
    survey.report_setup(exports.len(), found);
}

/// Returns the finding and the summary for the exports that a gateway's test has not reached. Calls
/// may take another gateway or instance, so successful ones overrule the test.
fn failed_test(
    peer: &str,
    services: Vec<Str>,
    reason: String,
    working: &BTreeSet<QualifiedName>,
) -> (Finding, String) {
    let works = |name: &Str| working.iter().any(|it| it.to_string().eq_ignore_ascii_case(name));
    let count = pluralize(services.len(), "export");
    if services.iter().all(works) {
        (Finding::CallsDegraded { services, reason }, format!("a path to {count} fails"))
    } else {
        (Finding::ExportsUncallable { services, reason }, format!("{peer} cannot call {count}"))
    }
}

/// Returns `true` if a service of the peer may call `name`. With `only_own`, neither wildcard
/// intentions nor the default policy count.
fn admits(input: &DiagnosisInput<'_>, name: &QualifiedName, only_own: bool) -> bool {
    let peer = &input.row.peering.name;
    let mut rules = input.overview.rules(input.store, name, peer);
    rules.retain(|rule| !only_own || &*rule.destination != "*");
    admits_peer(&rules, peer, input.default_allow && !only_own)
}

impl Survey {
    fn trace(
        &mut self,
        input: &DiagnosisInput<'_>,
        name: &QualifiedName,
        is_cut_off: bool,
        works: bool,
    ) {
        let reader = Reader::new(input.store);
        let Peering { partition, name: peer, .. } = &input.row.peering;
        let service = service_in(partition, name);
        let mut hops =
            delivery_findings(&reader, input.leader, peer, service, None, &input.local_name.into());
        hops.retain(|hop| !works || hop.status != Status::Unknown);
        let worst = Status::of(&hops);
        let is_conclusive = worst == Status::Broken || (is_cut_off && worst == Status::Unknown);
        let hops = hops.into_iter().filter(|hop| hop.status == worst);
        self.hops.extend(hops.map(|hop| (shown(name), hop, is_conclusive)));
    }

    /// Like [`Self::add_proxies`], for the sidecars and terminating gateways of each target.
    fn add_sidecars(&mut self, input: &DiagnosisInput<'_>, targets: &[QualifiedName]) -> bool {
        let reader = Reader::new(input.store);
        let partition = &input.row.peering.partition;
        let mut is_cut_off = false;
        for target in targets {
            let mut proxies = reader.sidecars(partition, target);
            proxies.extend(terminating_gateways(&reader, partition, target));
            is_cut_off |= self.add_proxies(input, &proxies);
            let Service { name, tenancy } = service_in(partition, target);
            let query = ProxyStatusQuery { tenancy, service: Some(name) };
            for report in query.withdrawn(&reader, input.leader) {
                let node = report.node.clone().into();
                let instance =
                    UnhealthyInstance { node, address: Str::default(), checks: Vec::new() };
                self.add_proxy(input, &report, instance);
            }
        }
        is_cut_off
    }

    /// Adds those of `proxies` that have a fault of their own, as opposed to a fault of their
    /// application or node. Returns `true` if they are all disconnected.
    fn add_proxies(&mut self, input: &DiagnosisInput<'_>, proxies: &[CheckServiceNode]) -> bool {
        let mut is_cut_off = !proxies.is_empty();
        for proxy in proxies {
            let instance =
                unhealthy(proxy, |it| !it.service_id.is_empty() && &*it.kind != ALIAS_CHECK);
            is_cut_off &= !proxy.service.kind.is_typical()
                && self.add_proxy(input, &ProxyReport::of(proxy, input.leader), instance);
        }
        is_cut_off
    }

    fn add_proxy(
        &mut self,
        input: &DiagnosisInput<'_>,
        report: &ProxyReport,
        mut instance: UnhealthyInstance,
    ) -> bool {
        let fault = report.findings(input.leader.now()).into_iter().find(Hop::is_broken);
        let is_disconnected = fault.as_ref().is_some_and(|it| it.code == Code::ProxyDisconnected);
        if let Some(fault) = fault {
            let output = fault.summary.clone();
            instance.checks.push(FailingCheck { name: "proxy status".into(), output });
            self.statuses.push(fault);
        }
        if !instance.checks.is_empty() {
            let name =
                QualifiedName { namespace: report.namespace.clone(), name: report.name.clone() };
            let instances = self.proxies.entry(shown(&name)).or_default();
            instances.insert((instance.node.clone(), report.id.clone()), instance);
        }
        is_disconnected
    }

    fn report_services(
        &self,
        input: &DiagnosisInput<'_>,
        exports: &Exports,
        found: &mut Findings<'_>,
    ) {
        let reader = &Reader::new(input.store);
        let total = exports.len();
        let mut services = Vec::new();
        let mut lines = Vec::new();
        let mut corrected = Vec::new();
        for name in &self.unregistered {
            let scope = Scope::local(found.context.partition);
            let registered =
                reader.query(&ServiceList { scope, namespace: name.namespace.clone() });
            let candidates = registered.keys().map(|it| &**it);
            let candidates =
                candidates.filter(|it| *it != CONSUL_SERVICE_NAME && !it.ends_with(SIDECAR_SUFFIX));
            let meant = closest(&name.name, candidates);
            let hint = meant.map(|it| format!(" Did you mean: {it}?")).unwrap_or_default();
            lines.push(format!("{name}   is exported, but not registered.{hint}"));
            corrected.extend(meant.map(|it| QualifiedName { name: it.into(), ..name.clone() }));
            services
                .push(UnregisteredService { name: shown(name), suggestion: meant.map(Str::from) });
        }
        if !services.is_empty() {
            corrected.retain(|it| !exports.contains_key(it));
            let report = Report::new(ratio(services.len(), total, "export", "service"));
            let ReportContext { store, partition, peer, .. } = *found.context;
            // A name that is misspelled for the group is corrected for the group.
            let group = groups::of_peer(reader, partition, peer).filter(|group| {
                self.unregistered.iter().all(|it| input.overview.consumers.lists(it, group))
            });
            let peer = group.as_deref().unwrap_or(peer);
            let report =
                with_export_steps(report.with_lines(lines), store, partition, &corrected, peer);
            found.add(Finding::ExportsUnregistered { total, services }, true, report);
        }
        if !self.critical.is_empty() {
            let services = self.critical.clone();
            let report = Report::new(ratio(services.len(), total, "export", "healthy instance"))
                .with_lines(describe(&services));
            found.add(Finding::ExportsCritical { total, services }, true, report);
        }
    }

    fn report_paths(&mut self, found: &mut Findings<'_>) {
        for status in [Status::Broken, Status::Unknown, Status::Warning] {
            let hops = self.hops.iter().filter(|(_, hop, _)| hop.status == status);
            let services: BTreeSet<Str> = hops.clone().map(|(name, ..)| name.clone()).collect();
            let services = Vec::from_iter(services);
            let is_conclusive = hops.clone().any(|it| it.2);
            // A fault of the mesh gateways is a hop of every export.
            let mut seen = BTreeSet::new();
            let causes = hops.map(|it| &it.1).filter(|it| seen.insert(it.summary.clone()));
            let causes: Vec<&Hop> = causes.take(MAX_CAUSES).collect();
            let reason = causes.iter().map(|it| &*it.summary).collect::<Vec<_>>().join("; ");
            let report =
                merge_reports(causes.into_iter().map(|it| (it.code.clone(), Report::of(it))))
                    .with_detail(format!("Affected exports: {}.", join_names(services.iter())));
            let finding = match status {
                _ if services.is_empty() => continue,
                Status::Broken => Finding::ExportsUncallable { services, reason },
                Status::Unknown => Finding::CallsUnchecked { services, reason },
                _ => Finding::CallsDegraded { services, reason },
            };
            found.add(finding, is_conclusive, report);
        }
        let service = |(name, all): (Str, BTreeMap<_, _>)| UnhealthyService {
            name,
            instances: all.into_values().take(MAX_INSTANCES).collect(),
        };
        let proxies = std::mem::take(&mut self.proxies).into_iter();
        let proxies: Vec<_> = proxies.take(MAX_NAMES).map(service).collect();
        if !proxies.is_empty() {
            // The hops have named the fault, unless no call passes through these proxies.
            let summary =
                self.hops.is_empty().then_some("a sidecar or gateway of the exports is unhealthy");
            let report =
                Report::new(summary.unwrap_or_default().to_owned()).with_lines(describe(&proxies));
            let first = self.statuses.first().map(|it| &it.code);
            let faults = self.statuses.iter().take(MAX_CAUSES);
            let report =
                faults.fold(report, |all, it| all.merge(Report::of(it), first == Some(&it.code)));
            found.add(Finding::ProxiesCritical { proxies }, false, report);
        }
    }

    fn report_setup(self, total: usize, found: &mut Findings<'_>) {
        let peer = found.context.peer;
        if !self.denied.is_empty() {
            // Denying some of the exports may be intended, so only denying all is in the summary.
            let is_informational = self.denied.len() < total;
            let summary =
                (!is_informational).then(|| format!("no intention allows calls from {peer}"));
            let report = Report::new(summary.unwrap_or_default()).with_cause(
                &self.denied,
                &format!("no intention allows a service of {peer} to call it"),
            );
            found.add(
                Finding::NoAllowingIntention { services: self.denied },
                is_informational,
                report,
            );
        }
        if !self.bypassed.is_empty() {
            let report = Report::default().with_cause(
                &self.bypassed,
                "without a mesh gateway, the peer's calls bypass its router, splitter and resolver",
            );
            found.add(Finding::ChainsBypassed { services: self.bypassed }, true, report);
        }
        if !self.unenforced.is_empty() {
            let count = pluralize(self.unenforced.len(), "export");
            let report = Report::new(format!("no sidecar enforces the intentions of {count}"))
                .with_cause(&self.unenforced, &format!("{peer} can only connect directly"));
            found.add_with_remedy(
                Finding::ExportsOutsideMesh { services: self.unenforced },
                false,
                report,
            );
        }
        if !self.loopback.is_empty() {
            let report = Report::new(format!("{peer} is given a loopback address"))
                .with_cause(&self.loopback, "exported with a loopback address");
            found.add_with_remedy(
                Finding::LoopbackExported { services: self.loopback },
                self.is_misdirected,
                report,
            );
        }
    }
}

#[test]
fn export_with_successful_calls_is_not_uncallable() {
    let working = BTreeSet::from([QualifiedName::in_default_namespace("api")]);
    let test = |services| failed_test("east", services, String::new(), &working).0;
    assert!(matches!(test(vec!["api".into()]), Finding::CallsDegraded { .. }));
    assert!(matches!(test(vec!["api".into(), "db".into()]), Finding::ExportsUncallable { .. }));
}
