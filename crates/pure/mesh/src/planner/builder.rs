//! A plan under construction, and the parts that sidecars and gateways have in common.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    PeerName, ProxyMode, ServiceName, Str, Tenancy,
    catalog::ConnectProxy,
    config_entry::{Entries, MeshHttp, RequestNormalization},
    connect::ServiceId,
    intention::Service,
    mesh::traffic::FlowEnd,
    peering::TrustBundle,
};
use state::{
    Reader,
    query::{LinkedServices, is_allowed},
};

use super::{keepalive, opaque};
use crate::{
    authorize::DefaultPolicy,
    inbound::{consumer_peers, local_trust, peer_bundle, rules_for},
    plan::{
        Authorization, ClientCertHeader, Cluster, Destinations, DownstreamTls, Forwarding,
        Identity, Listener, Plan, ProxyKind, UpstreamError,
    },
    sidecar::ServiceAccess,
};

pub(super) struct Builder<'r> {
    pub(super) reader: &'r Reader<'r>,
    pub(super) plan: Plan,
    pub(super) default: DefaultPolicy,
    pub(super) is_built_in: bool,
    /// Set for a sidecar that the built-in proxy runs.
    pub(super) is_built_in_sidecar: bool,
    /// [`super::PlanQuery::supports_named_ports`].
    pub(super) supports_named_ports: bool,
    /// `require_close_notify`, for a site's clusters of imported services.
    pub(super) requires_close_notify: bool,
    /// `envoy_http2_keepalive`. Never set for the built-in proxy.
    allows_keepalive: bool,
    /// `envoy_listener_tracing_json`, for every HTTP filter chain.
    pub(super) tracing_json: Option<Str>,
    /// `max_request_headers_kb`, for every HTTP filter chain without a limit of its own.
    max_request_headers_kb: Option<u32>,
    /// For every HTTP filter chain of an ingress or API gateway.
    trusted_hops: Option<u32>,
    pub(super) locality: Option<model::catalog::Locality>,
    pub(super) linked_services: LinkedServices,
}

impl<'r> Builder<'r> {
    /// Starts a plan without listeners or clusters. Returns `None` until the cluster has a CA.
    pub(super) fn new(
        reader: &'r Reader<'r>,
        kind: ProxyKind,
        Service { name, tenancy }: Service,
        datacenter: &Str,
        default: DefaultPolicy,
        is_built_in: bool,
    ) -> Option<Self> {
        let tls = reader.mesh(&tenancy.partition).and_then(|mesh| mesh.tls.clone());
        let trust = local_trust(reader, &tenancy.partition, Some(datacenter))?;
        let plan = Plan {
            kind,
            service: name,
            tenancy,
            datacenter: datacenter.clone(),
            trust,
            tls: tls.unwrap_or_default(),
            listeners: Vec::new(),
            clusters: BTreeMap::new(),
            access_logs: Default::default(),
            extensions: Vec::new(),
            destinations: Some(Destinations::default()),
            tunnels: None,
            warnings: Vec::new(),
        };
        Some(Self {
            reader,
            plan,
            default,
            is_built_in,
            is_built_in_sidecar: is_built_in && kind == ProxyKind::Sidecar,
            supports_named_ports: false,
            requires_close_notify: false,
            allows_keepalive: false,
            tracing_json: None,
            max_request_headers_kb: None,
            trusted_hops: None,
            locality: None,
            linked_services: LinkedServices::default(),
        })
    }

    /// Applies the settings of every kind of proxy. `merged` includes central configuration.
    pub(super) fn configure(&mut self, merged: &ConnectProxy) {
        self.plan.access_logs = merged.access_logs.clone();
        self.tracing_json = opaque::text(&merged.config, "envoy_listener_tracing_json");
        self.max_request_headers_kb = opaque::number(&merged.config, "max_request_headers_kb");
        if matches!(self.plan.kind, ProxyKind::IngressGateway | ProxyKind::ApiGateway) {
            self.trusted_hops = self.read_trusted_hops(&merged.config);
        }
        if !self.read_flag(&merged.config, "report_traffic", true) {
            self.plan.destinations = None;
        }
        // Off by default, because a complete response may lack the alert too: Envoy and Go drop it
        // if the socket is full, and a Connect-native service need not send it.
        self.requires_close_notify = self.read_flag(&merged.config, "require_close_notify", false);
        if self.requires_close_notify && !self.is_built_in {
            self.warn("require_close_notify has no effect: use the built-in proxy".to_owned());
        }
        // Off by default, because pings that reach a gRPC server end its streams. The catalog shows
        // neither whether a sidecar forwards only TCP, nor whether a peer's endpoint is a gateway.
        self.allows_keepalive =
            !self.is_built_in && self.read_flag(&merged.config, "envoy_http2_keepalive", false);
        if merged.config.contains_key("xds_fetch_timeout_ms") {
            self.warn("xds_fetch_timeout_ms has no effect: it is not supported".to_owned());
        }
    }

