//! Builds plans from the state store. All reads go through the reader's queries, so a plan can be
//! watched like any other result.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    CheckServiceNode, CheckStatus, Scope, Str, Tenancy,
    acl::Required,
    catalog::{PeerMeta, TERMINATING_GATEWAY},
    connect::ServiceId,
    intention::Service,
    peering::TrustBundle,
    prepared_query::NEAR_IP,
};
use serde::{Deserialize, Serialize};
use state::{
    ExecuteRequest, Reader, ServiceQuery,
    query::{self, KeyListPolicy, LeaderView, Query},
};

use crate::{
    authorize::DefaultPolicy,
    identity::{service_sni, service_uri},
    inbound::{local_trust, rules_for, trust_for},
    old_plan::{Endpoint, EndpointGroup, Inbound, Plan, Upstream, UpstreamError},
    sidecar::{ServiceAccess, Sidecar, UpstreamSpec, plan_accesses, warnings},
    trust::Trust,
};

/// Query for a proxy's plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PlanQuery {
    #[serde(rename = "Who")]
    pub proxy: ProxyRef,
    /// Policy for connections that match no intention. It comes from the agent's configuration, not
    /// the store.
    pub default: DefaultPolicy,
}

/// Identifies the proxy to build a plan for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub enum ProxyRef {
    /// A proxy that is, or will be, registered in the catalog.
    Registered {
        /// Partition and namespace of the proxy.
        tenancy: Tenancy,
        /// Node on which the proxy is registered.
        node: Str,
        /// Service ID of the proxy, such as `web-sidecar-proxy`.
        id: Str,
    },
    /// An unregistered proxy that supplies its own configuration.
    #[serde(rename = "Described")]
    Inline(Sidecar),
}

/// Reason that a proxy's plan cannot be built yet. The relevant rows are still watched, so a
/// blocking query wakes up when they change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PlanError {
    /// No service has this ID, or it is not a proxy.
    #[error("proxy {id:?} is not registered on node {node:?}")]
    #[serde(rename = "NoProxy")]
    ProxyNotRegistered { node: Str, id: Str },
    /// The cluster has no CA yet.
    #[error("the cluster has no certificate authority yet")]
    #[serde(rename = "NoAuthority")]
    CaNotInitialized,
    /// The ACL token lacks this one of the [`Sidecar::required_permissions`]. The error crosses the
    /// network, so it must not hold the proxy's configuration.
    #[error("Permission denied")]
    Denied(ServiceAccess),
}

impl Query for PlanQuery {
    type Output = Result<Plan, PlanError>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        plan(reader, self)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        match &self.proxy {
            ProxyRef::Inline(sidecar) => sidecar.required_permissions(),
            // The proxy's service is not known until its registration is read from the catalog, so
            // `plan` checks the permissions.
            ProxyRef::Registered { .. } => Required::Nothing,
        }
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    /// Returns 0, because the plan's underlying rows are watched individually and already count
    /// against the cache budget.
    fn row_count(_: &Self::Output) -> usize {
        0
    }
}

/// Builds the plan of a proxy. Upstream instances are filtered by the reader's ACLs. Intentions and
/// CA roots are not filtered, because `service:write` on the proxy's service grants access to them.
///
/// # Errors
///
/// Fails if the proxy is not registered, the cluster has no CA, or the token lacks permission.
pub fn plan(reader: &Reader<'_>, query: &PlanQuery) -> Result<Plan, PlanError> {
    let (sidecar, warnings) = match &query.proxy {
        ProxyRef::Inline(sidecar) => (sidecar.clone(), Vec::new()),
        ProxyRef::Registered { tenancy, node, id } => {
            read_registered_sidecar(reader, tenancy, node, id).ok_or_else(|| {
                PlanError::ProxyNotRegistered { node: node.clone(), id: id.clone() }
            })?
        }
    };
    let missing = plan_accesses(&sidecar.tenancy, &sidecar.service, sidecar.upstreams.iter())
        .find(|access| reader.missing_permission(&access.required_permission()).is_some());
    if let Some(access) = missing {
        return Err(PlanError::Denied(access));
    }
    let Sidecar { service, tenancy, listen, upstreams, .. } = sidecar;
    let local = Service { name: service.clone(), tenancy: tenancy.clone() };
    let mut trust = match &listen {
        Some(_) => trust_for(reader, &local),
        None => local_trust(reader),
    }
    .ok_or(PlanError::CaNotInitialized)?;
    let upstreams =
        upstreams.into_iter().map(|spec| resolve_upstream(reader, spec, &mut trust)).collect();
    let inbound = listen.map(|listen| Inbound {
        listen,
        application: sidecar.application,
        application_timeout: sidecar.application_timeout,
        handshake_timeout: sidecar.handshake_timeout,
        rules: rules_for(reader, &local),
        default: query.default,
    });
    Ok(Plan { service, tenancy, inbound, upstreams, trust, warnings })
}

