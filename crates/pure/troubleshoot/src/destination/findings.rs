//! Turns the facts about a destination into findings, in the order of a call's path.

use model::{FullName, QualifiedName, intention::Service, tenancy::DEFAULT};

use super::{
    facts::{Access, Facts, Fault, Path, PathKind, Paths, Target, Verdict},
    wording::{Owner, Subject, describe_fault, qualified, service_in, service_name},
};
use crate::{
    commands::{Command, Scope},
    health::availability,
    ports::Offered,
    report::{Code, Finding, Status},
};

impl Facts {
    /// Returns the findings up to and including the first broken hop.
    pub fn findings(&self, subject: &Subject) -> Vec<Finding> {
        let view = View { facts: self, subject };
        let mut findings = view.all();
        if let Some(broken) = findings.iter().position(Finding::is_broken) {
            findings.truncate(broken + 1);
        }
        for finding in findings.iter_mut().filter(|finding| finding.status != Status::Ok) {
            finding.remedy.peer = subject.peer.to_string();
            finding.evidence.extend(self.pointer_to_details(subject));
        }
        findings
    }

    pub(super) fn pointer_to_details(&self, subject: &Subject) -> Option<String> {
        let Subject { peer, destination, .. } = subject;
        let destination = service_in(&self.partition, &service_name(destination));
        let view = View { facts: self, subject };
        let (source, destination) = view.ends(&destination)?;
        let port = subject.port.as_deref().unwrap_or_default();
        let trace = Command::trace_port(source, destination, port);
        (!peer.is_local()).then(|| {
            format!("Check output, reasons and near misses are shown only in {peer}, by `{trace}`.")
        })
    }
}

#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) facts: &'a Facts,
    pub(super) subject: &'a Subject,
}

impl<'a> View<'a> {
    fn all(self) -> Vec<Finding> {
        let Self { facts, subject } = self;
        let name = qualified(&subject.destination);
        let mut findings = Vec::new();
        if self.crosses_peering() {
            findings.push(self.export(&name));
        }
        if facts.cannot_write {
            let summary = format!("the servers of {} cannot write", subject.peer);
            findings.push(Finding::new(Code::DestinationCannotWrite, summary));
        }
        findings.extend(self.unknown_port(&name));
        if facts.gateways != Paths::default() {
            let owner = Owner { label: "the mesh gateways", namespace: DEFAULT };
            let mut hops = evaluate(&facts.gateways, owner);
            if let Some(healthy) = hops.first_mut().filter(|it| it.status == Status::Ok) {
                healthy.evidence.extend(facts.reachability.coverage());
            }
            findings.extend(hops);
        }
        if facts.targets.is_empty() {
            let summary = format!("the discovery chain of {name} leads to no local service");
            findings.push(Finding::new(Code::DestinationChain, summary));
        }
        findings.extend(facts.targets.iter().flat_map(|target| self.target(target, &name)));
        // Report reachability after the proxies, because a known fault of a proxy explains why a
        // gateway cannot reach it.
        findings.extend(facts.reachability.finding(&name));
        if facts.has_more_targets {
            let summary = format!("the discovery chain of {name} has too many targets to check");
            findings.push(Finding::new(Code::DestinationUnchecked, summary));
        }
        findings
    }

    fn unknown_port(self, name: &str) -> Option<Finding> {
        let port = self.subject.port.as_deref()?;
        if !self.facts.is_about_port {
            let finding = Offered::default().finding(name, port, false);
            return Some(finding.fix("Upgrade its servers: their release has no named ports."));
        }
        Some(self.facts.other_ports.as_ref()?.finding(name, port, false))
    }

    fn crosses_peering(self) -> bool {
        !self.subject.peer.is_local() || !self.subject.source.peer.is_local()
    }

    /// Returns the source and `destination` as the arguments of a command.
    fn ends(self, destination: &'a Service) -> Option<(FullName<'a>, FullName<'a>)> {
        let partition = &self.facts.partition;
        let source = &self.subject.source.service;
        if ![&**partition, &*destination.name, &*source.name].iter().all(|name| is_one_name(name)) {
            return None;
        }
        // The destination's cluster has its own name for the source's, which may be unknown.
        let peer: &str = if self.crosses_peering() { &self.facts.consumer } else { "" };
        if self.crosses_peering() && !is_one_name(peer) {
            return None;
        }
        Some((
            FullName::new(peer, &source.tenancy, &source.name),
            FullName::new("", &destination.tenancy, &destination.name),
        ))
    }

