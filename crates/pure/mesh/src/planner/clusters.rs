//! The clusters that reach one local or imported service, and failover between them.

use std::time::Duration;

use model::{
    MeshGatewayMode, PeerName, Scope, ServiceName, Str, Tenancy,
    catalog::PeerMeta,
    config_entry::{PassiveHealthCheck, Subset, UpstreamLimits},
    connect::service_sni,
    peering::TunnelRole,
};
use state::Reader;

use super::{
    builder::Builder,
    endpoints::{imported_meta, peering},
    names,
};
use crate::{
    identity::service_uri,
    plan::{
        Cluster, Discovery, Endpoints, EndpointsQuery, Identity, Protocol, UpstreamError,
        UpstreamTls,
    },
    sidecar::CONNECT_TIMEOUT,
};

/// The settings that an upstream applies to all of its clusters.
#[derive(Clone, Debug, Default)]
pub(super) struct UpstreamOptions {
    /// `None` keeps the resolver's timeout, or the default.
    pub(super) connect_timeout: Option<Duration>,
    pub(super) limits: Option<UpstreamLimits>,
    pub(super) passive_health_check: Option<PassiveHealthCheck>,
}

/// A cluster that is not yet part of the plan, with the name that Consul gives it.
pub(super) struct NamedCluster {
    pub(super) name: String,
    pub(super) cluster: Cluster,
}

/// An imported service. The partition is the local one that holds the peering.
pub(super) struct Import<'a> {
    pub(super) tenancy: &'a Tenancy,
    pub(super) name: &'a ServiceName,
    pub(super) peer: &'a PeerName,
    /// The mesh gateway mode. All but `local` dial the addresses that the peer exports.
    pub(super) gateway_mode: &'a MeshGatewayMode,
}

impl NamedCluster {
    pub(super) fn unavailable(name: String, description: &str, error: UpstreamError) -> Self {
        let discovery = Discovery::Static(Endpoints::unavailable(error));
        Self { name, cluster: Cluster::new(description.into(), discovery) }
    }

    pub(super) fn configured(mut self, protocol: Protocol, options: &UpstreamOptions) -> Self {
        let cluster = &mut self.cluster;
        cluster.protocol = protocol;
        cluster.configure_timeout(options.connect_timeout);
        cluster.limits = options.limits.clone();
        cluster.passive_health_check = options.passive_health_check.clone();
        self
    }
}

