//! One entry of a report: its format, and the outcome that it describes.
//!
//! An entry is a line for each field. Each kind of entry leaves the fields that it does not need
//! empty, because every field costs Envoy time.

use std::time::Duration;

use mesh::traffic::{BodyKind, response_failure};
use model::mesh::traffic::{LastError, Reason};

use super::{reporting::OPEN_CALLS_CLUSTER, sampling::Log};

/// Namespace and key of the dynamic metadata that holds a request's sampling.
pub(crate) const SAMPLING_METADATA: (&str, &str) = ("consul_report", "s");
/// Interval at which a call that is still open is logged, in milliseconds.
pub(crate) const OPEN_CALL_MILLIS: u32 = 2_000;
pub(crate) const OPEN_CALL_PERIOD: Duration = Duration::from_millis(OPEN_CALL_MILLIS as u64);
/// Maximum duration of a connection that counts as reset if it ends without a response.
const MAX_RESET_TIME: Duration = Duration::from_secs(1);
/// Prefixes of the names of closed filter chains, and of those with a connection limit. Such a
/// chain can close a connection before the filter that would log it.
pub(crate) const CLOSED_CHAIN: &str = "closed:";
pub(crate) const LIMITED_CHAIN: &str = "limited:";
/// Maximum duration of a connection that counts as canceled if it ends without a response after
/// more than a second. Protocols without responses usually close at once, or stay open for longer.
const MAX_CALLER_TIMEOUT: Duration = Duration::from_secs(35);
/// Maximum number of one filter chain's remote key sets whose failures Envoy reports.
pub(super) const MAX_KEY_SETS: usize = 4;
const FIELDS: usize = 23;
/// The RBAC policy that Envoy names in the details of a removed host's call.
const REMOVED_HOST: &str = "[consul-removed-hosts]";
/// Log format for the SPIFFE ID of the caller that a mesh gateway names in
/// `x-forwarded-client-cert`.
///
/// The pattern takes the ID that follows the closing quote of the certificate's subject. Quotes
/// within the subject are escaped, so a subject cannot supply a false ID.
const FORWARDED_ID: &str = concat!(
    "%CEL(connection.uri_san_peer_certificate.contains('/gateway/mesh/')?",
    r#"re.extract(request.headers['x-forwarded-client-cert'],r'[^\\]";URI=([^;,]+)',r'\1'):'')%"#
);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Request(Log),
    Connection(Log),
    /// A connection that may have been closed before it reached the last filter of a chain.
    Listener,
    OpenRequest,
    OpenConnection,
}

const KINDS: [(Kind, &str); 7] = [
    (Kind::Request(Log::Calls), "r"),
    (Kind::Request(Log::Failures), "R"),
    (Kind::Connection(Log::Calls), "c"),
    (Kind::Connection(Log::Failures), "C"),
    (Kind::Listener, "L"),
    (Kind::OpenRequest, "q"),
    (Kind::OpenConnection, "o"),
];

/// The properties of a filter chain and of its Envoy that select the fields.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Format {
    pub(crate) envoy_minor: u32,
    pub(crate) has_caller: bool,
    pub(crate) has_grpc: bool,
    pub(crate) has_jwt: bool,
    /// Set if the destination depends on the request.
    pub(crate) is_routed: bool,
}

impl Kind {
    /// Returns `None` for the log of open calls.
    pub(super) const fn log(self) -> Option<Log> {
        match self {
            Self::Request(log) | Self::Connection(log) => Some(log),
            Self::Listener => Some(Log::Failures),
            Self::OpenRequest | Self::OpenConnection => None,
        }
    }

    pub(crate) fn cluster(self) -> &'static str {
        self.log().map_or(OPEN_CALLS_CLUSTER, Log::cluster)
    }
}