    fn read_flag(&mut self, config: &opaque::Config, key: &str, default: bool) -> bool {
        match config.get(key) {
            Some(value) if *value == false || *value == "false" => false,
            Some(value) if *value == true || *value == "true" => true,
            Some(value) if !value.is_null() => {
                self.warn(format!("{key} has no effect: set it to true or false"));
                default
            }
            _ => default,
        }
    }

    /// Reads how far an edge gateway believes `x-forwarded-for`. An invalid value trusts no proxy.
    fn read_trusted_hops(&mut self, config: &opaque::Config) -> Option<u32> {
        const SWITCH: &str = "envoy_gateway_use_remote_address";
        const HOPS: &str = "envoy_gateway_xff_num_trusted_hops";
        if !self.read_flag(config, SWITCH, true) {
            return None;
        }
        let hops = opaque::number(config, HOPS);
        if hops.is_none() && config.get(HOPS).is_some_and(|value| !value.is_null()) {
            self.warn(format!("{HOPS} has no effect: set it to a whole number"));
        }
        Some(hops.unwrap_or(0))
    }

    /// Records that the calls through the filter chain, virtual host or cluster `name` count as
    /// calls to `service`. `table` selects which of the three `name` is.
    pub(super) fn count_calls(
        &mut self,
        table: fn(&mut Destinations) -> &mut BTreeMap<Str, FlowEnd>,
        name: &Str,
        service: FlowEnd,
    ) {
        if let Some(destinations) = &mut self.plan.destinations {
            table(destinations).entry(name.clone()).or_insert(service);
        }
    }

    /// Records that the calls through the filter chain with `stat_prefix` are for a named port.
    pub(super) fn count_port(&mut self, stat_prefix: &Str, port: &Str) {
        if let Some(destinations) = &mut self.plan.destinations {
            destinations.ports.insert(stat_prefix.clone(), port.clone());
        }
    }

    pub(super) fn warn(&mut self, warning: String) {
        if !self.plan.warnings.contains(&warning) {
            self.plan.warnings.push(warning);
        }
    }

    /// Returns `true` if the sidecar takes redirected connections.
    pub(super) fn is_transparent(&self, proxy: &ConnectProxy) -> bool {
        proxy.mode == ProxyMode::Transparent && !self.is_built_in_sidecar
    }

    pub(super) fn service(&self) -> Service {
        Service { name: self.plan.service.clone(), tenancy: self.plan.tenancy.clone() }
    }

    /// Returns the identity of the proxy's own service.
    pub(super) fn identity(&self) -> Identity {
        Identity::Service(self.service())
    }

    /// Returns the SPIFFE ID of a service in this datacenter.
    pub(super) fn service_id(&self, tenancy: &Tenancy, name: &ServiceName) -> ServiceId {
        ServiceId {
            host: self.plan.trust.local.trust_domain.clone(),
            partition: tenancy.partition.clone(),
            namespace: tenancy.namespace.clone(),
            datacenter: self.plan.datacenter.clone(),
            name: name.clone().into(),
        }
    }

    /// Returns `true` if the token may read the routes of a local service. An edge gateway needs
    /// `service:read`, because its token limits what it exposes outside the mesh.
    pub(super) fn may_read(&self, tenancy: &Tenancy, name: &ServiceName) -> bool {
        let required = ServiceAccess::read(tenancy, name).required_permission();
        self.reader.missing_permission(&required).is_none()
            || matches!(self.plan.kind, ProxyKind::Sidecar | ProxyKind::MeshGateway)
                && is_allowed(self.reader, |acl| acl.can_dial(tenancy, name))
    }

