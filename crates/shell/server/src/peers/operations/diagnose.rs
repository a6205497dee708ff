//! Diagnoses peerings: dials those without a stream, probes those with one, and evaluates the
//! results.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::{join_all, join3};
use model::{
    PeerName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    member::MemberStatus,
    peering::{Diagnosis, Finding, StoredPeering, Verdict},
};
use serde::{Deserialize, Serialize};
use state::{Store, query};
use troubleshoot::destination::ExportDials;
use troubleshoot::peerings::{
    ConnectionProbe, DiagnosisInput, Observations, diagnose, diagnose_group, diagnose_unknown_peer,
    inquiries,
};
use troubleshoot::report::{Code, Status};

use crate::{
    Identity, RpcError,
    peers::{
        PeeringManager,
        addresses::{peering_address_lister, reachability_warnings},
        dial_order::dial_order_of,
        gateways,
        probe::{dial_now, is_responsive, probe_addresses},
        reachability::dial_imports,
    },
};

/// Maximum number of peerings diagnosed concurrently.
const MAX_CONCURRENT_PROBES: usize = 32;
/// Maximum age of a peer's reply that a diagnosis reuses. Reuse keeps a polled diagnosis from using
/// up the peer's rate limit, which traces need too.
const MAX_REPLY_AGE: Duration = Duration::from_secs(2);

/// A request to diagnose peerings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DiagnosePeerings {
    pub partition: Str,
    /// Local name of the peering to diagnose. If empty, all peerings in the partition are
    /// diagnosed.
    pub name: PeerName,
    /// DNS domain of the requesting agent, without a trailing dot.
    pub domain: Str,
    /// `true` if the requesting agent allows connections that match no intention.
    pub default_allow: bool,
    /// `true` if the requesting agent serves DNS with a token that may not read imported services.
    #[serde(default)]
    pub is_dns_denied: bool,
    /// `true` if clients depend on that token.
    #[serde(default)]
    pub is_dns_required: bool,
    /// `true` on behalf of a joined host, which may have chosen the addresses of exported proxies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_export_dials: bool,
}

impl DiagnosePeerings {
    /// Returns the request that a joined host of the partition may make without the required
    /// permissions, or `None` for any other caller.
    pub(crate) fn for_host(self, caller: &Identity) -> Option<Self> {
        let token = caller.token().filter(|token| token.host.is_some())?;
        let is_own = token.tenancy().partition == self.partition;
        // A group's diagnosis lists its members, which needs `peering:read`.
        let is_group = model::peering::referenced_group(&self.name).is_some();
        (is_own && !is_group).then_some(Self { skips_export_dials: true, ..self })
    }

    /// Keeps only the faults of the peering itself. Its services and calls belong to any namespace,
    /// and `consul doctor` gives a host its own.
    pub(crate) fn reduce_for_host(diagnosis: &mut Diagnosis) {
        let status = troubleshoot::peerings::status(diagnosis);
        let is_connected = matches!(diagnosis.verdict, Verdict::Ok | Verdict::Impaired);
        if is_connected && troubleshoot::peerings::finding(diagnosis).is_none() {
            diagnosis.details.clear();
            diagnosis.steps.clear();
            diagnosis.findings.clear();
            if status != Status::Ok {
                let reason = "its services have findings; run `consul doctor` for this host's";
                reason.clone_into(&mut diagnosis.summary);
                diagnosis.findings.push(Finding::Coded {
                    code: Code::DoctorHidden.as_str().into(),
                    reason: reason.to_owned(),
                    is_broken: status == Status::Broken,
                });
            }
        }
        diagnosis.addresses.clear();
        diagnosis.imported.clear();
        diagnosis.exported.clear();
    }

    /// Returns the required permissions. Broad read access is needed, because a diagnosis also
    /// reveals exports, intentions and service health.
    pub(crate) fn required_permissions(&self) -> Required {
        let tenancy = Tenancy::of_partition(&self.partition);
        let all = |resource| Permission::prefixed(resource, Read, &tenancy, &Str::default());
        Required::All(vec![
            Permission::unnamed(Resource::Peering, Read, &tenancy),
            Permission::unnamed(Resource::Mesh, Read, &tenancy),
            all(Resource::Service),
            all(Resource::Node),
        ])
    }
}