impl Format {
    /// Returns Envoy's format string. Its fields are in the order of [`Entry`].
    pub(crate) fn render(self, kind: Kind) -> String {
        let when = |condition: bool, field: &'static str| if condition { field } else { "" };
        let is_request = matches!(kind, Kind::Request(_) | Kind::OpenRequest);
        let is_open = kind == Kind::Connection(Log::Calls);
        let is_call = kind != Kind::Listener;
        let explains = kind.log().is_some() && kind != Kind::Request(Log::Calls);
        // Use a field only from the oldest minor version of Envoy with which it was tested.
        let since = |minor| self.envoy_minor >= minor;
        let (details, latency) = match kind {
            Kind::Request(_) | Kind::OpenRequest if since(36) => {
                ("%RESPONSE_CODE_DETAILS%", "%COMMON_DURATION(DS_RX_BEG:US_RX_BEG:us)%")
            }
            Kind::Request(_) | Kind::OpenRequest => {
                ("%RESPONSE_CODE_DETAILS%", "%RESPONSE_DURATION%500")
            }
            // These durations are in whole milliseconds. Appending `500` converts them to
            // microseconds, in the middle of the millisecond.
            Kind::Connection(_) => (
                "%CONNECTION_TERMINATION_DETAILS%",
                when(is_open && since(36), "%UPSTREAM_CONNECTION_POOL_READY_DURATION%500"),
            ),
            Kind::OpenConnection => ("", ""),
            Kind::Listener => (when(since(38), "%DOWNSTREAM_LOCAL_CLOSE_REASON%"), ""),
        };
        let transport_error = if kind == Kind::Listener {
            "%DOWNSTREAM_TRANSPORT_FAILURE_REASON%"
        } else {
            when(explains, "%UPSTREAM_TRANSPORT_FAILURE_REASON%")
        };
        let (namespace, key) = SAMPLING_METADATA;
        let sampling = format!("%DYNAMIC_METADATA({namespace}:{key})%");
        let dependency = match kind {
            Kind::Request(Log::Failures) if self.has_jwt && since(36) => key_set_failures(),
            Kind::Connection(Log::Failures) => "%RESPONSE_CODE_DETAILS%".to_owned(),
            _ => String::new(),
        };
        // A request's own ID is not used, because the caller chooses it.
        let id = if is_request { "%CONNECTION_ID% %START_TIME(%s%6f)%" } else { "%CONNECTION_ID%" };
        let fields: [&str; FIELDS] = [
            KINDS.iter().find(|(own, _)| *own == kind).map_or("", |(_, tag)| *tag),
            "%FILTER_CHAIN_NAME%",
            when(is_request && self.is_routed, "%ROUTE_NAME%"),
            when(is_request && self.is_routed, "%UPSTREAM_CLUSTER%"),
            when(self.has_caller, "%DOWNSTREAM_PEER_URI_SAN%"),
            when(is_request && self.has_caller && since(36), FORWARDED_ID),
            if is_request { &sampling } else { "" },
            when(is_request, "%RESPONSE_CODE%"),
            when(self.has_grpc, "%TRAILER(grpc-status):2% %RESP(grpc-status):2%"),
            "%RESPONSE_FLAGS%",
            details,
            transport_error,
            when(is_call, "%UPSTREAM_HOST%"),
            latency,
            when(is_call, "%DURATION%"),
            when(is_open, "%ACCESS_LOG_TYPE%"),
            when(is_call && (!is_request || self.has_caller), "%BYTES_RECEIVED%"),
            when(is_call, "%BYTES_SENT%"),
            when(is_call, id),
            when(is_request, "%RESP(content-length):20%"),
            when(is_request, "%RESP(content-type):48%"),
            when(kind == Kind::OpenRequest, "%REQUEST_DURATION%"),
            &dependency,
        ];
        fields.join("\n")
    }
}

/// Returns the log format that prints `true` for each key set that Envoy has failed to fetch for a
/// request. The rest of the filter's metadata stays in Envoy, because it holds a token's claims.
fn key_set_failures() -> String {
    let (namespace, _) = SAMPLING_METADATA;
    let slots = (0..MAX_KEY_SETS).map(|slot| {
        format!(
            "%CEL(metadata.filter_metadata['envoy.filters.http.jwt_authn']\
             [xds.route_metadata.filter_metadata['{namespace}']['{slot}']]\
             .message.startsWith('Jwks remote'))%"
        )
    });
    slots.collect::<Vec<_>>().join(" ")
}

