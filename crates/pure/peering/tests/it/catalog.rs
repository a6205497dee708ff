//! An in-memory catalog that stands in for the store as a link's export source.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;

use model::catalog::ServiceAddress;
use model::{CheckServiceNode, HealthCheck, Node, NodeService, Str};
use peering::{ClusterIdentity, ExportSource, ExportsChanged};

/// In-memory export source holding one cluster's services, gateways, CA roots and server addresses.
#[derive(Clone, Debug)]
pub(crate) struct FakeCatalog {
    pub(crate) datacenter: &'static str,
    pub(crate) trust_domain: Str,
    pub(crate) exported: BTreeSet<Str>,
    pub(crate) mesh_services: BTreeSet<Str>,
    pub(crate) instances: BTreeMap<Str, Vec<CheckServiceNode>>,
    pub(crate) gateways: Option<Vec<CheckServiceNode>>,
    pub(crate) protocols: BTreeMap<Str, String>,
    pub(crate) roots: Vec<String>,
    pub(crate) addresses: Vec<String>,
    /// Number of calls to `instances`.
    pub(crate) instance_reads: Cell<usize>,
    /// Number of calls to `is_proxied`.
    pub(crate) proxy_lookups: Cell<usize>,
}

impl FakeCatalog {
    /// Creates a catalog with CA roots and server addresses, but no gateways or services.
    pub(crate) fn new(datacenter: &'static str) -> Self {
        Self {
            datacenter,
            trust_domain: format!("{datacenter}.consul").into(),
            exported: BTreeSet::new(),
            mesh_services: BTreeSet::new(),
            instances: BTreeMap::new(),
            gateways: Some(Vec::new()),
            protocols: BTreeMap::new(),
            roots: vec![format!("root of {datacenter}\n")],
            addresses: vec![format!("{datacenter}.example:8503")],
            instance_reads: Cell::new(0),
            proxy_lookups: Cell::new(0),
        }
    }

    /// Registers an instance `<service>-<number>` on node `<datacenter>-node` and exports it.
    pub(crate) fn export(&mut self, service: &str, number: u16) -> ExportsChanged {
        let mut row = NodeService::new(format!("{service}-{number}").into(), service.into());
        row.port = 9000 + number;
        let node = format!("{}-node", self.datacenter);
        let checks = [("serfHealth", "passing"), (&format!("check-{number}"), "passing")];
        let row = self.build_instance(&node, row, &checks);
        self.instances.entry(service.into()).or_default().push(row);
        self.exported.insert(service.into());
        ExportsChanged { names: [service.to_lowercase().into()].into(), ..list_change(service) }
    }

    /// Sets the status of the instance's service check.
    pub(crate) fn set_status(
        &mut self,
        service: &str,
        number: u16,
        status: &str,
    ) -> ExportsChanged {
        let id = format!("check-{number}");
        for row in self.instances.get_mut(service).into_iter().flatten() {
            for check in row.checks.iter_mut().filter(|check| *check.check_id == *id) {
                Arc::make_mut(check).status = status.into();
            }
        }
        services_change(false, &[service])
    }

    pub(crate) fn deregister(&mut self, service: &str, number: u16) -> ExportsChanged {
        let id = format!("{service}-{number}");
        self.instances.entry(service.into()).or_default().retain(|row| *row.service.id != *id);
        services_change(false, &[service])
    }

    pub(crate) fn unexport(&mut self, service: &str) -> ExportsChanged {
        self.exported.remove(service);
        list_change(service)
    }

    /// Adds the service to the mesh, so that it is exported with a synthetic proxy.
    pub(crate) fn add_to_mesh(&mut self, service: &str) -> ExportsChanged {
        self.mesh_services.insert(service.into());
        list_change(service)
    }

    /// Registers a mesh gateway on `node` with the WAN address `wan`.
    pub(crate) fn register_gateway(&mut self, node: &str, wan: (&str, u16)) -> ExportsChanged {
        let mut row = NodeService::new("mesh-gateway".into(), "mesh-gateway".into());
        row.kind = "mesh-gateway".into();
        row.port = 9443;
        let address = ServiceAddress { address: wan.0.into(), port: wan.1 };
        row.tagged_addresses.insert("wan".into(), address);
        let row = self.build_instance(node, row, &[("serfHealth", "passing")]);
        self.gateways.get_or_insert_default().push(row);
        ExportsChanged { gateways: true, ..ExportsChanged::default() }
    }

    pub(crate) fn build_instance(
        &self,
        node: &str,
        service: NodeService,
        checks: &[(&str, &str)],
    ) -> CheckServiceNode {
        let checks = checks.iter().map(|(id, status)| {
            let mut check = HealthCheck::new(node.into(), (*id).into());
            check.status = (*status).into();
            Arc::new(check)
        });
        let checks = checks.collect();
        let node = Node {
            id: "".into(),
            node: node.into(),
            address: "127.0.0.1".into(),
            datacenter: self.datacenter.into(),
            partition: "default".into(),
            peer_name: "".into(),
            tagged_addresses: BTreeMap::new().into(),
            meta: BTreeMap::new().into(),
            locality: None,
            create_index: 3,
            modify_index: 4,
        };
        CheckServiceNode { node: Arc::new(node), service: Arc::new(service), checks }
    }
}

/// Builds a change notification for the services in `names`. If `list` is set, it also invalidates
/// the whole service list.
pub(crate) fn services_change(list: bool, names: &[&str]) -> ExportsChanged {
    let names = names.iter().map(|name| Str::from(*name)).collect();
    ExportsChanged { list, names, ..ExportsChanged::default() }
}

/// Builds a change notification for the export status of a single service.
pub(crate) fn list_change(service: &str) -> ExportsChanged {
    ExportsChanged {
        list_names: [service.to_lowercase().into()].into(),
        ..ExportsChanged::default()
    }
}

impl ExportSource for FakeCatalog {
    fn services(&self) -> Vec<Str> {
        self.exported.iter().cloned().collect()
    }

    fn services_among(&self, names: &BTreeSet<Str>) -> Vec<Str> {
        let is_requested = |name: &Str| names.contains(name.to_lowercase().as_str());
        self.services().into_iter().filter(is_requested).collect()
    }

    fn is_proxied(&self, service: &str) -> bool {
        self.proxy_lookups.set(self.proxy_lookups.get() + 1);
        self.exported.contains(service) && self.mesh_services.contains(service)
    }

    fn instances(
        &self,
        service: &str,
        flatten: bool,
        _min_index: Option<u64>,
    ) -> Poll<peering::EncodedService> {
        self.instance_reads.set(self.instance_reads.get() + 1);
        let instances = self.instances.get(service).cloned().unwrap_or_default();
        let mut payload = peering::export::service_payload(&instances);
        peering::export::adapt_names(&mut payload, service, flatten);
        Poll::Ready(peering::EncodedService::new(service, payload))
    }

    fn gateways(&self) -> Option<Vec<CheckServiceNode>> {
        self.gateways.clone()
    }

    fn mesh_route(
        &self,
        service: &str,
        _: bool,
        _min_index: Option<u64>,
    ) -> Poll<peering::MeshRoute> {
        let protocol = self.protocols.get(service).cloned().unwrap_or_default();
        Poll::Ready(peering::MeshRoute { protocol: protocol.into(), ..Default::default() })
    }

    fn identity(&self) -> ClusterIdentity {
        ClusterIdentity {
            trust_domain: self.trust_domain.clone(),
            datacenter: self.datacenter.into(),
            partition: "default".into(),
        }
    }

    fn roots(&self) -> Vec<String> {
        self.roots.clone()
    }

    fn server_addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }
}