/// Diagnoses peerings, and also reports peer names that services are exported to but that have no
/// peering. A request for a specific name always gets a diagnosis, even if the peering does not
/// exist. `group:NAME` gets a summary of its members.
///
/// # Errors
/// Fails if peering is disabled or there is no leader.
pub(crate) async fn diagnose_peerings(
    peerings: &PeeringManager,
    params: DiagnosePeerings,
) -> Result<Vec<Diagnosis>, RpcError> {
    peerings.require_peering()?;
    peerings.replica.wait_ready().await?;
    let query = query::PeeringList { partition: params.partition.clone() };
    let mut rows = peerings.replica.store().query(&query);
    let names: Vec<PeerName> = rows.iter().map(|row| row.peering.name.clone()).collect();
    let mut unknown_peers = unknown_consumer_peers(peerings, &params.partition, &names);
    if !params.name.is_empty() {
        let store = peerings.replica.store();
        let named = state::peer_groups::expand(
            &state::Reader::new(&store),
            &params.partition,
            &params.name,
        );
        rows.retain(|row| named.iter().any(|name| row.peering.name.matches(name)));
        unknown_peers = rows.is_empty().then(|| params.name.clone()).into_iter().collect();
    }
    let mut diagnoses = Vec::new();
    for batch in rows.chunks(MAX_CONCURRENT_PROBES) {
        diagnoses.extend(
            join_all(batch.iter().map(|row| diagnose_peering(peerings, &params, row))).await,
        );
    }
    if model::peering::referenced_group(&params.name).is_some() {
        return Ok(vec![diagnose_group(&params.partition, params.name.as_shared(), diagnoses)]);
    }
    let store = peerings.replica.store();
    let names: Vec<Str> = names.into_iter().map(Str::from).collect();
    diagnoses.extend(
        unknown_peers
            .iter()
            .map(|name| diagnose_unknown_peer(&store, &params.partition, name.as_shared(), &names)),
    );
    Ok(diagnoses)
}

/// Returns the peer names that services are exported to but that match no peering, and the groups
/// without members.
fn unknown_consumer_peers(
    peerings: &PeeringManager,
    partition: &Str,
    names: &[PeerName],
) -> BTreeSet<PeerName> {
    let query = query::ExportedServices { partition: partition.clone() };
    let rows = peerings.replica.store().query(&query);
    let peers = rows.into_iter().flat_map(|row| row.consumers.peers);
    let groups = troubleshoot::groups::without_members(&peerings.replica.store(), partition);
    peers.filter(|peer| !names.contains(peer)).chain(groups).collect()
}

async fn diagnose_peering(
    peerings: &PeeringManager,
    params: &DiagnosePeerings,
    row: &Arc<StoredPeering>,
) -> Diagnosis {
    let probe = probe_connection(peerings, row).await;
    let (dials, (), unreachable_exports) = match probe {
        ConnectionProbe::Responsive => {
            join3(
                dial_imports(&peerings.replica, row),
                ask_peer(peerings, row),
                dial_exports(peerings, params, row),
            )
            .await
        }
        _ => (Vec::new(), (), None),
    };
    let link = peerings.streams.record(&row.peering.id).and_then(|record| record.link);
    let takeovers = peerings.streams.takeovers(&row.peering.id);
    let competing_dialers = takeovers.lock().await.finding(peerings.replica.clock().millis());
    let members = peerings.replica.options().links.gossip.members().borrow().clone();
    let on_consul =
        members.values().filter(|it| it.status == MemberStatus::Alive && !it.is_proconsul());
    let observed = Observations {
        competing_dialers,
        write_failure: peerings.replica.write_failure(),
        peer_cannot_write: link.is_some_and(|link| link.peer_cannot_write),
        is_dns_denied: params.is_dns_denied,
        is_dns_required: params.is_dns_required,
        dials,
        unreachable_exports,
        consul_agents: on_consul.map(|member| member.name.to_string()).collect(),
    };
    let store = peerings.replica.store();
    // Reload the row: the probe may have revealed that the peer terminated the peering.
    let latest = store.peering_by_id(&row.peering.id);
    let row = peerings.overlay().with_live_stream(latest.as_ref().unwrap_or(row));
    let options = peerings.replica.options();
    let addresses = peering_address_lister(options)(&store);
    diagnose(&DiagnosisInput {
        store: &store,
        row: &row,
        probe,
        address_problems: reachability_warnings(options, &store, &addresses),
        gateway_problem: gateway_problem(peerings, &store, &row),
        observed,
        leader: &*peerings.leader_view(),
        local_name: &options.datacenter,
        domain: &params.domain,
        default_allow: params.default_allow,
        now: peerings.replica.now(),
    })
}

