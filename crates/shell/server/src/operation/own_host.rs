//! The changes that a joined host may make to itself, with its agent token as the credential.

use model::{
    NodeName, Secret, Str, Tenancy,
    acl::{Access::Write, NodeIdentity, Permission, Required, Resource, fingerprint},
    join::{HostToken, JoinError, JoinedHost, RemovalKind, TokenPurpose, Workloads},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};
use state::{Command, HostServiceChange, REMOVALS_VERSION, RequestId, host_services};
use uuid::Uuid;

use super::remove_host::RemoveHost;
use crate::{RpcError, error::invalid_request, membership::autopilot::Autopilot, replica::Replica};

/// A host's request to change itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeOwnHost {
    pub partition: Str,
    pub node: NodeName,
    pub agent_token: Secret<String>,
    pub change: OwnHostChange,
    pub dry_run: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum OwnHostChange {
    /// Returns the host's ACL token for a service. If it has none, a join token, given by its ID
    /// and its secret, creates one.
    AddService { service: Str, join_token: Option<(Str, Secret<String>)> },
    /// Deletes the host's ACL token for a service, and returns it.
    DropService(Str),
    /// Removes the host, unless it is a server.
    Leave,
}

impl ChangeOwnHost {
    /// Requires what every agent token grants. [`Self::run`] then accepts only the host's own,
    /// because `node:write` alone must not reveal tokens or end a membership.
    pub(super) fn required_permissions(&self) -> Required {
        let tenancy = Tenancy::of_partition(&self.partition);
        Permission::named(Resource::Node, Write, &tenancy, self.node.as_shared())
    }

    pub(super) async fn run(
        self,
        replica: &Replica,
        autopilot: &Autopilot,
        request: RequestId,
    ) -> Result<Option<HostToken>, RpcError> {
        replica.wait_ready().await?;
        let host = self.authenticate(replica)?;
        let Self { partition, node, dry_run, .. } = self.clone();
        let (purpose, change) = match &self.change {
            OwnHostChange::Leave => {
                require_upgrade(replica)?;
                let kind = RemovalKind::Left;
                // A partition's administrator can create any number of hosts without a claim.
                let is_confined = host.claim.is_none() && &*partition != DEFAULT;
                let removal =
                    RemoveHost { partition, node, kind, is_confined, ..RemoveHost::default() };
                let plan = RemoveHost { dry_run: true, ..removal.clone() };
                if plan.run(replica, autopilot, request).await?.has_ca_key {
                    return Err(invalid_request("a server needs an operator's token to leave"));
                }
                if !dry_run {
                    removal.run(replica, autopilot, request).await?;
                }
                return Ok(None);
            }
            OwnHostChange::DropService(service) => {
                let service = normalize(service)?;
                (TokenPurpose::Service(service.clone()), HostServiceChange::Drop(service))
            }
            OwnHostChange::AddService { service, join_token } => {
                let purpose = TokenPurpose::Service(normalize(service)?);
                let current = current_token(replica, &host, &purpose);
                let Some((id, secret)) = join_token.as_ref().filter(|_| current.is_none()) else {
                    return Ok(current);
                };
                let change = propose(replica, &host, &purpose, id, secret)?;
                (purpose, change)
            }
        };
        let before = current_token(replica, &host, &purpose);
        let is_drop = matches!(change, HostServiceChange::Drop(_));
        if is_drop && host.tokens.iter().all(|token| token.purpose != purpose) {
            return Ok(None);
        }
        require_upgrade(replica)?;
        if dry_run {
            return Ok(before);
        }
        let command = Command::HostService { partition, node: node.clone(), change };
        replica.commit(request, command).await?;
        // Read the result from the store, because the sender chooses the request ID, and the reply
        // may be the cached one of another command.
        let after = current_token(replica, &self.authenticate(replica)?, &purpose);
        if after.is_some() == is_drop {
            return Err(RpcError::Conflict("the host changed meanwhile; try again".to_owned()));
        }
        match &self.change {
            OwnHostChange::AddService { service, join_token: Some((id, _)) } => {
                tracing::info!(%node, %service, join_token = %id, "added a service to a host");
            }
            _ => tracing::info!(%node, ?purpose, "dropped a service of a host"),
        }
        Ok(after.or(before))
    }

    fn authenticate(&self, replica: &Replica) -> Result<JoinedHost, RpcError> {
        let store = replica.store();
        let host =
            host_services::authenticate(&store, &self.partition, &self.node, &self.agent_token);
        host.cloned().ok_or_else(|| {
            invalid_request(
                "the token is not the agent token that this host got from `consul cluster init` \
                 or `join`; make the change with an operator's token instead",
            )
        })
    }
}

fn require_upgrade(replica: &Replica) -> Result<(), RpcError> {
    if replica.store().apply_version() >= REMOVALS_VERSION {
        return Ok(());
    }
    Err(invalid_request(format!(
        "this change needs apply version {REMOVALS_VERSION}; upgrade every server, and remove \
         raft_max_apply_version"
    )))
}

fn normalize(service: &Str) -> Result<Str, RpcError> {
    let workloads = Workloads { services: vec![service.clone()], gateway: false };
    Ok(workloads.normalized().map_err(invalid_request)?.services.pop().unwrap_or_default())
}

fn current_token(
    replica: &Replica,
    host: &JoinedHost,
    purpose: &TokenPurpose,
) -> Option<HostToken> {
    host_services::valid_tokens(&replica.store(), host, purpose).into_iter().next().cloned()
}

/// Checks the join token, so that a rejected request writes nothing, and generates the ACL token.
fn propose(
    replica: &Replica,
    host: &JoinedHost,
    purpose: &TokenPurpose,
    id: &Str,
    secret: &Secret<String>,
) -> Result<HostServiceChange, RpcError> {
    let store = replica.store();
    let time = replica.cluster_time();
    let secret_hash = fingerprint(secret.expose());
    let rejected = |error: JoinError| {
        invalid_request(format!(
            "{error}; create one on a server with `consul cluster token create -service SERVICE`"
        ))
    };
    host_services::check_join_token(&store, host, id, &secret_hash, purpose, time.latest)
        .map_err(rejected)?;
    state::join::check_tenancies(&store, &host.partition, std::slice::from_ref(purpose))?;
    let datacenter = replica.options().datacenter.clone();
    let identity = NodeIdentity { node_name: host.node.as_shared().clone(), datacenter };
    let token = HostToken {
        purpose: purpose.clone(),
        accessor_id: Uuid::new_v4().to_string().into(),
        secret_id: Secret::new(Uuid::new_v4().to_string()),
    };
    let token = Box::new(token.propose(&identity, &host.partition, time.estimate));
    Ok(HostServiceChange::Add { join_token: id.clone(), secret_hash, token })
}
