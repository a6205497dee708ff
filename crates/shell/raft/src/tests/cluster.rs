//! Harness: several servers on one thread, connected by an in-memory network, in virtual time.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::{KvEntry, Tenancy};
use parking_lot::Mutex;
use state::{Command, Reply, query};
use tempfile::TempDir;

use crate::{
    Channel, ClusterId, Consensus, OpenError, Options, ProposeError, ServerInfo, SimulatedDisk,
    Storage, Transport, TransportError,
    message::Response,
    rt::{self, simulation::Simulation},
    stored,
};

const LATENCY: Duration = Duration::from_millis(1);
/// Virtual time after which a wait fails the test.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Network {
    servers: BTreeMap<usize, Consensus>,
    /// Directed links that drop messages.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// Additional delay of the messages on a channel.
    pub(super) delays: BTreeMap<Channel, Duration>,
    /// Number of messages and size of the largest one.
    pub(super) traffic: BTreeMap<Channel, (usize, usize)>,
    /// Number of snapshot chunks that are still to be corrupted.
    pub(super) corrupt_chunks: usize,
    /// Milliseconds that are added to the time that a server reports.
    pub(super) clock_offsets: BTreeMap<usize, i64>,
}

#[derive(Debug)]
struct Link {
    from: usize,
    network: Arc<Mutex<Network>>,
}

impl Transport for Link {
    fn call(
        &self,
        target: &ServerInfo,
        channel: Channel,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let from = self.from;
        let network = self.network.clone();
        let to: usize = target.address.trim_start_matches("host:").parse().unwrap();
        Box::pin(async move {
            let mut request = request.to_vec();
            let delay = {
                let mut network = network.lock();
                let (count, largest) = network.traffic.entry(channel).or_default();
                (*count, *largest) = (*count + 1, request.len().max(*largest));
                if channel == Channel::Snapshot && network.corrupt_chunks > 0 {
                    network.corrupt_chunks -= 1;
                    *request.last_mut().unwrap() ^= 1;
                }
                network.delays.get(&channel).copied().unwrap_or_default()
            };
            rt::sleep(LATENCY + delay).await;
            if network.lock().cuts.contains(&(from, to)) {
                std::future::pending::<()>().await;
            }
            let server = network.lock().servers.get(&to).cloned();
            let server = server.ok_or_else(|| TransportError("connection refused".into()))?;
            let mut response = server.handle(request.into()).await;
            let offset = network.lock().clock_offsets.get(&to).copied();
            if let Some(offset) = offset {
                let mut decoded: Response = stored::decode(&response).unwrap();
                decoded.report.time = Some(rt::unix_millis().saturating_add_signed(offset));
                response = stored::encode(&decoded).into();
            }
            rt::sleep(LATENCY).await;
            if network.lock().cuts.contains(&(to, from)) {
                std::future::pending::<()>().await;
            }
            Ok(response)
        })
    }
}

