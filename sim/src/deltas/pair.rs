//! The two peered clusters of a seed with their consumers, and the steps that a seed is built from.

use std::{sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use model::{
    Caller, Scope, Secret, Tenancy,
    acl::{Policy, Token},
    tenancy::default_name,
};
use raft::rt;
use serde_json::json;
use server::{AclObject, Bootstrap, ClusterClient, RetryPeering, RpcError, SetAclObject, SetToken};
use state::{APPLY_VERSION, Command, Store};

use super::{
    changes::{self, SERVICES, WEB},
    imports::Imports,
    subscriptions::{POLICY, Subject, Subscription, stored_policy},
    versions::Versions,
};
use crate::{
    gossip::{FakeGossip, Pool},
    history::{Check, History, Violation},
    peering::{self, PEER},
    plan::{AgentId, Plan, millis, one_in, pick},
    process,
    register::{CALLER, from_json},
    world::{World, new_disk},
};

pub(super) const CLIENT: AgentId = AgentId { cluster: 1, number: 9, is_server: false };
/// Maximum virtual time for each wait.
const TIMEOUT: Duration = Duration::from_secs(30);
const AGENT_REPAIRS: &str = "client.rpc.delta_mismatch";
pub(super) const PEER_REPAIRS: &str = "peering.repairs";

pub(super) struct Pair {
    pub(super) world: World,
    pub(super) exporter: u8,
    pub(super) importer: u8,
    dialer: u8,
    /// `true` if one service's update may change another's imported rows, and thus its digest. Only
    /// then is a repair allowed; otherwise it would hide the bug that made it necessary.
    changes_shared_rows: bool,
    versions: [Versions; 2],
    /// The stores of both clusters at each time that all consumers had caught up.
    pub(super) backups: Vec<[Arc<Store>; 2]>,
    pub(super) imports: Imports,
    subscriptions: Vec<Subscription>,
}

impl Pair {
    /// Starts and peers the clusters, and waits for the first sync. Eight consecutive seeds cover
    /// all topologies: either cluster exports, and at most one has three servers instead of one.
    pub(super) fn start(seed: u64, epoch: Duration, history: History) -> Result<Self, Violation> {
        let exporter = if seed.is_multiple_of(2) { 1 } else { 2 };
        let mut pair = Self {
            world: World::new(Plan { servers: 1, clients: 0, is_peered: true }, epoch, history),
            exporter,
            importer: 3 - exporter,
            dialer: pick(&[1, 2]),
            changes_shared_rows: one_in(3),
            versions: Default::default(),
            backups: Vec::new(),
            imports: Imports::default(),
            subscriptions: Vec::new(),
        };
        // The larger cluster comes first, so that the other does not run during its election.
        let larger = seed / 2 % 4;
        for cluster in if larger == 2 { [2, 1] } else { [1, 2] } {
            pair.form(cluster, if u64::from(cluster) == larger { 3 } else { 1 })?;
        }
        pair.at_leader(exporter, |cluster| async move {
            try_join_all(changes::initial().into_iter().map(|it| cluster.command(CALLER, it))).await
        })?;
        let token = pair.at_leader(3 - pair.dialer, peering::generate_token)?;
        pair.at_leader(pair.dialer, |cluster| peering::establish(cluster, token))?;
        pair.subscribe()?;
        pair.settle()?;
        Ok(pair)
    }

    fn form(&mut self, cluster: u8, servers: u8) -> Result<(), Violation> {
        let plan = Plan { servers, ..self.world.plan };
        let ids = (1..=servers).map(|number| AgentId { cluster, number, is_server: true });
        let ids: Vec<_> = ids.chain((cluster == CLIENT.cluster).then_some(CLIENT)).collect();
        let pool = Pool::default();
        for &id in &ids {
            let gossip = FakeGossip::new(&pool, ids.iter().map(|id| id.member(plan)));
            let machine = &mut self.world.install(id, new_disk(), gossip).machine;
            machine.acl.enabled = cluster == CLIENT.cluster;
            machine.bootstrap =
                if servers == 1 { Bootstrap::Alone } else { Bootstrap::Expect(servers.into()) };
            self.restart(id)?;
        }
        self.wait_until(Check::Convergence, |pair| {
            let store = pair.store(cluster);
            let is_ready = store.apply_version() == APPLY_VERSION
                && state::restore::server_nodes(&store).len() == usize::from(servers);
            is_ready.then_some(()).ok_or_else(|| format!("cluster {cluster} has not formed"))
        })
    }

    fn subscribe(&mut self) -> Result<(), Violation> {
        self.set_rules("")?;
        let mut token = Token::new(&Tenancy::default(), "".into(), Secret::default());
        token.grants = from_json(json!({"Policies": [{"Name": POLICY}]}));
        let token = self.at_leader(CLIENT.cluster, |cluster| async move {
            cluster.operate(&Caller::Server, SetToken::Create { token, ttl: 0 }).await
        })?;
        let restricted = Caller::Client(Some(token.secret_id.clone()));
        let mut subjects = vec![
            (CLIENT, Subject::instances(self.scope(CLIENT.cluster), WEB)),
            (CLIENT, Subject::endpoints(self.scope(CLIENT.cluster), WEB)),
        ];
        for cluster in [1, 2] {
            let subject = if one_in(3) {
                Subject::endpoints(self.scope(cluster), WEB)
            } else {
                Subject::instances(self.scope(cluster), pick(&SERVICES))
            };
            subjects.push((pick(&self.world.servers(cluster).collect::<Vec<_>>()), subject));
        }
        for (id, subject) in subjects {
            let has_token = id.cluster == CLIENT.cluster && !one_in(4);
            let caller = if has_token { restricted.clone() } else { Caller::ANONYMOUS };
            let subscription = Subscription::new(id, subject, caller);
            self.world.agents[&id].with(|started| subscription.spawn(started.clients.clone()));
            self.subscriptions.push(subscription);
        }
        Ok(())
    }

    /// Returns the scope in which `cluster` has the exporter's services.
    fn scope(&self, cluster: u8) -> Scope {
        if cluster == self.exporter { Scope::default() } else { Scope::peer("default", PEER) }
    }

    pub(super) fn store(&self, cluster: u8) -> Arc<Store> {
        self.versions[slot(cluster)].latest()
    }

    /// Kills an agent if it runs, and starts it with its subscriptions.
    pub(super) fn restart(&mut self, id: AgentId) -> Result<(), Violation> {
        let agent = self.world.agent_mut(id);
        agent.kill();
        agent.start()?;
        self.wait_until(Check::Convergence, |pair| {
            let attached = pair.world.agents[&id].with(|started| {
                if let Some(server) = started.server.clone() {
                    tokio::spawn(pair.versions[slot(id.cluster)].clone().record(server));
                }
                for subscription in pair.subscriptions.iter().filter(|it| it.agent == id) {
                    subscription.spawn(started.clients.clone());
                }
            });
            attached.ok_or_else(|| format!("{id} has not started"))
        })
    }

    pub(super) fn leader(&mut self, cluster: u8) -> Result<AgentId, Violation> {
        self.wait_until(Check::Convergence, |pair| {
            pair.world.leader(cluster).ok_or_else(|| format!("cluster {cluster} has no leader"))
        })
    }

    /// Runs a request that must succeed.
    pub(super) fn at_leader<T: Send + 'static, F>(
        &mut self,
        cluster: u8,
        request: impl FnOnce(ClusterClient) -> F,
    ) -> Result<T, Violation>
    where
        F: Future<Output = Result<T, RpcError>> + Send + 'static,
    {
        let leader = self.leader(cluster)?;
        self.world.complete(leader, |clients| {
            let response = request(clients.cluster);
            async move { response.await.map_err(|error| error.to_string()) }
        })
    }

    /// Commits at the exporter, at intervals that let some changes share a delta.
    pub(super) fn commit(&mut self, commands: Vec<Command>) -> Result<(), Violation> {
        self.at_leader(self.exporter, |cluster| async move {
            for command in commands {
                rt::sleep(millis(0..20)).await;
                cluster.command(CALLER, command).await?;
            }
            Ok(())
        })
    }

    /// Commits `count` random changes. The last ones are still on their way afterwards.
    pub(super) fn change(&mut self, count: usize) -> Result<(), Violation> {
        let commands = (0..count).map(|_| {
            let (kind, command) = changes::any(self.changes_shared_rows);
            self.world.history.note(&format!("changes: {kind}"), ());
            tracing::debug!("{command:?}");
            command
        });
        let commands = commands.collect();
        self.commit(commands)
    }

    /// Replaces the ACL rules of the subscribers' token. The default policy is `allow`.
    pub(super) fn set_rules(&mut self, rules: &str) -> Result<(), Violation> {
        let policy = match stored_policy(&self.store(CLIENT.cluster)) {
            Some(stored) if &*stored.rules == rules => return Ok(()),
            Some(stored) => Policy::clone(&stored),
            None => Policy { name: POLICY.into(), ..Policy::new(&Tenancy::default()) },
        };
        let policy = AclObject::Policy(Arc::new(Policy { rules: rules.into(), ..policy }));
        self.at_leader(CLIENT.cluster, |cluster| async move {
            cluster.operate(&Caller::Server, SetAclObject(policy)).await.map(drop)
        })
    }

    /// Skips the dialer's backoff, which would take most of a seed's time.
    pub(super) fn redial(&mut self) -> Result<(), Violation> {
        let leader = self.leader(self.dialer)?;
        self.world.agents[&leader].with(|started| {
            let cluster = started.clients.cluster.clone();
            tokio::spawn(async move {
                loop {
                    rt::sleep(millis(30..90)).await;
                    let retry = RetryPeering { partition: default_name(), name: PEER.into() };
                    if cluster.operate(CALLER, retry).await.is_ok() {
                        return;
                    }
                }
            })
        });
        Ok(())
    }

    /// Returns the sum of a counter over all agents and their restarts.
    pub(super) fn total(&self, counter: &str) -> u64 {
        let readings = self.world.agents.values().flat_map(|it| it.machine.metrics.read().1);
        readings.filter(|it| it.series.name == counter).map(|it| it.total.sum() as u64).sum()
    }

    /// Compares all new results and imports with full reads.
    pub(super) fn verify(&mut self) -> Result<(), Violation> {
        let failed = |reason: String| Violation::new(Check::Delta, reason);
        let history = &self.world.history;
        for subscription in &mut self.subscriptions {
            let versions = &self.versions[slot(subscription.agent.cluster)];
            subscription.verify(versions, history).map_err(failed)?;
        }
        let exporter = &self.versions[slot(self.exporter)];
        self.imports.verify(exporter, &self.versions[slot(self.importer)], history).map_err(failed)
    }

    /// Waits until all consumers have caught up, and checks that none needed a repair for it.
    pub(super) fn settle(&mut self) -> Result<(), Violation> {
        self.wait_until(Check::Delta, |pair| {
            if let Err(violation) = pair.verify() {
                return Ok(Err(violation));
            }
            pair.imports.check_current()?;
            for subscription in &mut pair.subscriptions {
                let store = pair.versions[slot(subscription.agent.cluster)].latest();
                subscription.check_current(&store)?;
            }
            Ok(Ok(()))
        })??;
        let mut repairs =
            [AGENT_REPAIRS].into_iter().chain((!self.changes_shared_rows).then_some(PEER_REPAIRS));
        if let Some(counter) = repairs.find(|it| self.total(it) > 0) {
            return Err(Violation::new(Check::Delta, format!("{counter} counts a wrong digest")));
        }
        self.backups.push([self.store(1), self.store(2)]);
        Ok(())
    }

    /// Like [`World::wait_until`], but tests the condition after every step.
    pub(super) fn wait_until<T>(
        &mut self,
        check: Check,
        mut condition: impl FnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, Violation> {
        let deadline = process::now() + TIMEOUT;
        loop {
            match condition(self) {
                Ok(value) => return Ok(value),
                Err(reason) if process::now() >= deadline => {
                    return Err(Violation::new(check, format!("{reason} after {TIMEOUT:?}")));
                }
                Err(_) => self.world.step()?,
            }
        }
    }
}

/// Returns the position of a cluster in an array of both.
pub(super) fn slot(cluster: u8) -> usize {
    usize::from(cluster) - 1
}
