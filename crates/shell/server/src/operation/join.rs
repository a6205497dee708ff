//! Creates join tokens, exchanges them for a host's credentials, and removes hosts.

use std::net::SocketAddr;

use model::{
    NodeName, Secret, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Authorizer, DefaultPolicy, Names, NodeIdentity, Permission, Required, Resource, Rules,
        fingerprint,
    },
    agent_ca::AgentCa,
    join::{
        HostToken, JoinAccepted, JoinClaim, JoinError, JoinGrant, JoinRequest, JoinResponse,
        JoinRole, JoinToken, JoinTokenInfo, JoinTokenSpec, MAX_CLOCK_SKEW, NameOwner,
        StoredJoinToken, TokenPurpose, Workloads, validate_node_name,
    },
    member::MemberStatus,
};
use serde::{Deserialize, Serialize};
use state::{ApplyError, Command, RequestId, Store, join::Attempt, query::PolicyList};
use uuid::Uuid;

use super::auto_config::{admitted_servers, gossip_key, retry_join};
use crate::{
    RpcError,
    error::invalid_request,
    replica::{Replica, uuid_from_request},
};

const MIN_SECRET_BYTES: usize = 32;

/// A request for a join token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateJoinToken {
    pub partition: Str,
    pub spec: JoinTokenSpec,
    /// The join token's secret. The forwarding agent generates it, because the store holds only its
    /// hash, from which a leader could not answer a repeated request.
    pub secret: Secret<String>,
    pub dry_run: bool,
}

impl CreateJoinToken {
    /// Requires the permissions with which the creator could directly obtain everything that the
    /// join token grants, so that creating one gives no additional access.
    pub(super) fn required_permissions(&self) -> Required {
        let global = |resource, access| Permission::unnamed(resource, access, &Tenancy::default());
        let mut required = vec![
            self.spec.workloads().required_permissions(&self.partition),
            global(Resource::Keyring, Read),
        ];
        if self.spec.role == JoinRole::Server {
            required.extend([global(Resource::Acl, Write), global(Resource::Operator, Write)]);
        }
        Required::All(required)
    }

    pub(super) async fn run(
        self,
        replica: &Replica,
        request: RequestId,
    ) -> Result<Box<(JoinToken, JoinTokenInfo)>, RpcError> {
        let Self { partition, spec, secret, dry_run } = self;
        replica.wait_ready().await?;
        let store = replica.store();
        let id: Str = uuid_from_request(request).rsplit('-').next().unwrap_or_default().into();
        let info = spec
            .build(id.clone(), partition, replica.cluster_time().estimate)
            .map_err(invalid_request)?;
        let ca = agent_ca(replica, &store)?;
        state::join::check_tenancies(
            &store,
            &info.partition,
            &TokenPurpose::all(&spec.workloads()),
        )?;
        let secret_hash = hash_new_secret(&secret)?;
        let token = JoinToken {
            id,
            secret,
            role: info.role,
            datacenter: replica.options().datacenter.clone(),
            domain: ca.server_name.splitn(3, '.').nth(2).unwrap_or_default().into(),
            servers: rpc_addresses(replica),
            ca_pin: pki::agent_ca::pin(&ca.certificate).map_err(|it| RpcError::internal(&it))?,
        };
        if !dry_run {
            let stored = StoredJoinToken { info: info.clone(), secret_hash };
            replica.commit(request, Command::JoinTokenPut(stored)).await?;
            tracing::info!(id = %info.id, role = %info.role, "created a join token");
        }
        Ok(Box::new((token, info)))
    }
}

fn hash_new_secret(secret: &Secret<String>) -> Result<Str, RpcError> {
    if secret.expose().len() < MIN_SECRET_BYTES {
        return Err(invalid_request(format!(
            "the secret is too short; send {MIN_SECRET_BYTES} random characters"
        )));
    }
    Ok(fingerprint(secret.expose()))
}

fn agent_ca<'s>(replica: &Replica, store: &'s Store) -> Result<&'s AgentCa, RpcError> {
    state::query::agent_ca(store).filter(|_| replica.options().acl.enabled).ok_or_else(|| {
        invalid_request(
            "join tokens need ACLs and the agent CA that `consul cluster init` creates; add hosts \
             to this cluster with configuration files or auto_config",
        )
    })
}

