//! Test fixture: an in-memory store with a DNS responder.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use config::{DnsConfig, RecursorStrategy, Soa};
use dns::{AnswerContext, RecordType, Responder, Step, Transport, Zone};
use model::{
    CheckServiceNode, HealthCheck, Namespace, Node, NodeService, Partition, Scope, Str,
    catalog::{Registration, ServiceAddress, Weights},
    peering::StoredPeering,
};
use serde_json::json;
use state::{Command, Envelope, FORMAT, ImportedService, Reply as StoreReply, RequestId, Store};

use crate::reply::{Edns, Reply, encode_query};

/// Fixed Unix time, which is also the serial number of every zone.
pub(crate) const NOW_SECS: u64 = 1_795_381_589;

/// Returns an agent's default DNS settings.
pub(crate) fn default_config() -> DnsConfig {
    DnsConfig {
        domain: "consul.".into(),
        alt_domain: None,
        recursors: Vec::new(),
        recursor_strategy: RecursorStrategy::Sequential,
        recursor_timeout: Duration::from_secs(2),
        node_ttl: Duration::ZERO,
        service_ttl: BTreeMap::new(),
        only_passing: false,
        a_record_limit: 0,
        udp_answer_limit: 3,
        enable_truncate: false,
        disable_compression: false,
        node_meta_txt: true,
        soa: Soa { refresh: 3_600, retry: 600, expire: 86_400, min_ttl: 0 },
    }
}

pub(crate) struct Fixture {
    pub(crate) store: Store,
    pub(crate) config: DnsConfig,
    pub(crate) datacenter: &'static str,
    /// The agent's partition.
    pub(crate) partition: &'static str,
    pub(crate) translate_wan: bool,
    /// The tenancy of a client that asks through `consul-dataplane`.
    pub(crate) workload: Option<model::Tenancy>,
    pub(crate) seed: u64,
}

/// Builder for a service instance.
#[derive(Clone)]
pub(crate) struct Instance {
    pub(crate) node: Node,
    pub(crate) service: NodeService,
    pub(crate) status: &'static str,
}

impl Instance {
    /// Creates a passing instance on port 8080. If `address` is empty, the instance uses the node's
    /// address.
    pub(crate) fn new(node: &str, node_address: &str, service: &str, address: &str) -> Self {
        let json = json!({"Node": node, "Address": node_address, "Datacenter": "dc1"});
        let id = format!("{service}-{node}");
        let mut row = NodeService::new(id.into(), service.into());
        row.address = address.into();
        row.port = 8080;
        Self { node: serde_json::from_value(json).unwrap(), service: row, status: "passing" }
    }

    pub(crate) fn id(mut self, id: &str) -> Self {
        self.service.id = id.into();
        self
    }

    pub(crate) fn port(mut self, port: u16) -> Self {
        self.service.port = port;
        self
    }

    pub(crate) fn tags(mut self, tags: &[&str]) -> Self {
        self.service.tags = tags.iter().map(|tag| Str::from(*tag)).collect();
        self
    }

    pub(crate) fn status(mut self, status: &'static str) -> Self {
        self.status = status;
        self
    }

    pub(crate) fn weights(mut self, passing: u16, warning: u16) -> Self {
        self.service.weights = Weights { passing, warning };
        self
    }

    pub(crate) fn meta(mut self, key: &str, value: &str) -> Self {
        self.node.meta.insert(key.into(), value.into());
        self
    }

    pub(crate) fn proxy_for(mut self, destination: &str) -> Self {
        self.service.kind = "connect-proxy".into();
        self.service.proxy.destination_service_name = destination.into();
        self
    }

    pub(crate) fn with_tagged_address(mut self, tag: &str, address: &str, port: u16) -> Self {
        let address = ServiceAddress { address: address.into(), port };
        self.service.tagged_addresses.insert(tag.into(), address);
        self
    }

    pub(crate) fn with_node_tagged_address(mut self, tag: &str, address: &str) -> Self {
        self.node.tagged_addresses.insert(tag.into(), address.into());
        self
    }

    fn in_tenancy(mut self, partition: &str, namespace: &str) -> Self {
        self.node.partition = partition.into();
        self.service.partition = partition.into();
        self.service.namespace = namespace.into();
        self
    }