    fn export(self, name: &str) -> Finding {
        let Self { facts, subject } = self;
        let (exporter, consumer) = match &*subject.peer {
            "" => ("this cluster", &*subject.source.peer),
            peer => (peer, "this cluster"),
        };
        if facts.is_exported {
            return Finding::new(Code::Export, format!("{exporter} exports {name} to {consumer}"))
                .evidence_lines(facts.hints.clone());
        }
        let summary = format!("{name} is not exported by {exporter} to {consumer}");
        let finding =
            Finding::new(Code::ExportMissing, summary).evidence_lines(facts.hints.clone());
        let finding = finding.evidence("An export of `*` covers only registered services.");
        let names: [&str; 3] = [&facts.consumer, &facts.partition, &subject.destination.name];
        if !names.iter().all(|name| is_one_name(name)) {
            return finding;
        }
        finding.command(Command::ExportToPeer {
            scope: Scope::new(&facts.partition, &subject.destination.tenancy.namespace),
            service: &subject.destination.name,
            peer: &facts.consumer,
        })
    }

    fn target(self, target: &Target, destination: &str) -> Vec<Finding> {
        let own_name = target.is_destination.then(|| service_name(&self.subject.destination));
        let name = own_name.or_else(|| target.name.clone());
        let label = match &name {
            Some(_) if target.is_destination => destination.to_owned(),
            Some(name) => format!("{name} (a target of {destination})"),
            None => format!("a target of {destination}"),
        };
        let namespace = name.as_ref().map_or(DEFAULT, |name| &*name.namespace);
        let mut findings = if target.is_closed_by_jwt {
            let summary = format!("the sidecars of {label} close every connection");
            let finding = Finding::new(Code::ListenerClosed, summary)
                .evidence_lines(target.hints.clone())
                .evidence("A service-intentions entry requires a JWT, which cannot be verified.");
            vec![finding.fix(
                "Remove JWT from the entry, or give the service an HTTP protocol and a usable \
                 jwt-provider.",
            )]
        } else if target.paths.is_hidden || target.paths.total > 0 {
            evaluate(&target.paths, Owner { label: &label, namespace })
        } else {
            let mut finding = self.absence(target, &label);
            finding.evidence.splice(0..0, target.hints.iter().cloned());
            if !finding.is_broken() {
                return vec![finding];
            }
            vec![finding]
        };
        let is_at_port =
            |it: &&mut Finding| matches!(it.code, Code::ApplicationRefused | Code::ApplicationTls);
        if let Some((finding, port)) =
            findings.iter_mut().find(is_at_port).zip(self.subject.port.as_ref())
        {
            finding.summary += &format!(" at port {port}");
        }
        findings.push(match &target.access {
            Some(access) => self.intention(access, &label, name.as_ref()),
            None => {
                let subject = format!("the intention for {label}");
                Finding::needs(Code::IntentionUnreadable, &subject, "service:read on it")
            }
        });
        findings
    }

    /// Explains why no proxy leads to the target.
    pub(super) fn absence(self, target: &Target, label: &str) -> Finding {
        if target.is_empty_subset {
            let summary = format!("calls go to a subset of {label} that has no instance");
            return Finding::new(Code::DestinationEmptySubset, summary);
        }
        if target.is_registered {
            return Finding::new(Code::SidecarMissing, format!("{label} has no sidecar"));
        }
        // A trace reports a local destination as missing at the caller's endpoints.
        let code = if self.crosses_peering() {
            Code::DestinationUnregistered
        } else {
            Code::DestinationMissing
        };
        let summary = format!("no instance of {label} is registered");
        match target.is_destination {
            true if self.facts.is_routed && self.facts.targets.len() > 1 => {
                Finding::new(code, summary)
                    .with_status(Status::Unknown)
                    .effect("Requests that its service-router sends to no other service fail.")
            }
            true => Finding::new(code, summary).fix(
                "Register it with `consul services register` or `consul connect run`, or start its \
                 agent and sidecar if they were stopped.",
            ),
            false => Finding::new(code, summary).fix(
                "Register it with `consul services register`, or correct the service-router, \
                 service-splitter or service-resolver that leads to it.",
            ),
        }
    }