/// Returns the addresses of the live servers, this one first.
fn rpc_addresses(replica: &Replica) -> Vec<SocketAddr> {
    let options = replica.options();
    let own = SocketAddr::new(options.advertise, options.server_port);
    let members = admitted_servers(replica);
    let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
    let others = alive.filter_map(|member| member.server_address()).filter(|it| *it != own);
    std::iter::once(own).chain(others).take(JoinToken::MAX_SERVERS).collect()
}

/// Exchanges a join token for a new host's credentials. A rejection inside the `JoinResponse` is
/// final. An `RpcError` may be transient, so the forwarding server may retry it.
pub(super) async fn join(
    replica: &Replica,
    request: RequestId,
    params: JoinRequest,
) -> Result<Box<JoinResponse>, RpcError> {
    Ok(Box::new(match admit(replica, request, params).await {
        Ok(accepted) => Ok(accepted),
        Err(RpcError::Rejected(ApplyError::Join(error))) => Err(error),
        Err(RpcError::InvalidRequest(text)) => Err(JoinError::Invalid(text)),
        Err(error) => return Err(error),
    }))
}

const fn rejected(error: JoinError) -> RpcError {
    RpcError::Rejected(ApplyError::Join(error))
}

async fn admit(
    replica: &Replica,
    request: RequestId,
    params: JoinRequest,
) -> Result<JoinAccepted, RpcError> {
    replica.wait_ready().await?;
    let store = replica.store();
    let time = replica.cluster_time();
    let now = time.estimate;
    let secret_hash = fingerprint(params.secret.expose());
    let token =
        state::join::authenticate(&store, &params.token_id, &secret_hash).map_err(rejected)?;
    let ca = agent_ca(replica, &store)?;
    validate_node_name(&params.node).map_err(invalid_request)?;
    let node = NodeName::from(&*params.node);
    let role = match &params.server_csr_pem {
        Some(_) => JoinRole::Server,
        None if params.check_only => token.role,
        None => JoinRole::Client,
    };
    let attempt_hash = hash_new_secret(&params.attempt)?;
    let claim = JoinClaim { token_id: token.id.clone(), secret_hash, attempt_hash, role };
    let workloads = Workloads { services: token.services.clone(), gateway: params.gateway };
    let purposes = TokenPurpose::all(&workloads);
    let attempt =
        state::join::check(&store, &token.partition, &node, &claim, &purposes, time.latest)
            .map_err(rejected)?;
    if attempt == Attempt::First && is_member(replica, &node) {
        return Err(rejected(JoinError::NameInUse { node: params.node, owner: NameOwner::Gossip }));
    }
    if attempt == Attempt::First && has_write_rule(&store, &token.partition, &node) {
        return Err(invalid_request(format!(
            "the node name \"{node}\" is in use by a write rule of an ACL policy; choose another \
             with -node, or, if that host is gone, delete the rule"
        )));
    }
    if now.0.abs_diff(params.time.0) > MAX_CLOCK_SKEW.0.unsigned_abs() {
        return Err(rejected(JoinError::ClockSkew { host_time: params.time, server_time: now }));
    }
    let mut accepted = JoinAccepted {
        token: token.clone(),
        server_time: now,
        retry_join: retry_join(replica),
        settings: Default::default(),
        grant: None,
    };
    if params.check_only {
        return Ok(accepted);
    }
    let seconds = now.0.unsigned_abs() / 1_000_000_000;
    let sign = |host| {
        let csr = params.server_csr_pem.as_deref();
        let signed = csr.map(|csr| pki::agent_ca::sign_server_csr(ca, csr, host, seconds));
        signed.transpose().map_err(invalid_request)
    };
    // Try the CSR before committing, so that a malformed one does not consume a use of the join
    // token. The host's ID is known only afterwards.
    sign(None)?;
    let tokens =
        commit_host(replica, request, &token.partition, &node, Some(claim), &purposes).await?;
    let stored =
        tokens.first().and_then(|it| replica.store().acl_token(it.secret_id.expose(), now));
    let server_cert_pem = sign(stored.ok_or_else(removed_meanwhile)?.host)?;
    tracing::info!(%node, %role, join_token = %token.id, "issued the credentials of a new host");
    let ca_pem = ca.trusted().to_file();
    accepted.grant =
        Some(JoinGrant { ca_pem, server_cert_pem, gossip_key: gossip_key(replica), tokens });
    Ok(accepted)
}

