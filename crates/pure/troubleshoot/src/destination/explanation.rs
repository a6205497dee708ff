//! Names the cause of the calls that failed at a destination, with its config entry and remedy.

use model::{QualifiedName, mesh::traffic::Reason};
use syntax::shell::quoted;

use super::{
    clues::{Clue, Origin, Setting},
    facts::Facts,
    proxies::PathKind,
    wording::{AT_NODE, AT_NODE_ADVICE, Subject, qualified, tenancy_flag},
};
use crate::report::{Code, Finding};

impl Facts {
    /// Explains the failures for `reason` in the flow at `index` in [`Self::flows`]. The finding's
    /// status is always broken, so the caller must lower it if too few calls failed.
    pub fn explain(&self, subject: &Subject, index: usize, reason: Reason) -> Option<Finding> {
        let seen = self.observations.listed.get(index)?;
        let destination = &subject.destination;
        let own = QualifiedName {
            namespace: destination.tenancy.namespace.clone(),
            name: destination.name.clone(),
        };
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
        let clue = seen.clues.get(&reason).cloned().unwrap_or_default();
        let last_error = seen.flow.last_error.as_ref().filter(|it| it.reason == reason);
        let target = self
            .targets
            .iter()
            .find(|it| it.name == seen.service && it.is_destination == seen.is_destination);
        let access = target.and_then(|it| it.access.as_ref());
        // Envoy enforces a JWT rule as a part of the intentions, and so reports a denial.
        let lacks_jwt = reason == Reason::Denied && access.is_some_and(|it| it.needs_jwt);
        let reason = if lacks_jwt { Reason::JwtRejected } else { reason };
        let failure = Failure {
            kind: seen.kind,
            reason,
            setting: clue.setting,
            proxy,
            next,
            service: &service,
        };
        let (code, mut summary) = failure.describe();
        let setting = describe_setting(&clue, &service);
        // A reset, an invalid request or an unclassified failure has several likely causes besides
        // the setting, so the setting then goes in the details and not in the summary.
        let is_cause = !matches!(reason, Reason::Reset | Reason::Other | Reason::InvalidRequest);
        let mut details = Vec::new();
        match setting {
            Some(setting) if is_cause => summary = format!("{summary}: {setting}"),
            setting => details.extend(setting.map(|it| format!("{it}."))),
        }
        details.extend(clue.evidence.clone());
        if let Some(error) = last_error {
            let status = error.http_status.map(|status| format!("status {status}"));
            let texts = [&error.endpoint, &error.detail].into_iter().filter(|it| !it.is_empty());
            let parts: Vec<_> = status.into_iter().chain(texts.map(ToString::to_string)).collect();
            details
                .extend((!parts.is_empty()).then(|| format!("Last error: {}", parts.join(", "))));
        }
        if matches!(reason, Reason::Denied | Reason::JwtRejected) {
            details.extend(access.into_iter().flat_map(|it| it.evidence.clone()));
        }
        let is_silent = seen.kind == PathKind::MeshGateway
            && reason == Reason::ConnectTimeout
            && self.reachability.is_proven();
        let advice = if is_silent {
            "The gateway's node can connect to the proxy, so the handshake is late. Restart a \
             frozen or overloaded proxy, or raise the service-resolver's ConnectTimeout."
        } else {
            failure.advise()
        };
        details.push(advice.to_owned());
        details.extend(self.pointer_to_details(subject));
        let commands = self.read_command(reason, clue.origin, name).into_iter().collect();
        Some(Finding { details, commands, ..Finding::new(code, summary).actor(&*subject.peer) })
    }

