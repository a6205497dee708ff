//! Names the cause of the calls that failed at a destination, with its config entry and remedy.

use model::{
    QualifiedName,
    mesh::traffic::{FlowState, Reason},
    tenancy::DEFAULT,
};

use super::{
    clues::{Clue, Origin, Setting},
    facts::{Facts, Verdict},
    proxies::PathKind,
    wording::{AT_NODE, AT_NODE_ADVICE, Subject, qualified, service_name},
};
use crate::{
    commands::{Command, Scope},
    report::{Code, Finding},
};

impl Facts {
    /// Explains the failures for `reason` in the flow at `index` in [`Self::flows`]. The finding's
    /// status is always broken, so the caller must lower it if too few calls failed.
    pub fn explain(&self, subject: &Subject, index: usize, reason: Reason) -> Option<Finding> {
        let seen = self.observations.listed.get(index)?;
        let destination = &subject.destination;
        let own = service_name(destination);
        let name = if seen.is_destination { Some(&own) } else { seen.service.as_ref() };
        let service = name
            .map_or_else(|| format!("a target of {}", qualified(destination)), ToString::to_string);
        let on_node =
            if seen.node.is_empty() { String::new() } else { format!(" on node {}", seen.node) };
        let (proxy, next) = match seen.kind {
            PathKind::MeshGateway => {
                (format!("the mesh gateway{on_node}"), format!("a proxy of {service}"))
            }
            PathKind::TerminatingGateway => {
                (format!("the terminating gateway{on_node}"), service.clone())
            }
            _ => (format!("the sidecar of {service}{on_node}"), "the application".to_owned()),
        };
        let hop = self.flows().nth(index)?.0;
        let error = seen.flow.last_error.as_ref();
        let is_identified = hop.identify(reason, error).is_some();
        // An error that identifies the cause replaces the guess from the settings.
        let clue = seen.clues.get(&reason).filter(|_| !is_identified || reason == Reason::Tls);
        let clue = clue.cloned().unwrap_or_default();
        let target = self
            .targets
            .iter()
            .find(|it| it.name == seen.service && it.is_destination == seen.is_destination);
        let access = target.and_then(|it| it.access.as_ref());
        // Envoy enforces a JWT rule as a part of the intentions, and so reports a denial.
        let lacks_jwt = reason == Reason::Denied && access.is_some_and(|it| it.needs_jwt);
        let reason = if lacks_jwt { Reason::JwtRejected } else { reason };
        let mut finding = hop.failure(reason, (&proxy, &next), error);
        // Envoy's TCP listeners, and the proxies of release 0.5.0, report a removed host as denied.
        let is_allowed = access
            .is_some_and(|it| matches!(it.verdict, Verdict::Allowed | Verdict::AllowedByDefault));
        if reason == Reason::Denied && is_allowed {
            finding.summary =
                format!("{proxy} denies the calls, although the intentions allow them");
            finding = finding
                .evidence("The caller's host was removed, or the calls preceded the intention.")
                .fix("Repeat the call. If the caller's host was removed, stop the caller.");
        }
        // A reset, an invalid request or an unclassified failure has several likely causes besides
        // the setting, so the setting then goes in the evidence and not in the summary.
        let is_cause = !matches!(reason, Reason::Reset | Reason::Other | Reason::InvalidRequest);
        match (clue.setting, describe_setting(&clue, &service)) {
            (Setting::GatewayTls, _) if reason != Reason::Tls => {
                let tls = hop.failure(Reason::Tls, (&proxy, &next), None);
                finding = Finding { code: tls.code, summary: tls.summary, ..finding };
            }
            (Setting::NodeAddress, _) => finding.summary += &format!(": it {AT_NODE}"),
            (_, Some(setting)) if is_cause => finding.summary += &format!(": {setting}"),
            (_, setting) => finding.evidence.extend(setting.map(|it| format!("{it}."))),
        }
        finding.evidence.extend(clue.evidence.clone());
        if matches!(reason, Reason::Denied | Reason::JwtRejected) {
            finding.evidence.extend(access.into_iter().flat_map(|it| it.evidence.clone()));
        }
        let listed = self.observations.listed.iter();
        let mut others = listed.filter(|it| it.kind == seen.kind && it.flow.key.source.is_some());
        // One proxy has a flow for each service, and another for calls without a known source.
        if seen.flow.state() > FlowState::Degraded
            && others.any(|it| {
                it.flow.state() == FlowState::Succeeding
                    && it.service == seen.service
                    && (seen.flow.key.source.is_some() || it.node != seen.node)
            })
        {
            finding = finding.evidence("Other instances succeed.");
        }
        if finding.remedy.text.is_empty() {
            let advice = advise(reason, seen.kind, clue.setting, self.reachability.is_proven());
            let advice = advice.map(str::to_owned).or_else(|| hop.remedy(reason, error));
            finding.remedy.text = advice.unwrap_or_else(|| finding.code.advice());
        }
        finding.evidence.extend(self.pointer_to_details(subject));
        let is_at_application = matches!(
            finding.code,
            Code::InboundConnect
                | Code::InboundReset
                | Code::InboundSlow
                | Code::InboundStalled
                | Code::InboundApplication
        );
        if let Some(command) = self.read_command(reason, clue.origin, name) {
            finding.remedy.push(command);
        } else if reason == Reason::FileLimit
            || (is_at_application && seen.kind == PathKind::Sidecar)
        {
            finding = finding.on_host(&*seen.node);
        }
        Some(finding.in_peer(&*subject.peer))
    }

