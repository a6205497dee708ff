//! The rules of the trace, for the reports that cover many calls at once.

use mesh::DefaultPolicy;
use model::{
    PeerName, Str,
    intention::{Caller, Service},
};
use state::{Reader, query::LeaderView};

use super::{facts::Target, gather::DestinationQuery, wording::Subject};
use crate::report::Finding;

/// Returns the first broken hop between the mesh and the application of a local service, for calls
/// from `peer`. The peering doctor and the topology call this, so they report every such fault that
/// a trace finds without dialing.
///
/// Exports and intentions are not evaluated, and a service without proxies has no fault: whether
/// those are problems depends on the source, and on whether it attempts the call.
pub fn delivery_fault(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    peer: &PeerName,
    destination: Service,
    datacenter: &Str,
) -> Option<Finding> {
    let query = DestinationQuery {
        source: Caller { peer: peer.clone(), service: Service::in_default_tenancy("*") },
        destination,
        datacenter: datacenter.clone(),
        default: DefaultPolicy::Explicit(false),
    };
    let facts = query.read_paths(reader, leader);
    let has_no_proxies =
        |it: &Target| it.is_destination && it.paths.total == 0 && !it.is_empty_subset;
    if matches!(&facts.targets[..], [only] if has_no_proxies(only)) {
        return None;
    }
    let DestinationQuery { source, destination, .. } = query;
    let subject = Subject { source, destination, peer: PeerName::local() };
    facts.findings(&subject).into_iter().find(Finding::is_broken)
}
