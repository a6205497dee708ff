//! Finds the first fault of a proxy, and of the application behind it, in their catalog rows.

use std::net::{IpAddr, Ipv4Addr};

use model::{
    CheckServiceNode, CheckStatus, HealthCheck,
    catalog::{NODE_MAINTENANCE, SERF_HEALTH},
    envoy_extension::Traffic,
    mesh::proxy_status::ConfigState,
    peering::FailingCheck,
};
use state::query::LeaderView;

use super::facts::{Application, Fault, Internal, MAX_PATHS, Path, PathKind, Paths};
use super::proxies::Proxy;
use crate::{
    address::{ServerMachines, is_loopback, parse_ip, shares_node_address},
    extensions::Filters,
    health::{failing_status, gets_calls, is_maintenance, summarize_check},
    proxies::{ALIAS_CHECK, PROXY_CHECK_PREFIX, ProxyReport, cause::Cause, is_agentless},
};

const NOT_SERVED: &str = " is not served: the gateway's token needs service:write";

#[derive(Clone, Copy)]
pub(super) struct Rows<'r> {
    pub(super) kind: PathKind,
    pub(super) proxy: &'r CheckServiceNode,
    pub(super) application: Option<&'r CheckServiceNode>,
    /// Set if a peer's proxies dial `proxy` themselves.
    pub(super) servers: Option<&'r ServerMachines>,
    pub(super) leader: &'r dyn LeaderView,
    pub(super) only_passing: bool,
    /// The port that the call names, which the proxy lists.
    pub(super) port: Option<&'r str>,
    /// The Envoy extensions that config entries give to the service behind the proxy.
    pub(super) extensions: &'r Filters,
}

type Found<'r> = (Fault, &'r CheckServiceNode, String);

impl Paths {
    /// Selects at most [`MAX_PATHS`] paths. Failing paths that get calls come first, so the sample
    /// has the same verdict as the full list. Up to half of it is reserved for paths that get no
    /// calls.
    pub(super) fn sample(mut all: Vec<Path>, proxies: &[Proxy]) -> Self {
        all.sort_by_key(|path| {
            (path.fault.is_none_or(Fault::is_inconclusive), path.fault.is_none())
        });
        let total = all.len();
        let (mut listed, idle): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.is_in_service);
        let in_service = listed.len();
        listed.truncate(MAX_PATHS - idle.len().min(MAX_PATHS / 2));
        listed.extend(idle);
        listed.truncate(MAX_PATHS);
        let stale = proxies.iter().filter(|it| it.is_in_service && it.row.is_health_stale());
        Self { total, in_service, listed, is_hidden: false, stale: stale.count() }
    }
}

impl<'r> Rows<'r> {
    pub(super) fn diagnose(self) -> Path {
        let is_in_service = self.gets_calls(self.proxy)
            && (self.kind != PathKind::TerminatingGateway
                || self.application.is_none_or(|it| self.gets_calls(it)));
        let found = if is_in_service {
            self.loopback().or_else(|| self.application_fault()).or_else(|| self.status())
        } else {
            Some(self.exclusion())
        };
        // Check the inconclusive faults last, so that they cannot hide a certain one.
        let found = found.or_else(|| self.bound_to_loopback());
        let found = found.or_else(|| self.config_warning()).or_else(|| self.extension());
        let found = found.or_else(|| self.unverified_application());
        let report = self.leader.proxy_status(self.proxy);
        let at_fault = found.as_ref().map_or(self.proxy, |(_, row, _)| *row);
        let fault = found.as_ref().map(|(fault, ..)| *fault);
        let is_of_proxy =
            matches!(fault, Some(Fault::ProxyDown | Fault::ProxyConfig | Fault::ConfigWarning));
        let current = report.as_ref().filter(|it| is_of_proxy && !it.is_expired);
        let cause = current.and_then(|it| Cause::of(&it.status));
        let awaited = current.and_then(|it| it.status.awaited_leaf.clone());
        let commands = if cause.is_some_and(Cause::is_token) {
            ProxyReport::of(self.proxy, self.leader).token_commands().commands().to_vec()
        } else {
            Vec::new()
        };
        let is_gossip = |check: &HealthCheck| &*check.check_id == SERF_HEALTH;
        Path {
            kind: self.kind,
            node: at_fault.node.node.clone(),
            instance: self.application.map(|it| it.service.id.clone()).unwrap_or_default(),
            is_in_service,
            fault,
            is_node_failed: self.failing(at_fault, Fault::NodeDown, is_gossip).is_some(),
            cause,
            internal: Some(Internal {
                proxy_id: self.proxy.service.id.clone(),
                evidence: Vec::from_iter(awaited.or_else(|| found.map(|(.., text)| text))),
                commands,
                application: self.dialable_application(),
                is_agentless: is_agentless(self.proxy, report.as_ref().map(|it| &*it.status)),
            }),
        }
    }

