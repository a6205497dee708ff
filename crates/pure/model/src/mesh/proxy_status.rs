//! The status of a proxy's configuration, as its agent reports it. It is never stored.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{Timestamp, tunnel::TunnelStatus};

/// The state of a proxy's configuration stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyStatus {
    /// The program and its version, such as `envoy 1.40.0`. Empty until the proxy connects.
    pub software: String,
    pub state: ConfigState,
    pub connected: bool,
    /// `true` if the built-in proxy announced a clean exit on its latest stream.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// Time at which the latest stream received its first configuration.
    pub connected_at: Option<Timestamp>,
    pub last_acknowledged_at: Option<Timestamp>,
    /// The reason why an xDS stream for this proxy was recently denied, while none is connected.
    ///
    /// Any caller can open a stream in the proxy's name, so a denial can explain a failure of the
    /// proxy but never proves one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denied_stream: Option<StreamDenial>,
    /// The error of the last request for a leaf certificate, while the proxy waits for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited_leaf: Option<String>,
    /// Remains after the proxy has recovered.
    pub last_rejection: Option<LastRejection>,
    /// The output of the proxy's configuration check, while that check exists.
    pub problem: Option<String>,
    pub problem_is_critical: bool,
    /// Settings that have no effect.
    pub warnings: Vec<String>,
    /// Descriptions of the upstreams that have no endpoints because the proxy's token may not read
    /// them.
    pub hidden_upstreams: Vec<String>,
    /// The leaf certificate that expires first, among those sent to the proxy.
    pub leaf: Option<LeafValidity>,
    /// Set while Envoy drains connections after a denial, a host's removal or a change of its
    /// extensions: the time until which open connections may keep the previous configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draining_until: Option<Timestamp>,
    /// The Raft index up to which the proxy has acknowledged the removals of hosts. `None` if it is
    /// not connected, or if it or its agent cannot enforce removals.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removals_index: Option<u64>,
    /// Set while the agent keeps the proxy out of the catalog, because the token that registered it
    /// cannot report its failure there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<Box<WithdrawnProxy>>,
    /// For a proxy without an agent, the node name of the server that holds or last held its
    /// stream. Such a proxy has no configuration check, so it gets calls despite a `problem`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The reason that a connected Envoy does not report its calls, although reporting is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report_gap: Option<ReportGap>,
    /// A mesh gateway's tunnels, ordered by peering ID. Routing does not use them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tunnels: Vec<TunnelStatus>,
}

/// The reason that an Envoy does not report its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReportGap {
    /// Envoy's own connections do not reach the gRPC port.
    NoRoute,
    /// The gRPC port requires a client certificate, which only `consul-dataplane` has.
    ClientCertificate,
    /// Envoy lacks what reporting needs. A reason that only a later version knows is read as this.
    #[serde(other)]
    Unsupported,
}

/// The extent to which a proxy refuses the certificates of a removed host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Enforcement {
    Enforced,
    /// The proxy refuses new calls. Open connections may last until this time.
    Draining(Timestamp),
    /// The proxy is connected, and has yet to acknowledge the removal.
    Pending,
    /// The proxy or its agent is from a release that knows no removals.
    Unsupported,
    /// The proxy is not connected, and may be running with an outdated configuration.
    Unknown,
}

/// The reason that a request for a proxy's configuration was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StreamDenial {
    UnknownToken,
    #[serde(other)]
    MissingPermission,
}

/// The names of a proxy that the catalog lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WithdrawnProxy {
    pub name: String,
    pub kind: String,
    /// The service that a sidecar represents, or a gateway's own name.
    pub service: String,
}

