//! Operations: requests that run once, on the leader. They may use randomness, keys and the
//! network, and typically end in a command. An operation is serializable, so that an agent can
//! forward it.
//!
//! The final command carries the request ID assigned by the cluster client, so a request that is
//! resent after a lost response is applied only once.

mod auto_config;
mod coordinates;
mod inspect_removal;
mod intention;
mod join;
mod own_host;
mod prepared_query;
mod remove_host;
mod servers;
mod token_rotation;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::{
    Session, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Permission, Required, Resource, Token,
    },
    join::{HostId, HostRemoval, HostToken, JoinRequest, JoinResponse, JoinToken, JoinTokenInfo},
    peering::Diagnosis,
};
use serde::{Deserialize, Serialize};
use state::{Reader, RequestId, Store, peer_groups::group_of};
use troubleshoot::destination::{Facts, NoReply, Reachability};

use crate::{
    RpcError,
    acl::{
        AclObject, AclObjectWriter, BeginOidc, BootstrapAcl, LogIn, LoginCredential, LoginManager,
        SetAclObject, SetToken, TokenWriter,
    },
    agent_ca::{self, InspectAgentCa, RotateAgentCa},
    ca::{CaManager, SetCa, SetVaultCa, SignLeaf, SignedLeaf},
    forward::Effect,
    keyring::{ChangeKeyring, KeyringChanged},
    membership::{
        admission::{ApproveServer, ServerAdmission},
        autopilot::Autopilot,
    },
    peers::{
        PeeringManager,
        operations::{
            AddPeerAccess, DeletePeering, DiagnosePeerings, DialFromGateways, Establish,
            GenerateToken, GeneratedToken, GrantPeerAccess, GrantedPeerAccess, InquireOfPeer,
            RequestProof, RequirePeerGroups, RequirePeeringUpgrade, RetryPeering, delete_peering,
            diagnose_peerings, establish, generate_token, inquire_of_peer, request_proof,
            require_peering_upgrade, retry_peering,
        },
    },
    proxy_status::{ProxyStatuses, ReportProxies},
    replica::Replica,
    sessions::{CreateSession, RenewSession, SessionManager},
    standby::{BeginRollback, CancelRollback, Standby},
};
use auto_config::auto_configure;
use intention::change_intention;
use prepared_query::set_prepared_query;
use servers::{compare_state, remove_server, transfer_leadership};

pub use auto_config::{AutoConfigure, AutoConfigured};
pub(crate) use coordinates::CoordinateBatcher;
pub use coordinates::UpdateCoordinate;
pub use inspect_removal::InspectRemoval;
pub use intention::ChangeIntention;
pub use join::{CreateJoinToken, IssueHostTokens};
pub use own_host::{ChangeOwnHost, OwnHostChange};
pub use prepared_query::SetPreparedQuery;
pub use remove_host::RemoveHost;
pub use servers::{CompareState, RemoveServer, TransferLeadership};
pub use token_rotation::{RotateHostTokens, RotationAction};

/// A request type that corresponds to one [`Operation`] variant.
pub trait Operate: Into<Operation> {
    /// The result of the operation.
    type Outcome;

    /// Extracts this operation's result from an [`Outcome`]. Returns `None` if the outcome belongs
    /// to a different operation.
    fn outcome(outcome: Outcome) -> Option<Self::Outcome>;
}

macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident => $outcome:ty,)*) => {
        /// An operation that runs on the leader.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum Operation {
            $($(#[$doc])* $name($name),)*
        }

        /// The result of an operation.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum Outcome {
            $($name($outcome),)*
        }

        $(
            impl From<$name> for Operation {
                fn from(request: $name) -> Self {
                    Self::$name(request)
                }
            }

            impl Operate for $name {
                type Outcome = $outcome;

                fn outcome(outcome: Outcome) -> Option<$outcome> {
                    match outcome {
                        Outcome::$name(outcome) => Some(outcome),
                        _ => None,
                    }
                }
            }
        )*
    };
}