    /// Returns the command that prints the config entry to correct.
    fn read_command<'a>(
        &'a self,
        reason: Reason,
        origin: Origin,
        service: Option<&'a QualifiedName>,
    ) -> Option<Command<'a>> {
        let service = service.map(|it| (&*it.namespace, &*it.name));
        let (kind, (namespace, name)) = match origin {
            _ if self.partition.is_empty() => return None,
            Origin::ServiceDefaults => ("service-defaults", service?),
            Origin::ProxyDefaults => ("proxy-defaults", (DEFAULT, "global")),
            _ if reason == Reason::JwtRejected => ("service-intentions", service?),
            _ => return None,
        };
        Some(Command::ReadConfig { scope: Scope::new(&self.partition, namespace), kind, name })
    }
}

/// Formats, for example, `LocalRequestTimeoutMs = 5 in the service-defaults of api`.
fn describe_setting(clue: &Clue, service: &str) -> Option<String> {
    let (key, field) = clue.setting.names();
    let in_config = matches!(clue.origin, Origin::Registration | Origin::ProxyDefaults);
    let name = match (key, field) {
        ("", "") => return None,
        _ if field.is_empty() || (in_config && !key.is_empty()) => format!("Config.{key}"),
        _ => field.to_owned(),
    };
    let value = match (clue.setting.protocol(), clue.number) {
        (Some(protocol), _) => format!(" = \"{protocol}\""),
        (_, Some(number)) => format!(" = {number}"),
        (None, None) => String::new(),
    };
    Some(match clue.origin {
        Origin::Registration => format!("{name}{value} in the sidecar's registration"),
        Origin::ServiceDefaults => format!("{name}{value} in the service-defaults of {service}"),
        Origin::ProxyDefaults => format!("{name}{value} in proxy-defaults"),
        Origin::Unset if field.is_empty() => format!("{name} is not set now"),
        Origin::Unset => format!("{name} is not set now in the service-defaults of {service}"),
    })
}

/// Returns advice that is more exact than the remedy of the code. `is_reachable` is set if the
/// mesh gateways' nodes have just connected to every proxy.
const fn advise(
    reason: Reason,
    kind: PathKind,
    setting: Setting,
    is_reachable: bool,
) -> Option<&'static str> {
    use Reason::{ConnectFailed, ConnectTimeout, Protocol, Reset};
    Some(match (reason, kind, setting) {
        (.., Setting::NodeAddress) => AT_NODE_ADVICE,
        (.., Setting::OtherPort) => "Correct local_service_port, and register the service again.",
        (.., Setting::GatewayTls) => return None,
        (Protocol | Reset, _, Setting::Http2 | Setting::Grpc) => {
            "That protocol needs HTTP/2 without TLS. Set it to \"http\" for an HTTP/1.1 \
             application, or to \"tcp\" for any other. If it is right, see the application's log."
        }
        (Protocol | Reset, PathKind::TerminatingGateway, _) => {
            "The gateway sends plaintext unless its terminating-gateway entry has a CAFile. Set \
             one if the service expects TLS. Otherwise check its port, Protocol and log."
        }
        (ConnectTimeout, PathKind::MeshGateway, _) if is_reachable => {
            "The gateway's node can connect to the proxy, so the handshake is late. Restart a \
             frozen or overloaded proxy, or raise the service-resolver's ConnectTimeout."
        }
        (
            ConnectFailed | ConnectTimeout,
            PathKind::MeshGateway | PathKind::TerminatingGateway,
            _,
        ) => {
            "Allow connections from the gateway to that port, and check that the program runs at \
             its registered address."
        }
        _ => return None,
    })
}
