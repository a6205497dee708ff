//! A sample cluster with peers in every state.

use std::{cell::Cell, collections::BTreeMap, sync::Arc};

use model::{
    CheckServiceNode, ConfigEntry, HealthCheck, KvEntry, Node, NodeService, PeeringState, Scope,
    Secret, Str, Tenancy, Timestamp,
    acl::{Authorizer, DefaultPolicy, Rules},
    agent::ScopedId,
    catalog::Registration,
    mesh::history::{KnownPair, PairHistory},
    mesh::proxy_status::{ProxyStatus, ReportedStatus},
    mesh::traffic::{Flow, FlowEnd, Traffic},
    peering::{Freshness, LiveStatus as Stream, StoredPeering, TunnelRole},
};
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reply, RequestId, Store, query};
use ui::{LivePeerings, Page, PageData, Shell, UserIdentity};

pub(crate) const POLICY_ID: &str = "1f0e9d8c-7b6a-4594-8372-615f4e3d2c1b";
pub(crate) const ROLE_ID: &str = "7c6b5a49-3827-4160-9f5e-4d3c2b1a0f9e";
pub(crate) const TOKEN_ACCESSOR_ID: &str = "5e4d3c2b-1a0f-4e9d-8c7b-6a5948372612";
/// The value of every secret in the sample. It must not appear on any page.
pub(crate) const SECRET: &str = "9a8b7c6d-5e4f-4a3b-8c2d-1e0f9a8b7c6d";

/// Fixed current time, in milliseconds since the Unix epoch: 2026-12-18T10:41:07Z.
const NOW_MS: u64 = 1_797_590_467_000;

/// A store and the leader's peering stream state.
pub(crate) struct SampleCluster {
    pub(crate) store: Store,
    /// The peerings as the leader reports them.
    live: Vec<Arc<StoredPeering>>,
    /// The state that the leader reports, by peering ID.
    states: BTreeMap<Str, PeeringState>,
    /// The status of every stream, as [`Self::set_peering`] left it.
    stream: Option<Stream>,
    /// Replaces the stored role of every peering.
    pub(crate) tunnel: Option<TunnelRole>,
    /// The status that agents have reported, by proxy ID.
    pub(crate) proxies: BTreeMap<String, ProxyStatus>,
    /// The recent calls of the proxies that report them, by proxy ID.
    pub(crate) flows: BTreeMap<String, Vec<Flow>>,
    /// Number of times that the calls of a proxy were read.
    pub(crate) traffic_reads: Cell<usize>,
    pub(crate) histories: Vec<PairHistory>,
    pub(crate) known_pairs: Vec<KnownPair>,
    /// The reply of every peer to every inquiry.
    pub(crate) peer_reply: Option<Arc<[u8]>>,
}

impl query::LeaderView for SampleCluster {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(NOW_MS)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        let mut row = StoredPeering { live: self.stream.clone(), ..row.clone() };
        row.tunnel = self.tunnel.or(row.tunnel);
        let state = self.states.get(&row.peering.id).filter(|_| row.peering.state.is_live());
        row.peering.state = state.copied().unwrap_or(row.peering.state);
        row
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }

    fn proxy_status(&self, proxy: &CheckServiceNode) -> Option<ReportedStatus> {
        let status = Arc::new(self.proxies.get(&*proxy.service.id)?.clone());
        Some(ReportedStatus { status, reported_at: self.now(), is_expired: false })
    }

    fn proxy_traffic(&self, proxy: &CheckServiceNode) -> Option<Traffic> {
        self.traffic_reads.set(self.traffic_reads.get() + 1);
        Some(Traffic { flows: self.flows.get(&*proxy.service.id)?.clone(), ..Traffic::default() })
    }

    fn known_pairs(&self, _: &str) -> Vec<KnownPair> {
        self.known_pairs.clone()
    }

    fn histories(&self, service: &FlowEnd) -> Vec<PairHistory> {
        let has_end = |pair: &&PairHistory| {
            pair.destination.iter().chain([&pair.source]).any(|end| end.matches(service))
        };
        self.histories.iter().filter(has_end).cloned().collect()
    }

    fn peer_reply(&self, _: &Str, _: &[u8]) -> Option<Arc<[u8]>> {
        self.peer_reply.clone()
    }

    fn withdrawn_proxies(&self, _: &str) -> Vec<(Str, ScopedId, ReportedStatus)> {
        let withdrawn = self.proxies.iter().filter(|(_, status)| status.withdrawn.is_some());
        let report = |(id, status): (&String, &ProxyStatus)| {
            let (status, reported_at) = (Arc::new(status.clone()), self.now());
            let id = ScopedId { namespace: "default".into(), id: id.as_str().into() };
            ("n1".into(), id, ReportedStatus { status, reported_at, is_expired: false })
        };
        withdrawn.map(report).collect()
    }
}

