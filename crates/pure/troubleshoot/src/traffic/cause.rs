//! The reason for which a pair's calls fail: its hop, its wording and its code.

use mesh::traffic::is_wait;
use model::mesh::traffic::{LastError, Reason};
use serde::{Deserialize, Serialize};

use crate::{
    clock,
    report::{Code, Finding},
};

/// The position of a proxy on the path of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hop {
    /// The caller's sidecar, or an ingress or API gateway.
    Source,
    /// A mesh gateway.
    Gateway,
    /// The destination's sidecar, or a terminating gateway.
    Destination,
}

/// The most frequent reason for which the latest calls failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cause {
    pub hop: Hop,
    pub reason: Reason,
    /// Position, among the assessed flows, of the one with most such failures.
    pub flow: usize,
    /// The status that the caller last got for a failed request.
    pub http_status: Option<u16>,
}

/// The causes that a proxy reports only as text: the reason, alternative lowercase phrases, the
/// cause and the remedy. `Tls` and `ConnectFailed` rows are for the hop that leaves the mesh.
#[rustfmt::skip]
const ERRORS: &[(Reason, &[&str], &str, &str)] = &[
    (Reason::InvalidRequest, &["underscore"], "a header name has an underscore", "Rename the header, or set HeadersWithUnderscoresAction to ALLOW or DROP_HEADER in RequestNormalization of the mesh entry."),
    (Reason::InvalidRequest, &["escaped slashes", "path normalization"], "the path has an escaped slash or is invalid", "Correct the path, or change PathWithEscapedSlashesAction in RequestNormalization of the mesh entry."),
    (Reason::InvalidRequest, &["too large", "too many headers"], "the requests exceed its size limits", "Make the callers send fewer or smaller headers, such as cookies. Envoy accepts 100 headers and 60 KiB."),
    (Reason::InvalidRequest, &["host header", "invalid authority", "low version"], "they use HTTP/1.0 or lack a valid Host header", "Make the callers use HTTP/1.1 with one valid Host header."),
    (Reason::Protocol, &["too large", "too many headers"], "the headers exceed its limits", "Make the application send fewer or smaller headers, such as cookies."),
    (Reason::Protocol, &["speaks tls"], "only one of the caller and the application uses TLS", "Make the caller use plaintext, such as http:// in its URL, unless the application itself serves TLS. Otherwise check that local_service_port is not the port of a proxy."),
    (Reason::ConnectFailed, &["unix socket"], "it dials a Unix socket", "Make the application listen on that socket, and let the sidecar's user open it. If it listens on TCP, replace local_service_socket_path with local_service_port."),
    (Reason::Tls, &["san matcher"], "its certificate does not have the name in SNI", "Set SNI in the terminating-gateway entry to one of the certificate's names."),
    (Reason::Tls, &["local issuer", "self signed", "self-signed"], "CAFile does not have the CA of its certificate", "Put that CA in the CAFile on the gateway's machine, and make the service send its intermediate certificates."),
    (Reason::Tls, &["wrong version number"], "the service speaks plaintext", "Register its TLS port, or remove CAFile from the terminating-gateway entry."),
    (Reason::Tls, &["certificate required", "unknown ca", "bad certificate"], "the service requires a client certificate that it trusts", "Set CertFile and KeyFile in the terminating-gateway entry to such a certificate."),
    (Reason::Tls, &["protocol version", "unsupported protocol"], "they have no common TLS version", "Enable TLS 1.2 in the service."),
    (Reason::CallerTls, &["http request"], "they send plain HTTP", "Make them use HTTPS or their own sidecar, or disable TLS on a gateway's listener."),
    (Reason::CallerTls, &["unsupported protocol", "no shared cipher"], "they have no common TLS version or cipher suite", "Update the callers, or change TLSMinVersion or CipherSuites in the mesh entry or the gateway's entry."),
];

