//! A model of Raft for both programs, under a constant load of writes, with the safety checks.
//!
//! It keeps what endangers a cutover: followers apply late, a leader commits after its followers
//! have stopped and keeps leading for a while, and a restart empties the store.

use rand::Rng;

use super::host::{Entry, Program, Store, World};

const LEASE_TICKS: u32 = 8;

pub(super) fn advance(world: &mut World, host: usize) -> Result<(), String> {
    let server = &world.hosts[host];
    if server.leads() {
        commit(world, host)?;
        replicate(world, host);
    } else if server.process.lease <= world.now && world.random.random_ratio(1, 3) {
        campaign(world, host)?;
    }
    Ok(())
}

/// Returns the servers, including `host`, that accept its Raft messages.
fn peers(world: &World, host: usize) -> Vec<usize> {
    let program = world.hosts[host].installed;
    let mut peers = world.reachable(host, program);
    peers.retain(|peer| program == Program::Consul || world.hosts[*peer].pledge.is_some());
    peers
}

fn is_quorum(voters: &[usize], servers: &[usize]) -> bool {
    voters.iter().filter(|voter| servers.contains(voter)).count() > voters.len() / 2
}

/// Returns `true` if a consistent read at `host` succeeds.
pub(super) fn confirms_leadership(world: &mut World, host: usize) -> bool {
    let log = world.hosts[host].log().clone();
    let mut followers = peers(world, host);
    followers.retain(|peer| world.hosts[*peer].log().term == log.term);
    let applied = &log.entries[..world.hosts[host].process.store.index];
    world.hosts[host].leads()
        && applied.last().is_some_and(|(term, _)| *term == log.term)
        && is_quorum(&log.voters, &followers)
}

fn campaign(world: &mut World, host: usize) -> Result<(), String> {
    let last = world.hosts[host].log().last();
    let mut votes = peers(world, host);
    votes.retain(|&peer| {
        world.has_space(peer)
            && world.hosts[peer].process.lease <= world.now
            && world.hosts[peer].log().last() <= last
    });
    if !votes.contains(&host) || !is_quorum(&world.hosts[host].log().voters, &votes) {
        return Ok(());
    }
    let term = 1 + votes.iter().map(|peer| world.hosts[*peer].log().term).max().unwrap_or(0);
    for peer in votes {
        follow(world, peer, term);
    }
    world.hosts[host].process.matched = Some(vec![0; world.hosts.len()]);
    world.hosts[host].append(Entry::Blank);
    let program = world.hosts[host].installed;
    world.record(host, &format!("leads {program:?}"));
    let log = world.hosts[host].log();
    world.generation = world.generation.max(log.generation);
    let mut store = Store::default();
    apply(&mut store, &log.entries);
    store.writes.sort_unstable();
    match world.acknowledged.iter().find(|write| store.writes.binary_search(write).is_err()) {
        Some(write) => Err(format!("{program:?}'s leader lacks the acknowledged write {write}")),
        None => Ok(()),
    }
}

fn follow(world: &mut World, host: usize, term: u64) {
    let server = &mut world.hosts[host];
    server.log().term = term;
    server.process.matched = None;
    server.process.lease = world.now + LEASE_TICKS;
}

fn commit(world: &mut World, host: usize) -> Result<(), String> {
    if world.random.random_ratio(1, 2) {
        return Ok(());
    }
    let server = &mut world.hosts[host];
    let log = server.log().clone();
    let Some(matched) = &server.process.matched else { return Ok(()) };
    let mut lengths: Vec<_> = log.voters.iter().map(|voter| matched[*voter]).collect();
    lengths.sort_unstable();
    let committed = &log.entries[..lengths[(lengths.len() - 1) / 2]];
    if committed.last().is_none_or(|(term, _)| *term != log.term) {
        return Ok(());
    }
    let store = &mut server.process.store;
    let known = store.writes.len();
    apply(store, committed);
    if store.writes.len() > known && log.generation < world.generation {
        return Err("two clusters accept writes".into());
    }
    world.acknowledged.extend(&store.writes[known..]);
    Ok(())
}

fn replicate(world: &mut World, host: usize) {
    let peers = peers(world, host);
    let term = world.hosts[host].log().term;
    if is_quorum(&world.hosts[host].log().voters, &peers) {
        world.hosts[host].process.lease = world.now + LEASE_TICKS;
    }
    if world.hosts[host].process.lease <= world.now
        || !world.has_space(host)
        || peers.iter().any(|peer| world.hosts[*peer].log().term > term)
    {
        world.hosts[host].process.matched = None;
        return world.record(host, "steps down");
    }
    let write = world.next_id();
    world.hosts[host].append(Entry::Write(write));
    promote(world, host, &peers);
    let log = world.hosts[host].log().clone();
    let committed = world.hosts[host].process.store.index;
    for peer in peers {
        if peer != host {
            follow(world, peer, term);
            if !world.has_space(peer) || world.random.random_ratio(1, 4) {
                continue;
            }
            *world.hosts[peer].log() = log.clone();
            apply(&mut world.hosts[peer].process.store, &log.entries[..committed]);
        }
        if let Some(matched) = &mut world.hosts[host].process.matched {
            matched[peer] = log.entries.len();
        }
    }
}

/// Adds one voter, once all voters have the previous configuration from this leader.
fn promote(world: &mut World, host: usize, peers: &[usize]) {
    let log = &world.hosts[host].own_log;
    let is_current = |peer: &usize| {
        let other = &world.hosts[*peer].own_log;
        other.voters == log.voters && other.last().0 == log.term
    };
    if world.hosts[host].runs(Program::Proconsul)
        && log.voters.iter().all(is_current)
        && let Some(&peer) = peers.iter().find(|it| !log.voters.contains(it) && is_current(it))
    {
        world.hosts[host].own_log.voters.push(peer);
    }
}

fn apply(store: &mut Store, entries: &[(u64, Entry)]) {
    for (_, entry) in entries.iter().skip(store.index) {
        store.index += 1;
        match (*entry, store.freeze) {
            (Entry::Write(write), None) => store.writes.push(write),
            (Entry::Freeze(id), None) => store.freeze = Some((id, false)),
            (Entry::Seal(id), Some((frozen, _))) if id == frozen => store.freeze = Some((id, true)),
            (Entry::Cancel, Some((_, false))) => store.freeze = None,
            _ => {}
        }
    }
}
