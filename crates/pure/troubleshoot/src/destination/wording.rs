//! Describes the fault of one path, with its remedy.

use model::{
    PeerName, QualifiedName, ServiceKind, Str, Tenancy,
    intention::{Caller, Service},
    mesh::traffic::FlowEnd,
};

use super::facts::{Fault, Path, PathKind};
use crate::{
    commands::{Command, Credential},
    proxies::cause::{Cause, token_commands},
    report::{Code, Finding, Status},
};

pub(super) const AT_NODE: &str = "listens on the node's address, but its sidecar dials loopback";
pub(super) const AT_NODE_ADVICE: &str = "Bind the application to 127.0.0.1, or set the sidecar's \
    local_service_address to the node's address and register the service again.";

/// The call that is diagnosed, as the cluster that reports the findings names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub source: Caller,
    pub destination: Service,
    /// Local name of the destination's peer. Empty if the destination is in this cluster.
    pub peer: PeerName,
    /// The port that the call names.
    pub port: Option<Str>,
}

impl Subject {
    /// Returns the subject for the calls between two ends, of which at most one is at a peer.
    pub fn between(source: &FlowEnd, destination: &FlowEnd) -> Self {
        Self {
            source: caller_of(source),
            destination: service_in(&destination.partition, &destination.service),
            peer: destination.peer.clone(),
            port: None,
        }
    }

    #[must_use]
    pub fn at_port(self, port: Option<Str>) -> Self {
        Self { port, ..self }
    }
}

/// The service whose paths are described.
#[derive(Clone, Copy)]
pub(super) struct Owner<'a> {
    /// Name or description of the service.
    pub(super) label: &'a str,
    pub(super) namespace: &'a str,
}

impl PathKind {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Sidecar => "sidecar",
            Self::Native => "Connect-native instance",
            Self::TerminatingGateway => "terminating gateway",
            Self::MeshGateway => "mesh gateway",
        }
    }

    /// Returns the one of two codes that is about this kind of proxy.
    pub(super) fn select(self, sidecar: Code, gateway: Code) -> Code {
        match self {
            Self::Sidecar | Self::Native => sidecar,
            Self::TerminatingGateway | Self::MeshGateway => gateway,
        }
    }
}

/// Returns a finding with the status `Broken`, or `Unknown` if the fault is inconclusive.
pub(super) fn describe_fault(path: &Path, fault: Fault, owner: Owner<'_>) -> Finding {
    let (code, mut summary) = describe(path, fault, owner.label);
    match path.cause {
        Some(Cause::NoCertificate) => summary += ": it waits for its certificate",
        Some(Cause::ReadPermission) if fault != Fault::ProxyDown => {
            summary += ": its token lacks service:read";
        }
        _ => {}
    }
    let status = if fault.is_inconclusive() { Status::Unknown } else { Status::Broken };
    let mut finding = Finding::new(code, summary).with_status(status);
    finding.evidence.extend(path.internal.iter().flat_map(|it| it.evidence.iter().cloned()));
    if let Some(cause) = path.cause.filter(|_| fault != Fault::ListenerClosed) {
        let commands = path.internal.as_ref().map(|it| it.commands.clone());
        if let Some(commands) = commands.filter(|it| !it.is_empty()) {
            finding.remedy.set_received(commands, Credential::Operator);
        } else if path.internal.is_none() && cause.is_token() {
            return finding.fix(format!("{} {}", cause.advice(), token_example(path.kind, owner)));
        }
        return finding.fix(cause.advice());
    }
    let is_agentless = path.internal.as_ref().is_some_and(|it| it.is_agentless);
    let is_central = matches!(
        fault,
        Fault::ListenerClosed
            | Fault::NotServed
            | Fault::Extension
            | Fault::ConfigWarning
            | Fault::Other
    );
    if !is_central && !is_agentless {
        finding = finding.on_host(&*path.node);
    }
    let is_refused = finding.evidence.iter().any(|it| it.contains("connection refused"));
    if fault == Fault::ApplicationDown && is_refused {
        return finding.fix(
            "Start the application if it is stopped. If it listens on another address (`ss -ltnp` \
             shows it), bind it to the one that the check dials, or correct its registration.",
        );
    }
    match maintenance_command(path, fault, owner.namespace) {
        Some(command) => finding.fix("When the work is done, end it.").command(command),
        None => finding.fix(advise(fault, path.kind, owner.label, is_agentless)),
    }
}