    fn gets_calls(self, row: &CheckServiceNode) -> bool {
        gets_calls(row, self.only_passing)
    }

    fn failing(
        self,
        row: &'r CheckServiceNode,
        fault: Fault,
        is_wanted: impl Fn(&HealthCheck) -> bool,
    ) -> Option<Found<'r>> {
        let fails = |check: &HealthCheck| {
            check.status.known().is_none_or(|it| it >= failing_status(row, self.only_passing))
        };
        let check = row.checks.iter().find(|check| fails(check) && is_wanted(check))?;
        let mut evidence = describe_check(check);
        let port = row.service.port;
        if let Some(dialed) = dialed_port(&check.output).filter(|it| {
            port != 0 && *it != port && !check.service_id.is_empty() && &*check.kind != ALIAS_CHECK
        }) {
            evidence += &format!(
                ". Correct the check: it dials port {dialed}, but the instance has port {port}."
            );
        }
        Some((fault, row, evidence))
    }

    fn node_fault(self, row: &'r CheckServiceNode) -> Option<Found<'r>> {
        self.failing(row, Fault::NodeMaintenance, |check| &*check.check_id == NODE_MAINTENANCE)
            .or_else(|| self.failing(row, Fault::NodeDown, |check| check.service_id.is_empty()))
    }

    /// Returns the reason why the path gets no calls.
    fn exclusion(self) -> Found<'r> {
        let proxy = self.proxy;
        let own_fault = || {
            let is_config = |check: &HealthCheck| check.check_id.starts_with(PROXY_CHECK_PREFIX);
            self.failing(proxy, Fault::ProxyMaintenance, is_maintenance)
                .or_else(|| self.failing(proxy, Fault::ProxyConfig, is_config))
                .or_else(|| {
                    self.failing(proxy, Fault::ProxyDown, |check| &*check.kind != ALIAS_CHECK)
                })
        };
        let maintenance = || self.failing(self.application?, Fault::Maintenance, is_maintenance);
        self.node_fault(proxy)
            .or_else(maintenance)
            .or_else(|| if self.kind == PathKind::Native { None } else { own_fault() })
            .or_else(|| self.node_fault(self.application?))
            .or_else(|| self.application_fault())
            .or_else(|| self.failing(proxy, Fault::ApplicationDown, |_| true))
            .unwrap_or_else(|| (Fault::ProxyDown, proxy, "It has a failing check.".to_owned()))
    }

    /// Ignores maintenance, which does not stop an application that still gets calls, and warnings
    /// that do not take the path out of service.
    fn application_fault(self) -> Option<Found<'r>> {
        let application = self.application?;
        let is_excluded = !self.gets_calls(self.proxy) || self.kind != PathKind::Sidecar;
        self.failing(application, Fault::ApplicationDown, |check| {
            !is_maintenance(check) && (is_excluded || check.status != CheckStatus::Warning)
        })
    }

    fn loopback(self) -> Option<Found<'r>> {
        let (address, port) = self.proxy.dial_address(true);
        let node = &self.proxy.node.address;
        self.servers?.is_stray_loopback(self.proxy).then(|| {
            let evidence = format!("It is registered at {address}:{port}, on a node at {node}.");
            (Fault::Loopback, self.proxy, evidence)
        })
    }

    /// Detects a proxy that listens on loopback but is registered with another address. That is
    /// inconclusive, because a port mapping may lead to the listener.
    fn bound_to_loopback(self) -> Option<Found<'r>> {
        let bound = self.proxy.service.proxy.config.get("bind_address")?.as_str()?;
        let (address, port) = self.proxy.dial_address(false);
        let is_wildcard = parse_ip(bound).is_some_and(|ip| ip.is_unspecified());
        (is_loopback(bound) && !is_wildcard && !is_loopback(address)).then(|| {
            let evidence = format!("bind_address is {bound}, and callers dial {address}:{port}.");
            (Fault::BoundToLoopback, self.proxy, evidence)
        })
    }

    /// Returns the fault that the proxy's agent reports. Health checks can miss it: a TCP check
    /// also passes if the proxy is frozen, or if another program has its port.
    fn status(self) -> Option<Found<'r>> {
        let report = self.leader.proxy_status(self.proxy);
        let has_no_agent = is_agentless(self.proxy, report.as_ref().map(|it| &*it.status));
        let found = |fault, problem: Option<&String>| {
            let pointer = || "`consul troubleshoot proxies` shows its status.".to_owned();
            Some((fault, self.proxy, problem.cloned().unwrap_or_else(pointer)))
        };
        let Some(status) = report.filter(|it| !it.is_expired).map(|it| it.status) else {
            return if has_no_agent { found(Fault::Unreported, None) } else { None };
        };
        let problem = status.problem.as_ref();
        if let Some(linked) = self.application.filter(|_| self.kind == PathKind::TerminatingGateway)
        {
            // Search the warnings, because the status names an unserved linked service only in
            // text.
            let is_about = |warning: &&String| {
                warning
                    .split_once(NOT_SERVED)
                    .is_some_and(|(name, _)| linked.service.service.matches(name))
            };
            if let Some(warning) = status.warnings.iter().find(is_about) {
                return found(Fault::NotServed, Some(warning));
            }
        }
        let has_expired = status.leaf.is_some_and(|it| it.valid_before.0 <= self.leader.now().0);
        match status.state {
            ConfigState::Unresponsive => found(Fault::Unresponsive, None),
            ConfigState::Disconnected => found(Fault::Disconnected, None),
            // A gateway reports the certificate that expires first, which may belong to another
            // service than this call's. Its expiry is therefore inconclusive.
            _ if has_expired && self.proxy.service.kind.is_gateway() => {
                found(Fault::ConfigWarning, None)
            }
            _ if has_expired => found(Fault::LeafExpired, None),
            // Skip the remaining faults if the proxy has an agent, which already shows them in a
            // health check. A server adds no such check for the proxies that it configures.
            _ if !has_no_agent => None,
            ConfigState::Denied => found(Fault::ProxyConfig, problem),
            _ if status.problem_is_critical => found(Fault::ProxyConfig, problem),
            ConfigState::Rejected => found(Fault::ConfigWarning, problem),
            _ => found(Fault::ConfigWarning, Some(problem?)),
        }
    }

    fn extension(self) -> Option<Found<'r>> {
        let names = self.extensions.names(&self.proxy.service, Traffic::Inbound)?;
        Some((Fault::Extension, self.proxy, format!("It runs {names}.")))
    }

    fn config_warning(self) -> Option<Found<'r>> {
        let mut checks = self.proxy.checks.iter();
        let check = checks.find(|it| it.check_id.starts_with(PROXY_CHECK_PREFIX))?;
        (check.status != CheckStatus::Passing)
            .then(|| (Fault::ConfigWarning, self.proxy, describe_check(check)))
    }

    /// Returns the reason why passing checks do not show that the application is listening.
    fn unverified_application(self) -> Option<Found<'r>> {
        if !matches!(self.kind, PathKind::Sidecar | PathKind::TerminatingGateway) {
            return None;
        }
        if let Some(number) = self.named_port() {
            // The catalog has no definition of an agent's check, but its output names the target.
            let target = format!(":{number}");
            let names_port = |check: &HealthCheck| {
                let mut rests = check.output.split(&target).skip(1);
                rests.any(|rest| !rest.starts_with(|it: char| it.is_ascii_digit()))
            };
            let is_checked =
                self.application.is_some_and(|it| it.checks.iter().any(|check| names_port(check)));
            let evidence = format!("No health check is known to test port {number}.");
            return (!is_checked).then_some((Fault::OtherAddress, self.proxy, evidence));
        }
        if let Some(registered) = self.other_registered_port() {
            let port = self.proxy.service.proxy.local_service_port;
            let evidence =
                format!("local_service_port is {port}, and the instance's port is {registered}.");
            return Some((Fault::OtherAddress, self.proxy, evidence));
        }
        let has_check =
            |row: &CheckServiceNode| row.checks.iter().any(|check| !check.service_id.is_empty());
        let evidence = "The instance has no health check.";
        (!self.application.is_some_and(has_check))
            .then(|| (Fault::NoCheck, self.application.unwrap_or(self.proxy), evidence.to_owned()))
    }

    /// The catalog has no definition of an agent's check, but its output names the target.
    pub(super) fn is_checked_only_at_node_address(self) -> bool {
        let node = &self.proxy.node.address;
        let checks = self.application.iter().flat_map(|row| &row.checks);
        let mut checks = checks.filter(|check| !check.service_id.is_empty()).peekable();
        let target = format!("{node}:");
        !is_loopback(node)
            && self.dialable_application().is_some_and(|it| it.ip.is_loopback())
            && checks.peek().is_some()
            && checks.all(|check| check.output.contains(&target))
    }

    /// Returns the number of the application's port that the call names, unless it is the default.
    fn named_port(self) -> Option<u16> {
        let name = self.port?;
        let proxy = &self.proxy.service.proxy;
        let listed = proxy.local_service_ports.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        Some(listed?.port).filter(|number| *number != proxy.local_service_port)
    }

    pub(super) fn other_registered_port(self) -> Option<u16> {
        let proxy = &self.proxy.service.proxy;
        let port = self.application.filter(|_| self.named_port().is_none())?.service.port;
        let is_tcp_sidecar =
            self.kind == PathKind::Sidecar && proxy.local_service_socket_path.is_empty();
        (is_tcp_sidecar && port != 0 && port != proxy.local_service_port).then_some(port)
    }

    /// Returns `None` unless the application is on the node's own machine. A sidecar with an
    /// address of its own, or with a mapped port as under Nomad, has its own network namespace, in
    /// which `127.0.0.1` is another host.
    fn dialable_application(self) -> Option<Application> {
        let CheckServiceNode { node, service, .. } = self.proxy;
        let proxy = &service.proxy;
        let is_mapped =
            ["bind_address", "bind_port"].iter().any(|it| proxy.config.contains_key(*it));
        let ip = match &*proxy.local_service_address {
            "" | "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            address => address.parse().ok()?,
        };
        let is_dialable = self.kind == PathKind::Sidecar
            && proxy.local_service_socket_path.is_empty()
            && !is_mapped
            && shares_node_address(self.proxy)
            && (is_loopback(&ip.to_string()) || proxy.local_service_address == node.address);
        is_dialable.then(|| Application {
            node_address: node.address.clone(),
            ip,
            port: self.named_port().unwrap_or(proxy.local_service_port),
            is_registered_port: self.other_registered_port().is_none(),
        })
    }
}

/// Returns the port in output such as `dial tcp 127.0.0.1:80: connect: connection refused`.
fn dialed_port(output: &str) -> Option<u16> {
    output.split_once("dial tcp ")?.1.split_once(": ")?.0.rsplit_once(':')?.1.parse().ok()
}

fn describe_check(check: &HealthCheck) -> String {
    let FailingCheck { name, output } = summarize_check(check);
    match output.as_str() {
        output if is_maintenance(check) => format!("Reason: {output}"),
        "" => format!("Check \"{name}\" is {}.", check.status),
        output => format!("Check \"{name}\" is {}: {output}", check.status),
    }
}