operations! {
    /// Generates a peering token.
    GenerateToken => GeneratedToken,
    /// Generates a peering token, and adds exports and intentions for the peer.
    GrantPeerAccess => Box<GrantedPeerAccess>,
    /// Adds exports and intentions for a peer.
    AddPeerAccess => Box<troubleshoot::peerings::AccessReport>,
    /// Establishes a peering from another cluster's token.
    Establish => (),
    /// Fails unless all servers support expiring tokens and one-way peerings.
    RequirePeeringUpgrade => (),
    /// Fails unless all servers support peer groups.
    RequirePeerGroups => (),
    /// Asks a peer to verify that the data imported from it is current. Returns the request's
    /// sequence number.
    RequestProof => u64,
    /// Diagnoses peerings.
    DiagnosePeerings => Vec<Diagnosis>,
    /// Asks a peer for the state of one of its exported services.
    InquireOfPeer => Result<Facts, NoReply>,
    /// Connects from the nodes of the mesh gateways to the proxies of an exported service.
    DialFromGateways => Reachability,
    /// Dials a peer immediately. Returns `false` if the peering does not exist.
    RetryPeering => bool,
    /// Deletes a peering.
    DeletePeering => (),
    /// Creates, updates or deletes an intention.
    ChangeIntention => (),
    /// Updates the CA configuration, which may rotate the root.
    SetCa => (),
    /// Updates the CA configuration to one with the Vault provider.
    SetVaultCa => (),
    /// Reports the state of the agent CA on every server.
    InspectAgentCa => model::agent_ca::AgentCaStatus,
    /// Begins a rotation of the agent CA, and returns the new generation.
    RotateAgentCa => u64,
    /// Changes the gossip keys that the servers manage.
    ChangeKeyring => KeyringChanged,
    /// Creates a session and returns its ID.
    CreateSession => Str,
    /// Resets a session's TTL and returns the session, if it exists.
    RenewSession => Option<Arc<Session>>,
    /// Writes a prepared query and returns its ID.
    SetPreparedQuery => Str,
    /// Queues a node's coordinate for the next batch.
    UpdateCoordinate => (),
    /// Records the status of an agent's proxies in memory.
    ReportProxies => (),
    /// Signs a service's leaf certificate.
    SignLeaf => SignedLeaf,
    /// Writes a policy, role, auth method or binding rule.
    SetAclObject => AclObject,
    /// Creates, updates or clones a token.
    SetToken => Arc<Token>,
    /// Creates the first management token.
    BootstrapAcl => Arc<Token>,
    /// Exchanges an auth method's credential for a token.
    LogIn => Arc<Token>,
    /// Starts an OIDC login and returns the authorization URL.
    BeginOidc => String,
    /// Exchanges an intro token for a client agent's configuration.
    AutoConfigure => Box<AutoConfigured>,
    /// Creates a join token.
    CreateJoinToken => Box<(JoinToken, JoinTokenInfo)>,
    /// Exchanges a join token for a host's credentials.
    JoinRequest => Box<JoinResponse>,
    /// Returns a host's ACL tokens, and creates those that it lacks.
    IssueHostTokens => Vec<HostToken>,
    /// Deletes a host's ACL tokens and frees its name.
    RemoveHost => HostRemoval,
    /// Reports the access that a removed host keeps.
    InspectRemoval => Option<troubleshoot::removal::RemovalReport>,
    /// Adds or drops a service of the calling host, or removes that host.
    ChangeOwnHost => Option<HostToken>,
    /// Begins or continues the rotation of a host's ACL tokens.
    RotateHostTokens => model::join::RotationStatus,
    /// Admits a server that has no credential.
    ApproveServer => (),
    /// Removes a server from the Raft configuration.
    RemoveServer => (),
    /// Transfers leadership to another server.
    TransferLeadership => (),
    /// Compares the state of all servers.
    CompareState => model::comparison::Comparison,
    /// Freezes the cluster for a rollback to Consul, and returns warnings.
    BeginRollback => Vec<String>,
    /// Lifts the freeze that `BeginRollback` has set.
    CancelRollback => (),
}

