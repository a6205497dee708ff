//! Diagnoses peerings: dials those without a stream, probes those with one, and evaluates the
//! results.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all, join3};
use model::{
    NodeName, PeerName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    member::MemberStatus,
    peering::{Diagnosis, Finding, StoredPeering, Verdict},
};
use parking_lot::Mutex;
use raft::rt::{
    self, Instant,
    channel::{Mutex as AsyncMutex, Semaphore},
};
use serde::{Deserialize, Serialize};
use state::{Store, query};
use troubleshoot::changes::Requester;
use troubleshoot::destination::{ExportDials, Reachability};
use troubleshoot::peerings::{
    ConnectionProbe, DiagnosisInput, Observations, Overview, diagnose, diagnose_group,
    diagnose_unknown_peer, inquiries,
};
use troubleshoot::report::{Code, Group, Status};

use crate::{
    Identity, RpcError,
    peers::{
        PeeringManager,
        addresses::{peering_address_lister, reachability_warnings},
        dial_order::dial_order_of,
        gateways,
        probe::{dial_now, is_responsive, probe_addresses},
        reachability::dial_imports,
        reply_cache::Hold,
    },
};

/// Maximum number of imported endpoints that one request dials at a time.
const MAX_IMPORT_DIALS: usize = 512;
/// Maximum number of sets of exports that one request has the mesh gateways dial at a time.
const MAX_EXPORT_DIALS: usize = 4;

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
    /// Time after which a peering whose probes have not ended is left out of the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_limit_ms: Option<u32>,
    /// The permissions with which changes are listed. Only the leader sets them.
    #[serde(skip)]
    pub requester: Option<Requester>,
    /// `true` for a joined host, which may not read the imports' names. Only the leader sets it.
    #[serde(skip)]
    pub hides_imports: bool,
}

impl DiagnosePeerings {
    /// Lists the changes that `caller` may read, except in a survey for `consul doctor`, which an
    /// agent may request on behalf of a token with fewer permissions.
    pub(crate) fn list_changes_for(&mut self, caller: &Identity) {
        let is_direct = !self.skips_export_dials && self.time_limit_ms.is_none();
        self.requester = is_direct.then(|| Requester(caller.authorizer().cloned()));
    }

    /// Returns the request that a joined host of the partition may make without the required
    /// permissions, or `None` for any other caller.
    pub(crate) fn for_host(self, caller: &Identity) -> Option<Self> {
        let token = caller.token().filter(|token| token.host.is_some())?;
        let is_own = token.tenancy().partition == self.partition;
        // A group's diagnosis lists its members, which needs `peering:read`.
        let is_group = model::peering::referenced_group(&self.name).is_some();
        (is_own && !is_group).then_some(Self {
            skips_export_dials: true,
            hides_imports: true,
            ..self
        })
    }