/// Servers are identified by a number, from which their node ID and address follow.
pub(super) struct Cluster {
    pub(super) network: Arc<Mutex<Network>>,
    pub(super) disks: BTreeMap<usize, SimulatedDisk>,
    /// Adjusts the options of each server that starts.
    pub(super) configure: fn(usize, &mut Options),
    /// `true` if servers use real files instead of simulated disks.
    pub(super) uses_files: bool,
    root: TempDir,
    pub(super) simulation: Simulation,
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            network: Arc::default(),
            disks: BTreeMap::new(),
            configure: |_, _| {},
            uses_files: false,
            root: tempfile::tempdir().unwrap(),
            simulation: rt::simulation::enter(seed),
        }
    }

    pub(super) fn with_files() -> Self {
        let mut cluster = Self::new(1);
        cluster.uses_files = true;
        cluster
    }

    /// Writes two entries and purges the leader's log, so that a stopped server needs a snapshot.
    pub(super) async fn purge_log(&self) {
        let leader = self.server(self.leader().await);
        for _ in 0..2 {
            self.put("purged").await;
        }
        self.run_for(100).await;
        leader.inner.raft.trigger().snapshot().await.unwrap();
        self.run_for(100).await;
        leader.inner.raft.trigger().purge_log(leader.applied_index()).await.unwrap();
        self.run_for(1_000).await;
    }

    pub(super) async fn of_three() -> Self {
        Self::new(1).bootstrap(3).await
    }

    pub(super) async fn bootstrap(mut self, count: usize) -> Self {
        let mut servers = Vec::new();
        for number in 0..count {
            servers.push(self.start(number).await.identity().server);
        }
        for number in 0..count {
            self.server(number).initialize(ClusterId::of(&servers), servers.clone()).await.unwrap();
        }
        self.put("bootstrapped").await;
        self.converge().await;
        self
    }

    pub(super) fn data_dir(&self, number: usize) -> PathBuf {
        self.root.path().join(number.to_string())
    }

    pub(super) async fn start(&mut self, number: usize) -> Consensus {
        self.try_start(number).await.unwrap()
    }

    pub(super) async fn try_start(&mut self, number: usize) -> Result<Consensus, OpenError> {
        let data_dir = self.data_dir(number);
        if !self.uses_files {
            self.disks.entry(number).or_default().mount(&data_dir);
        }
        let mut options = Options {
            node_id: format!("id-{number}").into(),
            node_name: format!("s{number}").into(),
            transport: Arc::new(Link { from: number, network: self.network.clone() }),
            bootstrap: false,
            ..Options::new(Storage::Directory(data_dir), format!("host:{number}"))
        };
        (self.configure)(number, &mut options);
        let server = Consensus::open(options).await?;
        self.network.lock().servers.insert(number, server.clone());
        Ok(server)
    }

    /// Stops a server. On a simulated disk, it loses its unsynced writes.
    pub(super) async fn kill(&self, number: usize) {
        let server = self.network.lock().servers.remove(&number).unwrap();
        if let Some(disk) = self.disks.get(&number) {
            disk.crash();
        }
        server.shutdown().await;
    }

    pub(super) fn server(&self, number: usize) -> Consensus {
        self.network.lock().servers[&number].clone()
    }

    pub(super) fn running(&self) -> Vec<(usize, Consensus)> {
        self.network.lock().servers.clone().into_iter().collect()
    }

    pub(super) fn raft_id(&self, number: usize) -> u64 {
        self.server(number).identity().server.raft_id
    }

    pub(super) fn isolate(&self, number: usize) {
        let links = (0..9).flat_map(|other| [(number, other), (other, number)]);
        self.network.lock().cuts.extend(links);
    }

    pub(super) fn heal(&self) {
        self.network.lock().cuts.clear();
    }

    /// Returns the server that holds the lease, and checks that no other one does.
    pub(super) fn lease_holder(&self) -> Option<usize> {
        let mut holders = self.running().into_iter().filter(|(_, server)| server.has_lease());
        let holder = holders.next().map(|(number, _)| number);
        assert!(holders.next().is_none(), "two servers hold the lease");
        holder
    }

    pub(super) async fn until(&self, what: &str, condition: impl Fn() -> bool) {
        let deadline = rt::now() + TIMEOUT;
        while !condition() {
            self.lease_holder();
            assert!(rt::now() < deadline, "timed out until {what}");
            rt::sleep(LATENCY * 5).await;
        }
    }

    /// Lets virtual time pass while checking the lease.
    pub(super) async fn run_for(&self, millis: u64) {
        let end = rt::now() + Duration::from_millis(millis);
        self.until("time passes", || rt::now() >= end).await;
    }

    pub(super) async fn leader(&self) -> usize {
        let is_ready = |number| {
            let server = self.server(number);
            server.store().apply_version() > 1
        };
        self.until("there is a leader", || self.lease_holder().is_some_and(is_ready)).await;
        self.lease_holder().unwrap()
    }

    /// Returns the leader and the two followers of a cluster of three.
    pub(super) async fn roles(&self) -> [usize; 3] {
        let leader = self.leader().await;
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    pub(super) async fn put(&self, key: &str) {
        put(&self.server(self.leader().await), key, 1).await.unwrap();
    }

    /// Waits until all running servers have applied the leader's log, and compares their keys.
    pub(super) async fn converge(&self) {
        let leader = self.server(self.leader().await);
        let is_current = |server: &Consensus| {
            server.applied_index() == leader.stats().last_log_index && server.is_caught_up()
        };
        self.until("all are current", || {
            self.running().iter().all(|(_, server)| is_current(server))
        })
        .await;
        for (_, server) in self.running() {
            assert_eq!(keys(&server), keys(&leader));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The servers' transports refer to the network.
        let servers = std::mem::take(&mut self.network.lock().servers);
        drop(servers);
    }
}

pub(super) fn put_command(key: &str, bytes: usize) -> Command {
    let entry = KvEntry {
        lock_index: 0,
        key: key.into(),
        flags: 0,
        value: vec![7; bytes],
        session: "".into(),
        partition: "default".into(),
        namespace: "default".into(),
        create_index: 0,
        modify_index: 0,
    };
    Command::KvPut { entry, cas: None }
}

pub(super) async fn put(
    server: &Consensus,
    key: &str,
    bytes: usize,
) -> Result<Reply, ProposeError> {
    server.propose(rt::request_id(), put_command(key, bytes)).await
}

/// Returns each key with its modify index.
pub(super) fn keys(server: &Consensus) -> BTreeMap<String, u64> {
    let all = query::KvList { tenancy: Tenancy::default(), prefix: "".into() };
    server
        .store()
        .query(&all)
        .iter()
        .map(|entry| (entry.key.to_string(), entry.modify_index))
        .collect()
}
