//! The phases of one seed: setup, load under faults, and convergence.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{TryFutureExt, future::try_join_all};
use raft::rt::{self, PlantedBug};
use serde_json::Value;
use server::Consistency;
use state::Store;

use crate::{
    checks, comparison,
    faults::Faults,
    history::{Check, Counts, History, Violation},
    load::{Clients, Phase, mode},
    peering,
    plan::{AgentId, LOAD_TIME, Plan, below, pick},
    process,
    register::{CALLER, EXTERNAL_NODE, Register, registration},
    world::World,
};

/// Maximum virtual time for each step of the recovery after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Allows for the detection of a silent peering stream, and the dialer's backoff.
const PEERING_RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The result of one seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub violation: Option<Violation>,
    /// Hash of all requests, responses and faults, with their times.
    pub trace: u64,
    pub counts: Counts,
}

/// Runs a seed on this thread. `epoch` is the Unix time at which the virtual clocks start.
pub(crate) fn run(seed: u64, planted: Option<PlantedBug>, epoch: Duration) -> Report {
    let simulation = enter(seed, epoch);
    simulation.set_snapshot_interval(pick(&[8 << 10, 24 << 10, 1 << 20]));
    if let Some(bug) = planted {
        simulation.plant(bug);
    }
    let history = History::default();
    let result = World::start(Plan::of(seed), epoch, history.clone()).and_then(|mut world| {
        set_up(&mut world)?;
        apply_load(&mut world)?;
        let store = converge(&mut world)?;
        tracing::warn!("the clusters have converged");
        checks::verify(&history.events(), &store)?;
        comparison::verify(&mut world)
    });
    let counts = history.events().counts.clone();
    Report { violation: result.err(), trace: history.trace(), counts }
}

/// Makes this thread's clocks and random numbers virtual until the guard is dropped.
pub(crate) fn enter(seed: u64, epoch: Duration) -> rt::simulation::Simulation {
    let simulation = rt::simulation::enter(seed);
    simulation.set_clocks(move || process::system_clocks(epoch));
    rpc::simulation::ignore_real_time();
    process::align_task_ids();
    simulation
}

fn first_server(cluster: u8) -> AgentId {
    AgentId { cluster, number: 1, is_server: true }
}

pub(crate) fn set_up(world: &mut World) -> Result<(), Violation> {
    world.wait_until(Check::Convergence, RECOVERY_TIMEOUT, World::check_formed)?;
    world.complete(first_server(1), |clients| async move {
        let node = registration(EXTERNAL_NODE, &Value::Null, &[]);
        clients.cluster.command(CALLER, node).await.map_err(|error| error.to_string())
    })?;
    if world.plan.is_peered {
        let acceptor = 1 + below(2) as u8;
        let token = world.complete(first_server(acceptor), |clients| {
            peering::generate_token(clients.cluster).map_err(|error| error.to_string())
        })?;
        world.complete(first_server(3 - acceptor), |clients| {
            peering::establish(clients.cluster, token).map_err(|error| error.to_string())
        })?;
    }
    Ok(())
}

fn apply_load(world: &mut World) -> Result<(), Violation> {
    let (mut faults, end) = (Faults::new(), process::now() + LOAD_TIME);
    world.phase.send_replace(Phase::load());
    while process::now() < end {
        faults.inject(world);
        world.step()?;
        faults.advance(world)?;
    }
    world.phase.send_replace(Phase::Settle);
    while !faults.is_repaired() {
        world.step()?;
        faults.advance(world)?;
    }
    tracing::warn!("all faults are repaired");
    Ok(())
}

/// Waits for the clusters to recover, and returns the first cluster's store.
fn converge(world: &mut World) -> Result<Arc<Store>, Violation> {
    world.wait_until(Check::Convergence, RECOVERY_TIMEOUT, World::check_formed)?;
    for id in world.agents.keys().copied().filter(|id| id.cluster == 1).collect::<Vec<_>>() {
        world.complete(id, write_eventually)?;
    }
    world.wait_until(Check::Convergence, RECOVERY_TIMEOUT, |world| {
        match common_store(world, 1)?.sessions().next() {
            Some((_, session)) => Err(format!("the abandoned session {} still exists", session.id)),
            None => Ok(()),
        }
    })?;
    world.wait_until(Check::Watch, RECOVERY_TIMEOUT, check_watches)?;
    if world.plan.is_peered {
        world.wait_until(Check::Convergence, PEERING_RECOVERY_TIMEOUT, |world| {
            let (first, second) = (common_store(world, 1)?, common_store(world, 2)?);
            peering::compare_catalogs(&first, &second)?;
            peering::compare_catalogs(&second, &first)
        })?;
        world.wait_until(Check::Convergence, RECOVERY_TIMEOUT, |world| equal_stores(world, 2))?;
    }
    world.complete(first_server(1), read_all)?;
    world.wait_until(Check::Convergence, RECOVERY_TIMEOUT, |world| equal_stores(world, 1))
}

pub(crate) async fn write_eventually(clients: Clients) -> Result<(), String> {
    let deadline = rt::now() + RECOVERY_TIMEOUT;
    while !clients.write_unique().await {
        if rt::now() >= deadline {
            return Err("writes still fail".into());
        }
        rt::sleep(Duration::from_millis(500)).await;
    }
    Ok(())
}

/// Reads the final value of each register, which shows the checks any write that was lost.
async fn read_all(clients: Clients) -> Result<(), String> {
    let written: BTreeSet<Register> =
        clients.history.events().writes.iter().map(|write| write.register).collect();
    let registers = written.into_iter().filter(|it| !matches!(it, Register::Unique(_)));
    let reads = registers.map(|register| clients.read(register, mode(Consistency::Consistent)));
    try_join_all(reads).await.map(drop).map_err(|error| format!("reads still fail: {error}"))
}

fn store_of(world: &World, id: AgentId) -> Result<Arc<Store>, String> {
    world.agents[&id].store().ok_or_else(|| format!("{id} has not started"))
}

/// Returns the store of a cluster if all servers are at the same index.
fn common_store(world: &World, cluster: u8) -> Result<Arc<Store>, String> {
    let (first, expected) = (first_server(cluster), store_of(world, first_server(cluster))?);
    for id in world.servers(cluster) {
        let (ours, theirs) = (store_of(world, id)?.index(), expected.index());
        if ours != theirs {
            return Err(format!("{id} is at index {ours}, and {first} at {theirs}"));
        }
    }
    Ok(expected)
}

/// Like [`common_store`], and also compares the contents.
fn equal_stores(world: &World, cluster: u8) -> Result<Arc<Store>, String> {
    let (first, expected) = (first_server(cluster), common_store(world, cluster)?);
    let encode = |store: &Store| store.write_snapshot().map_err(|error| error.to_string());
    let bytes = encode(&expected)?;
    for id in world.servers(cluster).skip(1) {
        if encode(&*store_of(world, id)?)? != bytes {
            return Err(format!("{id} and {first} differ at index {}", expected.index()));
        }
    }
    Ok(expected)
}

/// Checks that the blocking queries at all agents have returned the latest values.
fn check_watches(world: &World) -> Result<(), String> {
    let store = store_of(world, first_server(1))?;
    for id in world.agents.keys().filter(|id| id.cluster == 1) {
        for register in Register::WATCHED {
            let seen = world.history.events().watched.get(&(*id, register)).copied();
            let stored = register.stored(&store);
            if seen != Some(stored) {
                return Err(format!(
                    "the watch of {register} at {id} has {seen:?}, not {stored:?}"
                ));
            }
        }
    }
    Ok(())
}