/// A peer withholds the names of its proxies, so this is an example and not a command to run.
fn token_example(kind: PathKind, owner: Owner<'_>) -> String {
    let (kind, name) = match kind {
        PathKind::MeshGateway => (ServiceKind::MeshGateway, "GATEWAY"),
        PathKind::TerminatingGateway => (ServiceKind::TerminatingGateway, "GATEWAY"),
        _ if owner.label.contains([' ', '/']) => (ServiceKind::ConnectProxy, "SERVICE"),
        _ => (ServiceKind::ConnectProxy, owner.label),
    };
    let tenancy = Tenancy { partition: "PARTITION".into(), namespace: owner.namespace.into() };
    let template = token_commands(&kind, &tenancy, name).commands().join(" && ");
    format!("`consul troubleshoot proxies` prints the exact form of `{template}`.")
}

/// Returns the code and the summary for a proxy that fails its checks. A proxy whose status shows a
/// cause is running, so it is not described as down.
fn describe_down(path: &Path, proxy: &str, service: &str) -> (Code, String) {
    let hop = path.kind;
    let own = if path.kind == PathKind::Sidecar { service } else { "the gateway's name" };
    match path.cause.map(|cause| cause.token_defect(own)) {
        Some(Some(defect)) => (
            hop.select(Code::SidecarToken, Code::GatewayToken),
            format!("{proxy} does not listen: its token {defect}"),
        ),
        Some(None) => (
            hop.select(Code::SidecarConfig, Code::GatewayConfig),
            format!("{proxy} has no working configuration"),
        ),
        None => (hop.select(Code::SidecarDown, Code::GatewayDown), format!("{proxy} is down")),
    }
}

/// Returns the code and the summary.
fn describe(path: &Path, fault: Fault, service: &str) -> (Code, String) {
    let kind = path.kind.label();
    let (node, on_node) = match &*path.node {
        // Name both candidates, because a peer's reply does not say whether the service's node or
        // the terminating gateway's has the fault.
        "" if path.kind == PathKind::TerminatingGateway => {
            ("the service's node or the gateway's".to_owned(), String::new())
        }
        "" => ("its node".to_owned(), String::new()),
        node => (format!("node {node}"), format!(" on node {node}")),
    };
    let proxy = match path.kind {
        PathKind::MeshGateway => format!("the {kind}"),
        _ => format!("the {kind} of {service}"),
    };
    let application = format!("the application of {service}{on_node}");
    let of_application = |code: Code, text: &str| (code, format!("{application} {text}"));
    let is_agentless = path.internal.as_ref().is_some_and(|it| it.is_agentless);
    let control = if is_agentless { "the servers" } else { "its agent" };
    let of_proxy = |sidecar, gateway, text: &str| {
        (path.kind.select(sidecar, gateway), format!("{proxy}{on_node} {text}"))
    };
    let config = |text| of_proxy(Code::SidecarConfig, Code::GatewayConfig, text);
    let only = |code: Code, text| of_proxy(code.clone(), code, text);
    match fault {
        Fault::NodeMaintenance => (
            Code::NodeMaintenance,
            format!("{proxy} gets no calls, because {node} is in maintenance"),
        ),
        // Name no service, so that the findings about all services of the node are equal.
        Fault::NodeDown if path.is_node_failed && !path.node.is_empty() => {
            (Code::NodeDown, format!("{node} is unreachable, or its agent has stopped"))
        }
        Fault::NodeDown => {
            (Code::NodeDown, format!("{proxy} gets no calls, because a check of {node} fails"))
        }
        Fault::ProxyMaintenance => {
            of_proxy(Code::SidecarMaintenance, Code::GatewayMaintenance, "is in maintenance")
        }
        Fault::ListenerClosed => only(Code::ListenerClosed, "closes every connection"),
        Fault::ProxyConfig => config("has no working configuration"),
        Fault::ConfigWarning => config("serves only a part of its configuration"),
        Fault::ProxyDown => describe_down(path, &format!("{proxy}{on_node}"), service),
        Fault::Withdrawn => config("is out of service, because its token was rejected"),
        Fault::Unresponsive => {
            let text = format!("gets calls, but does not respond to {control}");
            of_proxy(Code::SidecarUnresponsive, Code::GatewayUnresponsive, &text)
        }
        Fault::Disconnected => {
            let text = format!("gets calls, but is disconnected from {control}");
            of_proxy(Code::SidecarDisconnected, Code::GatewayDisconnected, &text)
        }
        Fault::BoundToLoopback => {
            let text = "listens on loopback, but is registered elsewhere";
            of_proxy(Code::SidecarBindAddress, Code::GatewayBindAddress, text)
        }
        Fault::Loopback => of_proxy(
            Code::SidecarLoopback,
            Code::GatewayLoopback,
            "is exported with a loopback address",
        ),
        Fault::Maintenance => {
            (Code::ApplicationMaintenance, format!("{service}{on_node} is in maintenance"))
        }
        Fault::ApplicationDown => of_application(Code::ApplicationDown, "fails its health check"),
        Fault::Refused => of_application(Code::ApplicationRefused, "is not listening"),
        Fault::NodeAddressOnly => of_application(Code::ApplicationRefused, AT_NODE),
        Fault::ExpectsTls => of_application(Code::ApplicationTls, "expects TLS"),
        Fault::NotServed => config("has a token that lacks service:write on that service"),
        Fault::WrongPort => {
            only(Code::ApplicationPort, "forwards to a closed port that is not the instance's")
        }
        Fault::NoCheck => of_application(Code::ApplicationUnchecked, "has no health check"),
        Fault::OtherAddress => only(
            Code::ApplicationUnchecked,
            "forwards to an address that no check is known to cover",
        ),
        Fault::LeafExpired => {
            only(Code::SidecarLeafExpired, "gets calls, but its leaf certificate has expired")
        }
        Fault::Unreported => {
            let text = "gets calls, but no server reports a stream from it";
            of_proxy(Code::SidecarUnreported, Code::GatewayUnreported, text)
        }
        Fault::Extension => {
            only(Code::ExtensionInbound, "runs an Envoy extension that can refuse calls")
        }
        Fault::Other => {
            only(Code::DestinationUnchecked, "has a problem that this version does not know")
        }
    }
}

