//! A cluster of servers in one process, on an in-memory network and a gossip pool that the test
//! controls. Use it with `#[tokio::test(start_paused = true)]`.
//!
//! Agents are numbered from 0. Agent `n` is named `node-n` and has the address `10.0.0.n+1`.

mod network;

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use model::{
    Str,
    member::{self, Member, MemberStatus, Members, tag},
};
use parking_lot::Mutex;
use raft::rt::{self, channel::watch};

use crate::{
    Bootstrap, ClusterClient, ClusterLinks, Gossip, Server, ServerOptions, replica::Replica,
};
use network::{Host, Network};

const SEED: u64 = 25;
const RPC_PORT: u16 = 8300;
/// Maximum wait for a condition, in virtual time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// A pool in which all agents see the same members at once. It detects no failures.
#[derive(Default)]
pub(crate) struct FakeGossip {
    members: watch::Sender<Members>,
    /// Names and payloads of the events that were fired.
    pub(crate) events: Mutex<Vec<(String, Vec<u8>)>>,
}

impl FakeGossip {
    pub(crate) fn insert(&self, member: Member) {
        self.members.send_modify(|members| {
            Arc::make_mut(members).insert(member.name.clone(), Arc::new(member));
        });
    }

    pub(crate) fn forget(&self, name: &str) {
        self.members.send_modify(|members| drop(Arc::make_mut(members).remove(name)));
    }

    pub(crate) fn set_status(&self, name: &str, status: MemberStatus) {
        let member = self.members.borrow().get(name).cloned();
        if let Some(member) = member {
            self.insert(Member { status, ..Member::clone(&member) });
        }
    }
}

impl Gossip for FakeGossip {
    fn members(&self) -> watch::Receiver<Members> {
        self.members.subscribe()
    }

    fn remove_failed(&self, name: &str) {
        self.set_status(name, MemberStatus::Left);
    }

    fn fire_event(&self, name: &str, payload: &[u8]) {
        self.events.lock().push((name.to_owned(), payload.to_vec()));
    }
}

/// Adjusts the options of a server.
type Configure = Box<dyn Fn(&mut ServerOptions)>;

pub(crate) struct TestCluster {
    pub(crate) network: Network,
    pub(crate) gossip: Arc<FakeGossip>,
    servers: BTreeMap<u8, Server>,
    configure: Configure,
    _simulation: rt::simulation::Simulation,
}

impl TestCluster {
    /// Returns a cluster without servers. `configure` applies to each server that is started.
    pub(crate) fn new(configure: impl Fn(&mut ServerOptions) + 'static) -> Self {
        let (network, gossip, servers) = Default::default();
        Self {
            network,
            gossip,
            servers,
            configure: Box::new(configure),
            _simulation: rt::simulation::enter(SEED),
        }
    }

    /// Starts `count` voters without ACLs, and waits for a leader and the initial state.
    pub(crate) async fn start(count: u8) -> Self {
        Self::start_with(count, |_| {}).await
    }

    pub(crate) async fn start_with(
        count: u8,
        configure: impl Fn(&mut ServerOptions) + 'static,
    ) -> Self {
        let mut cluster = Self::new(configure);
        for number in 0..count {
            cluster.add_server(number, |_| {}).await;
        }
        let identity = |number| cluster.replica(number).consensus().identity().server;
        let voters = (0..count).map(identity).collect();
        cluster.replica(0).consensus().initialize(raft::ClusterId::random(), voters).await.unwrap();
        cluster.server(cluster.leader().await).initialized().await;
        for server in cluster.servers.values() {
            server.wait_ready().await.unwrap();
        }
        cluster
    }

    /// Starts a server with [`Bootstrap::Join`] and announces it through gossip.
    pub(crate) async fn add_server(&mut self, number: u8, adjust: impl FnOnce(&mut ServerOptions)) {
        let mut options = ServerOptions {
            node_name: Self::name(number),
            node_id: Self::node_id(number),
            advertise: Self::ip(number),
            links: self.links(number, true),
            bootstrap: Bootstrap::Join,
            acl: Default::default(),
            rpc_hold_timeout: Duration::from_secs(7),
            ..crate::tests::options(None)
        };
        (self.configure)(&mut options);
        adjust(&mut options);
        let (member, hello) = (server_member(&options), options.links.rpc.hello().clone());
        let address = SocketAddr::new(options.advertise, RPC_PORT);
        let server = Server::open(options).await.unwrap();
        let acceptor = rpc::Acceptor::new(hello, rpc::Tls::disabled(), server.rpc_handler());
        self.network.listen(address, acceptor);
        self.gossip.insert(member);
        self.servers.insert(number, server);
    }