async fn dial_exports(
    peerings: &PeeringManager,
    params: &DiagnosePeerings,
    row: &StoredPeering,
) -> Option<Finding> {
    if params.skips_export_dials {
        return None;
    }
    let options = peerings.replica.options();
    let dials = ExportDials::read(
        &peerings.replica.store(),
        &*peerings.leader_view(),
        &row.peering,
        &options.datacenter,
    );
    dials.finding(&options.links.node_dials.run(&dials.all).await)
}

/// Updates the cached replies that the diagnosis reads.
async fn ask_peer(peerings: &PeeringManager, row: &StoredPeering) {
    let replica = &peerings.replica;
    let all = inquiries(
        &replica.store(),
        &*peerings.leader_view(),
        &row.peering,
        &replica.options().datacenter,
    );
    join_all(all.into_iter().map(|inquiry| async move {
        let key = (row.peering.id.clone(), inquiry.encode());
        if peerings.replies.get_within(&key.0, &key.1, MAX_REPLY_AGE).is_none() {
            peerings.replies.record(&key, peerings.inquire(key.clone()).await);
        }
    }))
    .await;
}

/// Returns the reason why the peering does not use the mesh gateways although it should.
fn gateway_problem(
    peerings: &PeeringManager,
    store: &Store,
    row: &StoredPeering,
) -> Option<Finding> {
    if gateways::advertised_addresses(store).is_none() {
        return gateways::is_missing(store).then_some(Finding::NoMeshGateway);
    }
    let direct = peerings.streams.dialed(&row.peering.id).filter(|it| !it.is_local_gateway)?;
    let reason = match row.gateway_route() {
        Some(_) => "it moves to a local mesh gateway as soon as one reaches the peer",
        None => "a gateway cannot route it, because the peer's token has no TLS server name",
    };
    let reason = format!("the stream was opened directly to {}; {reason}", direct.address);
    Some(Finding::GatewayBypassed { reason })
}

/// Checks that the peer responds, and otherwise determines why the connection fails.
async fn probe_connection(peerings: &PeeringManager, row: &StoredPeering) -> ConnectionProbe {
    let id = &row.peering.id;
    if !row.peering.state.is_live() {
        return ConnectionProbe::AwaitingDialer;
    }
    let is_running = peerings.streams.is_running(id);
    if is_running && is_responsive(peerings, id).await {
        return ConnectionProbe::Responsive;
    }
    if !row.is_dialer() {
        return if is_running {
            ConnectionProbe::Unresponsive
        } else {
            ConnectionProbe::AwaitingDialer
        };
    }
    if is_running {
        return ConnectionProbe::DialFailed(probe_addresses(peerings, row).await);
    }
    if dial_now(peerings, row).await {
        ConnectionProbe::Responsive
    } else {
        let mut failures = peerings.streams.dial_failures(id);
        // List the failures at local gateways first, because the first finding becomes the summary
        // and a direct dial is only a fallback.
        let order = dial_order_of(&peerings.replica.store(), row);
        failures.sort_by_key(|failure| {
            !order.iter().any(|it| it.is_local_gateway && it.address == failure.address)
        });
        ConnectionProbe::DialFailed(failures.into_iter().map(|it| it.finding).collect())
    }
}

#[test]
fn host_reads_the_faults_of_a_peering_but_not_its_services_and_calls() {
    let call = |is_broken| Finding::CallsFailed {
        source: "cause".into(),
        destination: "cause".into(),
        reason: String::new(),
        advice: Vec::new(),
        is_broken,
    };
    for (verdict, finding, shows_cause) in [
        (Verdict::Broken, Finding::StreamSilent, true),
        (Verdict::Impaired, Finding::PeerCannotWrite, true),
        (Verdict::Impaired, call(true), false),
        (Verdict::Ok, call(false), false),
    ] {
        let services = serde_json::json!([{"Name": "private", "Healthy": 1, "Instances": 1}]);
        let full = serde_json::json!({
            "Name": "east", "Verdict": verdict, "Summary": "cause", "Details": ["cause"],
            "Steps": [], "Findings": [finding], "Addresses": ["private"],
            "Imported": services, "Exported": services,
        });
        let mut diagnosis: Diagnosis = serde_json::from_value(full).unwrap();
        let label = troubleshoot::peerings::label(&diagnosis);
        DiagnosePeerings::reduce_for_host(&mut diagnosis);
        let text = format!("{diagnosis:?}");
        assert_eq!(troubleshoot::peerings::label(&diagnosis), label);
        assert_eq!(text.contains("cause"), shows_cause, "{text}");
        assert!(!text.contains("private"), "{text}");
    }
}