impl Operation {
    /// Returns the consequence of running the operation twice under one request ID.
    pub(crate) const fn effect(&self) -> Effect {
        match self {
            Self::RequestProof(_)
            | Self::RequirePeeringUpgrade(_)
            | Self::RequirePeerGroups(_)
            | Self::DiagnosePeerings(_)
            | Self::InquireOfPeer(_)
            | Self::DialFromGateways(_)
            | Self::RetryPeering(_)
            | Self::InspectAgentCa(_)
            | Self::ChangeKeyring(_)
            | Self::InspectRemoval(_)
            | Self::RenewSession(_)
            | Self::UpdateCoordinate(_)
            | Self::ReportProxies(_)
            | Self::SignLeaf(_)
            | Self::ApproveServer(_)
            | Self::CompareState(_)
            | Self::BeginOidc(_) => Effect::None,
            Self::GenerateToken(_)
            | Self::GrantPeerAccess(_)
            | Self::AddPeerAccess(_)
            | Self::Establish(_)
            | Self::DeletePeering(_)
            | Self::ChangeIntention(_)
            | Self::SetCa(_)
            | Self::SetVaultCa(_)
            | Self::RotateAgentCa(_)
            | Self::CreateSession(_)
            | Self::SetPreparedQuery(_)
            | Self::SetAclObject(_)
            | Self::SetToken(_)
            | Self::BeginRollback(_)
            | Self::CancelRollback(_)
            | Self::BootstrapAcl(_)
            | Self::AutoConfigure(_)
            | Self::CreateJoinToken(_)
            | Self::RotateHostTokens(_)
            | Self::JoinRequest(_)
            | Self::IssueHostTokens(_)
            | Self::RemoveHost(_)
            | Self::ChangeOwnHost(_)
            | Self::LogIn(_) => Effect::Deduplicated,
            // These change Raft itself, where no reply is cached.
            Self::RemoveServer(_) | Self::TransferLeadership(_) => Effect::Unrepeatable,
        }
    }

    /// Names the credential that another system accepts only once, if the operation presents one.
    pub(crate) const fn one_time_credential(&self) -> Option<&'static str> {
        match self {
            Self::Establish(_) => Some("peering token"),
            Self::LogIn(LogIn { credential: LoginCredential::Code { .. }, .. }) => {
                Some("authorization code")
            }
            _ => None,
        }
    }

    /// Returns the permissions that the operation requires, given the state in `store`.
    pub fn required_permissions(&self, store: &Store) -> Required {
        let peering_permission = |access, partition: &Str| {
            Permission::unnamed(Resource::Peering, access, &Tenancy::of_partition(partition))
        };
        match self {
            Self::GenerateToken(GenerateToken { partition, peer_name, group, .. })
            | Self::Establish(Establish { partition, peer_name, group, .. }) => {
                // A member's new token can put another cluster in its place, and so in its group.
                if group.is_some() || group_of(&Reader::new(store), partition, peer_name).is_some()
                {
                    model::peering::required_to_set_group(partition)
                } else {
                    peering_permission(Write, partition)
                }
            }
            Self::RequirePeerGroups(it) => model::peering::required_to_set_group(&it.partition),
            Self::GrantPeerAccess(request) => Required::All(vec![
                Self::from(request.token.clone()).required_permissions(store),
                request.required_permissions(),
            ]),
            Self::AddPeerAccess(request) => request.required_permissions(),
            Self::RequirePeeringUpgrade(request) => peering_permission(Write, &request.partition),
            // Checking the freshness of imported data requires only read access to the peering.
            Self::RequestProof(request) => peering_permission(Read, &request.partition),
            Self::DiagnosePeerings(request) => request.required_permissions(),
            Self::DialFromGateways(request) => request.required_permissions(),
            Self::InquireOfPeer(request) => request.required_permissions(),
            Self::RetryPeering(request) => peering_permission(Write, &request.partition),
            Self::DeletePeering(request) => peering_permission(Write, &request.partition),
            Self::ChangeIntention(request) => request.required_permissions(store),
            Self::CreateSession(request) => request.required_permissions(),
            Self::RenewSession(request) => request.required_permissions(store),
            Self::SetPreparedQuery(request) => request.required_permissions(store),
            Self::UpdateCoordinate(request) => request.required_permissions(),
            Self::ReportProxies(request) => request.required_permissions(),
            Self::SignLeaf(request) => request.required_permissions(),
            Self::SetAclObject(request) => request.required_permissions(),
            Self::SetToken(request) => request.required_permissions(),
            Self::BeginRollback(_) | Self::CancelRollback(_) => {
                let write = |resource| Permission::unnamed(resource, Write, &Tenancy::default());
                Required::All(vec![write(Resource::Operator), write(Resource::Acl)])
            }
            Self::ChangeKeyring(_) => {
                Permission::unnamed(Resource::Keyring, Write, &Tenancy::default())
            }
            Self::InspectAgentCa(_) => {
                Permission::unnamed(Resource::Operator, Read, &Tenancy::default())
            }
            Self::ApproveServer(_) | Self::RotateAgentCa(_) | Self::CompareState(_) => {
                Permission::unnamed(Resource::Operator, Write, &Tenancy::default())
            }
            // No ACL permission is needed: bootstrap succeeds only once, and the others carry
            // their own credential.
            Self::BootstrapAcl(_)
            | Self::LogIn(_)
            | Self::BeginOidc(_)
            | Self::JoinRequest(_)
            | Self::AutoConfigure(_) => Required::Nothing,
            Self::RotateHostTokens(request) => request.required_permissions(),
            Self::CreateJoinToken(request) => request.required_permissions(),
            Self::IssueHostTokens(request) => request.required_permissions(),
            Self::ChangeOwnHost(request) => request.required_permissions(),
            Self::InspectRemoval(request) => request.required_permissions(),
            Self::RemoveHost(request) => request.required_permissions(store),
            Self::SetVaultCa(request) => request.required_permissions(store.ca_state().as_deref()),
            Self::SetCa(_) | Self::RemoveServer(_) | Self::TransferLeadership(_) => {
                Permission::unnamed(Resource::Operator, Write, &Tenancy::default())
            }
        }
    }
}