#[derive(Debug)]
pub(super) struct Entry<'a> {
    pub(super) kind: Kind,
    pub(super) chain: &'a str,
    pub(super) host: &'a str,
    pub(super) cluster: &'a str,
    pub(super) caller: &'a str,
    pub(super) forwarded_caller: &'a str,
    pub(super) sampling: &'a str,
    pub(super) status: Option<u16>,
    grpc_status: Option<u32>,
    flags: &'a str,
    details: &'a str,
    transport_error: &'a str,
    pub(super) endpoint: &'a str,
    pub(super) latency: Option<Duration>,
    pub(super) duration: Duration,
    pub(super) is_open: bool,
    pub(super) request_bytes: u64,
    pub(super) response_bytes: u64,
    /// The ID of the connection and, for a request, its time of arrival.
    pub(super) id: (u64, u64),
    pub(super) content_length: Option<u64>,
    content_type: &'a str,
    /// Time until the request's last byte; `None` during an upload.
    pub(super) request_duration: Option<Duration>,
    dependency: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Succeeded,
    Failed(Reason),
    /// A connection that ended without a response. Envoy does not log which side closed it, so
    /// the reason follows from its duration.
    Unanswered(Reason),
}

fn parse_id(text: &str) -> (u64, u64) {
    let (connection, start) = text.split_once(' ').unwrap_or((text, ""));
    (connection.parse().unwrap_or(0), start.parse().unwrap_or(0))
}