fn is_member(replica: &Replica, node: &NodeName) -> bool {
    let members = replica.options().links.gossip.members().borrow().clone();
    members.values().any(|it| it.status != MemberStatus::Left && node.matches(&it.name))
}

/// Returns `true` if a policy of the partition grants `node:write` for the name `node`. The name
/// then counts as taken, because it may belong to an agent that has not registered yet.
fn has_write_rule(store: &Store, partition: &str, node: &NodeName) -> bool {
    let tenancy = Tenancy::of_partition(partition);
    let policies = store.query(&PolicyList { tenancy: tenancy.clone() });
    let name = node.folded();
    // Fast path: parse only the policies that mention the name.
    let policies = policies.iter().filter(|it| it.rules.to_lowercase().contains(name.as_str()));
    policies.filter_map(|it| Rules::load(&it.rules, &tenancy).ok()).any(|rules| {
        let permissions = rules.distinct_permissions();
        let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
        permissions.into_iter().any(|it| {
            (it.resource, it.access) == (Resource::Node, Write)
                && matches!(&it.names, Names::One(label) if node.matches(label))
                && authorizer.allows(&Permission { tenancy: tenancy.clone(), ..it })
        })
    })
}

/// Commits a host, and returns its ACL tokens for `purposes`.
async fn commit_host(
    replica: &Replica,
    request: RequestId,
    partition: &Str,
    node: &NodeName,
    claim: Option<JoinClaim>,
    purposes: &[TokenPurpose],
) -> Result<Vec<HostToken>, RpcError> {
    let datacenter = replica.options().datacenter.clone();
    let identity = NodeIdentity { node_name: node.as_shared().clone(), datacenter };
    let propose = |purpose: &TokenPurpose| {
        let accessor_id = Uuid::new_v4().to_string().into();
        let secret_id = Secret::new(Uuid::new_v4().to_string());
        let token = HostToken { purpose: purpose.clone(), accessor_id, secret_id };
        token.propose(&identity, partition, replica.cluster_time().estimate)
    };
    let command = Command::HostJoin {
        partition: partition.clone(),
        node: node.clone(),
        claim: claim.clone(),
        tokens: purposes.iter().map(propose).collect(),
    };
    replica.commit(request, command).await?;
    // Read the result from the store instead of the reply. The sender chooses the request ID, so
    // the reply may be the cached one of another command. Only the stored claim proves that this
    // request has consumed a use of the join token.
    let store = replica.store();
    let host = state::join::host(&store, partition, node);
    let host = host.filter(|host| claim.is_none() || host.claim == claim);
    let find =
        |purpose: &TokenPurpose| host?.tokens.iter().find(|it| it.purpose == *purpose).cloned();
    let tokens: Option<Vec<HostToken>> = purposes.iter().map(find).collect();
    tokens.ok_or_else(removed_meanwhile)
}

fn removed_meanwhile() -> RpcError {
    RpcError::Conflict("the host was removed meanwhile".to_owned())
}

/// An operator's request for the ACL tokens of a host, such as the first server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IssueHostTokens {
    pub partition: Str,
    pub node: NodeName,
    pub workloads: Workloads,
    pub dry_run: bool,
}

impl IssueHostTokens {
    pub(super) fn required_permissions(&self) -> Required {
        self.workloads.required_permissions(&self.partition)
    }

    pub(super) async fn run(
        self,
        replica: &Replica,
        request: RequestId,
    ) -> Result<Vec<HostToken>, RpcError> {
        // Issue no tokens without ACLs: the request was not authorized, and the tokens would become
        // valid once ACLs are enabled.
        if !replica.options().acl.enabled {
            return Err(invalid_request("ACL support disabled"));
        }
        validate_node_name(&self.node).map_err(invalid_request)?;
        let purposes = TokenPurpose::all(&self.workloads.normalized().map_err(invalid_request)?);
        replica.wait_ready().await?;
        state::join::check_tenancies(&replica.store(), &self.partition, &purposes)?;
        if self.dry_run {
            return Ok(Vec::new());
        }
        commit_host(replica, request, &self.partition, &self.node, None, &purposes).await
    }
}

#[cfg(test)]
mod tests;
