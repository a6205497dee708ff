//! Serves the gossip keys to agents.
//!
//! An agent names the revision that it has, which confirms that revision, and waits for the next.
//! Only its ACL token authorizes it. A certificate would not do: an agent that missed a rotation
//! has none, and a removed server can issue its own.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use model::{
    Caller, Keyring, NodeName, Secret, Str, Tenancy,
    acl::{Access, Permission, Resource, Token},
    keyring::StoredKeyring,
    tenancy::DEFAULT,
};
use raft::rt;
use rpc::{KEYRING_METHOD, Peer};
use serde::{Deserialize, Serialize};
use state::{Store, gossip_keyring};

use super::survey::is_registered;
use crate::{
    ClusterLinks, Consistency, RpcError,
    acl::AclResolver,
    forward::{Failure, Forwarder},
    read::barrier::ReadBarrier,
    replica::Replica,
};

/// Maximum wait for the next revision. A connection without a certificate lasts only 30 seconds.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Maximum wait for a leader. It is short, so that an agent soon tries another server.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
const SERVER_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// An agent's request for the keys. Its handshake names its node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FetchKeyring {
    pub token: Option<Secret<String>>,
    pub partition: Str,
    /// The revision that the agent uses, or 0.
    pub revision: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyringOffer {
    pub revision: u64,
    /// `false` if the server has no leader, so that it may lack later revisions.
    pub is_current: bool,
    /// Empty if the servers do not manage the keys.
    pub keys: Keyring,
    /// Names and node IDs that may not enter the gossip pool.
    pub excluded: Vec<(NodeName, Str)>,
    /// The servers' RPC addresses, for an agent that falls out of the pool.
    pub servers: Vec<SocketAddr>,
    /// The servers' gossip addresses, through which it returns.
    pub gossip_addresses: Vec<SocketAddr>,
}

impl FetchKeyring {
    /// Asks the server at `address`. Returns `Ok(None)` if it does not respond.
    pub async fn send(
        &self,
        links: ClusterLinks,
        address: SocketAddr,
    ) -> Result<Option<KeyringOffer>, RpcError> {
        let forwarder = Forwarder::new(links, CALL_TIMEOUT, Arc::default());
        let call = Box::pin(forwarder.call(address, KEYRING_METHOD, self));
        match rt::timeout_at(rt::now() + CALL_TIMEOUT, call).await {
            Ok(Ok(offer)) => Ok(Some(offer)),
            Ok(Err(Failure::Failed(error))) => Err(error),
            Ok(Err(Failure::NotSent(_) | Failure::Lost(_))) | Err(_) => Ok(None),
        }
    }
}

/// The components that serve a request.
pub(crate) struct KeySource<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) acl: &'a AclResolver,
    pub(crate) barrier: &'a ReadBarrier,
}