/// Dispatches each operation to the component that implements it. The caller must be authorized.
#[derive(Debug)]
pub(crate) struct OperationRouter {
    pub(crate) replica: Replica,
    pub(crate) coordinates: CoordinateBatcher,
    pub(crate) standby: Standby,
    pub(crate) admission: Arc<ServerAdmission>,
    pub(crate) proxies: Arc<ProxyStatuses>,
    pub(crate) acl_objects: AclObjectWriter,
    pub(crate) tokens: TokenWriter,
    pub(crate) logins: Arc<LoginManager>,
    pub(crate) ca: Arc<CaManager>,
    pub(crate) peerings: PeeringManager,
    pub(crate) sessions: Arc<SessionManager>,
    pub(crate) autopilot: Arc<Autopilot>,
}

impl OperationRouter {
    /// Runs an operation. The future is boxed and the function is never inlined, so that calling
    /// crates do not each compile a copy of every operation. `host` is the joined host to which the
    /// caller's token belongs.
    #[inline(never)]
    pub(crate) fn operate(
        &self,
        request: RequestId,
        host: Option<HostId>,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Outcome, RpcError>> {
        Box::pin(self.dispatch(request, host, operation))
    }

    async fn dispatch(
        &self,
        request: RequestId,
        host: Option<HostId>,
        operation: Operation,
    ) -> Result<Outcome, RpcError> {
        let Self { replica, peerings, logins, tokens, ca, proxies, .. } = self;
        Ok(match operation {
            Operation::GenerateToken(params) => {
                Outcome::GenerateToken(generate_token(peerings, request, params).await?)
            }
            Operation::GrantPeerAccess(params) => {
                Outcome::GrantPeerAccess(params.run(peerings, request).await?)
            }
            Operation::AddPeerAccess(params) => Outcome::AddPeerAccess(params.run(peerings).await?),
            Operation::Establish(params) => {
                Outcome::Establish(establish(peerings, request, params).await?)
            }
            Operation::RequirePeeringUpgrade(_) => {
                Outcome::RequirePeeringUpgrade(require_peering_upgrade(replica).await?)
            }
            Operation::RequirePeerGroups(it) => Outcome::RequirePeerGroups(it.run(replica).await?),
            Operation::RequestProof(it) => Outcome::RequestProof(request_proof(peerings, &it)),
            Operation::DiagnosePeerings(params) => {
                Outcome::DiagnosePeerings(diagnose_peerings(peerings, params).await?)
            }
            Operation::InquireOfPeer(params) => {
                Outcome::InquireOfPeer(inquire_of_peer(peerings, params).await)
            }
            Operation::DialFromGateways(params) => {
                Outcome::DialFromGateways(params.run(peerings, host).await)
            }
            Operation::RetryPeering(params) => {
                Outcome::RetryPeering(retry_peering(peerings, params).await?)
            }
            Operation::DeletePeering(params) => {
                Outcome::DeletePeering(delete_peering(peerings, request, params).await?)
            }
            Operation::ChangeIntention(params) => {
                Outcome::ChangeIntention(change_intention(replica, request, params).await?)
            }
            Operation::CreateSession(params) => {
                Outcome::CreateSession(self.sessions.create_session(request, params).await?)
            }
            Operation::RenewSession(params) => {
                Outcome::RenewSession(self.sessions.renew_session(params).await?)
            }
            Operation::SetPreparedQuery(params) => {
                Outcome::SetPreparedQuery(set_prepared_query(replica, request, params).await?)
            }
            Operation::UpdateCoordinate(params) => {
                Outcome::UpdateCoordinate(self.coordinates.update(replica, request, params).await?)
            }
            Operation::ReportProxies(params) => Outcome::ReportProxies(proxies.report(params)?),
            Operation::SetCa(params) => Outcome::SetCa(ca.set_ca(request, params).await?),
            Operation::SetVaultCa(vault) => Outcome::SetVaultCa(ca.set_ca(request, vault.0).await?),
            Operation::InspectAgentCa(_) => {
                Outcome::InspectAgentCa(agent_ca::inspect(replica).await?)
            }
            Operation::RotateAgentCa(_) => {
                Outcome::RotateAgentCa(agent_ca::rotate(replica, request).await?)
            }
            Operation::SignLeaf(params) => Outcome::SignLeaf(ca.sign_leaf(params, host).await?),
            Operation::ChangeKeyring(params) => {
                Outcome::ChangeKeyring(Box::pin(params.run(replica)).await?)
            }
            Operation::SetAclObject(params) => {
                Outcome::SetAclObject(self.acl_objects.set_acl_object(request, params).await?)
            }
            Operation::SetToken(params) => {
                Outcome::SetToken(tokens.set_token(request, params).await?)
            }
            Operation::BootstrapAcl(params) => {
                Outcome::BootstrapAcl(tokens.bootstrap_acl(request, params).await?)
            }
            Operation::LogIn(params) => Outcome::LogIn(logins.log_in(request, params).await?),
            Operation::AutoConfigure(params) => Outcome::AutoConfigure(
                auto_configure(replica, logins, tokens, ca, request, params).await?,
            ),
            Operation::RotateHostTokens(params) => {
                Outcome::RotateHostTokens(params.run(replica, request).await?)
            }
            Operation::CreateJoinToken(params) => {
                Outcome::CreateJoinToken(params.run(replica, request).await?)
            }
            Operation::IssueHostTokens(params) => {
                Outcome::IssueHostTokens(params.run(replica, request).await?)
            }
            Operation::RemoveHost(params) => {
                Outcome::RemoveHost(params.run(replica, &self.autopilot, request).await?)
            }
            Operation::ChangeOwnHost(params) => {
                Outcome::ChangeOwnHost(params.run(replica, &self.autopilot, request).await?)
            }
            Operation::InspectRemoval(params) => {
                Outcome::InspectRemoval(params.run(replica, proxies, peerings).await?)
            }
            Operation::JoinRequest(params) => {
                Outcome::JoinRequest(join::join(replica, request, params).await?)
            }
            Operation::BeginRollback(params) => {
                Outcome::BeginRollback(self.standby.begin_rollback(request, params).await?)
            }
            Operation::CancelRollback(_) => {
                Outcome::CancelRollback(self.standby.cancel_rollback(request).await?)
            }
            Operation::ApproveServer(params) => {
                Outcome::ApproveServer(self.admission.approve(params).await?)
            }
            Operation::CompareState(_) => Outcome::CompareState(compare_state(replica).await?),
            Operation::BeginOidc(params) => Outcome::BeginOidc(logins.begin_oidc(params).await?),
            Operation::RemoveServer(params) => {
                Outcome::RemoveServer(remove_server(replica, &self.autopilot, &params).await?)
            }
            Operation::TransferLeadership(params) => {
                Outcome::TransferLeadership(transfer_leadership(replica, &params).await?)
            }
        })
    }
}

#[cfg(test)]
mod tests;