    /// Keeps only the faults of the peering itself. Its services and calls belong to any namespace,
    /// and `consul doctor` gives a host its own. The request must be from [`Self::for_host`].
    pub(crate) fn reduce_for_host(diagnosis: &mut Diagnosis) {
        let status = troubleshoot::peerings::status(diagnosis);
        let is_connected = matches!(diagnosis.verdict, Verdict::Ok | Verdict::Impaired);
        let fault = troubleshoot::peerings::finding(diagnosis);
        if diagnosis.verdict == Verdict::Missing {
            "there is no such peering".clone_into(&mut diagnosis.summary);
            diagnosis.details.clear();
            diagnosis.steps.clear();
            diagnosis.findings =
                vec![Finding::ExportedToUnknownPeer { exported: Vec::new(), suggestion: None }];
        } else if !is_connected {
            diagnosis.findings.retain(|it| !matches!(it, Finding::CallsFailed { .. }));
        } else if let Some(fault) = fault {
            // The text of all findings is merged, so it is kept or replaced as a whole.
            if !diagnosis.findings.iter().all(names_no_service) {
                let code = fault.code.as_str();
                let own = diagnosis.findings.iter().find_map(|it| match it {
                    Finding::Coded { code: other, reason, .. } if &**other == code => {
                        names_no_service(it).then(|| reason.clone())
                    }
                    _ => None,
                });
                let reason = own.unwrap_or_else(|| {
                    format!("it has the finding {code}, whose details need an operator's token")
                });
                diagnosis.summary.clone_from(&reason);
                diagnosis.details = vec![fault.code.advice()];
                diagnosis.steps.clear();
                let is_broken = fault.is_broken();
                diagnosis.findings = vec![Finding::Coded { code: code.into(), reason, is_broken }];
            }
        } else {
            diagnosis.details.clear();
            diagnosis.steps.clear();
            diagnosis.findings.clear();
            if status == Status::Unknown {
                let reason = "some of its services could not be checked".to_owned();
                diagnosis.summary.clone_from(&reason);
                diagnosis.findings.push(Finding::CallsUnchecked { services: Vec::new(), reason });
            } else if status != Status::Ok {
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

/// Returns `true` if neither a connected peering's finding nor its text can name a service.
fn names_no_service(finding: &Finding) -> bool {
    if matches!(finding, Finding::CallsFailed { .. }) {
        return false;
    }
    match troubleshoot::peerings::code(finding) {
        Code::ServerCannotWrite
        | Code::DestinationCannotWrite
        | Code::DnsToken
        | Code::PeeringGatewayBypassed
        | Code::PeeringSharedSecret
        | Code::PeeringSharedCa
        | Code::PeeringQuotaNearlyFull
        | Code::PeeringThrottled
        | Code::TermsSuspended
        | Code::TermsEnded
        | Code::TermsEnding
        | Code::TermsOverdue => true,
        Code::TunnelConsulAgent => false,
        code => code.group() == Group::Tunnel,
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
        let named: BTreeSet<PeerName> = named.iter().map(<PeerName>::folded).collect();
        rows.retain(|row| named.contains(&row.peering.name.folded()));
        unknown_peers = rows.is_empty().then(|| params.name.clone()).into_iter().collect();
    }
    let mut diagnoses = diagnose_all(peerings, &params, &rows).await;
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
    let names: BTreeSet<PeerName> = names.iter().cloned().collect();
    peers.filter(|peer| !names.contains(peer)).chain(groups).collect()
}

/// Probes all peerings at once, and then evaluates them against one version of the store.
async fn diagnose_all(
    peerings: &PeeringManager,
    params: &DiagnosePeerings,
    rows: &[Arc<StoredPeering>],
) -> Vec<Diagnosis> {
    let options = peerings.replica.options();
    let leader = peerings.leader_view();
    let partition = &params.partition;
    let hold = Hold::default();
    let probes = Probes {
        hold: &hold,
        peerings,
        params,
        deadline: params.time_limit_ms.map(|it| rt::now() + Duration::from_millis(it.into())),
        overview: Overview::read(
            &peerings.replica.store(),
            &*leader,
            partition,
            &options.datacenter,
        ),
        import_permits: Semaphore::new(MAX_IMPORT_DIALS),
        export_permits: Semaphore::new(MAX_EXPORT_DIALS),
        export_results: Mutex::default(),
    };
    let mut pending = Vec::new();
    for row in rows {
        pending.push(probes.run(row));
    }
    let results = join_all(pending).await;

    // Read again, because the probes may have taken many seconds.
    let store = peerings.replica.store();
    let overview = probes.overview.refreshed(&store, &*leader, &options.datacenter);
    let addresses = peering_address_lister(options)(&store);
    let address_problems = reachability_warnings(options, &store, &addresses);
    let mut consul_agents = consul_agents(peerings);
    let mut diagnoses = Vec::new();
    for (row, result) in rows.iter().zip(results) {
        let Some((probe, observed)) = result else { continue };
        rt::yield_now().await;
        // The probe may have revealed that the peer terminated the peering.
        let latest = store.peering_by_id(&row.peering.id);
        let row = peerings.overlay().with_live_stream(latest.as_ref().unwrap_or(row));
        let input = DiagnosisInput {
            store: &store,
            overview: &overview,
            row: &row,
            probe,
            address_problems: address_problems.clone(),
            gateway_problem: gateway_problem(peerings, &store, &row),
            observed: Observations { consul_agents, ..observed },
            leader: &*leader,
            local_name: &options.datacenter,
            domain: &params.domain,
            default_allow: params.default_allow,
            now: peerings.replica.now(),
        };
        diagnoses.push(diagnose(&input));
        consul_agents = input.observed.consul_agents;
    }
    diagnoses
}

fn consul_agents(peerings: &PeeringManager) -> Vec<String> {
    let members = peerings.replica.options().links.gossip.members().borrow().clone();
    let on_consul =
        members.values().filter(|it| it.status == MemberStatus::Alive && !it.is_proconsul());
    on_consul.map(|member| member.name.to_string()).collect()
}

/// The nodes of mesh gateways, and the addresses that they dial.
type DialSet = (Vec<NodeName>, Vec<SocketAddr>);
/// Locked while the dials are under way.
type SharedResult = Arc<AsyncMutex<Option<Reachability>>>;

/// The state that the probes of one request share.
struct Probes<'a> {
    hold: &'a Hold,
    peerings: &'a PeeringManager,
    params: &'a DiagnosePeerings,
    deadline: Option<Instant>,
    overview: Overview,
    import_permits: Semaphore,
    export_permits: Semaphore,
    /// Peers with the same exports share one test.
    export_results: Mutex<BTreeMap<DialSet, SharedResult>>,
}

impl Probes<'_> {
    /// Returns `None` at the deadline.
    fn run<'s>(
        &'s self,
        row: &'s StoredPeering,
    ) -> BoxFuture<'s, Option<(ConnectionProbe, Observations)>> {
        Box::pin(async move {
            match self.deadline {
                Some(deadline) => rt::timeout_at(deadline, self.observe(row)).await.ok(),
                None => Some(self.observe(row).await),
            }
        })
    }