/// Returns a remedy that is more exact than that of the code, or an empty string.
fn advise(fault: Fault, kind: PathKind, service: &str, is_agentless: bool) -> String {
    let advice = match fault {
        Fault::ProxyDown if is_agentless => {
            "Start its consul-dataplane, or see why its pod is not ready."
        }
        Fault::ProxyDown if kind != PathKind::Native => {
            let unit = match kind {
                PathKind::MeshGateway => "consul-gateway".to_owned(),
                PathKind::Sidecar if !service.contains([' ', '/']) => {
                    format!("consul-proxy@{service}")
                }
                _ => "its unit".to_owned(),
            };
            return format!(
                "Start it with systemd ({unit}), or with the command that \
                 `consul troubleshoot proxies` gives."
            );
        }
        Fault::ProxyConfig => {
            "Its token was rejected, or it rejected its configuration. Fix that and restart it."
        }
        Fault::Withdrawn => "Register it again with a valid token, and restart it.",
        Fault::NodeAddressOnly => AT_NODE_ADVICE,
        Fault::NotServed => "Add that rule to the policy of the gateway's token.",
        _ => "",
    };
    advice.to_owned()
}

fn maintenance_command<'a>(
    path: &'a Path,
    fault: Fault,
    namespace: &'a str,
) -> Option<Command<'a>> {
    let id: &str = match fault {
        Fault::NodeMaintenance => return Some(Command::EndNodeMaintenance),
        Fault::Maintenance => &path.instance,
        Fault::ProxyMaintenance => &path.internal.as_ref()?.proxy_id,
        _ => return None,
    };
    (!id.is_empty()).then_some(Command::EndServiceMaintenance { namespace, id })
}

/// Formats `[namespace/]name`.
pub(super) fn qualified(service: &Service) -> String {
    service_name(service).to_string()
}

pub(crate) fn service_name(Service { name, tenancy }: &Service) -> QualifiedName {
    QualifiedName { namespace: tenancy.namespace.clone(), name: name.clone() }
}

pub(crate) fn service_in(partition: &Str, name: &QualifiedName) -> Service {
    let tenancy = Tenancy { partition: partition.clone(), namespace: name.namespace.clone() };
    Service { name: name.name.clone(), tenancy }
}

/// Returns the source as intentions name it, which for a peer is without a partition.
pub(crate) fn caller_of(source: &FlowEnd) -> Caller {
    let mut service = service_in(&source.partition, &source.service);
    if !source.peer.is_local() {
        service.tenancy.partition = Tenancy::default().partition;
    }
    Caller { peer: source.peer.clone(), service }
}