impl<'a> Entry<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut lines = text.split('\n');
        let mut next = || lines.next().map(|line| if line == "-" { "" } else { line });
        let tag = next()?;
        let entry = Self {
            kind: KINDS.iter().find(|(_, own)| *own == tag)?.0,
            chain: next()?,
            host: next()?,
            cluster: next()?,
            caller: next()?,
            forwarded_caller: next()?,
            sampling: next()?,
            status: next()?.parse().ok().filter(|status| *status > 0),
            grpc_status: next()?.split(' ').find_map(|code| code.parse().ok()),
            flags: next()?,
            details: next()?,
            transport_error: next()?,
            endpoint: next()?,
            latency: next()?.parse().ok().map(Duration::from_micros),
            duration: Duration::from_millis(next()?.parse().unwrap_or(0)),
            is_open: next()? == "TcpPeriodic",
            request_bytes: next()?.parse().unwrap_or(0),
            response_bytes: next()?.parse().unwrap_or(0),
            id: parse_id(next()?),
            content_length: next()?.parse().ok(),
            content_type: next()?,
            request_duration: next()?.parse().ok().map(Duration::from_millis),
            dependency: next()?,
        };
        // Reject an entry with extra lines. A line break in a certificate's URI would otherwise
        // shift the fields, and let the caller choose their values.
        next().is_none().then_some(entry)
    }

    /// Returns the outcome of the entry's call. Returns `None` if the entry is not a call, or if
    /// another entry reports the same call.
    pub(super) fn outcome(
        &self,
        reaches_application: bool,
        connect_timeout: Option<Duration>,
    ) -> Option<Outcome> {
        let failure = match self.kind {
            // Envoy dials the application before the caller's handshake, so also for a TCP health
            // check. For a service without a port, that always fails.
            Kind::Connection(_) if self.caller.is_empty() && self.endpoint.ends_with(":0") => {
                return None;
            }
            Kind::Request(_) => self.request_failure(reaches_application),
            Kind::Connection(_) => self.connection_failure(connect_timeout),
            Kind::Listener => self.listener_failure(),
            Kind::OpenRequest | Kind::OpenConnection => return None,
        };
        let is_failure_log = self.kind.log() == Some(Log::Failures);
        match (self.kind, failure) {
            // Both logs have an unfinished response. Only one may decide whether it had stalled.
            _ if self.is_unfinished() => {
                is_failure_log.then(|| failure.map_or(Outcome::Succeeded, Outcome::Failed))
            }
            _ if is_failure_log => failure.map(Outcome::Failed),
            (_, Some(_)) => None,
            (Kind::Request(_), None) => Some(Outcome::Succeeded),
            _ if self.response_bytes > 0 => self.is_first().then_some(Outcome::Succeeded),
            // A TLS error can follow a successful connect, because with TLS 1.3 the next hop
            // rejects a certificate only after the handshake.
            _ if self.has_tls_error() => Some(Outcome::Failed(Reason::Tls)),
            _ if self.request_bytes == 0 || self.is_open => None,
            _ if self.duration < MAX_RESET_TIME => Some(Outcome::Unanswered(Reason::Reset)),
            _ if self.duration < MAX_CALLER_TIMEOUT => Some(Outcome::Failed(Reason::Canceled)),
            _ => Some(Outcome::Unanswered(Reason::Canceled)),
        }
    }

    /// Returns `true` for a connection that has sent data, with neither an error nor a response.
    /// Envoy reads from the caller only once it has connected to the next hop.
    pub(super) fn is_one_way(&self) -> bool {
        matches!(self.kind, Kind::Connection(Log::Calls) | Kind::OpenConnection)
            && self.request_bytes > 0
            && self.response_bytes == 0
            && !self.has_tls_error()
            && self.connection_failure(None).is_none()
    }

    /// Returns `true` if no earlier entry has counted the connection as a call.
    pub(super) fn is_first(&self) -> bool {
        self.is_open || self.duration < OPEN_CALL_PERIOD
    }

    /// Returns `true` if the caller has left between a response's headers and its end.
    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.kind, Kind::Request(_))
            && self.status.is_some()
            && matches!(self.flags, "DC" | "DR")
    }

    /// Returns `true` if Envoy has noted nothing unusual about the call.
    pub(super) const fn is_complete(&self) -> bool {
        self.flags.is_empty()
    }

    /// Returns `true` for a connection whose dial was reset or has timed out. Envoy describes
    /// neither, and one timeout also fails the younger connections that wait for the same address.
    pub(super) fn is_unexplained_dial(&self) -> bool {
        matches!(self.kind, Kind::Connection(_))
            && self.transport_error.is_empty()
            && self.flagged_failure() == Some(Reason::ConnectFailed)
    }

    pub(super) fn body_kind(&self) -> BodyKind {
        match self.status {
            Some(101) => BodyKind::Stream,
            _ => BodyKind::of(self.content_length.is_some(), self.content_type),
        }
    }

    /// Returns the position of a key set that Envoy could not fetch for this request.
    pub(super) fn failed_key_set(&self) -> Option<usize> {
        self.dependency.split(' ').position(|has_failed| has_failed == "true")
    }

    pub(super) fn error(&self, reason: Reason) -> LastError {
        let texts = [self.transport_error, self.details, self.flags];
        let detail = texts.into_iter().find(|text| !matches!(*text, "" | "via_upstream"));
        LastError {
            reason,
            age: Duration::ZERO,
            http_status: self.status.filter(|status| *status != 200),
            endpoint: self.endpoint.into(),
            detail: detail.unwrap_or_default().into(),
        }
    }

    fn request_failure(&self, reaches_application: bool) -> Option<Reason> {
        let status = self.status.unwrap_or(0);
        let relayed = response_failure(status, self.grpc_status, reaches_application);
        let has = |text| self.details.contains(text);
        if self.flags == "DC" || self.flags == "DR" || has("downstream_remote") {
            // A disconnect by the caller is a cancellation only before the response. Afterwards, it
            // is the normal way to end a stream.
            return if self.status.is_some() { relayed } else { Some(Reason::Canceled) };
        }
        if self.details == "via_upstream" || status == 101 {
            return relayed;
        }
        if let Some(reason) = self.dependency_failure().or_else(|| self.flagged_failure()) {
            return Some(reason);
        }
        if (1..400).contains(&status) && self.grpc_status.is_none_or(|code| code == 0) {
            return None;
        }
        let reasons = [
            (REMOVED_HOST, Reason::HostRemoved),
            ("rbac_", Reason::Denied),
            ("jwt_", Reason::JwtRejected),
            ("ext_authz", Reason::Extension),
            ("lua_", Reason::Extension),
            ("wasm", Reason::Extension),
            ("remote_reset", Reason::Canceled),
        ];
        Some(match reasons.into_iter().find(|(text, _)| has(*text)) {
            Some((_, reason)) => reason,
            None if has("direct_response") && status >= 500 => Reason::NoRoute,
            None if (400..500).contains(&status) => Reason::InvalidRequest,
            None => Reason::Other,
        })
    }

    fn connection_failure(&self, connect_timeout: Option<Duration>) -> Option<Reason> {
        if self.details.starts_with("rbac_") {
            let is_removed = self.details.contains(REMOVED_HOST);
            return Some(if is_removed { Reason::HostRemoved } else { Reason::Denied });
        }
        if let Some(reason) = self.dependency_failure() {
            return Some(reason);
        }
        // The rate limit sets this flag alone. After failed dials, it accompanies their own flag.
        if self.flags == "URX" && self.endpoint.is_empty() {
            return Some(Reason::RateLimited);
        }
        // Count 90 % of the timeout as a timeout, because Envoy's timers may fire a little early.
        let is_late = connect_timeout.is_some_and(|it| self.duration >= it - it / 10);
        match self.flagged_failure()? {
            Reason::ConnectFailed if is_late => Some(Reason::ConnectTimeout),
            Reason::ConnectFailed if self.is_unexplained_dial() => {
                let is_quick = self.duration < MAX_RESET_TIME;
                Some(if is_quick { Reason::Reset } else { Reason::ConnectTimeout })
            }
            // An idle connection, or a reset after the last byte, is not a failed call.
            Reason::IdleTimeout => None,
            _ if self.flags == "UR" || self.flags == "UC" => None,
            reason => Some(reason),
        }
    }

    /// Recognizes a filter that has rejected the call because it could not decide.
    fn dependency_failure(&self) -> Option<Reason> {
        if [self.details, self.dependency].contains(&"ext_authz_error") {
            Some(Reason::AuthorizationServer)
        } else if self.details == "wasm_fail_stream" {
            Some(Reason::Wasm)
        } else {
            let is_denied = self.details.starts_with("rbac_");
            self.failed_key_set().filter(|_| is_denied).map(|_| Reason::KeySet)
        }
    }

    fn listener_failure(&self) -> Option<Reason> {
        if self.details == "over_connection_limit" {
            Some(Reason::ConnectionLimit)
        } else if self.chain.is_empty() || self.chain.starts_with(CLOSED_CHAIN) {
            Some(Reason::NoRoute)
        } else {
            self.has_tls_error().then_some(Reason::CallerTls)
        }
    }

    /// Returns `true` for a failure of TLS itself. Envoy also reports a closed socket as a TLS
    /// error, but attributes it to the `system` library.
    fn has_tls_error(&self) -> bool {
        self.transport_error.starts_with("TLS") && !self.transport_error.contains(":system")
    }

    /// Translates Envoy's response flags.
    fn flagged_failure(&self) -> Option<Reason> {
        self.flags.split(',').find_map(|flag| {
            Some(match flag {
                "NR" | "NC" => Reason::NoRoute,
                "UH" | "DF" => Reason::NoHealthyEndpoint,
                "UF" | "UC" if self.has_tls_error() => Reason::Tls,
                "UF" if self.details.contains("timeout") => Reason::ConnectTimeout,
                "UF" if self.transport_error.starts_with("TLS") => Reason::Reset,
                "UF" if self.details.ends_with("{remote_connection_failure}") => Reason::Reset,
                "UF" => Reason::ConnectFailed,
                "UC" | "UR" | "LR" => Reason::Reset,
                // A response that breaks off after its headers is a reset. It is not a protocol
                // error, because its valid headers show that the protocol was right.
                "UPE" if self.details.starts_with("upstream_reset_after_response") => Reason::Reset,
                "UPE" => Reason::Protocol,
                "DPE" | "IH" => Reason::InvalidRequest,
                "UT" | "UMSDR" | "DT" => Reason::RequestTimeout,
                "SI" => Reason::IdleTimeout,
                "UO" => Reason::UpstreamLimit,
                "RL" => Reason::RateLimited,
                "UAEX" | "RLSE" | "NFCF" | "FI" => Reason::Extension,
                // These accompany another flag, or describe no failure.
                "" | "URX" | "DI" | "DC" | "DR" | "RFCF" => return None,
                _ => Reason::Other,
            })
        })
    }
}
