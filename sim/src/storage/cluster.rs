//! The cluster of a storage seed: its growth, its disk images and its load.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Caller, Secret, Tenancy, acl::Token};
use server::{Bootstrap, SetToken};

use crate::{
    comparison,
    faults::links_of,
    files::{DataDir, Image},
    gossip::{FakeGossip, Pool},
    history::{Check, Violation},
    operator::invariants,
    plan::{AgentId, millis, pick},
    process,
    register::{CALLER, Register},
    world::{World, new_disk},
};

pub(super) const SERVERS: [AgentId; 3] = [server(1), server(2), server(3)];
/// A key that is written once, and that a fault changes in one server's memory.
pub(super) const ACCOUNT: Register = Register::Shared(0);
pub(super) const BALANCE: u64 = 1_000;
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Lifetime of a token that must outlast the seed, in nanoseconds.
const TOKEN_TTL: i64 = 3_600_000_000_000;

const fn server(number: u8) -> AgentId {
    AgentId { cluster: 1, number, is_server: true }
}

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) directories: BTreeMap<AgentId, Arc<DataDir>>,
    /// The first server's files while it was the only one.
    pub(super) first_image: Image,
    /// Each server's files once all three voted.
    pub(super) images: BTreeMap<AgentId, Image>,
}

impl Cluster {
    pub(super) fn grow(mut world: World) -> Result<Self, Violation> {
        let pool = Pool::default();
        let directories = BTreeMap::from(SERVERS.map(|id| (id, Arc::new(DataDir::new()))));
        let agents = world.plan.clusters().concat();
        for &id in &agents {
            let sockets = world.network.clone();
            world.kernels.host(id.ip(), move || sockets.clone().run_kernel(id.ip()));
            let gossip = FakeGossip::new(&pool, [id.member(world.plan)]);
            let machine = &mut world.install(id, new_disk(), gossip).machine;
            machine.files = directories.get(&id).cloned();
            machine.acl.enabled = true;
            machine.bootstrap = if id == SERVERS[0] { Bootstrap::Alone } else { Bootstrap::Join };
        }
        let mut cluster =
            Self { world, directories, first_image: Image::new(), images: BTreeMap::new() };
        cluster.world.agent_mut(SERVERS[0]).start()?;
        cluster.write_for(millis(500..1_000))?;
        cluster.write_fixed_rows()?;
        cluster.first_image = cluster.directories[&SERVERS[0]].image();
        cluster.world.agent_mut(SERVERS[0]).machine.bootstrap =
            pick(&[Bootstrap::Join, Bootstrap::Expect(3)]);
        agents[1..].iter().try_for_each(|id| cluster.world.agent_mut(*id).start())?;
        cluster.write_for(millis(2_000..3_000))?;
        cluster.settle()?;
        for (id, directory) in &cluster.directories {
            cluster.images.insert(*id, directory.image());
            let known = cluster.world.agents[id].with(|it| it.server.as_ref()?.cluster_id());
            known.flatten().into_iter().for_each(|id| _ = directory.cluster_id.set(id));
        }
        cluster.write_for(millis(1_000..3_000))?;
        // After a restart, old entries are read from the disk instead of the cache.
        cluster.restart_servers()?;
        comparison::verify(&mut cluster.world)?;
        Ok(cluster)
    }

    fn write_fixed_rows(&mut self) -> Result<(), Violation> {
        self.world.complete(SERVERS[0], |clients| async move {
            let token = Token::new(&Tenancy::default(), "".into(), Secret::default());
            let token = SetToken::Create { token, ttl: TOKEN_TTL };
            clients.cluster.operate(&Caller::Server, token).await.map_err(|it| it.to_string())?;
            let written = clients.cluster.command(CALLER, ACCOUNT.put(BALANCE, None, 0)).await;
            written.map(drop).map_err(|error| error.to_string())
        })
    }

    pub(super) fn restart_servers(&mut self) -> Result<(), Violation> {
        for id in SERVERS {
            self.world.agent_mut(id).kill();
            self.world.agent_mut(id).start()?;
        }
        self.settle()
    }

    /// Waits until the three servers are the healthy voters of one cluster.
    pub(super) fn settle(&mut self) -> Result<(), Violation> {
        self.world.wait_until(Check::Recovery, SETTLE_TIMEOUT, |world| {
            invariants::one_cluster(world).and_then(|_| world.check_formed())
        })
    }

    /// Lets time pass, with unique writes at any agent.
    pub(super) fn write_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let end = process::now() + duration;
        let agents: Vec<AgentId> = self.world.agents.keys().copied().collect();
        while process::now() < end {
            self.world.agents[&pick(&agents)].with(|started| {
                let clients = started.clients.clone();
                tokio::spawn(async move { clients.write_unique().await })
            });
            self.world.run_for(millis(10..300))?;
        }
        Ok(())
    }

    pub(super) fn set_cut_off(&self, id: AgentId, is_cut_off: bool) {
        tracing::warn!("fault: {id} is cut off: {is_cut_off}");
        let links = links_of(&self.world, id);
        if is_cut_off {
            self.world.history.note("faults: Isolation", id);
            self.world.network.hold(&links);
        } else {
            self.world.network.release(&links);
        }
    }
}
