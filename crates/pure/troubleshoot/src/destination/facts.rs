//! Facts about a destination, as the cluster that runs it knows them.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use model::{
    NodeName, PeerName, QualifiedName, Str,
    mesh::traffic::{Flow, Reason},
};
use serde::{Deserialize, Serialize};

pub(super) use super::proxies::PathKind;
use super::{observations::Observations, reachability::Reachability};
use crate::ports::Offered;

/// Maximum number of discovery chain targets that are diagnosed.
pub(super) const MAX_TARGETS: usize = 8;
/// Maximum number of proxies listed for one target, and of mesh gateways.
pub(super) const MAX_PATHS: usize = 8;
/// Maximum number of applications dialed for one diagnosis.
const MAX_DIALS: usize = 8;

/// The state of the hops at one destination, for one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Facts {
    /// The destination cluster's name for the source's peer. Empty for a local source.
    pub(super) consumer: PeerName,
    pub(super) partition: Str,
    /// `false` if the source is in a peer to which the destination is not exported.
    pub(super) is_exported: bool,
    /// `true` if the leader cannot write, so that the other facts may be outdated.
    pub(super) cannot_write: bool,
    /// `true` if the facts are those of the port that the call names. Release 0.6.0 ignores it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_about_port: bool,
    /// The destination's ports, if the call names another one. There are no targets then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) other_ports: Option<Box<Offered>>,
    /// The mesh gateways through which a peer's calls arrive.
    pub(super) gateways: Paths,
    /// The services at which calls end. Empty if a discovery chain leaves the cluster.
    pub(super) targets: Vec<Target>,
    /// `true` if the chain starts with a router, whose own service need not exist.
    pub(super) is_routed: bool,
    /// `true` if the chain has further targets, which were not diagnosed.
    pub(super) has_more_targets: bool,
    /// `true` if the discovery chain that the mesh gateways apply rewrites paths.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_rewrite: bool,
    /// Advice about a missing export, or what the peer inherits. Never sent to a peer.
    pub(super) hints: Vec<String>,
    /// The source's recent calls, as the gateways and the destination's proxies saw them.
    #[serde(default)]
    pub(super) observations: Observations,
    #[serde(default)]
    pub(super) reachability: Reachability,
    /// `true` if a reply must name no node or instance, because of the terms of the source's peer.
    #[serde(skip)]
    pub(super) hides_instances: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Target {
    /// `None` if the name is withheld.
    pub(super) name: Option<QualifiedName>,
    /// `false` if a discovery chain leads here from another name.
    pub(super) is_destination: bool,
    pub(super) is_registered: bool,
    /// `true` if the service has instances, but the chain selects a subset without any.
    pub(super) is_empty_subset: bool,
    /// `true` if an intention's JWT rule cannot be enforced, which closes every inbound listener.
    #[serde(rename = "RequiresJwt")]
    pub(super) is_closed_by_jwt: bool,
    pub(super) paths: Paths,
    /// `None` if the token may not read the service.
    pub(super) access: Option<Access>,
    /// Advice about a missing registration or a JWT rule. Never sent to a peer.
    pub(super) hints: Vec<String>,
}

/// A sample of proxies, with those that need attention first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Paths {
    pub(super) total: usize,
    /// Number of proxies that callers regard as healthy.
    pub(super) in_service: usize,
    pub(super) listed: Vec<Path>,
    /// `true` if the token may not read some of the proxies or instances. None is listed then.
    pub(super) is_hidden: bool,
    /// Number of proxies in service whose agents cannot update the catalog.
    #[serde(default)]
    pub(super) stale: usize,
}

/// One proxy, and the application behind it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Path {
    pub(super) kind: PathKind,
    /// Node on which the fault is. Empty if withheld.
    pub(super) node: NodeName,
    /// ID of the application's instance. Empty if withheld or unknown.
    pub(super) instance: Str,
    /// `true` if callers send calls here.
    pub(super) is_in_service: bool,
    pub(super) fault: Option<Fault>,
    /// `true` if gossip reports `node` as failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_node_failed: bool,
    /// The reason for `fault`, if the proxy's status shows one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cause: Option<crate::proxies::cause::Cause>,
    /// Never sent to a peer.
    pub(super) internal: Option<Internal>,
}