impl SampleCluster {
    /// Creates an empty cluster.
    pub(crate) fn empty() -> Self {
        Self {
            store: Store::default(),
            live: Vec::new(),
            states: BTreeMap::new(),
            stream: None,
            tunnel: None,
            proxies: BTreeMap::new(),
            flows: BTreeMap::new(),
            traffic_reads: Cell::new(0),
            histories: Vec::new(),
            known_pairs: Vec::new(),
            peer_reply: None,
        }
    }

    /// Creates a cluster with services, peers, config entries, ACL objects and keys.
    pub(crate) fn new() -> Self {
        let mut sample = Self::empty();
        sample.register_services();
        sample.establish_peers();
        sample.write_sample_config_entries();
        sample.write_acl_objects();
        for (key, value) in [
            ("shop/checkout/delivery-fee", "{\n  \"standard\": 4.90,\n  \"express\": 12.50\n}"),
            ("shop/checkout/currency", "EUR"),
            ("shop/checkout/limits/items", "200"),
            ("shop/banner", ""),
            ("readme", "<b>Not bold</b>\r\n"),
        ] {
            sample.put_key(key, value.as_bytes());
        }
        sample.put_key("blob", &[0, 159, 146, 150]);
        sample.acquire_lock();
        sample
    }

    /// Replaces the leader's stream state with that of one peering.
    pub(crate) fn set_peering(&mut self, row: &StoredPeering) {
        self.states.insert(row.peering.id.clone(), row.peering.state);
        self.stream.clone_from(&row.live);
        self.live = vec![Arc::new(row.clone())];
    }

    /// Adds a peering. `index` makes its ID unique.
    pub(crate) fn add_peer(&mut self, index: usize, name: &str, state: PeeringState) {
        let mut row = self.create_peering(index, name);
        row.peering.state = state;
        self.states.insert(row.peering.id.clone(), state);
        self.live.push(Arc::new(row));
    }

    fn acquire_lock(&mut self) {
        let session =
            json!({"ID": "6d1f0b52", "Name": "shop", "Node": "fra1-app-04", "TTL": "15s"});
        let entry = json!({"Key": "locks/leader", "Value": null, "Session": "6d1f0b52"});
        for command in [json!({"SessionCreate": session}), json!({"KvAcquire": {"entry": entry}})] {
            self.apply(serde_json::from_value(command).unwrap());
        }
    }

    /// Reads the data of the page at `path`, without ACLs.
    pub(crate) fn data(&self, path: &str) -> PageData {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let page = Page::parse(path, query).unwrap_or_else(|| panic!("no page {path}"));
        self.data_for_page(&page)
    }

    /// Reads the data of the page at `path` as a token with these ACL rules.
    pub(crate) fn data_with_rules(&self, path: &str, rules: &str) -> PageData {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let page = Page::parse(path, query).unwrap_or_else(|| panic!("no page {path}"));
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let reader = state::Reader::with_authorizer(&self.store, &authorizer);
        page.data(&reader, &LivePeerings::new(self.live.clone()), self)
    }

    pub(crate) fn data_for_page(&self, page: &Page) -> PageData {
        let reader = state::Reader::new(&self.store);
        page.data(&reader, &LivePeerings::new(self.live.clone()), self)
    }

    pub(crate) fn html(&self, path: &str) -> String {
        self.data(path).html(&shell())
    }