impl Hop {
    /// Returns the words for the hop's proxy, and for what it calls.
    pub(crate) const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Source => ("the source's proxy", "the next proxy"),
            Self::Gateway => ("the mesh gateway", "the next proxy"),
            Self::Destination => ("the destination's proxy", "the application"),
        }
    }

    /// Returns the cause and the remedy, if `error` identifies why calls fail for `reason`.
    pub(crate) fn identify(self, reason: Reason, error: Option<&LastError>) -> Option<[&str; 2]> {
        let own = error.filter(|it| it.reason == reason && reason == Reason::ConnectFailed);
        if let Some(found) = own.and_then(|it| crate::address::no_local_port(&it.detail)) {
            return Some(found);
        }
        let is_fit =
            self == Self::Destination || !matches!(reason, Reason::Tls | Reason::ConnectFailed);
        let error = error.filter(|it| is_fit && it.reason == reason)?;
        let socket = if error.endpoint.starts_with(['/', '@']) { " unix socket" } else { "" };
        let text = error.detail.to_ascii_lowercase().replace('_', " ") + socket;
        let mut rows = ERRORS.iter().filter(|row| row.0 == reason);
        rows.find(|row| row.1.iter().any(|it| text.contains(*it))).map(|row| [row.2, row.3])
    }

    /// Reports that `proxy` fails its calls to `next`, with a remedy only if `error` implies one.
    pub(crate) fn failure(
        self,
        reason: Reason,
        (proxy, next): (&str, &str),
        error: Option<&LastError>,
    ) -> Finding {
        let mut finding = Finding::new(self.code(reason), describe(reason, proxy, next));
        if let Some(error) = error.filter(|error| error.reason == reason) {
            let status = error.http_status.map(|status| format!("status {status}"));
            let texts = [&error.endpoint, &error.detail].into_iter().filter(|it| !it.is_empty());
            let parts: Vec<_> = status.into_iter().chain(texts.map(ToString::to_string)).collect();
            let line = (!parts.is_empty()).then(|| format!("Last error: {}", parts.join(", ")));
            finding.evidence.extend(line);
            if let Some(advice) = clock::advice(&error.detail) {
                finding.summary += ", because of a clock or a certificate's dates";
                finding = finding.fix(advice);
            } else if let Some([cause, remedy]) = self.identify(reason, Some(error)) {
                finding.summary += &format!(": {cause}");
                finding = finding.fix(remedy);
            }
        }
        finding
    }

    /// Returns the remedy at an exporter's mesh gateway, where that of the code does not apply
    /// because the next hop is a proxy and not the application.
    pub(crate) fn remedy(self, reason: Reason, error: Option<&LastError>) -> Option<String> {
        let error = error.filter(|it| it.reason == reason && !it.endpoint.is_empty());
        let next = error.map_or("the port of that proxy", |it| &*it.endpoint);
        let text = match reason {
            _ if self != Self::Gateway => return None,
            Reason::ConnectFailed | Reason::ConnectTimeout => {
                return Some(format!(
                    "Allow TCP from the gateway to {next}, or restart that proxy if it is down or \
                     frozen."
                ));
            }
            Reason::Canceled => {
                return Some(format!(
                    "Allow TCP from the gateway to {next}. If it is allowed, see whether that \
                     proxy or its application is slow or frozen."
                ));
            }
            Reason::Protocol | Reason::Reset | Reason::Tls | Reason::ErrorResponse => {
                "Check that proxy with `consul troubleshoot proxies`, that no other program has \
                 its port, and that its registration does not override the service's protocol."
            }
            Reason::RateLimited => {
                "Raise the limit of the calling peer or its group with \
                 `consul peering terms set -max-rate`, or have it call less often."
            }
            Reason::NoHealthyEndpoint => {
                "Check that the service, and each target of its service-splitter, service-router \
                 or service-resolver, has a healthy instance with a sidecar. If so, check that \
                 host names resolve, and that the gateway's token has `service:read` and \
                 `node:read` for them."
            }
            _ => return None,
        };
        Some(text.to_owned())
    }

    fn code(self, reason: Reason) -> Code {
        let (at_source, later) = match reason {
            Reason::NoRoute => (Code::TrafficNoRoute, Code::InboundNoRoute),
            Reason::NoHealthyEndpoint => (Code::TrafficNoEndpoint, Code::InboundNoEndpoint),
            Reason::ConnectFailed | Reason::ConnectTimeout => {
                (Code::TrafficConnect, Code::InboundConnect)
            }
            Reason::Tls => (Code::TrafficTls, Code::InboundTls),
            Reason::CallerTls => (Code::TrafficTls, Code::InboundCallerTls),
            Reason::Reset => (Code::TrafficFailing, Code::InboundReset),
            Reason::Protocol => (Code::TrafficProtocol, Code::InboundProtocol),
            Reason::InvalidRequest => (Code::TrafficProtocol, Code::InboundInvalidRequest),
            Reason::RequestTimeout => (Code::TrafficRequestTimeout, Code::InboundTimeout),
            Reason::IdleTimeout => (Code::TrafficIdleTimeout, Code::InboundTimeout),
            Reason::Canceled => (Code::TrafficCanceled, Code::InboundSlow),
            Reason::ConnectionLimit | Reason::UpstreamLimit => {
                (Code::TrafficLimit, Code::InboundLimit)
            }
            Reason::RateLimited => (Code::TrafficLimit, Code::InboundRateLimit),
            Reason::Denied => (Code::TrafficRejected, Code::InboundDenied),
            Reason::JwtRejected => (Code::TrafficRejected, Code::InboundJwt),
            Reason::Extension => (Code::TrafficExtension, Code::InboundExtension),
            Reason::Application => (Code::TrafficApplication, Code::InboundApplication),
            Reason::Stalled => (Code::TrafficStalled, Code::InboundStalled),
            Reason::Unanswered => (Code::TrafficUnanswered, Code::InboundStalled),
            Reason::ErrorResponse | Reason::Other => (Code::TrafficFailing, Code::InboundFailed),
            Reason::FileLimit => return Code::TrafficFileLimit,
            Reason::KeySet => return Code::TrafficKeySet,
            Reason::AuthorizationServer => return Code::TrafficAuthorizationServer,
            Reason::HostRemoved => return Code::TrafficHostRemoved,
            Reason::Wasm => return Code::TrafficWasm,
        };
        if self == Self::Source { at_source } else { later }
    }
}

