//! Bugs that seeds have found, as fixed schedules. A seed's own schedule changes with the code.

use std::time::Duration;

use model::Tenancy;
use serde_json::json;
use server::{CreateSession, RenewSession};
use state::Command;

use crate::{
    comparison,
    history::{Check, History},
    plan::Plan,
    process,
    register::{CALLER, EXTERNAL_NODE, from_json},
    scenario,
    world::World,
};

fn run_for(world: &mut World, millis: u64) {
    let end = process::now() + Duration::from_millis(millis);
    while process::now() < end {
        world.step().unwrap();
    }
}

#[test]
fn leader_restarts_after_committing_entries_that_its_slow_disk_lacks() {
    let epoch = Duration::from_secs(1_800_000_000);
    let _simulation = scenario::enter(1, epoch);
    let plan = Plan { servers: 3, clients: 0, is_peered: false };
    let mut world = World::start(plan, epoch, History::default()).unwrap();
    scenario::set_up(&mut world).unwrap();
    let leader = world.leader(1).unwrap();
    world.agents[&leader].machine.disk.set_commit_delay(Duration::from_millis(300));
    for _ in 0..10 {
        let write = world.agents[&leader].with(|started| {
            let clients = started.clients.clone();
            tokio::spawn(async move { clients.write_unique().await })
        });
        assert!(write.is_some());
        run_for(&mut world, 50);
    }
    let agent = world.agents.get_mut(&leader).unwrap();
    agent.kill();
    agent.machine.disk.set_commit_delay(Duration::ZERO);
    agent.start().unwrap();
    run_for(&mut world, 5_000);
    assert_eq!(world.check_formed(), Ok(()));
}

#[test]
fn session_is_not_renewed_while_its_expiry_can_still_commit() {
    let epoch = Duration::from_secs(1_800_000_000);
    let _simulation = scenario::enter(1, epoch);
    let plan = Plan { servers: 3, clients: 0, is_peered: false };
    let mut world = World::start(plan, epoch, History::default()).unwrap();
    scenario::set_up(&mut world).unwrap();
    let leader = world.leader(1).unwrap();
    let raft_term = |world: &World| world.agents[&leader].status().unwrap().raft.term;
    let first_term = raft_term(&world);
    let session = from_json(json!({"ID": "", "Node": EXTERNAL_NODE, "TTL": "2s"}));
    let id = world.complete(leader, |clients| async move {
        Ok(clients.cluster.operate(CALLER, CreateSession(session)).await.unwrap())
    });

    // The expiry is proposed after 4 s, and takes 3 s to commit.
    run_for(&mut world, 3_800);
    let disks = world.agents.values().map(|agent| &agent.machine.disk);
    disks.for_each(|disk| disk.set_commit_delay(Duration::from_secs(3)));
    run_for(&mut world, 400);
    let followers = world.servers(1).filter(|id| *id != leader);
    let responses: Vec<_> = followers.map(|id| (id.ip(), leader.ip())).collect();
    world.network.hold(&responses);
    run_for(&mut world, 450);
    assert_eq!(world.leader(1), None, "the lease has lapsed");
    world.network.release(&responses);
    run_for(&mut world, 500);
    assert_eq!((world.leader(1), raft_term(&world)), (Some(leader), first_term));

    let session_count = |world: &World| world.agents[&leader].store().unwrap().sessions().count();
    let renewal = RenewSession { tenancy: Tenancy::default(), id: id.unwrap() };
    let renewed = world.complete(leader, |clients| async move {
        Ok(clients.cluster.operate(CALLER, renewal).await.unwrap())
    });
    assert_eq!((renewed.unwrap(), session_count(&world)), (None, 1));
    run_for(&mut world, 2_500);
    assert_eq!(session_count(&world), 0);
}

#[test]
fn planted_difference_fails_the_seed_although_it_is_repaired() {
    let epoch = Duration::from_secs(1_800_000_000);
    let _simulation = scenario::enter(1, epoch);
    let plan = Plan { servers: 3, clients: 0, is_peered: false };
    let mut world = World::start(plan, epoch, History::default()).unwrap();
    scenario::set_up(&mut world).unwrap();
    assert_eq!(comparison::verify(&mut world), Ok(()));
    let leader = world.leader(1).unwrap();
    let follower = world.servers(1).find(|id| *id != leader).unwrap();
    let entry = from_json(json!({"Key": "planted"}));
    let planted = world.agents[&follower].with(|started| {
        let comparisons = started.server.as_ref().unwrap().comparisons();
        comparisons.plant_difference(Command::KvPut { entry, cas: None })
    });
    let planted = planted.unwrap();
    world
        .complete(follower, |_| async move { planted.await.map_err(|it| it.to_string()) })
        .unwrap();
    let kv_entries = |world: &World| world.agents[&follower].store().unwrap().usage().kv_entries;
    assert_eq!(kv_entries(&world), 1);

    assert_eq!(comparison::verify(&mut world).unwrap_err().check, Check::Comparison);
    run_for(&mut world, 5_000);
    assert_eq!(kv_entries(&world), 0);
    assert_eq!(comparison::verify(&mut world).unwrap_err().check, Check::Comparison);
}