impl KeySource<'_> {
    /// Responds once there is a later revision, the servers change, or [`MAX_WAIT`] has passed.
    /// `peer` is `None` for this server's own agent.
    pub(crate) async fn serve(
        &self,
        request: &FetchKeyring,
        peer: Option<&Peer>,
    ) -> Result<KeyringOffer, RpcError> {
        let replica = self.replica;
        let leader_changed = replica.leader_changed();
        let (keyring, _, watch) = replica.read_and_watch(gossip_keyring::read);
        if self.authorize(&replica.store(), request, peer).is_ok() {
            let options = replica.options();
            let own = &options.node_name;
            let agent =
                (request.partition.clone(), peer.map_or(own, |it| &it.hello.node_name).clone());
            let confirmations = &options.links.key_confirmations;
            let fetch =
                keyring.is_managed().then(|| confirmations.open_fetch(agent, request.revision));
            if keyring.revision <= request.revision && replica.consensus().has_leader() {
                tokio::select! {
                    biased;
                    () = watch.changed() => {}
                    () = leader_changed => {}
                    () = servers_changed(replica) => {}
                    () = rt::sleep(MAX_WAIT) => {}
                }
            }
            if let Some(fetch) = fetch {
                fetch.finish();
            }
        }
        let passed = self.barrier.pass(Consistency::Default);
        let is_current =
            matches!(rt::timeout_at(rt::now() + BARRIER_TIMEOUT, passed).await, Ok(Ok(_)));
        // This server's own agent needs no token, and must ask another server too.
        replica.check_not_quarantined().map_err(|_| RpcError::NoLeader)?;
        // Authorize against the version that has the keys, so that a token which a removal deleted
        // never gets a later key.
        let store = replica.store();
        match self.authorize(&store, request, peer) {
            Ok(()) => {
                Ok(KeyringOffer { is_current, ..self.offer(&gossip_keyring::stored(&store)) })
            }
            Err(error) if is_current => Err(error),
            Err(_) => Err(RpcError::NoLeader),
        }
    }

    fn offer(&self, keyring: &StoredKeyring) -> KeyringOffer {
        let mut offer = KeyringOffer { revision: keyring.revision, ..KeyringOffer::default() };
        if !keyring.is_managed() {
            return offer;
        }
        offer.keys = keyring.keys.clone();
        let removed = keyring.removed.iter().filter(|it| !it.node_id.is_empty());
        offer.excluded = removed.map(|it| (it.name.clone(), it.node_id.clone())).collect();
        let members = self.replica.options().links.gossip.members().borrow().clone();
        for (server, _) in self.replica.consensus().configuration() {
            // Raft needs its servers in the pool, whatever was removed under their names.
            offer.excluded.retain(|(_, id)| !id.eq_ignore_ascii_case(&server.node_id));
            offer.servers.extend(self.replica.directory().address_of(&server));
            offer.gossip_addresses.extend(members.get(&server.name).map(|it| it.address));
        }
        offer
    }

    /// `node:write` alone does not suffice, because programs that are not agents have it too.
    fn authorize(
        &self,
        store: &Store,
        request: &FetchKeyring,
        peer: Option<&Peer>,
    ) -> Result<(), RpcError> {
        let keyring = gossip_keyring::stored(store);
        let Some(peer) = peer.filter(|_| keyring.is_managed()) else { return Ok(()) };
        let identity = self.acl.resolve(&Caller::Client(request.token.clone()))?;
        // The resolver's cache may be a moment older than `store`.
        let find = |secret: &Secret<String>| {
            store.acl_token(secret.expose(), self.replica.cluster_time().latest)
        };
        let token = request.token.as_ref().map(find);
        if matches!(token, Some(None)) {
            return Err(RpcError::TokenNotFound { is_bootstrapped: true });
        }
        let name = &peer.hello.node_name;
        let partition = &request.partition;
        let host = state::join::host(store, partition, name);
        let has_joined = host.is_some();
        // A partition's administrator can create node identities there, but may not read the keys.
        let is_vouched_for = &**partition == DEFAULT || host.is_some_and(|it| it.claim.is_some());
        let is_removed = keyring.lists(partition, name, &peer.hello.node_id) && !has_joined;
        let is_own_token = is_vouched_for
            && token.flatten().is_some_and(|token| identifies(&token, name))
            && (has_joined || state::removals::latest(store, partition, name).is_none());
        let members = self.replica.options().links.gossip.members().borrow().clone();
        let is_member = members.get(name).is_some_and(|member| {
            *member.partition() == **partition && is_registered(store, member, peer.address.ip())
        });
        let allows = |required| identity.authorize(&Caller::ANONYMOUS, &required).is_ok();
        let tenancy = Tenancy::of_partition(partition);
        let is_allowed =
            allows(Permission::unnamed(Resource::Keyring, Access::Read, &Tenancy::default()))
                || (allows(Permission::named(Resource::Node, Access::Write, &tenancy, name))
                    && (is_own_token || is_member));
        if is_allowed && !is_removed && self.replica.options().acl.enabled {
            return Ok(());
        }
        Err(RpcError::PermissionDenied(if is_removed {
            "Permission denied: this host was removed from the cluster".to_owned()
        } else {
            "Permission denied: the gossip keys need an agent token with this node's identity, or \
             with keyring:read"
                .to_owned()
        }))
    }
}

/// Resolves when the Raft configuration has other servers, whose addresses the agent must save.
async fn servers_changed(replica: &Replica) {
    let raft_ids =
        || Vec::from_iter(replica.consensus().configuration().iter().map(|it| it.0.raft_id));
    let before = raft_ids();
    while raft_ids() == before {
        rt::sleep(SERVER_CHECK_INTERVAL).await;
    }
}

fn identifies(token: &Token, node: &str) -> bool {
    let templates = token.grants.templated_policies.iter().filter(|it| it.is_node_template());
    let names = templates.filter_map(|it| it.template_variables.as_ref()).map(|it| &it.name);
    let mut names = names.chain(token.grants.node_identities.iter().map(|it| &it.node_name));
    names.any(|name| NodeName::of(name).matches(node))
}