fn describe(reason: Reason, proxy: &str, next: &str) -> String {
    match reason {
        Reason::NoRoute => format!("{proxy} has no matching route"),
        Reason::NoHealthyEndpoint => format!("{proxy} has no healthy endpoint"),
        Reason::ConnectFailed => format!("{proxy} cannot connect to {next}"),
        Reason::ConnectTimeout => format!("{proxy} reaches its connect timeout for {next}"),
        Reason::Tls => format!("the TLS handshake of {proxy} with {next} fails"),
        Reason::CallerTls => format!("callers fail their TLS handshake with {proxy}"),
        Reason::Reset => format!("{next} closes the connections from {proxy}"),
        Reason::Protocol => format!("{next} sends {proxy} oversized headers or another protocol"),
        Reason::InvalidRequest => format!("{proxy} rejects the requests as invalid"),
        Reason::RequestTimeout => format!("{proxy} reaches its request timeout"),
        Reason::IdleTimeout => format!("{proxy} reaches its idle timeout"),
        Reason::Canceled => format!("callers give up while {proxy} waits for {next}"),
        Reason::ConnectionLimit => format!("{proxy} is at its limit of inbound connections"),
        Reason::UpstreamLimit => format!("{proxy} is at its limit of concurrent calls to {next}"),
        Reason::RateLimited => format!("{proxy} is at its rate limit"),
        Reason::Denied => format!("{proxy} denies the calls by its intentions"),
        Reason::HostRemoved => format!("{proxy} refuses a caller whose host was removed"),
        Reason::JwtRejected => format!("{proxy} finds no valid JWT"),
        Reason::Extension => format!("an Envoy extension of {proxy} rejects the calls"),
        Reason::ErrorResponse => format!("{proxy} receives an error response"),
        Reason::Application => format!("the application itself responds to {proxy} with errors"),
        Reason::Stalled => format!("{next} begins its responses to {proxy}, but does not end them"),
        Reason::Unanswered => format!("{next} does not answer {proxy} on open connections"),
        Reason::FileLimit => format!("{proxy} has run out of file descriptors"),
        Reason::KeySet => format!("{proxy} cannot fetch the key set of a JWT provider"),
        Reason::AuthorizationServer => format!("the ext-authz server of {proxy} fails"),
        Reason::Wasm => format!("the Wasm plugin of {proxy} does not load or run"),
        Reason::Other => format!("{proxy} reports an error"),
    }
}