    /// Returns the command that prints the config entry to correct.
    fn read_command(
        &self,
        reason: Reason,
        origin: Origin,
        service: Option<&QualifiedName>,
    ) -> Option<String> {
        let global = QualifiedName::in_default_namespace("global");
        let (kind, entry) = match origin {
            _ if self.partition.is_empty() => return None,
            Origin::ServiceDefaults => ("service-defaults", service?),
            Origin::ProxyDefaults => ("proxy-defaults", &global),
            _ if reason == Reason::JwtRejected => ("service-intentions", service?),
            _ => return None,
        };
        Some(format!(
            "consul config read{}{} -kind {kind} -name {}",
            tenancy_flag("partition", &self.partition),
            tenancy_flag("namespace", &entry.namespace),
            quoted(&entry.name)
        ))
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

struct Failure<'a> {
    kind: PathKind,
    reason: Reason,
    setting: Setting,
    proxy: String,
    next: String,
    service: &'a str,
}

impl Failure<'_> {
    /// Returns the code and the summary.
    fn describe(&self) -> (Code, String) {
        let Self { proxy, next, service, .. } = self;
        match self.reason {
            _ if self.setting == Setting::GatewayTls => (
                Code::InboundTls,
                format!("{proxy} uses TLS for {next} because of its CAFile, and that fails"),
            ),
            _ if self.setting == Setting::NodeAddress => {
                (Code::InboundConnect, format!("{proxy} cannot connect: the application {AT_NODE}"))
            }
            Reason::NoRoute => {
                (Code::InboundNoRoute, format!("{proxy} has no route for the calls"))
            }
            Reason::NoHealthyEndpoint => {
                (Code::InboundNoEndpoint, format!("{proxy} has no healthy endpoint for {service}"))
            }
            Reason::ConnectFailed => {
                (Code::InboundConnect, format!("{proxy} cannot connect to {next}"))
            }
            Reason::ConnectTimeout => (
                Code::InboundConnect,
                format!("{proxy} reaches its connect timeout before {next} accepts"),
            ),
            Reason::Tls => {
                (Code::InboundTls, format!("{proxy} fails its TLS handshake with {next}"))
            }
            Reason::CallerTls => {
                (Code::InboundCallerTls, format!("callers fail their TLS handshake with {proxy}"))
            }
            Reason::Reset => (
                Code::InboundReset,
                format!("{next} closes the connections from {proxy} without a full response"),
            ),
            Reason::Protocol => (
                Code::InboundProtocol,
                format!("{proxy} uses a protocol that {next} does not speak"),
            ),
            Reason::InvalidRequest => (
                Code::InboundInvalidRequest,
                format!("{proxy} rejects the requests as malformed or too large"),
            ),
            Reason::RequestTimeout => (
                Code::InboundTimeout,
                format!("{proxy} reaches its request timeout before {next} responds"),
            ),
            Reason::IdleTimeout => {
                (Code::InboundTimeout, format!("{proxy} ends the calls at its idle timeout"))
            }
            Reason::Canceled => {
                (Code::InboundSlow, format!("callers give up while {proxy} waits for {next}"))
            }
            Reason::ConnectionLimit => (
                Code::InboundLimit,
                format!("{proxy} is at its connection limit, and closes new connections"),
            ),
            Reason::UpstreamLimit => (
                Code::InboundLimit,
                format!("{proxy} is at its limit of concurrent calls to {next}"),
            ),
            Reason::RateLimited => {
                (Code::InboundRateLimit, format!("{proxy} rejects requests above its rate limit"))
            }
            Reason::Denied => {
                (Code::InboundDenied, format!("{proxy} denies the calls by its intentions"))
            }
            Reason::JwtRejected => (
                Code::InboundJwt,
                format!("{proxy} rejects requests without a JWT that it can verify"),
            ),
            Reason::Extension => {
                (Code::InboundExtension, format!("an Envoy extension of {proxy} rejects the calls"))
            }
            Reason::Application => (
                Code::InboundApplication,
                format!("the application itself responds with errors; {proxy} delivers the calls"),
            ),
            Reason::ErrorResponse => {
                (Code::InboundFailed, format!("{proxy} receives error responses from {next}"))
            }
            Reason::Other => (Code::InboundFailed, format!("the calls fail at {proxy}")),
        }
    }