/// Returns a registered proxy's configuration and the warnings about its registration.
fn read_registered_sidecar(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    node: &Str,
    id: &str,
) -> Option<(Sidecar, Vec<String>)> {
    let scope = Scope::local(&tenancy.partition);
    let (node, service) = reader.node_with_service(&scope, node, &tenancy.namespace, id)?;
    Some((Sidecar::from_registration(&node, &service)?, warnings(&service.proxy)))
}

/// Returns the trust bundle of a peering that is not deleted or terminated.
fn read_peer_bundle(
    reader: &Reader<'_>,
    partition: &Str,
    peer: &Str,
) -> Result<Arc<TrustBundle>, UpstreamError> {
    let query = query::PeeringGet { partition: partition.clone(), name: peer.clone() };
    let Some(row) = reader.query_unfiltered(&query) else { return Err(UpstreamError::UnknownPeer) };
    if !row.peering.state.is_live() {
        return Err(UpstreamError::UnknownPeer);
    }
    let query = query::TrustBundleGet { partition: partition.clone(), peer: peer.clone() };
    reader.query_unfiltered(&query).ok_or(UpstreamError::MissingTrustBundle)
}

fn resolve_upstream(reader: &Reader<'_>, mut spec: UpstreamSpec, trust: &mut Trust) -> Upstream {
    let found = match spec.is_query {
        true => resolve_query_endpoints(reader, &mut spec, trust),
        false => resolve_service_endpoints(reader, &mut spec, trust),
    };
    match found {
        Ok(groups) => Upstream { spec, endpoint_groups: groups, error: None },
        Err(error) => Upstream { spec, endpoint_groups: Vec::new(), error: Some(error) },
    }
}

fn resolve_service_endpoints(
    reader: &Reader<'_>,
    spec: &mut UpstreamSpec,
    trust: &mut Trust,
) -> Result<Vec<EndpointGroup>, UpstreamError> {
    add_peer_trust(reader, spec, trust)?;
    let query = ServiceQuery {
        scope: Scope::peer(&spec.tenancy.partition, &spec.peer),
        namespace: spec.tenancy.namespace.clone(),
        name: spec.name.clone(),
        connect: true,
        tags: Vec::new(),
    };

    let visible = reader.query(&query);
    group_endpoints(&visible, spec, trust).map_err(|error| {
        let is_filtered =
            reader.filtered_by_acls() && reader.query_unfiltered(&query).len() > visible.len();
        if is_filtered { UpstreamError::FilteredByAcls } else { error }
    })
}

/// Resolves the endpoints of a prepared query upstream. Sets `spec.peer` to the peer that the
/// results come from, because the endpoints must be verified against that peer's CA roots.
fn resolve_query_endpoints(
    reader: &Reader<'_>,
    spec: &mut UpstreamSpec,
    trust: &mut Trust,
) -> Result<Vec<EndpointGroup>, UpstreamError> {
    let execution = ExecuteRequest {
        partition: spec.tenancy.partition.clone(),
        query: spec.name.clone(),
        limit: 0,
        connect: true,
        // Using `NEAR_IP` without a source address disables sorting by distance. A plan's endpoints
        // are unordered, and network coordinate updates must not invalidate the plan.
        near: NEAR_IP.into(),
        agent: Str::default(),
        address: None,
        seed: 0,
    };
    // The store has no peering stream status, so every failover peer is treated as connected and
    // tried in the query's order.
    let found = reader.execute(&execution, &|_| true).map_err(|_| UpstreamError::UnknownQuery)?;
    if found.nodes.is_empty() {
        let unfiltered = || Reader::new(reader.store()).execute(&execution, &|_| true);
        let is_hidden =
            reader.filtered_by_acls() && unfiltered().is_ok_and(|all| !all.nodes.is_empty());
        return Err(if is_hidden {
            UpstreamError::FilteredByAcls
        } else {
            UpstreamError::EmptyQueryResult
        });
    }
    let mut target = UpstreamSpec {
        name: found.service,
        tenancy: Tenancy { partition: found.scope.partition, namespace: found.namespace },
        peer: found.scope.peer,
        ..spec.clone()
    };
    add_peer_trust(reader, &mut target, trust)?;
    spec.peer = target.peer.clone();
    group_endpoints(&found.nodes, &target, trust)
}

/// Adds the trust bundle of the upstream's peer to `trust`. Does nothing for a local upstream.
fn add_peer_trust(
    reader: &Reader<'_>,
    spec: &mut UpstreamSpec,
    trust: &mut Trust,
) -> Result<(), UpstreamError> {
    if spec.peer.is_empty() {
        return Ok(());
    }
    let bundle = read_peer_bundle(reader, &spec.tenancy.partition, &spec.peer)?;
    // Normalize the peer name, which users may write in any case.
    spec.peer = bundle.peer_name.clone();
    // A same-named peer in another partition must not replace the CA roots used to verify inbound
    // callers.
    if **trust.peers.entry(spec.peer.clone()).or_insert_with(|| Arc::clone(&bundle)) != *bundle {
        return Err(UpstreamError::UnknownPeer);
    }
    trust.upstream_bundle(&spec.peer).map(drop).ok_or(UpstreamError::TrustDomainConflict)
}

