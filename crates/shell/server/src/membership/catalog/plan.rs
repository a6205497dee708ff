//! Computes the commands that make the catalog agree with the gossip pool.
//!
//! Gossip tags are unauthenticated, so they decide only a node's address and `serfHealth`. The
//! `consul` service, which peering tokens list, comes from the responses of servers in the Raft
//! configuration, and no other member can take the name or ID of such a server.
//!
//! In a cluster with an agent CA, every join token yields the gossip key. There, only anti-entropy,
//! which needs `node:write`, creates a client agent's node or changes its ID or address, and gossip
//! has no effect on external nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    CheckStatus, HealthCheck, Node, NodeName, Scope, Str,
    agent::ScopedId,
    catalog::{
        CONSUL_SERVICE_NAME, Deregistration, Registration, SERF_HEALTH,
        stale_health::STALE_HEALTH_NOTES,
    },
    member::{CLIENT_ROLE, Member, MemberStatus, Members, check_digest, tag},
    tenancy::{ALL_NAMESPACES, DEFAULT, default_name},
};
use state::{AgentNode, Command, Store, query::NodeChecks};

use super::selection::Selection;
use crate::membership::{
    autopilot::RosterEntry,
    self_registration::{is_gossip_check, serf_health_check},
};

/// The inputs of one reconciliation.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub(super) store: &'a Store,
    pub(super) members: &'a Members,
    /// The names to compare; `None` for all.
    pub(super) selection: Option<&'a Selection>,
    /// The servers in the Raft configuration, including the leader.
    pub(super) servers: &'a [RosterEntry],
    /// The leader's node, which [`super::SelfRegistration`] maintains.
    pub(super) leader: &'a Node,
    /// Case-folded names that gossip has known during this term.
    pub(super) known: &'a BTreeSet<NodeName>,
    /// Case-folded names that have left although the leader never knew them as members, as after
    /// `force-leave` at an agent that has run for longer.
    pub(super) unknown_left: &'a BTreeSet<NodeName>,
    /// Names of the servers whose own description of their node is still to be written.
    pub(super) changed_servers: &'a BTreeSet<Str>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// Nodes of agents that gossip does not know and that are not yet awaited.
    pub(super) absent: Vec<AgentNode>,
    /// Members that cannot be registered, with the cause and the remedy.
    pub(super) conflicts: Vec<(Str, String)>,
}

impl Plan {
    /// Yields the names that the next comparison must visit again. A change can fail or enable
    /// another, a conflict depends on other rows, and an absence on the time.
    pub(super) fn unsettled(&self) -> impl Iterator<Item = &str> {
        let changed = self.changes.iter().map(|change| change.node.as_str());
        let absent = self.absent.iter().map(|row| row.node.node.as_str());
        changed.chain(absent).chain(self.conflicts.iter().map(|(name, _)| &**name))
    }
}

/// The commands for one node, which must be committed in order.
#[derive(Debug, PartialEq)]
pub(super) struct Change {
    pub(super) node: NodeName,
    /// The log message.
    pub(super) event: &'static str,
    pub(super) commands: Vec<Command>,
}

const JOINED: &str = "member joined, marking health alive";