    async fn observe(&self, row: &StoredPeering) -> (ConnectionProbe, Observations) {
        let peerings = self.peerings;
        let probe = Box::pin(probe_connection(peerings, row)).await;
        let (dials, (), unreachable_exports) = match probe {
            ConnectionProbe::Responsive => {
                join3(
                    dial_imports(&peerings.replica, &self.overview, &self.import_permits, row),
                    ask_peer(peerings, &self.overview, self.hold, row),
                    self.dial_exports(row),
                )
                .await
            }
            _ => (Vec::new(), (), None),
        };
        let link = peerings.streams.record(&row.peering.id).and_then(|record| record.link);
        let takeovers = peerings.streams.takeovers(&row.peering.id);
        let competing_dialers = takeovers.lock().await.finding(peerings.replica.clock().millis());
        let observed = Observations {
            competing_dialers,
            write_failure: peerings.replica.write_failure(),
            peer_cannot_write: link.is_some_and(|link| link.peer_cannot_write),
            requester: self.params.requester.clone(),
            hides_imports: self.params.hides_imports,
            is_dns_denied: self.params.is_dns_denied,
            is_dns_required: self.params.is_dns_required,
            dials,
            unreachable_exports,
            ..Observations::default()
        };
        (probe, observed)
    }

    async fn dial_exports(&self, row: &StoredPeering) -> Option<Finding> {
        if self.params.skips_export_dials {
            return None;
        }
        let options = self.peerings.replica.options();
        let dials = ExportDials::read(
            &self.peerings.replica.store(),
            &*self.peerings.leader_view(),
            &row.peering,
            self.overview.exports(&row.peering.name),
            &options.datacenter,
        );
        let set = (dials.all.nodes().to_vec(), dials.all.addresses());
        let shared = Arc::clone(self.export_results.lock().entry(set).or_default());
        let mut result = shared.lock().await;
        if result.is_none() {
            let _permit = self.export_permits.acquire().await;
            *result = Some(options.links.node_dials.run(&dials.all).await);
        }
        dials.finding(result.as_ref()?)
    }
}

/// Updates the cached replies that the diagnosis reads.
async fn ask_peer(
    peerings: &PeeringManager,
    overview: &Overview,
    hold: &Hold,
    row: &StoredPeering,
) {
    let all = inquiries(overview, &row.peering);
    join_all(all.into_iter().map(|inquiry| async move {
        let key = (row.peering.id.clone(), inquiry.encode());
        if peerings.replies.reserve(&key, hold) {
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
fn fault_of_a_peering_reveals_no_service_to_a_host() {
    let names = || vec![Str::from("private")];
    let import = || Finding::ImportsUncallable { services: names() };
    let unknown = Finding::ExportedToUnknownPeer { exported: names(), suggestion: None };
    for (verdict, findings) in [
        (Verdict::Impaired, vec![Finding::PeerCannotWrite, import()]),
        (Verdict::Impaired, vec![import()]),
        (Verdict::Missing, vec![unknown]),
    ] {
        let full = serde_json::json!({
            "Name": "east", "Verdict": verdict, "Summary": "", "Details": ["Served: private."],
            "Steps": [], "Findings": findings, "Addresses": [], "Exported": [],
            "Imported": [{"Name": "private", "Healthy": 1, "Instances": 1}],
        });
        let mut diagnosis: Diagnosis = serde_json::from_value(full).unwrap();
        let fault =
            |it: &Diagnosis| troubleshoot::peerings::finding(it).map(|it| (it.code, it.status));
        let before = fault(&diagnosis);
        DiagnosePeerings::reduce_for_host(&mut diagnosis);
        assert_eq!(fault(&diagnosis), before);
        assert!(!format!("{diagnosis:?}").contains("private"), "{diagnosis:?}");
    }
}

#[test]
fn host_reads_the_faults_of_a_peering_but_not_its_services_and_calls() {
    let call = |is_broken| Finding::CallsFailed {
        cause: None,
        source: "private".into(),
        destination: "cause".into(),
        reason: String::new(),
        advice: Vec::new(),
        is_broken,
    };
    for (verdict, finding, shows_cause) in [
        (Verdict::Broken, Finding::StreamSilent, true),
        (Verdict::Broken, call(true), true),
        (Verdict::Impaired, Finding::PeerCannotWrite, true),
        (Verdict::Impaired, call(true), false),
        (Verdict::Ok, call(false), false),
        (Verdict::Ok, Finding::EndpointsUnchecked { count: 1, reason: "private".into() }, false),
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
