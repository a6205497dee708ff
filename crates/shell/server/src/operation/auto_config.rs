//! `auto_config`: exchanges a JWT for a client agent's settings, token and certificate.

use std::sync::Arc;

use model::{
    Secret, Str,
    connect::CaRoots,
    join::RemovalKind,
    member::{Member, MemberStatus},
    tenancy::DEFAULT,
};
use pki::LeafCsr;
use serde::{Deserialize, Serialize};
use state::{RequestId, Store, query::CaRootsGet};

use crate::{
    RpcError,
    acl::{LoginManager, TokenWriter},
    ca::{CaManager, SignLeaf, SignedLeaf},
    client_settings::ClientSettings,
    error::invalid_request,
    replica::Replica,
};

/// A new client agent's request. The intro token is its only credential.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AutoConfigure {
    pub node: Str,
    /// Empty for the default partition.
    pub partition: Str,
    pub intro_token: Secret<String>,
    pub csr_pem: String,
}

/// Everything that a client agent needs to join the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AutoConfigured {
    pub settings: ClientSettings,
    /// The gossip addresses of the servers.
    pub retry_join: Vec<String>,
    /// The primary gossip key, in base64.
    pub gossip_key: Option<Secret<String>>,
    /// A new token with the node's identity, if ACLs are enabled.
    pub agent_token: Option<Secret<String>>,
    pub roots: CaRoots,
    pub roots_index: u64,
    pub leaf: SignedLeaf,
}

pub(super) async fn auto_configure(
    replica: &Replica,
    logins: &LoginManager,
    tokens: &TokenWriter,
    ca: &CaManager,
    request: RequestId,
    params: AutoConfigure,
) -> Result<Box<AutoConfigured>, RpcError> {
    let AutoConfigure { node, partition, intro_token, csr_pem } = params;
    let partition = if partition.is_empty() { DEFAULT.into() } else { partition };
    let options = replica.options();
    let Some(auto_config) = options.auto_config.as_ref().filter(|_| options.connect) else {
        return Err(invalid_request(
            "Auto Config is disabled; set auto_config.authorization.enabled and connect.enabled \
             on all servers",
        ));
    };
    let denied = |cause: String| RpcError::PermissionDenied(format!("Permission denied: {cause}"));
    let claims = logins.verify_jwt(&auto_config.rules.jwt, &intro_token).await;
    let claims = claims.map_err(|cause| denied(format!("Failed JWT authorization: {cause}")))?;
    auto_config.rules.check(&claims, &node, &partition).map_err(denied)?;
    check_not_removed(&replica.store(), &partition, &node).map_err(denied)?;
    match LeafCsr::from_pem(&csr_pem).map_err(invalid_request)? {
        LeafCsr::Agent(csr) if csr.id.node == node && csr.id.partition == partition => {}
        _ => return Err(denied(format!("the CSR does not identify the client agent {node:?}"))),
    }
    // Sign first: a request that exceeds the signing rate must not leave a token behind.
    let leaf = ca.sign_leaf(SignLeaf { csr_pem }, None).await?;
    let (roots, roots_index) = read_roots(replica)?;
    let agent_token = if options.acl.enabled {
        Some(tokens.create_node_token(request, &partition, node).await?.secret_id.clone())
    } else {
        None
    };
    Ok(Box::new(AutoConfigured {
        settings: auto_config.settings.clone(),
        retry_join: retry_join(replica),
        gossip_key: gossip_key(replica),
        agent_token,
        roots,
        roots_index,
        leaf,
    }))
}

/// Rejects a name that an operator has removed, because the removed node's intro token may still be
/// valid. Without an agent CA, a removal does not withdraw a node's access.
pub(super) fn check_not_removed(store: &Store, partition: &str, node: &str) -> Result<(), String> {
    // The assertions compare the partition in lower case.
    let partition = partition.to_ascii_lowercase();
    let is_removed = state::removals::latest(store, &partition, node)
        .is_some_and(|removal| removal.kind > RemovalKind::Left);
    // A successor that has joined with a token never presents an intro token.
    let has_successor = store.agent_node(&partition, node).is_some()
        && state::join::host(store, &partition, node).is_none();
    if !is_removed || has_successor || state::query::agent_ca(store).is_none() {
        return Ok(());
    }
    Err(format!(
        "the node {node:?} was removed from the cluster; use another node name, or register this \
         one with PUT /v1/catalog/register once the removed node's intro token has expired"
    ))
}

/// Returns the members that are in the Raft configuration. Tags alone would not do, because any
/// member can claim to be a server.
pub(super) fn admitted_servers(replica: &Replica) -> Vec<Arc<Member>> {
    let members = replica.options().links.gossip.members().borrow().clone();
    let configuration = replica.consensus().configuration();
    let is_admitted = |member: &&Arc<Member>| {
        let mut servers = configuration.iter().map(|(server, _)| server);
        servers.any(|it| it.name == member.name && member.node_id() == Some(&it.node_id))
    };
    members.values().filter(is_admitted).cloned().collect()
}

/// Returns the gossip addresses of the servers.
pub(super) fn retry_join(replica: &Replica) -> Vec<String> {
    let members = admitted_servers(replica);
    let servers = members.iter().filter(|member| member.status != MemberStatus::Left);
    servers.map(|member| member.address.to_string()).collect()
}

pub(super) fn gossip_key(replica: &Replica) -> Option<Secret<String>> {
    // Prefer the store, which this server's own gossip member follows with a delay.
    let stored = state::gossip_keyring::stored(&replica.store());
    let installed = replica.options().links.gossip.keys();
    stored.keys.keys().iter().chain(&installed).next().map(|key| Secret::new(key.expose()))
}

/// Returns the CA roots, and an index from which a blocking query misses no change to them.
fn read_roots(replica: &Replica) -> Result<(CaRoots, u64), RpcError> {
    let roots = replica.store().query(&CaRootsGet);
    let roots = roots.ok_or_else(|| RpcError::Unavailable("the CA is not initialized".into()))?;
    let index = roots.roots.iter().map(|root| root.modify_index).max().unwrap_or(0);
    Ok((roots, index))
}