/// The relation between the configuration that a proxy runs and the one that its agent has for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConfigState {
    /// No stream has received a configuration since the agent started.
    #[default]
    NeverConnected,
    Disconnected,
    /// The proxy's token was rejected.
    Denied,
    /// A change has yet to be applied.
    Pending,
    Current,
    /// The proxy could not apply a part of the configuration.
    Rejected,
    /// The proxy has not acknowledged a change in time.
    Unresponsive,
    /// The proxy acknowledges nothing. A state that only a later version knows is read as this one.
    #[serde(other)]
    Unconfirmed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LastRejection {
    pub at: Timestamp,
    pub resource_type: String,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LeafValidity {
    pub valid_after: Timestamp,
    pub valid_before: Timestamp,
}

/// A status as a server holds it in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReportedStatus {
    pub status: Arc<ProxyStatus>,
    /// Time of receipt, on the leader's clock.
    pub reported_at: Timestamp,
    /// `true` if the agent has not repeated the report in time.
    pub is_expired: bool,
}

impl ReportedStatus {
    /// Like [`ProxyStatus::enforcement`], but an expired report promises no progress.
    pub fn enforcement(&self, removal_index: u64) -> Enforcement {
        match self.status.enforcement(removal_index) {
            Enforcement::Pending if self.is_expired => Enforcement::Unknown,
            enforcement => enforcement,
        }
    }
}

/// Returns the approximate size of a tunnel's status, in memory and as JSON, in bytes.
fn tunnel_bytes(status: &TunnelStatus) -> usize {
    let error = status.last_error.as_ref();
    let error = error.map(|it| 80 + it.cause.as_str().len() + it.address.len() + it.detail.len());
    150 + status.peer.len() + status.peering_id.len() + error.unwrap_or(0)
}

impl ProxyStatus {
    /// Program name of the built-in proxy in [`Self::software`].
    pub const BUILT_IN: &str = "built-in";
    /// Maximum length of each text of a reported status, in bytes.
    pub const MAX_TEXT_BYTES: usize = 1_024;
    /// Maximum number of warnings, and of hidden upstreams, of a reported status.
    pub const MAX_WARNINGS: usize = 16;
    /// Maximum size of the statuses of tunnels, in bytes.
    const MAX_TUNNEL_BYTES: usize = 512 << 10;

    /// Removes the last statuses until the rest fit in a report.
    pub fn truncate_tunnels(tunnels: &mut Vec<TunnelStatus>) {
        let mut bytes = 0;
        tunnels.retain(|status| {
            bytes += tunnel_bytes(status);
            bytes <= Self::MAX_TUNNEL_BYTES
        });
        tunnels.shrink_to_fit();
    }

    pub fn is_built_in(&self) -> bool {
        self.software.starts_with(Self::BUILT_IN)
    }

    /// Returns the proxy's progress with the removal that was committed at `removal_index`.
    pub fn enforcement(&self, removal_index: u64) -> Enforcement {
        match self.removals_index {
            _ if !self.connected => Enforcement::Unknown,
            Some(index) if index >= removal_index => {
                self.draining_until.map_or(Enforcement::Enforced, Enforcement::Draining)
            }
            Some(_) => Enforcement::Pending,
            // A built-in proxy shows what it supports only in its first acknowledgement.
            None if self.state == ConfigState::Pending => Enforcement::Pending,
            None => Enforcement::Unsupported,
        }
    }

    /// Shortens the status to the limits of a report, and marks what was cut.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        Self::truncate_tunnels(&mut self.tunnels);
        for list in [&mut self.warnings, &mut self.hidden_upstreams] {
            if list.len() > Self::MAX_WARNINGS {
                let omitted = list.drain(Self::MAX_WARNINGS - 1..).len();
                list.push(format!("and {omitted} more"));
            }
            list.shrink_to_fit();
        }
        let rejection = self.last_rejection.iter_mut();
        let withdrawn = self.withdrawn.iter_mut().map(|it| &mut **it);
        let texts = rejection
            .flat_map(|rejection| [&mut rejection.resource_type, &mut rejection.message])
            .chain(withdrawn.flat_map(|it| [&mut it.name, &mut it.kind, &mut it.service]))
            .chain([&mut self.software])
            .chain(&mut self.problem)
            .chain(&mut self.awaited_leaf)
            .chain(&mut self.server)
            .chain(&mut self.warnings)
            .chain(&mut self.hidden_upstreams);
        for text in texts.filter(|text| text.len() > Self::MAX_TEXT_BYTES) {
            let kept = text.char_indices().take_while(|(at, _)| at + 7 <= Self::MAX_TEXT_BYTES);
            *text = kept.map(|(_, character)| character).chain("...".chars()).collect();
        }
        self
    }

    /// Returns the total length of the texts, in bytes.
    pub fn text_bytes(&self) -> usize {
        let rejection = self.last_rejection.iter();
        rejection
            .flat_map(|rejection| [&rejection.resource_type, &rejection.message])
            .chain(self.withdrawn.iter().flat_map(|it| [&it.name, &it.kind, &it.service]))
            .chain([&self.software])
            .chain(&self.problem)
            .chain(&self.awaited_leaf)
            .chain(&self.server)
            .chain(&self.warnings)
            .chain(&self.hidden_upstreams)
            .map(String::len)
            .chain(self.tunnels.iter().map(tunnel_bytes))
            .sum()
    }
}