pub(super) fn plan(view: View<'_>) -> Plan {
    let mut plan = Plan::default();
    let (members, rows): (Vec<&Member>, Vec<AgentNode>) = match view.selection {
        Some(selection) => (
            selection.values().flatten().map(|member| &**member).collect(),
            AgentNode::named(view.store, selection.keys()),
        ),
        None => (
            view.members.values().map(|member| &**member).collect(),
            view.store.agent_nodes().collect(),
        ),
    };
    let by_name: BTreeMap<NodeName, &Member> =
        members.iter().map(|member| (NodeName::of(&member.name).folded(), *member)).collect();
    for &member in &members {
        if member.status != MemberStatus::Alive || view.leader.node == member.name {
            continue;
        }
        let is_member = |server: &&RosterEntry| {
            server.name == member.name && member.node_id() == Some(&server.node_id)
        };
        if let Some(server) = view.servers.iter().find(is_member) {
            plan_server(view, server, &mut plan);
        } else if member.tag(tag::ROLE) == Some(CLIENT_ROLE)
            && member.server_address().is_none()
            && member.tag(tag::DATACENTER) == Some(&view.leader.datacenter)
        {
            match plan_client(view, member) {
                Ok(change) => plan.changes.extend(change),
                Err(conflict) => plan.conflicts.push((member.name.clone(), conflict)),
            }
        }
    }
    let replaced: BTreeSet<NodeName> = plan.changes.iter().map(|it| it.node.folded()).collect();
    for row in rows {
        let name = row.node.node.folded();
        if row.node.node.matches_ascii(&view.leader.node) {
            plan.changes.extend(stale_mark(&row, false));
        } else if !replaced.contains(&name) {
            let member = view.members.get(row.node.node.as_str()).map(|member| &**member);
            plan_row(view, row, member.or_else(|| by_name.get(&name).copied()), &mut plan);
        }
    }
    // A node that anti-entropy registered again after its agent left has no `serfHealth` check.
    for member in members.iter().filter(|member| member.status == MemberStatus::Left) {
        if let Some(row) = view.store.agent_node(member.partition(), &member.name)
            && row.serf_health.is_none()
            && member.node_id() == Some(&row.node.id)
            && follows_gossip(view.store, &row)
        {
            plan.changes.push(deregistration(&row, "deregistering member that left", ""));
        }
    }
    plan
}

/// Returns `true` if gossip may set the node's health, or remove the node.
fn follows_gossip(store: &Store, row: &AgentNode) -> bool {
    let node = &row.node;
    let has_agent_meta = || node.meta.contains_key("consul-network-segment");
    state::query::agent_ca(store).is_none()
        || row.serf_health.as_deref().map_or_else(has_agent_meta, is_gossip_check)
        || state::join::host(store, &node.partition, &node.node).is_some()
}

/// Handles a node that has a `serfHealth` check and whose agent needs no registration.
fn plan_row(view: View<'_>, row: AgentNode, member: Option<&Member>, plan: &mut Plan) {
    let node = &row.node;
    let is_server = view.servers.iter().any(|it| it.node_id == node.id && node.node == it.name);
    let is_own_row = |member: &&Member| {
        member.node_id() == Some(&node.id)
            && follows_gossip(view.store, &row)
            && (member.server_address().is_some() || *member.partition() == *node.partition)
    };
    let is_maintained = row.serf_health.as_deref().is_some_and(is_gossip_check)
        && !node.id.is_empty()
        && !row.is_awaited;
    let has_left = member.is_none()
        && !is_server
        && (is_maintained || row.is_awaited && follows_gossip(view.store, &row))
        && view.unknown_left.contains(&node.node.folded());
    let change = match member.filter(is_own_row).map(|member| member.status) {
        Some(MemberStatus::Left) if !is_server => {
            Some(deregistration(&row, "deregistering member that left", ""))
        }
        Some(_) if row.consul_service.is_some() && !is_server => Some(deregistration(
            &row,
            "deregistering the consul service of a server that is not in the Raft configuration",
            CONSUL_SERVICE_NAME,
        )),
        Some(MemberStatus::Failed | MemberStatus::Left) => failure(&row),
        Some(MemberStatus::Alive) => {
            let digests = member.and_then(|it| it.tag(tag::FAILED_CHECKS));
            plan.changes.extend(digests.and_then(|it| reported_failures(view.store, &row, it)));
            stale_mark(&row, member.is_some_and(|it| it.tag(tag::STALE).is_some()))
        }
        Some(MemberStatus::Leaving) => None,
        None if has_left => Some(deregistration(&row, "deregistering member that left", "")),
        None if !is_maintained => None,
        None if member.is_none() && view.known.contains(&node.node.folded()) => {
            Some(deregistration(&row, "deregistering member that was reaped", ""))
        }
        None => return plan.absent.push(row),
    };
    plan.changes.extend(change);
}

