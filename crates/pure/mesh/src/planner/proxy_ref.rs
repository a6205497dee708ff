//! The ways in which a plan query names its proxy, each of which resolves to a registration.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use model::{
    Node, NodeName, NodeService, Nullable, PeerName, ProxyMode, Scope, ServiceKind, ServiceName,
    Str, Tenancy,
    catalog::{ExposePath, Upstream},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use state::Reader;

use crate::sidecar::{
    APPLICATION_TIMEOUT, ApplicationAddress, BindAddress, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT,
    Sidecar, UpstreamSpec,
};

/// The proxy to build a plan for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProxyRef {
    /// A proxy that is, or will be, registered in the catalog.
    Registered { tenancy: Tenancy, node: NodeName, id: Str },
    /// An unregistered sidecar that is configured by flags.
    Inline(Sidecar),
    /// A proxy as its agent knows it, which need not have reached the catalog.
    Local(Arc<LocalProxy>),
}

/// The registration of a sidecar or gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LocalProxy {
    pub node: Node,
    pub service: NodeService,
    /// The checks that the agent sends through the proxy if `Expose.Checks` is set.
    pub exposed_checks: Vec<ExposePath>,
}

/// Hashes only the fields that tell proxies apart, because opaque JSON has no hash.
impl Hash for LocalProxy {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.node.node, &self.service.namespace, &self.service.id).hash(state);
    }
}

impl ProxyRef {
    /// Describes a proxy by its registration, without central configuration.
    pub fn local(node: &Node, service: &NodeService, exposed_checks: Vec<ExposePath>) -> Self {
        let service = NodeService { partition: node.partition.clone(), ..service.clone() };
        Self::Local(Arc::new(LocalProxy { node: node.clone(), service, exposed_checks }))
    }

    /// Identifies the proxy if it is a mesh gateway.
    pub(super) fn mesh_gateway(&self, store: &state::Store) -> Option<state::GatewayId> {
        let gateway = |LocalProxy { node, service, .. }: &LocalProxy| {
            state::GatewayId::of(&node.partition, &node.node, service)
        };
        match self {
            Self::Registered { .. } => gateway(&self.read(&Reader::new(store)).ok()?),
            Self::Inline(_) => None,
            Self::Local(proxy) => gateway(proxy),
        }
    }

    /// Returns the registration, or the node and ID of a proxy that the catalog lacks.
    pub(super) fn read(&self, reader: &Reader<'_>) -> Result<LocalProxy, (NodeName, Str)> {
        match self {
            Self::Registered { tenancy, node, id } => {
                let scope = Scope::local(&tenancy.partition);
                let (node, service) = reader
                    .node_with_service(&scope, node, &tenancy.namespace, id)
                    .ok_or_else(|| (node.clone(), id.clone()))?;
                let service =
                    NodeService { partition: node.partition.clone(), ..(*service).clone() };
                Ok(LocalProxy { node: (*node).clone(), service, exposed_checks: Vec::new() })
            }
            Self::Inline(sidecar) => Ok(sidecar.into()),
            Self::Local(proxy) => Ok((**proxy).clone()),
        }
    }
}

impl LocalProxy {
    /// Returns the service that a sidecar represents, or a gateway's own name.
    pub fn service_name(&self) -> &ServiceName {
        match self.service.kind {
            ServiceKind::ConnectProxy => &self.service.proxy.destination_service_name,
            _ => &self.service.service,
        }
    }

    pub fn tenancy(&self) -> Tenancy {
        let NodeService { partition, namespace, .. } = &self.service;
        Tenancy { partition: partition.clone(), namespace: namespace.clone() }
    }
}

impl From<&Sidecar> for LocalProxy {
    fn from(sidecar: &Sidecar) -> Self {
        let Tenancy { partition, namespace } = sidecar.tenancy.clone();
        let mut service = NodeService {
            kind: ServiceKind::ConnectProxy,
            partition: partition.clone(),
            namespace,
            ..NodeService::new(Str::default(), ServiceName::default())
        };
        if let Some(listen) = &sidecar.listen {
            service.address = listen.address.clone();
            service.port = listen.port;
        }
        let proxy = &mut service.proxy;
        proxy.mode = ProxyMode::Direct;
        proxy.destination_service_name = sidecar.service.clone();
        proxy.upstreams = sidecar.upstreams.iter().map(upstream).collect();
        match &sidecar.application {
            ApplicationAddress::Tcp(application) => {
                proxy.local_service_address = application.address.clone();
                proxy.local_service_port = application.port;
            }
            ApplicationAddress::Unix(path) => proxy.local_service_socket_path = path.clone(),
        }
        // A default must not override central configuration.
        for (key, timeout, default) in [
            ("local_connect_timeout_ms", sidecar.application_timeout, APPLICATION_TIMEOUT),
            ("handshake_timeout_ms", sidecar.handshake_timeout, HANDSHAKE_TIMEOUT),
        ] {
            proxy.config.extend((timeout != default).then(|| (key.to_owned(), millis(timeout))));
        }
        let node = Node {
            id: Str::default(),
            node: NodeName::default(),
            address: Str::default(),
            datacenter: Str::default(),
            partition,
            peer_name: PeerName::local(),
            tagged_addresses: Nullable::default(),
            meta: Nullable::default(),
            locality: None,
            create_index: 0,
            modify_index: 0,
        };
        Self { node, service, exposed_checks: Vec::new() }
    }
}

fn upstream(spec: &UpstreamSpec) -> Upstream {
    let mut upstream = Upstream {
        destination_type: if spec.is_query { "prepared_query" } else { "service" }.into(),
        destination_namespace: spec.tenancy.namespace.clone(),
        destination_partition: spec.tenancy.partition.clone(),
        destination_peer: spec.peer.clone(),
        destination_name: spec.name.clone(),
        datacenter: spec.datacenter.clone(),
        ..Upstream::default()
    };
    match &spec.listen {
        BindAddress::Tcp(listen) => {
            upstream.local_bind_address = listen.address.clone();
            upstream.local_bind_port = listen.port;
        }
        BindAddress::Unix { path, mode } => {
            upstream.local_bind_socket_path = path.clone();
            upstream.local_bind_socket_mode = mode.clone();
        }
    }
    // The default must not override the `ConnectTimeout` of a resolver.
    if spec.connect_timeout != CONNECT_TIMEOUT {
        upstream.config.insert("connect_timeout_ms".to_owned(), millis(spec.connect_timeout));
    }
    upstream
}

fn millis(duration: Duration) -> Value {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).into()
}