#[test]
fn faults_of_a_host_are_blamed_on_neither_intentions_nor_firewalls() {
    let error = LastError {
        reason: Reason::ConnectFailed,
        age: std::time::Duration::ZERO,
        http_status: None,
        endpoint: "10.0.0.1:21000".into(),
        detail: "immediate_connect_error:_Cannot_assign_requested_address".into(),
    };
    for hop in [Hop::Source, Hop::Gateway, Hop::Destination] {
        let summary = |reason| hop.failure(reason, hop.names(), Some(&error)).summary;
        assert!(summary(Reason::ConnectFailed).contains("ephemeral port"));
        assert!(summary(Reason::HostRemoved).ends_with("host was removed"));
    }
}

impl Cause {
    /// Returns `true` for a status such as 401, which a healthy application also sends.
    pub(super) fn may_be_ordinary(self) -> bool {
        self.reason == Reason::ErrorResponse && matches!(self.http_status, Some(400..500))
    }

    /// Returns `true` if a rule may have rejected the calls on purpose.
    pub fn is_denial(self) -> bool {
        match self.reason {
            Reason::Denied | Reason::JwtRejected => true,
            Reason::Extension => matches!(self.http_status, None | Some(401 | 403)),
            Reason::ErrorResponse => matches!(self.http_status, Some(401 | 403)),
            _ => false,
        }
    }

    /// Returns `true` if this is what the source's proxy sees of a failure at any later hop.
    pub(crate) fn is_effect(self) -> bool {
        use Reason::{ErrorResponse, Reset, Stalled, Unanswered};
        self.hop == Hop::Source
            && matches!(self.reason, ErrorResponse | Reset | Stalled | Unanswered)
    }

    pub fn describe(self) -> String {
        let (proxy, next) = self.hop.names();
        let text = describe(self.reason, proxy, next);
        match self.http_status {
            Some(status) => format!("{text} (status {status})"),
            None => text,
        }
    }

    /// Returns `true` if a failure for `reason` at a later hop can have this effect.
    pub(super) fn may_follow_from(self, reason: Reason) -> bool {
        use Reason::{CallerTls, ConnectFailed, ConnectTimeout, ConnectionLimit, Denied};
        match self.reason {
            // A caller that waits has not been rejected.
            Reason::Canceled | Reason::Stalled | Reason::Unanswered => {
                is_wait(reason)
                    || matches!(
                        reason,
                        ConnectTimeout
                            | Reason::RequestTimeout
                            | Reason::IdleTimeout
                            | Reason::Protocol
                            | Reason::FileLimit
                            | Reason::Other
                    )
            }
            Reason::ErrorResponse | Reason::Application => reason != Reason::Canceled,
            Reason::Reset | Reason::Protocol | Reason::Other => {
                !matches!(reason, Reason::Canceled | Reason::Application)
            }
            // Envoy dials the next hop of a TCP service before the caller's handshake ends, so a
            // failure there can look like a failed handshake or connection.
            Reason::Tls | ConnectFailed => matches!(
                reason,
                CallerTls
                    | ConnectionLimit
                    | Denied
                    | Reason::HostRemoved
                    | ConnectFailed
                    | ConnectTimeout
                    | Reason::Tls
                    | Reason::NoRoute
                    | Reason::NoHealthyEndpoint
                    | Reason::FileLimit
            ),
            ConnectTimeout => {
                matches!(reason, ConnectTimeout | ConnectionLimit | Reason::FileLimit)
            }
            _ => false,
        }
    }
}