fn plan_server(view: View<'_>, server: &RosterEntry, plan: &mut Plan) {
    let Some((registration, partition)) = &server.registration else { return };
    let mut registrations = vec![registration.clone()];
    if **partition != *DEFAULT && view.store.require_partition(partition).is_ok() {
        let scope = Scope::local(partition);
        registrations.push(Registration { scope, service: None, ..registration.clone() });
    }
    let mut commands = Vec::new();
    for registration in registrations {
        let row = view.store.agent_node(&registration.scope.partition, &server.name);
        let is_current = row.as_ref().is_some_and(|row| {
            let stored = row.consul_service.as_ref().map(|it| (it.port, &it.meta));
            let service = registration.service.as_ref().map(|it| (it.port, &it.meta));
            is_registered(row, &registration.node) && stored == service
        });
        if !is_current || view.changed_servers.contains(&server.name) {
            commands.extend(takeover(row.as_ref(), &registration.node));
            commands.push(Command::Register(registration));
        }
    }
    if !commands.is_empty() {
        plan.changes.push(Change { node: NodeName::from(&server.name), event: JOINED, commands });
    }
}

fn plan_client(view: View<'_>, member: &Member) -> Result<Option<Change>, String> {
    let scope = Scope::local(member.partition());
    let name = &NodeName::from(&member.name);
    let id = member.node_id().filter(|id| !id.is_empty()).ok_or("it has no node ID")?;
    let row = view.store.agent_node(&scope.partition, name);
    let is_listed = row.as_ref().is_some_and(|row| *row.node.id == *id);
    if !is_listed && state::removals::is_excluded(view.store, &scope.partition, name, id) {
        return Ok(None);
    }
    let mut node = Node {
        id: id.into(),
        node: name.clone(),
        address: member.address.ip().to_string().into(),
        partition: scope.partition.clone(),
        tagged_addresses: BTreeMap::new().into(),
        meta: version_meta(member).into(),
        locality: None,
        ..view.leader.clone()
    };
    if row.as_ref().is_some_and(|row| is_registered(row, &node)) {
        return Ok(None);
    }
    let is_server =
        |it: &&RosterEntry| name.matches_ascii(&it.name) || it.node_id.eq_ignore_ascii_case(id);
    if let Some(server) = view.servers.iter().find(is_server) {
        return Err(format!(
            "its name or node ID belongs to the server {:?}; change them, or remove that server \
             with `consul operator raft remove-peer`",
            server.name
        ));
    }
    if view.store.require_partition(&scope.partition).is_err() {
        return Err(format!("its partition {:?} does not exist; create it", scope.partition));
    }
    for holder in state::node_ids::other_nodes_with_id(view.store, &scope, &node) {
        let member = view.members.get(holder.node.as_str()).filter(|it| it.node_id() == Some(id));
        let row = view.store.agent_node(&scope.partition, &holder.node);
        if member.is_some_and(|member| member.status == MemberStatus::Alive)
            || row.is_some_and(|row| row.serf_health.is_none())
        {
            return Err(format!(
                "its node ID is in use by {:?}; if its data directory is a copy, delete the file \
                 node-id there and restart it",
                holder.node
            ));
        }
    }
    if let Some(stored) = row.as_ref().map(|row| &row.node) {
        let holder =
            view.members.get(stored.node.as_str()).filter(|it| it.node_id() == Some(&stored.id));
        if holder.is_some_and(|it| *name != it.name && it.status == MemberStatus::Alive) {
            return Err(format!("its name differs only in case from {:?}; rename it", stored.node));
        }
        // The agent's anti-entropy owns these fields.
        node.tagged_addresses = stored.tagged_addresses.clone();
        node.meta = stored.meta.clone();
        node.locality = stored.locality.clone();
    }
    let mut commands: Vec<Command> = takeover(row.as_ref(), &node).into_iter().collect();
    let skip_node_update = row.is_some_and(|row| {
        row.node.id == node.id
            && row.node.address == node.address
            && follows_gossip(view.store, &row)
    });
    if !skip_node_update && state::query::agent_ca(view.store).is_some() {
        let event = "member has another node ID, marking health critical";
        return Ok((!commands.is_empty()).then(|| Change { node: name.clone(), event, commands }));
    }
    let checks = vec![serf_health_check(name, true)];
    let registration = Registration { scope, node, skip_node_update, service: None, checks };
    commands.push(Command::Register(registration));
    Ok(Some(Change { node: name.clone(), event: JOINED, commands }))
}

