//! Performs the decisions of a Proconsul server, at most one request or disk write in each tick.

use std::collections::BTreeSet;

use migration::{
    Action, Event, Observation, Voter,
    pledge::{is_void, may_join, may_pledge},
    seal::{SealStep, StagedExport},
};
use model::standby::ServerPhase;
use rand::Rng;

use super::{
    cluster::confirms_leadership,
    host::{Bug, Entry, Log, Process, Program, World, host_at},
};

pub(super) fn advance(world: &mut World, host: usize) {
    if !world.hosts[host].runs(Program::Proconsul) || world.random.random_ratio(1, 4) {
        return;
    }
    if world.hosts[host].phase() == ServerPhase::Frozen {
        roll_back(world, host);
    } else if world.hosts[host].own_log.term == 0 {
        if world.hosts[host].process.invited.is_empty() && world.has_space(host) {
            find_cluster(world, host);
        }
        let Some((_, action)) = &world.hosts[host].process.cutover else { return };
        let action = action.clone();
        if let Some(event) = perform(world, host, action)
            && let Some((machine, action)) = &mut world.hosts[host].process.cutover
        {
            *action = machine.handle(event);
        }
    }
}

/// Returns `None` while the action is in progress.
fn perform(world: &mut World, host: usize, action: Action) -> Option<Event> {
    let consul = world.reachable(host, Program::Consul);
    Some(match action {
        Action::BackOff if world.random.random_ratio(3, 4) => return None,
        Action::Observe | Action::Wait | Action::BackOff => {
            let Some(reports) = world.hosts[host].process.survey.take() else {
                world.hosts[host].process.survey = Some(world.survey(host));
                return None;
            };
            let is_prepared = world.hosts[host].process.is_prepared;
            Event::Observed(Observation::new(is_prepared, &reports, world.probe(host)))
        }
        Action::ConfirmLeader(address) => {
            let leader = host_at(address);
            if !consul.contains(&leader) || !confirms_leadership(world, leader) {
                return Some(Event::Failed("no leader".into()));
            }
            world.record(host, "confirms the leader");
            Event::LeaderConfirmed
        }
        Action::Copy { source, imported } => {
            let mut source = host_at(source);
            if world.bug == Some(Bug::ImportFromFollower) {
                source = consul.iter().copied().find(|other| *other != source).unwrap_or(source);
            }
            if !consul.contains(&source) || !world.has_space(source) {
                return Some(Event::Failed("no snapshot".into()));
            }
            world.record(host, if imported.is_some() { "copies again" } else { "copies" });
            let store = world.hosts[source].process.store.clone();
            let index = store.index as u64;
            if imported != Some(index) {
                world.hosts[host].process.imported = store;
            }
            Event::Copied { index }
        }
        Action::Commit { voters, .. } => {
            let cause = form(world, host, voters).err()?;
            world.hosts[host].process.invited.clear();
            Event::Failed(cause.into())
        }
    })
}

fn form(world: &mut World, host: usize, voters: BTreeSet<Voter>) -> Result<(), &'static str> {
    let process = &mut world.hosts[host].process;
    if process.invited.is_empty() {
        process.invited.extend(voters);
        process.invited.sort_by_key(|voter| host_at(voter.address) != host);
        process.pledges = 0;
        world.record(host, "invites");
        return Ok(());
    }
    let voters: Vec<_> = process.invited.iter().map(|voter| host_at(voter.address)).collect();
    let next = voters.get(process.pledges).copied();
    process.pledges += 1;
    if !world.has_space(next.unwrap_or(host)) {
        return Err("the disk is full");
    }
    if let Some(voter) = next {
        if !world.reachable(host, Program::Proconsul).contains(&voter) {
            return Err("a voter does not respond");
        }
        let pledged_to = world.hosts[voter].pledge.map(|(other, _)| &*world.hosts[other].name);
        may_pledge(&world.report(voter), pledged_to, &world.report(host))?;
        world.hosts[voter].pledge.get_or_insert((host, true));
        world.record(voter, "pledges");
    } else {
        let generation = world.next_id();
        let server = &mut world.hosts[host];
        server.own_log = Log::seeded(generation, voters, &server.process.imported);
        server.process.invited.clear();
        world.record(host, "commits");
    }
    Ok(())
}

fn find_cluster(world: &mut World, host: usize) {
    let local = world.report(host);
    let reports = world.survey(host);
    if let Some(leader) = reports.iter().find(|other| may_join(&local, other)) {
        world.hosts[host].pledge = Some((host_at(leader.address), false));
        world.record(host, "joins");
    } else if let Some((coordinator, true)) = world.hosts[host].pledge
        && let Some(report) = reports.iter().find(|it| host_at(it.address) == coordinator)
        && (coordinator == host || is_void(&local, true, report))
    {
        world.hosts[host].pledge = None;
        world.record(host, "withdraws");
    }
}

fn roll_back(world: &mut World, host: usize) {
    if !world.has_space(host) {
        return;
    }
    let server = &world.hosts[host];
    let store = &server.process.store;
    let Some((id, exported)) = server.export.clone() else {
        world.hosts[host].export = store.freeze.map(|(id, _)| (id, store.clone()));
        return world.record(host, "stages its export");
    };
    let staged = StagedExport {
        id: &id.to_string(),
        index: exported.index as u64,
        servers: world.hosts.len(),
    };
    let is_sealed = store.freeze.filter(|(frozen, _)| *frozen == id).map(|(_, it)| it);
    let step = staged.step_from_log(is_sealed, store.index as u64);
    match step.or_else(|| staged.step_from_reports(&world.survey(host), server.leads())) {
        None => {}
        Some(SealStep::Discard) => world.hosts[host].export = None,
        Some(SealStep::Seal) => {
            world.hosts[host].append(Entry::Seal(id));
            world.record(host, "seals");
        }
        Some(SealStep::Install) => {
            let voters = (0..world.hosts.len()).collect();
            let server = &mut world.hosts[host];
            server.consul_log = Log::seeded(id, voters, &exported);
            server.pledge = None;
            server.process = Process::default();
            world.record(host, "installs its export");
        }
    }
}