/// The first thing that is wrong on a path. The names are part of the protocol between peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Fault {
    NodeMaintenance,
    NodeDown,
    ProxyMaintenance,
    ListenerClosed,
    ProxyConfig,
    ProxyDown,
    /// The proxy's agent has removed it from the catalog, because its token is rejected.
    Withdrawn,
    /// The proxy passes its checks, but does not respond to its agent.
    Unresponsive,
    Loopback,
    Maintenance,
    ApplicationDown,
    /// The address to which the sidecar forwards refused a connection.
    Refused,
    /// Like `Refused`, and the instance is registered with another port.
    WrongPort,
    /// Like `Refused`, but the application accepts connections at the same port of its node's
    /// address, so it does not listen on loopback.
    NodeAddressOnly,
    /// The proxy passes its checks, but is disconnected from its agent.
    Disconnected,
    /// The proxy listens on loopback, but is registered with another address.
    BoundToLoopback,
    /// The proxy gets calls, but serves only a part of its configuration.
    ConfigWarning,
    /// The application has no health check, and was not dialed.
    NoCheck,
    /// The sidecar forwards to an address that was neither checked nor dialed.
    OtherAddress,
    LeafExpired,
    /// The proxy has no agent, and no server reports its status.
    Unreported,
    /// An Envoy extension of the proxy can refuse calls.
    Extension,
    /// A terminating gateway's token lacks `service:write` on the linked service.
    NotServed,
    /// The application fails the sidecar's plaintext requests, and answers a TLS handshake.
    ExpectsTls,
    /// A fault that only a later version knows.
    #[serde(other)]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Internal {
    pub(super) proxy_id: Str,
    /// Check output, a maintenance reason, or the addresses concerned.
    pub(super) evidence: Vec<String>,
    pub(super) application: Option<Application>,
    #[serde(default)]
    pub(super) is_agentless: bool,
    /// The commands that remove the path's `cause`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) commands: Vec<String>,
}

/// An application that can be dialed from its sidecar's machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Application {
    pub(super) node_address: Str,
    pub(super) ip: IpAddr,
    pub(super) port: u16,
    pub(super) is_registered_port: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Access {
    pub(super) verdict: Verdict,
    /// `true` if some or all of the allowed requests need a JWT.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) needs_jwt: bool,
    /// `true` if the intention that denies the source does not name it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_wildcard_denial: bool,
    /// The peer group that the deciding intention names. Never sent to a peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) group: Option<PeerName>,
    /// The deciding intention, its permissions and near misses. Never sent to a peer.
    pub(super) evidence: Vec<String>,
}

/// The effect of the intentions. The names are part of the protocol between peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    Allowed,
    AllowedByDefault,
    Denied,
    DeniedByDefault,
    PerRequest,
    NoRequestAllowed,
    #[serde(other)]
    Other,
}

/// The agent that dials applications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub node: NodeName,
    pub address: IpAddr,
}

impl Fault {
    /// Returns `true` if calls may succeed despite the fault.
    pub(super) const fn is_inconclusive(self) -> bool {
        matches!(
            self,
            Self::Disconnected
                | Self::BoundToLoopback
                | Self::ConfigWarning
                | Self::NoCheck
                | Self::OtherAddress
                | Self::Unreported
                | Self::Extension
                | Self::Other
        )
    }
}

impl Verdict {
    /// Returns `true` if some calls reach the application.
    pub(super) const fn admits(self) -> bool {
        matches!(self, Self::Allowed | Self::AllowedByDefault | Self::PerRequest)
    }
}

impl Target {
    pub(super) fn admits_source(&self) -> bool {
        !self.is_closed_by_jwt && self.access.as_ref().is_some_and(|it| it.verdict.admits())
    }
}