    /// Returns the links of an agent, for example for [`ClusterClient::remote`].
    pub(crate) fn links(&self, number: u8, is_server: bool) -> ClusterLinks {
        let (node_id, node_name) = (Self::node_id(number), Self::name(number));
        let hello = rpc::Hello { datacenter: "dc1".into(), node_id, node_name, is_server };
        let host = Arc::new(Host(self.network.clone(), Self::ip(number)));
        ClusterLinks::new(rpc::Client::new(hello, host, rpc::Tls::disabled()), self.gossip.clone())
    }

    pub(crate) fn name(number: u8) -> Str {
        format!("node-{number}").into()
    }

    pub(crate) fn node_id(number: u8) -> Str {
        format!("00000000-0000-4000-8000-{:012}", u32::from(number) + 1).into()
    }

    pub(crate) fn ip(number: u8) -> IpAddr {
        Ipv4Addr::new(10, 0, 0, number + 1).into()
    }

    pub(crate) fn address(number: u8) -> SocketAddr {
        SocketAddr::new(Self::ip(number), RPC_PORT)
    }

    pub(crate) fn server(&self, number: u8) -> &Server {
        &self.servers[&number]
    }

    pub(crate) fn client(&self, number: u8) -> ClusterClient {
        self.server(number).cluster()
    }

    pub(crate) fn replica(&self, number: u8) -> Replica {
        self.client(number).backend().replica.clone()
    }

    /// Waits until a running server is a ready leader, and returns it.
    pub(crate) async fn leader(&self) -> u8 {
        let leads = |number: &u8| self.replica(*number).consensus().is_ready();
        wait_for("a leader", || self.servers.keys().copied().find(leads)).await
    }

    /// Waits for a leader, and returns the other running servers.
    pub(crate) async fn followers(&self) -> Vec<u8> {
        let leader = self.leader().await;
        self.servers.keys().copied().filter(|number| *number != leader).collect()
    }

    /// Silences all links between an agent and the running servers, until [`Network::heal`].
    pub(crate) fn isolate(&self, number: u8) {
        for other in self.servers.keys() {
            self.network.cut(Self::ip(number), Self::ip(*other));
            self.network.cut(Self::ip(*other), Self::ip(number));
        }
    }

    /// Stops a server without notice. Gossip still reports it as alive.
    pub(crate) async fn kill(&mut self, number: u8) {
        let server = self.servers.remove(&number).unwrap();
        self.network.close(SocketAddr::new(server.options().advertise, RPC_PORT));
        server.options().links.rpc.shutdown().await;
        server.shutdown().await;
    }

    pub(crate) async fn shutdown(mut self) {
        while let Some(number) = self.servers.keys().next().copied() {
            self.kill(number).await;
        }
    }
}

/// Polls `probe` until it returns a value.
pub(crate) async fn wait_for<T>(description: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let deadline = rt::now() + WAIT_TIMEOUT;
    loop {
        if let Some(value) = probe() {
            return value;
        }
        assert!(rt::now() < deadline, "timed out waiting for {description}");
        rt::sleep(Duration::from_millis(10)).await;
    }
}

fn server_member(options: &ServerOptions) -> Member {
    let (port, build) = (RPC_PORT.to_string(), format!("{}:test", options.version));
    let mut tags: BTreeMap<Str, Str> = [
        (tag::ROLE, member::SERVER_ROLE),
        (tag::IMPLEMENTATION, member::IMPLEMENTATION),
        (tag::DATACENTER, &options.datacenter),
        (tag::NODE_ID, &options.node_id),
        (tag::RPC_PORT, &port),
        (tag::BUILD, &build),
    ]
    .map(|(name, value)| (name.into(), value.into()))
    .into();
    let optional = [
        (tag::BOOTSTRAP, (options.bootstrap == Bootstrap::Alone).then_some(1)),
        (tag::READ_REPLICA, options.read_replica.then_some(1)),
        (
            tag::EXPECT,
            if let Bootstrap::Expect(count) = options.bootstrap { Some(count) } else { None },
        ),
        (tag::GRPC_PORT, options.grpc_port.map(u32::from)),
        (tag::GRPC_TLS_PORT, options.grpc_tls_port.map(u32::from)),
    ];
    for (name, value) in optional {
        tags.extend(value.map(|value| (name.into(), value.to_string().into())));
    }
    Member {
        name: options.node_name.clone(),
        address: SocketAddr::new(options.advertise, 8301),
        tags,
        status: MemberStatus::Alive,
        versions: [1, 5, 2, 2, 5, 4],
    }
}