    pub(crate) fn apply(&mut self, command: Command) {
        let index = self.store.index().max(1) + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: NOW_MS, request_id, command };
        let applied = self.store.apply(index, &envelope);
        assert!(!matches!(applied.reply, Reply::Rejected(_)), "{:?}", applied.reply);
    }

    pub(crate) fn put_key(&mut self, key: &str, value: &[u8]) {
        let entry: KvEntry = serde_json::from_value(json!({"Key": key, "Value": null})).unwrap();
        self.apply(Command::KvPut { entry: KvEntry { value: value.into(), ..entry }, cas: None });
    }

    pub(crate) fn write_config_entry(&mut self, entry: &Value) {
        let mut entry = ConfigEntry::decode(entry).unwrap();
        entry.normalize().unwrap();
        self.apply(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
    }

    /// Registers an instance with one service check and one node check.
    pub(crate) fn register(&mut self, peer: &str, node: &str, name: &str, status: &str) {
        let scope = if peer.is_empty() { Scope::default() } else { Scope::peer("default", peer) };
        let node: Node = serde_json::from_value(json!({
            "Node": node, "Address": "10.1.4.21", "Datacenter": "fra1",
            "Meta": {"rack": "b4"}, "TaggedAddresses": {"lan": "10.1.4.21"},
        }))
        .unwrap();
        let mut service = NodeService::new(format!("{name}-1").into(), name.into());
        service.tags = ["v12".into(), "core".into()].into();
        service.port = 8080;
        let mut check = HealthCheck::new(node.node.clone(), format!("{name}:http").into());
        check.service_id = service.id.clone();
        check.service_name = service.service.clone();
        check.status = status.into();
        check.name = "http".into();
        check.kind = "http".into();
        check.output = format!("HTTP GET http://10.1.4.21:8080/health: {status}").into();
        check.interval = "10s".into();
        let mut node_check = HealthCheck::new(node.node.clone(), "serfHealth".into());
        node_check.status = "passing".into();
        node_check.output = "Agent alive and reachable".into();
        let checks = vec![check, node_check];
        let (service, skip_node_update) = (Some(service), false);
        self.apply(Command::Register(Registration {
            scope,
            node,
            skip_node_update,
            service,
            checks,
        }));
    }

    /// Registers a sidecar with one check for the instance that [`Self::register`] put on this
    /// node.
    pub(crate) fn register_sidecar(&mut self, node: &str, name: &str, status: &str) {
        let id = format!("{name}-sidecar-proxy");
        let mut service = NodeService::new(id.as_str().into(), id.as_str().into());
        service.kind = "connect-proxy".into();
        service.port = 21_000;
        service.proxy.destination_service_name = name.into();
        service.proxy.destination_service_id = format!("{name}-1").into();
        let mut check = HealthCheck::new(node.into(), id.into());
        (check.service_id, check.service_name) = (service.id.clone(), service.service.clone());
        (check.name, check.status) = ("listener".into(), status.into());
        self.apply(Command::Register(Registration {
            scope: Scope::default(),
            node: serde_json::from_value(json!({"Node": node, "Address": "10.1.4.21"})).unwrap(),
            skip_node_update: true,
            service: Some(service),
            checks: vec![check],
        }));
    }

    fn register_services(&mut self) {
        for (node, name, status) in [
            ("fra1-app-01", "orders", "passing"),
            ("fra1-app-02", "orders", "passing"),
            ("fra1-app-04", "orders", "warning"),
            ("fra1-app-01", "invoices", "critical"),
            ("fra1-app-02", "checkout", "passing"),
            ("fra1-app-02", "customers-read", "passing"),
            ("fra1-app-04", "products", "passing"),
        ] {
            self.register("", node, name, status);
        }
    }

    fn establish_peers(&mut self) {
        let seconds_ago = |seconds: u64| Timestamp::from_millis(NOW_MS - seconds * 1_000);
        let verified =
            |seconds| Some(Freshness::Verified { at: seconds_ago(seconds), index: 48_112 });
        let dial_error = "dial tcp 10.4.0.12:8503: connect: connection refused";
        let too_large = "invoices was not sent: its 9000000 bytes exceed the 8 MiB message limit; the peer keeps its previous version";
        let peers = [
            ("ams1", PeeringState::Active, verified(4), None),
            ("warehouse-leipzig", PeeringState::Active, verified(2), None),
            (
                "billing",
                PeeringState::Active,
                Some(Freshness::Unverified { at: seconds_ago(8) }),
                Some(too_large),
            ),
            ("warehouse-gdansk", PeeringState::Failing, verified(192), Some(dial_error)),
            ("store-lille", PeeringState::Terminated, None, None),
            ("store-porto", PeeringState::Pending, None, None),
        ];
        let mut rows = Vec::new();
        for (index, (name, state, freshness, trouble)) in peers.into_iter().enumerate() {
            let mut row = self.create_peering(index, name);
            if state == PeeringState::Terminated {
                let id = row.peering.id.clone();
                self.apply(Command::PeeringTerminate { id, epoch: None });
            }
            if freshness.is_some() {
                for (node, service) in [("n1", "labels"), ("n1", "picking"), ("n2", "stock")] {
                    self.register(name, node, service, "passing");
                }
                row.peering.stream_status.imported_services =
                    ["labels", "picking", "stock"].map(Into::into).into();
                row.peering.stream_status.exported_services = vec!["orders".into()];
                row.peering.stream_status.last_send = Some(seconds_ago(30));
                row.live = Some(Stream {
                    freshness,
                    synced: trouble.is_none(),
                    trouble: trouble.map(str::to_owned),
                    ..Stream::default()
                });
            }
            row.peering.state = state;
            self.states.insert(row.peering.id.clone(), state);
            rows.push(Arc::new(row));
        }
        self.live = rows;
    }

    /// Creates a peering. This cluster is the dialer for odd indexes and the acceptor for even
    /// ones.
    fn create_peering(&mut self, index: usize, name: &str) -> StoredPeering {
        let addresses =
            if index % 2 == 1 { vec!["10.4.0.12:8503", "10.4.0.13:8503"] } else { vec![] };
        let peering = serde_json::from_value(json!({
            "ID": format!("462c45e8-018e-f19d-85eb-1fc1bcc2{:04x}", 0xef10 + index), "Name": name,
            "Meta": {"env": "production"}, "Remote": {"Datacenter": format!("{name}-dc")},
            "PeerServerAddresses": addresses, "State": "PENDING",
        }));
        let row = StoredPeering {
            peering: peering.unwrap(),
            manual_addresses: vec![],
            tunnel: None,
            live: None,
        };
        let secret = Secret::new("secret".to_owned());
        let peering = row;
        self.apply(if addresses.is_empty() {
            Command::PeeringGenerate {
                peering,
                establishment: secret,
                expires_at: None,
                group: None,
            }
        } else {
            Command::PeeringEstablish { peering, active: secret, group: None }
        });
        let query = query::PeeringGet { partition: "default".into(), name: name.into() };
        match self.store.query(&query) {
            Some(row) => StoredPeering::clone(&row),
            None => panic!("no row"),
        }
    }

    fn write_acl_objects(&mut self) {
        let acl_command = |value: Value| serde_json::from_value(json!({ "Acl": value })).unwrap();
        let policy = json!({"ID": POLICY_ID, "Name": "readers", "Description": "Read-only access",
            "Rules": "key_prefix \"\" { policy = \"read\" }", "Datacenters": ["fra1"]});
        self.apply(acl_command(json!({"PolicyPut": {"policy": policy, "create": true}})));
        let links = json!([{"ID": POLICY_ID, "Name": "readers"}]);
        let role = json!({"ID": ROLE_ID, "Name": "operators", "Policies": links,
            "ServiceIdentities": [{"ServiceName": "web"}],
            "NodeIdentities": [{"NodeName": "n1", "Datacenter": "fra1"}]});
        self.apply(acl_command(json!({"RolePut": {"role": role, "create": true}})));
        let token = json!({"accessor_id": TOKEN_ACCESSOR_ID, "secret_id": SECRET, "description": "deploys the shop",
            "grants": {"Policies": links, "ServiceIdentities": [{"ServiceName": "shop"}]},
            "roles": [{"ID": ROLE_ID, "Name": "operators"}]});
        self.apply(acl_command(json!({"TokenPut": {"token": token, "create": true}})));
        self.apply(acl_command(json!({"AuthMethodPut": {"Name": "people", "Type": "oidc",
            "DisplayName": "Example SSO", "MaxTokenTTL": "1h",
            "Config": {"OIDCClientID": "consul", "OIDCClientSecret": SECRET}}})));
        let rule = json!({"ID": "3d2c1b0a-9f8e-4d7c-8b6a-5f4e3d2c1b0a", "AuthMethod": "people",
            "Selector": "value.team==shop", "BindType": "role", "BindName": "operators"});
        self.apply(acl_command(json!({"BindingRulePut": {"rule": rule, "create": true}})));
    }

    fn write_sample_config_entries(&mut self) {
        let consumers =
            |peers: &[&str]| peers.iter().map(|peer| json!({"Peer": peer})).collect::<Value>();
        self.write_config_entry(
            &json!({"Kind": "exported-services", "Name": "default", "Services": [
                {"Name": "orders", "Consumers": consumers(&["warehouse-leipzig", "warehouse-gdansk"])},
                {"Name": "products", "Consumers": consumers(&["warehouse-leipzig", "ams1"])},
                {"Name": "customers-read", "Consumers": consumers(&["warehouse-leipzig"])},
            ]}),
        );
        self.write_config_entry(
            &json!({"Kind": "service-intentions", "Name": "orders", "Sources": [
                {"Name": "picking", "Peer": "warehouse-leipzig", "Action": "allow"},
                {"Name": "checkout", "Action": "allow", "Description": "The shop"},
                {"Name": "*", "Action": "deny"},
            ]}),
        );
        self.write_config_entry(
            &json!({"Kind": "service-defaults", "Name": "products", "Protocol": "http"}),
        );
        self.write_config_entry(&json!({"Kind": "service-intentions", "Name": "products", "Sources": [
            {"Name": "*", "Peer": "warehouse-leipzig", "Action": "allow"},
            {"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/v1"}}]},
        ]}));
    }
}

/// Returns a shell with ACLs enabled and a logged-in user.
pub(crate) fn shell() -> Shell {
    let visitor =
        UserIdentity::Authenticated { name: "Ada".into(), accessor: "5e4d3c2b-1a0f".into() };
    Shell { visitor, ..Shell::new("fra1", "0.4.0") }
}
