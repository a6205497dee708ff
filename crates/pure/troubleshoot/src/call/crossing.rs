//! A peering's effect on the calls that cross it, in either direction.

use std::sync::Arc;

use model::{
    PeeringState, Str, Timestamp,
    peering::{StoredPeering, TunnelRole, TunnelSummary},
};

use super::{
    peering::{PeeringFacts, check},
    target::Target,
};
use crate::{
    destination::{Subject, service_name},
    quota,
    report::{Finding, Status},
    terms, tunnels,
};

/// One peering, evaluated once for all of its calls.
#[derive(Debug, Default)]
pub struct Crossing {
    row: Option<Arc<StoredPeering>>,
    now: Timestamp,
    stream: PeeringFacts,
    /// The suspensions and end dates of both sides.
    pub(crate) periods: Vec<Finding>,
    /// Set if the terms withhold all exports.
    pub(crate) withheld: Option<Finding>,
    pub(crate) tunnel: Option<Finding>,
}

impl Crossing {
    /// `row` must have its live state. `tunnel` replaces its summary, which omits the gateways.
    /// `lacks_gateway` is `true` if the partition is known to have no mesh gateway.
    pub fn new(
        row: Arc<StoredPeering>,
        tunnel: Option<&TunnelSummary>,
        lacks_gateway: bool,
        now: Timestamp,
    ) -> Self {
        let live = row.live.as_ref();
        // A quota is a hop of its own, and affects only some calls.
        let trouble =
            live.filter(|it| it.trouble != it.quota_trouble()).and_then(|it| it.trouble.clone());
        let state = Some(row.peering.state);
        let tunnel = tunnel.or_else(|| live?.tunnel.as_deref());
        let tunnel = tunnel.and_then(|it| tunnels::finding(&row.peering.name, it, now));
        let periods = terms::periods(&row, now);
        let withheld = terms::without_gateway(&row).filter(|_| lacks_gateway);
        let stream = PeeringFacts { state, trouble, ..PeeringFacts::default() };
        Self { row: Some(row), now, stream, periods, withheld, tunnel }
    }

    /// Stands for a peering that does not exist or, unless `is_visible`, that ACLs may hide.
    /// `names` lists the other peerings.
    pub fn absent(is_visible: bool, names: Vec<Str>) -> Self {
        let stream = PeeringFacts { is_visible, names, ..PeeringFacts::default() };
        Self { stream, ..Self::default() }
    }

    /// Returns the hops of the terms, the tunnels, the stream and the quota.
    pub(super) fn hops(&self, call: &Subject, has_instances: bool) -> Vec<Finding> {
        let is_outbound = !call.peer.is_local();
        let peer = if is_outbound { &call.peer } else { &call.source.peer };
        let service = &call.destination;
        // The peer's imports are not visible here, but they outlast an outage.
        let has_instances =
            has_instances || (!is_outbound && self.stream.state == Some(PeeringState::Failing));
        let target = Target { peer: peer.clone(), service: service.clone() };
        let stream = check(&target, &PeeringFacts { has_instances, ..self.stream.clone() });
        let Some(row) = &self.row else { return Vec::from_iter(is_outbound.then_some(stream)) };
        let live = row.live.as_ref().filter(|_| row.peering.state == PeeringState::Active);
        // Only the calls from a hub to a site use tunnels.
        let (withheld, role, unlisted, quota) = if is_outbound {
            let quota = live.and_then(|it| quota::import_hop(it, peer, service, has_instances));
            (None, TunnelRole::Hub, terms::not_allowed(row, &service_name(service)), quota)
        } else {
            let quota = live.and_then(|it| quota::export_hop(it, peer, service));
            (self.withheld.clone(), TunnelRole::Site, None, quota)
        };
        let tunnel = self.tunnel.clone().filter(|_| row.tunnel == Some(role));
        let stream = Some(stream).filter(|it| is_outbound || it.status != Status::Ok);
        // The allow-list concerns one service, so it follows the faults that all services share.
        let rest = [withheld, tunnel, unlisted, quota.or(stream)];
        let hops = self.periods.iter().cloned().chain(rest.into_iter().flatten());
        hops.map(|hop| terms::with_repair(hop, row, &service_name(service), self.now)).collect()
    }
}
