//! Runs the trace's checks of a destination on behalf of the peering doctor and the topology, which
//! cover many calls at once.

use mesh::DefaultPolicy;
use model::{
    PeerName, Str,
    intention::{Caller, Service},
};
use state::{Reader, query::LeaderView};

use super::{facts::Target, gather::DestinationQuery, wording::Subject};
use crate::report::{Code, Finding, Status};

impl DestinationQuery {
    pub(super) fn for_any_caller(peer: &PeerName, destination: Service, datacenter: &Str) -> Self {
        let source = Caller { peer: peer.clone(), service: Service::in_default_tenancy("*") };
        let default = DefaultPolicy::Explicit(false);
        Self { source, destination, port: None, datacenter: datacenter.clone(), default }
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
    port: Option<Str>,
    datacenter: &Str,
) -> Vec<Finding> {
    let query = DestinationQuery {
        port,
        ..DestinationQuery::for_any_caller(peer, destination, datacenter)
    };
    let facts = query.read_paths(reader, leader).0;
    let has_no_proxies =
        |it: &Target| it.is_destination && it.paths.total == 0 && !it.is_empty_subset;
    if matches!(&facts.targets[..], [only] if has_no_proxies(only)) {
        return Vec::new();
    }
    let DestinationQuery { source, destination, port, .. } = query;
    let subject = Subject { source, destination, peer: PeerName::local(), port };
    let mut findings = facts.findings(&subject);
    // Drop `intention.unreadable`, which always appears because `read_paths` reads no intentions.
    findings.retain(|it| it.status != Status::Ok && it.code != Code::IntentionUnreadable);
    findings
}