    fn check(&self) -> HealthCheck {
        let id: Str = format!("service:{}", self.service.id).into();
        let mut check = HealthCheck::new(self.node.node.clone(), id);
        check.service_id = self.service.id.clone();
        check.partition = self.service.partition.clone();
        check.namespace = self.service.namespace.clone();
        check.status = self.status.into();
        check
    }
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self {
            store: Store::default(),
            config: default_config(),
            datacenter: "dc1",
            partition: "default",
            translate_wan: false,
            workload: None,
            seed: 1,
        }
    }

    pub(crate) fn apply(&mut self, command: Command) -> StoreReply {
        let index = self.store.index().max(1) + 1;
        let envelope = Envelope {
            format: FORMAT,
            now: NOW_SECS * 1_000,
            request_id: RequestId(index, 1),
            command,
        };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, StoreReply::Rejected(_)), "{reply:?}");
        reply
    }

    pub(crate) fn register(&mut self, instance: &Instance) {
        self.register_in("default", "default", instance);
    }

    pub(crate) fn register_in(&mut self, partition: &str, namespace: &str, instance: &Instance) {
        let instance = instance.clone().in_tenancy(partition, namespace);
        let checks = vec![instance.check()];
        self.apply(Command::Register(Registration {
            scope: Scope::local(partition),
            node: instance.node,
            skip_node_update: false,
            service: Some(instance.service),
            checks,
        }));
    }

    pub(crate) fn partition(&mut self, name: &str) {
        let partition = Partition { name: name.into(), ..Partition::builtin() };
        self.apply(Command::PartitionPut { partition, create: true });
    }

    pub(crate) fn namespace(&mut self, partition: &str, name: &str) {
        let namespace = Namespace { name: name.into(), ..Namespace::builtin(partition) };
        self.apply(Command::NamespacePut { namespace, create: true });
    }

    /// Imports instances of one service from a peer.
    pub(crate) fn import(&mut self, peer: &str, service: &str, instances: &[Instance]) {
        self.import_into("default", "default", peer, service, instances);
    }

    pub(crate) fn import_into(
        &mut self,
        partition: &str,
        namespace: &str,
        peer: &str,
        service: &str,
        instances: &[Instance],
    ) {
        let id: Str = format!("id-of-{peer}").into();
        let row = json!({"ID": &*id, "Name": peer, "Partition": partition});
        self.apply(Command::PeeringGenerate {
            expires_at: None,
            peering: StoredPeering {
                peering: serde_json::from_value(row).unwrap(),
                manual_addresses: Vec::new(),
                tunnel: None,
                live: None,
            },
            establishment: model::Secret::new("token".to_owned()),
            group: None,
        });
        let StoreReply::Index(epoch) =
            self.apply(Command::ImportBegin { id: id.clone(), peer_id: None })
        else {
            panic!("no epoch")
        };
        let instances = instances.iter().map(|instance| CheckServiceNode {
            node: Arc::new(instance.node.clone()),
            service: Arc::new(instance.service.clone()),
            checks: vec![Arc::new(instance.check())],
        });
        let services = vec![ImportedService {
            namespace: namespace.into(),
            name: service.into(),
            instances: instances.collect(),
            from: None,
            until: None,
        }];
        self.apply(Command::ReplaceImported { id, epoch, services });
    }

    pub(crate) fn enable_recursors(&mut self) {
        self.config.recursors = vec![SocketAddr::from(([192, 0, 2, 1], 53))];
    }

    pub(crate) fn with_responder<T>(&self, f: impl FnOnce(&Responder<'_>) -> T) -> T {
        self.with_seeded_responder(self.seed, f)
    }

    pub(crate) fn with_seeded_responder<T>(
        &self,
        seed: u64,
        f: impl FnOnce(&Responder<'_>) -> T,
    ) -> T {
        let config = Arc::new(self.config.clone());
        let zone = Zone::new(config, self.datacenter, self.partition, self.translate_wan).unwrap();
        let zone = self.workload.as_ref().map(|it| zone.for_workload(it)).unwrap_or(zone);
        f(&Responder::new(&zone, &self.store, AnswerContext { unix_seconds: NOW_SECS, seed }))
    }

    pub(crate) fn step(&self, packet: &[u8], transport: Transport) -> Step {
        self.with_responder(|responder| responder.respond(packet, transport))
    }

    pub(crate) fn query_with(
        &self,
        name: &str,
        kind: RecordType,
        edns: Edns,
        transport: Transport,
    ) -> Reply {
        match self.step(&encode_query(name, kind, edns), transport) {
            Step::Reply(bytes) => Reply::decode(&bytes),
            other => panic!("{name}: {other:?}"),
        }
    }

    /// Sends a query over UDP with `dig`'s default EDNS size.
    pub(crate) fn query(&self, name: &str, kind: RecordType) -> Reply {
        self.query_with(name, kind, Edns::Size(1232), Transport::Udp)
    }
}