impl fmt::Display for ReportGap {
    /// Formats the cause and the fix, as sentences.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoRoute => {
                "Envoy's reports do not reach the server, and consul-dataplane does not relay them. \
                 Allow TCP from Envoy to the gRPC port of each server's own address."
            }
            Self::ClientCertificate => {
                "Envoy has no client certificate for its reports, which tls.grpc.verify_incoming \
                 requires. Rely on ACL tokens instead, or set report_traffic = false."
            }
            Self::Unsupported => {
                "This Envoy cannot report its calls. Run a standard build of Envoy 1.28 or later."
            }
        })
    }
}

impl fmt::Display for ConfigState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::NeverConnected => "never connected",
            Self::Disconnected => "disconnected",
            Self::Denied => "token rejected",
            Self::Pending => "pending",
            Self::Current => "current",
            Self::Rejected => "rejected",
            Self::Unresponsive => "unresponsive",
            Self::Unconfirmed => "unconfirmed",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_is_bounded_marked_and_idempotent() {
        let warnings = vec!["𝄞".repeat(1_000); 20];
        let status = ProxyStatus { warnings, ..ProxyStatus::default() }.truncated();
        assert_eq!(status.warnings.len(), ProxyStatus::MAX_WARNINGS);
        assert_eq!(status.warnings[15], "and 5 more");
        assert!(status.warnings[0].ends_with("𝄞..."));
        assert!(status.warnings[0].len() <= ProxyStatus::MAX_TEXT_BYTES);
        assert_eq!(status.clone().truncated(), status);
    }

    #[test]
    fn tunnels_of_a_thousand_sites_fit_in_a_bounded_report() {
        let tunnel = TunnelStatus { peering_id: "x".repeat(36).into(), ..TunnelStatus::default() };
        let status =
            |count| ProxyStatus { tunnels: vec![tunnel.clone(); count], ..ProxyStatus::default() };
        assert_eq!(status(1_000).truncated(), status(1_000));
        assert!(status(9_000).text_bytes() > ProxyStatus::MAX_TUNNEL_BYTES);
        assert!(status(9_000).truncated().text_bytes() <= ProxyStatus::MAX_TUNNEL_BYTES);
    }

    #[test]
    fn removal_is_enforced_only_once_it_is_acknowledged() {
        let end = Timestamp(9);
        for (connected, removals_index, draining_until, expected) in [
            (true, Some(7), None, Enforcement::Enforced),
            (true, Some(8), Some(end), Enforcement::Draining(end)),
            (true, Some(6), Some(end), Enforcement::Pending),
            (true, None, None, Enforcement::Unsupported),
            (false, None, None, Enforcement::Unknown),
        ] {
            let status = ProxyStatus {
                state: ConfigState::Current,
                connected,
                removals_index,
                draining_until,
                ..ProxyStatus::default()
            };
            assert_eq!(status.enforcement(7), expected);
        }
    }

    #[test]
    fn state_of_a_later_version_is_not_current() {
        let state: ConfigState = serde_json::from_str(r#""draining""#).unwrap();
        assert_eq!(state, ConfigState::Unconfirmed);
    }
}