impl Path {
    /// Returns the application's address if it is worth dialing and `host` shares its machine.
    fn application_on(&self, host: &Host) -> Option<SocketAddr> {
        let application = self.internal.as_ref()?.application.as_ref()?;
        let is_same_machine = self.node.matches_ascii(&host.node)
            || application.node_address.parse::<IpAddr>().is_ok_and(|node| {
                node == host.address || (node.is_loopback() && host.address.is_loopback())
            });
        let is_undecided = matches!(
            self.fault,
            None | Some(Fault::NoCheck | Fault::OtherAddress | Fault::Extension)
        );
        (is_same_machine && self.is_in_service && is_undecided)
            .then(|| SocketAddr::new(application.ip, application.port))
    }
}

impl Facts {
    /// Returns the addresses on `host`'s own machine to which sidecars forward calls. A peer's
    /// source that the intentions deny must not cause a connection, or learn its result.
    pub fn applications_on(&self, host: &Host) -> Vec<SocketAddr> {
        let is_admitted = |target: &&Target| self.consumer.is_local() || target.admits_source();
        let paths = self.targets.iter().filter(is_admitted).flat_map(|it| &it.paths.listed);
        let addresses: BTreeSet<_> = paths.filter_map(|path| path.application_on(host)).collect();
        addresses.into_iter().take(MAX_DIALS).collect()
    }

    /// Records that one of [`Self::applications_on`] accepted or refused a connection.
    pub fn record_dial(&mut self, host: &Host, address: SocketAddr, is_accepted: bool) {
        let paths = self.targets.iter_mut().flat_map(|target| &mut target.paths.listed);
        for path in paths.filter(|path| path.application_on(host) == Some(address)) {
            let Some(internal) = &mut path.internal else { continue };
            let is_registered_port =
                internal.application.as_ref().is_some_and(|it| it.is_registered_port);
            path.fault = match (is_accepted, is_registered_port) {
                (true, _) => path.fault.filter(|fault| *fault == Fault::Extension),
                (false, true) => Some(Fault::Refused),
                (false, false) => Some(Fault::WrongPort),
            };
            if !is_accepted {
                internal.evidence.push(format!("{address} refused a connection from the agent."));
            }
        }
    }

    /// Records that an application which refused a connection at the loopback address `refused`
    /// accepts one at the same port of `host`'s address.
    pub fn record_listener_at_node_address(&mut self, host: &Host, refused: SocketAddr) {
        let paths = self.targets.iter_mut().flat_map(|target| &mut target.paths.listed);
        for path in paths.filter(|path| path.fault == Some(Fault::Refused)) {
            let Some(internal) = &mut path.internal else { continue };
            if internal.application.as_ref().is_some_and(|it| it.port == refused.port()) {
                path.fault = Some(Fault::NodeAddressOnly);
                let address = SocketAddr::new(host.address, refused.port());
                internal.evidence.push(format!("{address} accepted one."));
            }
        }
    }

    /// Returns `true` if a sidecar's requests fail as they would at an application that expects
    /// TLS. Some servers answer plaintext with status 400.
    pub fn may_expect_tls(&self) -> bool {
        let sidecars = self.observations.listed.iter().filter(|it| it.kind == PathKind::Sidecar);
        sidecars.map(|it| &it.flow).filter(|flow| flow.is_http).any(|Flow { latest, .. }| {
            matches!(latest.main_reason(), Some(Reason::Reset | Reason::Protocol))
                || latest.client_errors >= latest.calls.max(1)
        })
    }

    /// Records that one of [`Self::applications_on`] answered a TLS handshake.
    pub fn record_tls(&mut self, host: &Host, address: SocketAddr) {
        let paths = self.targets.iter_mut().flat_map(|target| &mut target.paths.listed);
        for path in paths.filter(|path| path.application_on(host) == Some(address)) {
            path.fault = Some(Fault::ExpectsTls);
        }
    }

    /// Records that the leader cannot write. The reply about a missing export never varies.
    pub const fn record_write_failure(&mut self) {
        self.cannot_write = self.is_exported;
    }
}
