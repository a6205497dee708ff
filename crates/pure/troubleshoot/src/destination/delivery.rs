//! Runs the trace's checks of a destination on behalf of the peering doctor and the topology, which
//! cover many calls at once.

use mesh::DefaultPolicy;
use model::{
    CheckServiceNode, PeerName, Str,
    intention::{Caller, Service},
};
use state::{Reader, query::LeaderView};

use super::{
    facts::{Fault, Target},
    gather::DestinationQuery,
    paths::Rows,
    wording::Subject,
};
use crate::report::{Code, Finding, Status};

/// The state of one proxy, without regard to the application behind it.
pub(crate) struct ProxyCondition {
    pub(crate) is_in_service: bool,
    /// `true` if a check shows a fault of the proxy itself, not of its application or node.
    pub(crate) fails_own_check: bool,
    /// A fault that the proxy's agent reports, although the checks keep the proxy in service.
    pub(crate) reported_fault: Option<&'static str>,
}

impl ProxyCondition {
    pub(crate) fn of(proxy: &CheckServiceNode, leader: &dyn LeaderView) -> Self {
        let path = Rows::of_proxy(proxy, leader).diagnose();
        let is_agentless = path.internal.as_ref().is_some_and(|it| it.is_agentless);
        Self {
            is_in_service: path.is_in_service,
            fails_own_check: matches!(
                path.fault,
                Some(
                    Fault::ProxyMaintenance
                        | Fault::ProxyConfig
                        | Fault::ProxyDown
                        | Fault::ConfigWarning
                )
            ),
            reported_fault: match path.fault {
                Some(Fault::Disconnected) if is_agentless => {
                    Some("it is disconnected from the servers")
                }
                Some(Fault::Unresponsive) if is_agentless => {
                    Some("it does not respond to the servers")
                }
                Some(Fault::ProxyConfig) if path.is_in_service => {
                    Some("it has no working configuration")
                }
                Some(Fault::LeafExpired) => Some("its leaf certificate has expired"),
                Some(Fault::Disconnected) => Some("it is disconnected from its agent"),
                Some(Fault::Unresponsive) => Some("it does not respond to its agent"),
                _ => None,
            },
        }
    }
}

/// Returns the hops that are not OK between the mesh and the application of a local service, for
/// calls from `peer`. The peering doctor and the topology call this, so they report every such
/// fault that a trace finds without dialing.
///
/// Exports and intentions are not evaluated, and a service without proxies has no fault: whether
/// those are problems depends on the source, and on whether it attempts the call.
pub(crate) fn delivery_findings(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    peer: &PeerName,
    destination: Service,
    datacenter: &Str,
) -> Vec<Finding> {
    let query = DestinationQuery {
        source: Caller { peer: peer.clone(), service: Service::in_default_tenancy("*") },
        destination,
        datacenter: datacenter.clone(),
        default: DefaultPolicy::Explicit(false),
    };
    let facts = query.read_paths(reader, leader).0;
    let has_no_proxies =
        |it: &Target| it.is_destination && it.paths.total == 0 && !it.is_empty_subset;
    if matches!(&facts.targets[..], [only] if has_no_proxies(only)) {
        return Vec::new();
    }
    let DestinationQuery { source, destination, .. } = query;
    let subject = Subject { source, destination, peer: PeerName::local() };
    let mut findings = facts.findings(&subject);
    // Drop `intention.unreadable`, which always appears because `read_paths` reads no intentions.
    findings.retain(|it| it.status != Status::Ok && it.code != Code::IntentionUnreadable);
    findings
}
