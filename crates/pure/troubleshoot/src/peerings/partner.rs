//! Findings about a peering's terms and tunnels. They come first, because they cause others.

use std::collections::BTreeSet;

use model::peering::{Finding, Peering, TunnelRole, TunnelSummary};
use state::{Reader, exports::is_mesh_service};

use super::{
    DiagnosisInput, Findings,
    exports::Exports,
    report::{Report, join_names},
    status::code,
};
use crate::{
    call::Crossing,
    commands::PeeringVerb,
    report::{Code, Finding as Hop, Status},
    terms, tunnels,
};

impl Findings<'_> {
    pub(super) fn add_coded(&mut self, hop: &Hop, is_conclusive: bool) {
        let code = hop.code.as_str().into();
        let finding =
            Finding::Coded { code, reason: hop.summary.clone(), is_broken: hop.is_broken() };
        self.add(finding, is_conclusive, Report::of(hop));
    }
}

/// Adds the findings about a connection that is down, after their cause if that is known.
pub(super) fn add_outage(
    input: &DiagnosisInput<'_>,
    tunnel: Option<&TunnelSummary>,
    mut connection: Vec<Finding>,
    found: &mut Findings<'_>,
) {
    let peer = found.context.peer;
    let secrets = input.store.peering_secrets(&input.row.peering.id);
    let expiry = secrets.and_then(|secrets| secrets.token_expired_at(input.now));
    if let Some(at) = expiry.filter(|_| connection.first() == Some(&Finding::TokenUnused)) {
        let hop = Hop::new(Code::PeeringTokenExpired, format!("its token expired at {at}"));
        found
            .add_coded(&hop.command(found.context.local_command(PeeringVerb::GenerateToken)), true);
        connection.remove(0);
    }
    // A site's stream takes the path of its tunnels, so the gateway knows why both fail. A hub
    // that answers on the stream has given a better reason.
    let has_answer = connection.iter().any(|it| code(it) == Code::PeeringRejected);
    let cause = tunnel.filter(|it| it.role == TunnelRole::Site && !has_answer);
    if let Some((hop, summary)) = cause.and_then(|it| Some((tunnels::cause(peer, it)?, it))) {
        found.add_coded(&hop.evidence_lines(tunnels::describe(summary)), true);
        connection.retain(|it| !matches!(it, Finding::LocalGatewayFailed { .. }));
    }
    found.add_connection(connection);
    for hop in terms::periods(input.row, input.now) {
        found.add_coded(&hop, false);
    }
}

/// Adds the findings about a connected peering. Returns `false` if either side has suspended it,
/// in which case no call, import or export is expected to work.
pub(super) fn add_findings(
    input: &DiagnosisInput<'_>,
    tunnel: Option<&TunnelSummary>,
    exports: &Exports,
    found: &mut Findings<'_>,
) -> bool {
    let reader = &Reader::new(input.store);
    let Peering { partition, name: peer, .. } = &input.row.peering;
    let mut is_open = true;
    let lacks_gateway = !exports.is_empty() && peering::is_withheld(reader, partition, peer);
    let crossing = Crossing::new(input.row.clone().into(), tunnel, lacks_gateway, input.now);
    for mut hop in crossing.periods {
        let is_closed = hop.is_broken();
        is_open &= !is_closed;
        // An operator of this cluster chose the suspension, so `consul doctor` only warns.
        if hop.code == Code::TermsSuspended && hop.remedy.peer.is_empty() {
            hop.set_status(Status::Warning);
        }
        found.add_coded(&hop, is_closed);
    }
    for hop in crossing.withheld.into_iter().chain(crossing.tunnel).filter(|_| is_open) {
        found.add_coded(&hop, hop.is_broken());
    }
    if !is_open {
        return false;
    }
    let mut add = |code: Code, summary: String, status: Status| {
        let is_hidden = code == Code::TermsHidden;
        let hop = Hop::new(code, summary).with_status(status);
        let hop = terms::with_origin(hop, input.row, |it| is_hidden && it.group.hide_instances);
        found.add_coded(&hop, hop.is_broken());
    };
    if input.row.tunnel == Some(TunnelRole::OneWay) && !input.overview.exports(peer).is_empty() {
        let summary = format!("{peer} gets none of its exports, because the peering is one-way");
        add(Code::TunnelOneWay, summary, Status::Warning);
    }
    if !lacks_gateway
        && reader.peering_terms(partition, peer).is_some_and(|terms| terms.hide_instances)
    {
        let plain = exports.iter().filter(|(name, instances)| {
            !instances.is_empty() && !is_mesh_service(reader, partition, name)
        });
        let names = join_names(plain.map(|(name, _)| name).collect::<Vec<_>>().into_iter());
        if !names.is_empty() {
            let summary = format!("{peer} gets neither an address nor a sidecar for {names}");
            add(Code::TermsHidden, summary, Status::Warning);
        }
    }
    let callers = callers_on_consul(input);
    if !callers.is_empty() {
        let names = join_names(callers.iter());
        let summary = format!("sidecars of Consul's agents cannot call {peer}: {names}");
        add(Code::TunnelConsulAgent, summary, Status::Broken);
    }
    true
}

/// Lists the sidecars whose calls lead to a site, but whose agents, being Consul's, lack tunnels.
fn callers_on_consul(input: &DiagnosisInput<'_>) -> Vec<String> {
    let nodes = &input.observed.consul_agents;
    if nodes.is_empty() || !input.row.is_tunnelled() {
        return Vec::new();
    }
    let mut callers = BTreeSet::new();
    for link in input.overview.upstreams(&input.row.peering.name) {
        for sidecar in input.overview.sidecars.get(&link.source.flow_end()).into_iter().flatten() {
            let declares = sidecar.service.proxy.upstreams.iter().any(|own| {
                link.upstreams.iter().any(|it| {
                    it.name.matches(&own.destination_name) && it.peer.matches(&own.destination_peer)
                })
            });
            if declares && nodes.iter().any(|node| sidecar.node.node.matches(node)) {
                callers.insert(format!("{} on {}", sidecar.service.id, sidecar.node.node));
            }
        }
    }
    Vec::from_iter(callers)
}