    /// Adds a listener, unless an earlier one has its address.
    pub(super) fn add_listener(&mut self, mut listener: Listener) {
        for chain in &mut listener.filter_chains {
            if let Forwarding::Http(http) = &mut chain.forwarding {
                http.max_request_headers_kb =
                    http.max_request_headers_kb.or(self.max_request_headers_kb);
                http.trusted_hops = self.trusted_hops;
            }
        }
        match self.plan.listeners.iter().find(|other| other.address == listener.address) {
            Some(other) => self.warn(format!(
                "listener {:?} is ignored: {:?} has the same address; choose another port",
                listener.name, other.name
            )),
            None => self.plan.listeners.push(listener),
        }
    }

    /// Adds a cluster and returns its name. Consul gives one name to upstreams that reach the same
    /// target with different settings, and drops all but one. Here the later ones are numbered.
    pub(super) fn add_cluster(&mut self, name: &str, mut cluster: Cluster) -> Str {
        cluster.has_http2_keepalive =
            self.allows_keepalive && keepalive::may_ping(self.reader, &cluster);
        let mut unique = Str::from(name);
        let mut number = 1;
        while self.plan.clusters.get(&unique).is_some_and(|other| *other != cluster) {
            number += 1;
            unique = format!("{number}~{name}").into();
        }
        self.plan.clusters.insert(unique.clone(), cluster);
        unique
    }

    /// Adds a peer's trust bundle to the plan, and returns it. Its `peer_name` is the peering's
    /// own spelling of `peer`.
    pub(super) fn peer_bundle(
        &mut self,
        partition: &Str,
        peer: &PeerName,
    ) -> Result<Arc<TrustBundle>, UpstreamError> {
        let bundle = peer_bundle(self.reader, partition, peer)?;
        let trust = &mut self.plan.trust;
        let stored = trust.peers.entry(bundle.peer_name.clone()).or_insert_with(|| bundle.clone());
        // A peer of the same name in another partition must not replace the roots that verify
        // inbound callers.
        if *stored != bundle {
            return Err(UpstreamError::UnknownPeer);
        }
        trust.upstream_bundle(&bundle.peer_name).ok_or(UpstreamError::TrustDomainConflict)?;
        Ok(bundle)
    }

    /// Returns mutual TLS for local callers and those of `peers` that have a trust bundle.
    pub(super) fn mutual_tls(
        &mut self,
        identity: Identity,
        peers: impl IntoIterator<Item = PeerName>,
    ) -> DownstreamTls {
        let partition = self.plan.tenancy.partition.clone();
        // Exports match peer names case-sensitively, as the peering stream does.
        let has_bundle = |peer: &PeerName| {
            self.peer_bundle(&partition, peer).is_ok_and(|bundle| bundle.peer_name == *peer)
        };
        let peers: BTreeSet<PeerName> = peers.into_iter().filter(has_bundle).collect();
        self.plan.trust.callers.extend(peers.iter().cloned());
        DownstreamTls::Mutual { identity, peers }
    }

    /// Returns the TLS with which `service` accepts callers.
    pub(super) fn inbound_tls(&mut self, service: &Service) -> DownstreamTls {
        let peers = consumer_peers(self.reader, service);
        self.mutual_tls(Identity::Service(service.clone()), peers)
    }

    pub(super) fn authorization(&mut self, service: &Service) -> Authorization {
        let rules = rules_for(self.reader, service);
        for rule in &rules {
            if let Some(problem) = rule.permissions_problem() {
                self.warn(format!("intention {rule} denies every request: {problem}"));
            }
        }
        Authorization {
            destination: service.clone(),
            rules,
            default: self.default,
            jwt_providers: Vec::new(),
        }
    }

    /// Returns the normalization of inbound requests, which is on by default.
    pub(super) fn normalization(&self) -> Option<RequestNormalization> {
        let incoming = self.mesh_http().and_then(|http| http.incoming.as_ref());
        Some(incoming.and_then(|it| it.request_normalization.clone()).unwrap_or_default())
    }

    /// Returns the treatment of the header by a proxy that forwards requests to an application.
    pub(super) fn client_cert_header(&self) -> ClientCertHeader {
        if self.mesh_http().is_some_and(|http| http.sanitize_x_forwarded_client_cert) {
            ClientCertHeader::Sanitize
        } else {
            ClientCertHeader::AppendForward
        }
    }

    fn mesh_http(&self) -> Option<&MeshHttp> {
        self.reader.mesh(&self.plan.tenancy.partition)?.http.as_ref()
    }
}
