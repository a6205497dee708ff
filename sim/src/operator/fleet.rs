//! The machines that an operator manages, and the steps from which its actions are built.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use raft::SimulatedDisk;
use server::{Bootstrap, Gossip};

use super::invariants::{self, running_servers};
use crate::{
    gossip::{FakeGossip, Pool},
    history::{Check, Violation},
    plan::{AgentId, below, one_in, pick},
    world::{World, new_disk},
};

pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which the leader no longer reports a stopped server as healthy.
const NOTICE_TIME: Duration = Duration::from_millis(250);
/// Time in which a server follows a recovery, if it can.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Fleet {
    pub(super) world: World,
    pool: Pool,
    /// An earlier image of each server's disk.
    pub(super) images: BTreeMap<AgentId, SimulatedDisk>,
    /// The last commit index of each stopped server.
    pub(super) stopped: BTreeMap<AgentId, u64>,
    /// Stopped servers that were forced to leave.
    pub(super) left: BTreeSet<AgentId>,
    /// Servers with committed entries that a recovery may have dropped. Only these are reset.
    pub(super) ahead: BTreeSet<AgentId>,
    pub(super) has_recovered: bool,
}

impl Fleet {
    /// Forms the cluster, with one of the usual combinations of bootstrap settings.
    pub(super) fn start(world: World) -> Result<Self, Violation> {
        let plan = world.plan;
        let mut fleet = Self {
            world,
            pool: Pool::default(),
            images: BTreeMap::new(),
            stopped: BTreeMap::new(),
            left: BTreeSet::new(),
            ahead: BTreeSet::new(),
            has_recovered: false,
        };
        let style = below(6);
        for id in plan.clusters().concat() {
            let bootstrap = match style {
                0 if id.number > 1 => Bootstrap::Join,
                0 | 1 => Bootstrap::Expect(1),
                _ => Bootstrap::Expect(plan.servers.into()),
            };
            fleet.boot(id, new_disk(), bootstrap)?;
        }
        fleet.settle()?;
        fleet.take_images();
        Ok(fleet)
    }

    fn boot(
        &mut self,
        id: AgentId,
        disk: SimulatedDisk,
        bootstrap: Bootstrap,
    ) -> Result<(), Violation> {
        tracing::warn!("operator: starts {id} with {bootstrap:?}");
        self.stopped.remove(&id);
        // A new process has not heard of earlier leaves, and may become the leader.
        self.left.clear();
        let gossip = FakeGossip::new(&self.pool, [id.member(self.world.plan)]);
        let agent = self.world.install(id, disk, gossip);
        agent.machine.bootstrap = bootstrap;
        agent.start()
    }

    /// Starts a server with any bootstrap setting, none of which may lead to a second cluster.
    pub(super) fn start_with(&mut self, id: AgentId, disk: SimulatedDisk) -> Result<(), Violation> {
        self.boot(id, disk, pick(&[Bootstrap::Expect(1), Bootstrap::Expect(3), Bootstrap::Join]))
    }

    pub(super) fn resume(&mut self, id: AgentId) -> Result<(), Violation> {
        self.start_with(id, self.world.agents[&id].machine.disk.clone())
    }

    pub(super) fn add(&mut self) -> Result<(), Violation> {
        let number = self.world.agents.len() as u8 + 1;
        self.start_with(AgentId { cluster: 1, number, is_server: true }, new_disk())
    }

    pub(super) fn stop(&mut self, id: AgentId) {
        tracing::warn!("operator: stops {id}");
        if let Some(agent) = self.world.agents.get_mut(&id) {
            self.stopped.insert(id, agent.status().map_or(0, |it| it.raft.commit_index));
            agent.kill();
        }
    }

    /// Stops a server if the quorum survives that, and returns `true` if so.
    pub(super) fn stop_if_spare(&mut self, id: AgentId) -> Result<bool, Violation> {
        self.world.run_for(NOTICE_TIME)?;
        let leader = self.wait_until(invariants::leader_status)?;
        let is_spare = invariants::can_spare(&self.world, &leader, id);
        if is_spare {
            self.stop(id);
        }
        Ok(is_spare)
    }

    /// Returns `true` if `id` is in the member list of every running server.
    pub(super) fn all_know(&self, id: AgentId) -> bool {
        running_servers(&self.world).iter().all(|server| {
            self.world.agents[server].machine.gossip.members().borrow().contains_key(&id.name())
        })
    }

    fn take_images(&mut self) {
        for id in running_servers(&self.world) {
            self.images
                .entry(id)
                .or_insert_with(|| self.world.agents[&id].machine.disk.duplicate());
        }
    }

    /// Starts writes at about half of the agents.
    pub(super) fn write(&self) {
        for agent in self.world.agents.values().filter(|_| one_in(2)) {
            agent.with(|started| {
                let clients = started.clients.clone();
                tokio::spawn(async move { clients.write_unique().await })
            });
        }
    }

    pub(super) fn wait_until<T>(
        &mut self,
        condition: impl FnMut(&World) -> Result<T, String>,
    ) -> Result<T, Violation> {
        self.world.wait_until(Check::Membership, SETTLE_TIMEOUT, condition)
    }

    /// Waits until every running server follows the leader. Resets those that are ahead of a
    /// recovery and refuse, as their error advises.
    pub(super) fn gather(&mut self) -> Result<(), Violation> {
        self.wait_until(invariants::leader_status)?;
        for id in running_servers(&self.world) {
            let follows =
                |world: &World| invariants::follows(world, &invariants::leader_status(world)?, id);
            if self.ahead.remove(&id)
                && self.world.wait_until(Check::Membership, FOLLOW_TIMEOUT, follows).is_err()
            {
                self.world.history.note("resets of servers that were ahead of a recovery", id);
                self.stop(id);
                self.start_with(id, new_disk())?;
            }
            self.wait_until(follows)?;
        }
        Ok(())
    }

    pub(super) fn settle(&mut self) -> Result<(), Violation> {
        self.world.run_for(NOTICE_TIME)?;
        let left = self.left.clone();
        self.wait_until(|world| invariants::settled(world, &left))
    }
}