    pub(super) fn intention(
        self,
        access: &Access,
        label: &str,
        name: Option<&QualifiedName>,
    ) -> Finding {
        let source = match &*self.subject.source.peer {
            "" => qualified(&self.subject.source.service),
            peer => format!("{} of peer {peer}", qualified(&self.subject.source.service)),
        };
        let call = format!("{source} to call {label}");
        let origin = access.group.as_ref().map(|it| format!(" (from {it})")).unwrap_or_default();
        let (code, summary, note) = match access.verdict {
            Verdict::Allowed => {
                return Finding::new(
                    Code::Intention,
                    format!("an intention allows {call}{origin}"),
                );
            }
            Verdict::AllowedByDefault => {
                return Finding::new(Code::Intention, format!("the default policy allows {call}"));
            }
            Verdict::DeniedByDefault => (
                Code::IntentionMissing,
                format!("no intention allows {call}"),
                if self.crosses_peering() {
                    "An intention matches a peer's service only if its Peer names the peer."
                } else {
                    "The default policy denies calls that no intention matches."
                },
            ),
            Verdict::Denied => (Code::IntentionDenied, format!("an intention forbids {call}"), ""),
            Verdict::NoRequestAllowed => (
                Code::IntentionL7Denied,
                format!("an L7 intention allows no request from {source} to {label}"),
                "",
            ),
            Verdict::PerRequest if access.needs_jwt => (
                Code::IntentionJwt,
                format!("an intention requires a JWT for {call}"),
                "A request that needs a JWT gets status 403 without a valid one, or if the sidecar \
                 cannot load the provider's keys. Neither is checked.",
            ),
            Verdict::PerRequest => (
                Code::IntentionL7,
                format!("an L7 intention decides each request from {source} to {label}"),
                "A denied request gets status 403. `consul intention explain` tests one.",
            ),
            Verdict::Other => (
                Code::IntentionUnchecked,
                format!("the intention for {label} is unknown"),
                "The peer gave a verdict that this version does not know.",
            ),
        };
        let mut finding =
            Finding::new(code, summary + &origin).evidence_lines(access.evidence.clone());
        finding.evidence.extend((!note.is_empty()).then(|| note.to_owned()));
        if let Some(group) = &access.group {
            finding = finding.fix(format!(
                "Edit the source with Peer = \"{group}\" to change it for all members, or make an \
                 exception with an intention that names the peer."
            ));
        } else if matches!(access.verdict, Verdict::Denied) {
            finding = finding.fix("If that is not intended, allow this source.");
        } else if matches!(access.verdict, Verdict::NoRequestAllowed) {
            finding = finding.fix(
                "Add a permission that allows the requests to the service-intentions entry, before \
                 those that deny them.",
            );
        }
        // An allow would override L7 permissions, and with them every request that they deny.
        let is_l4 = matches!(access.verdict, Verdict::Denied | Verdict::DeniedByDefault);
        let service = name.filter(|_| is_l4).map(|name| service_in(&self.facts.partition, name));
        if let Some((source, destination)) = service.as_ref().and_then(|it| self.ends(it)) {
            finding.remedy.push(Command::Allow { source, destination });
        }
        finding
    }
}

/// Evaluates the proxies of one service, or the mesh gateways.
fn evaluate(paths: &Paths, owner: Owner<'_>) -> Vec<Finding> {
    let subject = format!("the health of {}", owner.label);
    if paths.is_hidden {
        let needed = "service:read on the instances and proxies, and node:read on their nodes";
        return vec![Finding::needs(Code::DestinationUnreadable, &subject, needed)];
    }
    let first = |is_wanted: &dyn Fn(&Path, Fault) -> bool| {
        paths.listed.iter().find_map(|path| {
            let fault = path.fault.filter(|fault| is_wanted(path, *fault))?;
            Some(describe_fault(path, fault, owner))
        })
    };
    let count = format!("{} of {} proxies get calls.", paths.in_service, paths.total);
    let with_count =
        |finding: Finding| if paths.total > 1 { finding.evidence(&count) } else { finding };
    // One failing proxy that still gets calls breaks the hop, however many others are healthy.
    if let Some(failing) = first(&|path, fault| path.is_in_service && !fault.is_inconclusive()) {
        return vec![with_count(failing)];
    }
    let idle = first(&|path, _| !path.is_in_service).map(with_count);
    let Some(serving) = paths.listed.iter().find(|path| path.is_in_service) else {
        let unknown = || Finding::new(Code::DestinationUnchecked, format!("{subject} is unknown"));
        return vec![idle.unwrap_or_else(unknown)];
    };
    let kind = serving.kind;
    let ratio = format!("{} of {}", paths.in_service, paths.total);
    let healthy = match kind {
        PathKind::MeshGateway => format!("{ratio} mesh gateways are healthy"),
        _ => format!("{ratio} {}s of {} are healthy", kind.label(), owner.label),
    };
    let mut findings = vec![Finding::new(kind.select(Code::Sidecar, Code::Gateway), healthy)];
    // Report a proxy that is out of service as at least a warning. The counts alone may give OK,
    // because they may come from a peer and contradict the listed fault.
    let status = availability(paths.in_service, paths.total).worse(Status::Warning);
    findings.extend(idle.map(|finding| finding.with_status(status)));
    if paths.stale > 0 {
        let summary = format!("{subject} is stale for {} of {} proxies", paths.stale, paths.total);
        let finding = Finding::new(Code::HealthStale, summary)
            .effect("A failed instance still gets calls.")
            .evidence("Their agents cannot update the catalog.");
        findings.push(finding.fix("Run `consul doctor`, which names the agents and the cause."));
    }
    let running = (kind != PathKind::MeshGateway).then(|| {
        Finding::new(Code::Application, format!("the application of {} is up", owner.label))
    });
    findings.extend(first(&|path, _| path.is_in_service).or(running));
    findings
}

/// Returns `false` for a name that a command would read as a wildcard, a list or a qualified name.
fn is_one_name(name: &str) -> bool {
    !name.is_empty() && name != "*" && !name.contains([',', '/']) && !name.starts_with("peer:")
}