fn group_endpoints(
    instances: &[CheckServiceNode],
    spec: &UpstreamSpec,
    trust: &Trust,
) -> Result<Vec<EndpointGroup>, UpstreamError> {
    let trust_domain = &trust.local.trust_domain;
    let mut has_identity = false;
    // Sorted, so that a change in row order does not change the plan.
    let mut groups: BTreeMap<(Str, Vec<Str>), BTreeSet<Endpoint>> = BTreeMap::new();
    for instance in instances {
        let identity = match &*spec.peer {
            "" => local_identity(instance, spec, trust_domain),
            _ => instance.service.connect.peer_meta.as_ref().and_then(imported_identity),
        };
        let Some(identity) = identity else { continue };
        has_identity = true;
        if let Some(endpoint) = endpoint(instance, spec) {
            groups.entry(identity).or_default().insert(endpoint);
        }
    }
    let is_other_datacenter = spec.peer.is_empty() && !instances.is_empty();
    match (groups.is_empty(), has_identity) {
        (true, true) => Err(UpstreamError::Unhealthy),
        (true, false) if is_other_datacenter => Err(UpstreamError::OtherDatacenter),
        (true, false) => Err(UpstreamError::NoInstance),
        (false, _) => Ok(groups
            .into_iter()
            .map(|((sni, spiffe_ids), endpoints)| EndpointGroup {
                sni,
                spiffe_ids,
                endpoints: endpoints.into_iter().collect(),
            })
            .collect()),
    }
}

/// Returns the SNI and SPIFFE ID of a local instance, or `None` if it is not in the requested
/// datacenter.
fn local_identity(
    instance: &CheckServiceNode,
    spec: &UpstreamSpec,
    trust_domain: &Str,
) -> Option<(Str, Vec<Str>)> {
    let datacenter = &instance.node.datacenter;
    if !spec.datacenter.is_empty() && spec.datacenter != *datacenter {
        return None;
    }
    let service = &instance.service;
    // Use the service name from the instance's certificate. Its letter case may differ from the
    // name in the upstream configuration.
    let name = match &*service.kind {
        // The gateway presents the certificate of each service behind it.
        TERMINATING_GATEWAY => &spec.name,
        _ if service.connect.native => &service.service,
        _ => &service.proxy.destination_service_name,
    };
    let id = ServiceId {
        host: trust_domain.clone(),
        partition: spec.tenancy.partition.clone(),
        namespace: spec.tenancy.namespace.clone(),
        datacenter: datacenter.clone(),
        name: name.clone(),
    };
    Some((service_sni(&id).into(), vec![service_uri(&id).into()]))
}

/// Returns the SNI and SPIFFE IDs that the exporter sent for an imported instance. Returns `None`
/// if either is missing, because the instance's certificate cannot be verified without them.
fn imported_identity(meta: &PeerMeta) -> Option<(Str, Vec<Str>)> {
    let sni = meta.sni.first()?.clone();
    (!meta.spiffe_id.is_empty()).then(|| (sni, meta.spiffe_id.clone()))
}

/// Returns an instance's endpoint, or `None` if the instance is unhealthy, has weight 0, or has no
/// address or port. For an imported instance, the WAN address is preferred.
fn endpoint(instance: &CheckServiceNode, spec: &UpstreamSpec) -> Option<Endpoint> {
    let is_imported = !spec.peer.is_empty();
    let CheckServiceNode { node, service, .. } = instance;
    let weight = match instance.status() {
        CheckStatus::Passing => service.weights.passing,
        CheckStatus::Warning => service.weights.warning,
        // A prepared query has already filtered its results by health, and may be configured to
        // ignore the failing check.
        _ if spec.is_query => service.weights.passing,
        CheckStatus::Critical | CheckStatus::Maintenance => 0,
    };
    let (address, port) = match service.tagged_addresses.get("wan").filter(|_| is_imported) {
        Some(wan) if !wan.address.is_empty() => {
            (&wan.address, if wan.port == 0 { service.port } else { wan.port })
        }
        _ if !service.address.is_empty() => (&service.address, service.port),
        _ => {
            let wan = node.tagged_addresses.get("wan").filter(|wan| is_imported && !wan.is_empty());
            (wan.unwrap_or(&node.address), service.port)
        }
    };
    let is_usable = weight != 0 && port != 0 && !address.is_empty();
    is_usable.then(|| Endpoint { address: address.clone(), port, weight })
}