    fn advise(&self) -> &'static str {
        use Reason::{ConnectFailed, ConnectTimeout, IdleTimeout, Protocol, RequestTimeout, Reset};
        match (self.reason, self.kind, self.setting) {
            (.., Setting::GatewayTls) => {
                "If the service speaks plaintext, remove CAFile from the terminating-gateway \
                 entry. Otherwise check that the file exists on the gateway's machine and has the \
                 service's CA, that SNI is in its certificate, and whether it needs a CertFile."
            }
            (.., Setting::NodeAddress) => AT_NODE_ADVICE,
            (.., Setting::OtherPort) => {
                "Correct local_service_port, and register the service again."
            }
            (Protocol | Reset, _, Setting::Http2 | Setting::Grpc) => {
                "That protocol needs HTTP/2 without TLS. Set it to \"http\" for an HTTP/1.1 \
                 application, or to \"tcp\" for any other. If it is right, see the application's log."
            }
            (Protocol | Reset, PathKind::TerminatingGateway, _) => {
                "The gateway sends plaintext unless its terminating-gateway entry has a CAFile. Set \
                 one if the service expects TLS. Otherwise check its port, Protocol and log."
            }
            (Protocol | Reset | Reason::Tls | Reason::ErrorResponse, PathKind::MeshGateway, _) => {
                "Check that proxy with `consul troubleshoot proxies`, that no other program has its \
                 port, and that its registration does not override the service's protocol."
            }
            (Protocol, ..) => {
                "Set the protocol that the application speaks: \"http2\", \"grpc\", or \"tcp\" for \
                 TLS and any other. Check that no other program has its port."
            }
            (Reset, ..) => {
                "See the application's log: it may crash, truncate its response, expect TLS or \
                 speak another protocol. Check that no other program has its port."
            }
            (ConnectFailed | ConnectTimeout, PathKind::MeshGateway, _) => {
                "Allow connections from the gateway to the sidecars' ports, and check their \
                 registered addresses and the service-resolver's ConnectTimeout."
            }
            (ConnectFailed | ConnectTimeout, PathKind::TerminatingGateway, _) => {
                "Start the service, correct its registered address and port, or allow connections \
                 to it from the gateway."
            }
            (ConnectFailed, ..) => {
                "Nothing listens where the sidecar forwards calls. Start the application. If it \
                 runs on another address or port, set local_service_address and local_service_port."
            }
            (ConnectTimeout, ..) => {
                "Check local_service_address, the firewall, and that the application still accepts \
                 connections. Otherwise raise the timeout."
            }
            (RequestTimeout | IdleTimeout, PathKind::Sidecar, _) => {
                "Raise the timeout above the application's response time, or see why it is slow."
            }
            (RequestTimeout | IdleTimeout, ..) => {
                "Raise RequestTimeout or IdleTimeout in the service's service-router or \
                 service-resolver, or see why the application is slow."
            }
            (reason, ..) => advise_at_any_proxy(reason),
        }
    }
}

const fn advise_at_any_proxy(reason: Reason) -> &'static str {
    match reason {
        Reason::NoRoute => {
            "Check the service's service-router, its export or link to the gateway, and whether \
             `consul troubleshoot proxies` shows a rejected configuration."
        }
        Reason::NoHealthyEndpoint => {
            "Check the instances' health, the service-resolver's subsets, that a registered host \
             name resolves, and that the proxy's token has service:read and node:read for them."
        }
        Reason::CallerTls => {
            "Check the TLS versions and cipher suites in the mesh entry of both sides, both \
             clocks, and that both proxies have the current CA roots."
        }
        Reason::InvalidRequest => {
            "Set the protocol that the caller speaks on both sides. Otherwise check the size of \
             its headers, and RequestNormalization in the mesh entry."
        }
        Reason::Canceled => {
            "The application is slow or frozen. See its log, or raise the caller's timeout."
        }
        Reason::ConnectionLimit => {
            "Raise or remove the limit, add instances, or close the callers' idle connections."
        }
        Reason::UpstreamLimit => "See why calls take long, or add instances of the proxy.",
        Reason::RateLimited => "Raise or remove the limit, add instances, or call less often.",
        Reason::Denied => {
            "Allow the calls in the service-intentions entry. \
             `consul intention explain` tests one request."
        }
        Reason::JwtRejected => {
            "Send a JWT with the jwt-provider's issuer and audience, or remove JWT from the \
             service-intentions entry. If the JWT is valid, check that the proxy can fetch the \
             provider's JSONWebKeySet, and that the entry's claims and permissions match."
        }
        Reason::Extension => {
            "Check that the extension's authorization server runs and allows the calls, or that \
             its script or Wasm module works. Otherwise remove it from EnvoyExtensions."
        }
        Reason::Application => "The mesh is not at fault. See the application's log.",
        _ => "See the proxy's log. AccessLogs in proxy-defaults makes Envoy log each call.",
    }
}
