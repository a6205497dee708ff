//! Finds out which revision of the keyring each member has, and sends the keys to the members that
//! take them only from gossip: Consul's agents, and those before 0.5.0 or without `agent_ca`.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use model::{
    Str,
    keyring::StoredKeyring,
    member::{Member, MemberStatus, tag},
};
use raft::rt;
use state::{Store, gossip_keyring};

use crate::{
    forward::Forwarder,
    key_confirmations::{AgentName, CONFIRMATIONS, Confirmation},
    replica::Replica,
};

/// Pause between two surveys while members have yet to confirm the keys.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The members that have neither left nor been removed.
pub(super) struct Survey {
    keys_revision: u64,
    pub(super) agents: Vec<SurveyedAgent>,
}

pub(super) struct SurveyedAgent {
    pub(super) member: Arc<Member>,
    /// 0 if the agent has confirmed nothing recently.
    pub(super) revision: u64,
    pub(super) fetches_keys: bool,
}

impl Survey {
    pub(super) async fn take(replica: &Replica) -> Self {
        let (keyring, _, watch) = replica.read_and_watch(gossip_keyring::read);
        let confirmations = poll_servers(replica).await;
        let describe = |member: Arc<Member>| {
            let confirmed = confirmations.get(&agent_name(&member));
            SurveyedAgent {
                revision: confirmed.map_or(0, |it| it.revision),
                // Any member can forge another's tags, but not its confirmation.
                fetches_keys: has_tag(&member) || confirmed.is_some_and(|it| it.is_fetched),
                member,
            }
        };
        let mut agents: Vec<_> = members(replica, &keyring).into_iter().map(describe).collect();
        // Stop sending outdated keys, which would undo the next step.
        tokio::select! {
            biased;
            () = watch.changed() => {}
            () = send_keys(replica, &keyring, &mut agents) => {}
        }
        Self { keys_revision: keyring.keys_revision, agents }
    }

    pub(super) fn living(&self) -> impl Iterator<Item = &SurveyedAgent> {
        self.agents.iter().filter(|agent| agent.member.status == MemberStatus::Alive)
    }

    /// Returns the living members that have not confirmed the current keys.
    pub(super) fn unconfirmed(&self) -> Vec<Str> {
        let behind = self.living().filter(|agent| agent.revision < self.keys_revision);
        behind.map(|agent| agent.member.name.clone()).collect()
    }
}

/// Returns `true` if a member may need its keys sent by gossip.
pub(super) fn has_queried_members(replica: &Replica) -> bool {
    let keyring = gossip_keyring::stored(&replica.store());
    members(replica, &keyring).iter().any(|member| !has_tag(member))
}

/// Returns `true` if the catalog has the member at `address`. With an agent CA, only a token with
/// `node:write` registers an address, so a removed host cannot obtain keys under a new name.
pub(super) fn is_registered(store: &Store, member: &Member, address: IpAddr) -> bool {
    let row = store.agent_node(member.partition(), &member.name);
    member.status == MemberStatus::Alive
        && row.is_some_and(|row| {
            member.node_id() == Some(&*row.node.id)
                && row.node.address.parse::<IpAddr>() == Ok(address.to_canonical())
        })
}

fn has_tag(member: &Member) -> bool {
    member.tag(tag::FETCHES_KEYS).is_some()
}

fn agent_name(member: &Member) -> AgentName {
    (member.partition().into(), member.name.clone())
}

fn members(replica: &Replica, keyring: &StoredKeyring) -> Vec<Arc<Member>> {
    let members = replica.options().links.gossip.members().borrow().clone();
    let is_current = |member: &&Arc<Member>| {
        member.status != MemberStatus::Left
            && !keyring.lists(
                member.partition(),
                &member.name,
                member.node_id().unwrap_or_default(),
            )
    };
    members.values().filter(is_current).cloned().collect()
}

async fn send_keys(replica: &Replica, keyring: &StoredKeyring, agents: &mut [SurveyedAgent]) {
    let store = replica.store();
    let queried = agents.iter().filter(|it| !it.fetches_keys).map(|it| &*it.member);
    let registered = queried.filter(|it| is_registered(&store, it, it.address.ip()));
    let targets: BTreeMap<_, _> = registered.map(|it| (it.name.clone(), it.address)).collect();
    // Release the store before waiting for the agents.
    drop(store);
    if targets.is_empty() || !keyring.is_managed() {
        return;
    }
    let links = &replica.options().links;
    let confirmed = links.gossip.send_keys(&keyring.keys, targets).await;
    for agent in agents.iter_mut().filter(|it| confirmed.contains(&it.member.name)) {
        agent.revision = keyring.revision;
        let confirmation = Confirmation { revision: keyring.revision, is_fetched: false };
        links.key_confirmations.record(agent_name(&agent.member), confirmation);
    }
}

/// Returns each agent's latest confirmation at any server that responds.
async fn poll_servers(replica: &Replica) -> BTreeMap<AgentName, Confirmation> {
    let options = replica.options();
    let forwarder = Forwarder::new(options.links.clone(), PROBE_TIMEOUT, options.metrics.clone());
    let servers = replica.consensus().configuration();
    let others = servers.iter().filter(|(server, _)| server.node_id != options.node_id);
    let addresses = others.filter_map(|(server, _)| replica.directory().address_of(server));
    let polls: Vec<_> = addresses.map(|address| ask(&forwarder, address)).collect();
    let remote = join_all(polls).await.into_iter().flatten().flatten();
    let mut latest = BTreeMap::new();
    for (agent, confirmation) in remote.chain(options.links.key_confirmations.list()) {
        let known = latest.entry(agent).or_insert(confirmation);
        *known = confirmation.max(*known);
    }
    latest
}

async fn ask(forwarder: &Forwarder, address: SocketAddr) -> Option<Vec<(AgentName, Confirmation)>> {
    let call = forwarder.call(address, CONFIRMATIONS, &());
    rt::timeout_at(rt::now() + PROBE_TIMEOUT, call).await.ok()?.ok()
}