fn version_meta(member: &Member) -> BTreeMap<Str, Str> {
    let build = member.tag(tag::BUILD).unwrap_or_default();
    let version = build.split(|it: char| !it.is_ascii_digit() && it != '.').next();
    let version = version.filter(|version| !version.is_empty());
    version.map(|version| ("consul-version".into(), version.into())).into_iter().collect()
}

fn is_registered(row: &AgentNode, node: &Node) -> bool {
    row.node.id == node.id
        && row.node.address == node.address
        && has_status(row, CheckStatus::Passing)
        && !row.is_awaited
}

fn has_status(row: &AgentNode, status: CheckStatus) -> bool {
    row.serf_health.as_deref().is_some_and(|check: &HealthCheck| check.status == status)
}

/// Fails the previous owner of a name, which releases the name and ends that owner's sessions.
/// Gossip gives a name to a new node ID only after the previous member has failed or left.
fn takeover(row: Option<&AgentNode>, node: &Node) -> Option<Command> {
    let row = row.filter(|row| row.node.id != node.id && !row.is_awaited)?;
    row.serf_health.as_deref().filter(|check| is_gossip_check(check))?;
    failure(row)?.commands.pop()
}

/// Sets or removes the mark for stale health on a passing `serfHealth` check.
fn stale_mark(row: &AgentNode, is_stale: bool) -> Option<Change> {
    let stored = row.serf_health.as_deref().filter(|it| it.status == CheckStatus::Passing)?;
    if stored.marks_stale_health() == is_stale {
        return None;
    }
    let (notes, event) = if is_stale {
        (STALE_HEALTH_NOTES, "member cannot sync, marking health stale")
    } else {
        ("", "member syncs again, marking health current")
    };
    let check = HealthCheck { notes: notes.into(), ..serf_health_check(&row.node.node, true) };
    Some(check_update(row, event, check))
}

/// Makes the checks critical that an agent reports as failed but may not write. The tag gives a
/// member no new power, because it can already have any node deregistered.
fn reported_failures(store: &Store, row: &AgentNode, digests: &str) -> Option<Change> {
    let digests: Vec<u32> =
        digests.split(',').filter_map(|digits| u32::from_str_radix(digits, 16).ok()).collect();
    let checks = store.query(&NodeChecks {
        scope: Scope::local(&row.node.partition),
        namespace: ALL_NAMESPACES.into(),
        node: row.node.node.clone(),
    });
    let failed = checks.iter().filter(|check| {
        check.status != CheckStatus::Critical
            && *check.check_id != *SERF_HEALTH
            && digests.contains(&check_digest(&ScopedId::from_check(check).to_string()))
    });
    let critical = |check: &Arc<HealthCheck>| HealthCheck {
        status: CheckStatus::Critical.into(),
        output: "The check has failed, and its agent has no ACL token that may write it.".into(),
        ..HealthCheck::clone(check)
    };
    let event = "member cannot sync a failed check, marking it critical";
    let updates = failed.flat_map(|check| check_update(row, event, critical(check)).commands);
    let commands: Vec<Command> = updates.collect();
    (!commands.is_empty()).then(|| Change { node: row.node.node.clone(), event, commands })
}

fn check_update(row: &AgentNode, event: &'static str, check: HealthCheck) -> Change {
    let registration = Registration {
        scope: Scope::local(&row.node.partition),
        node: Node::clone(&row.node),
        skip_node_update: true,
        service: None,
        checks: vec![check],
    };
    Change { node: row.node.node.clone(), event, commands: vec![Command::Register(registration)] }
}

/// Makes `serfHealth` critical, unless it already is. The node and its services stay.
pub(super) fn failure(row: &AgentNode) -> Option<Change> {
    let event = "member failed, marking health critical";
    (!has_status(row, CheckStatus::Critical))
        .then(|| check_update(row, event, serf_health_check(&row.node.node, false)))
}

/// Removes one service, or the whole node if `service_id` is empty.
fn deregistration(row: &AgentNode, event: &'static str, service_id: &str) -> Change {
    let deregistration = Deregistration {
        scope: Scope::local(&row.node.partition),
        node: row.node.node.clone(),
        namespace: default_name(),
        service_id: service_id.into(),
        check_id: "".into(),
    };
    let commands = vec![Command::Deregister(deregistration)];
    Change { node: row.node.node.clone(), event, commands }
}

#[cfg(test)]
mod tests;