impl Builder<'_> {
    /// Returns the cluster of a service in this datacenter. `sni` defaults to the cluster's name.
    pub(super) fn local_cluster(
        &self,
        identity: Option<&Identity>,
        (tenancy, name): (&Tenancy, &ServiceName),
        subset: Option<(&str, &Subset)>,
        sni: Option<&str>,
    ) -> NamedCluster {
        let id = self.service_id(tenancy, name);
        let service = names::qualified(tenancy, name);
        let (cluster_name, description) = match subset {
            Some((subset, _)) => {
                (format!("{subset}.{}", service_sni(&id)), format!("subset {subset} of {service}"))
            }
            None => (service_sni(&id), service),
        };
        let Subset { filter, only_passing } = subset.map(|(_, it)| it.clone()).unwrap_or_default();
        let query = EndpointsQuery::Connect {
            scope: Scope::local(&tenancy.partition),
            namespace: tenancy.namespace.clone(),
            name: name.clone(),
            filter,
            only_passing,
        };
        let tls = identity.map(|identity| UpstreamTls::Mutual {
            identity: identity.clone(),
            peer: PeerName::local(),
            sni: sni.unwrap_or(&cluster_name).to_ascii_lowercase().into(),
            spiffe_ids: vec![service_uri(&id).into()],
        });
        let has_terminating_gateway = self.is_built_in
            && tls.is_some()
            && self.linked_services.contains(self.reader, tenancy, name);
        let cluster =
            Cluster { tls, has_terminating_gateway, ..self.query_cluster(&description, query) };
        NamedCluster { name: cluster_name, cluster }
    }

    /// Returns the cluster of an imported service, with the protocol that the peer reports. Until
    /// the peer has sent its roots and the service's identities, the cluster has no endpoints, so
    /// that no server is trusted unverified.
    pub(super) fn peer_cluster(
        &mut self,
        identity: &Identity,
        import: &Import<'_>,
    ) -> NamedCluster {
        let &Import { tenancy: Tenancy { partition, namespace }, name, peer, gateway_mode } =
            import;
        let at_peer = Tenancy { namespace: namespace.clone(), ..Tenancy::default() };
        let description = format!("{} at peer {peer}", names::qualified(&at_peer, name));
        let bundle = match self.peer_bundle(partition, peer) {
            Ok(bundle) => bundle,
            Err(error) => {
                // A misspelled failover target would otherwise go unnoticed until it is needed.
                if error == UpstreamError::UnknownPeer {
                    self.warn(format!("{description} cannot be called: {error}"));
                }
                let name = format!("{name}.{namespace}.{peer}.external");
                return NamedCluster::unavailable(name, &description, error);
            }
        };
        let peer = &bundle.peer_name;
        let cluster_name = format!("{name}.{namespace}.{peer}.external.{}", bundle.trust_domain);
        let scope = Scope::peer(partition, peer);
        let Some(PeerMeta { sni, mut spiffe_id, protocol }) =
            imported_meta(self.reader, &scope, namespace, name)
        else {
            // Repeat the read without ACLs to tell a missing permission from a missing import.
            let is_hidden = self.reader.filtered_by_acls() && {
                let unrestricted = Reader::new(self.reader.store());
                imported_meta(&unrestricted, &scope, namespace, name).is_some()
            };
            let error =
                if is_hidden { UpstreamError::FilteredByAcls } else { UpstreamError::NoInstance };
            return NamedCluster::unavailable(cluster_name, &description, error);
        };

        // The peer chooses these IDs, so drop those of another cluster that shares its CA.
        spiffe_id.retain(|uri| self.plan.trust.may_export(peer, uri));
        if spiffe_id.is_empty() {
            let error = UpstreamError::TrustDomainConflict;
            return NamedCluster::unavailable(cluster_name, &description, error);
        }
        let namespace = namespace.clone();
        let name = name.clone();
        // Whatever the mode, only a hub's gateways reach a site, and only a site's reach the hub.
        let role = peering(self.reader, &scope).and_then(|row| row.tunnel);
        let needs_gateway = role.is_some();
        let query = if needs_gateway
            || *gateway_mode == MeshGatewayMode::Local && self.check_local_gateway(partition)
        {
            EndpointsQuery::LocalGateways { scope, namespace, name }
        } else {
            let filter = Str::default();
            EndpointsQuery::Connect { scope, namespace, name, filter, only_passing: false }
        };
        let tls = UpstreamTls::Mutual {
            identity: identity.clone(),
            peer: peer.clone(),
            sni: sni.first().map(|sni| sni.to_ascii_lowercase()).unwrap_or_default().into(),
            spiffe_ids: spiffe_id,
        };
        let mut cluster = Cluster {
            protocol: Protocol::from(&protocol),
            tls: Some(tls),
            requires_close_notify: self.requires_close_notify
                && role.is_some_and(|it| it != TunnelRole::Hub),
            ..self.query_cluster(&description, query)
        };
        // Envoy's default is too short for a handshake that passes a site's forward proxy.
        if needs_gateway {
            cluster.connect_timeout = CONNECT_TIMEOUT;
        }
        NamedCluster { name: cluster_name, cluster }
    }

    fn query_cluster(&self, description: &str, query: EndpointsQuery) -> Cluster {
        let mut cluster = Cluster::new(description.into(), Discovery::Query(query));
        if self.is_built_in_sidecar {
            cluster.connect_timeout = CONNECT_TIMEOUT;
        }
        cluster
    }

    /// Returns `true` if the partition has a mesh gateway, and warns otherwise. Gateways that are
    /// unhealthy or filtered by ACLs count too, so that calls do not bypass them.
    fn check_local_gateway(&mut self, partition: &Str) -> bool {
        let exists = state::exports::has_mesh_gateway(self.reader, partition);
        if !exists {
            self.warn(
                "calls to peers bypass the local mesh gateway, because none is registered; run \
                 one, or set the mesh gateway mode to \"remote\""
                    .to_owned(),
            );
        }
        exists
    }

    /// Adds `primary` under its name. With `fallbacks`, that name goes to a failover cluster over
    /// all of them, in which the targets at disconnected peers come last. Returns the name.
    pub(super) fn add_failover(&mut self, primary: NamedCluster, fallbacks: Vec<Cluster>) -> Str {
        let NamedCluster { name, cluster } = primary;
        if fallbacks.is_empty() {
            return self.add_cluster(&name, cluster);
        }
        let description = cluster.description.clone();
        let protocol = cluster.protocol;
        let connect_timeout = cluster.connect_timeout;
        // Name the members in their configured order, so that an outage renames none of them.
        let mut members = Vec::new();
        for (index, mut member) in std::iter::once(cluster).chain(fallbacks).enumerate() {
            let is_last_resort = self.is_at_disconnected_peer(&member);
            member.is_last_resort = is_last_resort;
            let added = self.add_cluster(&format!("failover-target~{index}~{name}"), member);
            members.push((is_last_resort, added));
        }
        members.sort_by_key(|(is_last_resort, _)| *is_last_resort);
        let members = members.into_iter().map(|(_, member)| member).collect();
        let failover = Cluster::new(description, Discovery::Failover(members));
        self.add_cluster(&name, Cluster { protocol, connect_timeout, ..failover })
    }

    fn is_at_disconnected_peer(&self, cluster: &Cluster) -> bool {
        match &cluster.discovery {
            Discovery::Query(
                EndpointsQuery::Connect { scope, .. }
                | EndpointsQuery::LocalGateways { scope, .. }
                | EndpointsQuery::Prepared { scope, .. }
                | EndpointsQuery::NamedPort { scope, .. },
            ) => self.reader.is_disconnected(scope),
            _ => false,
        }
    }
}
