//! Operations: requests that run once, on the leader. They may use randomness, keys and the
//! network, and typically end in a command. An operation is serializable, so that an agent can
//! forward it.
//!
//! The final command carries the request ID assigned by the cluster client, so a request that is
//! resent after a lost response is applied only once.

mod auto_config;
mod coordinates;
mod handler;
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
    Session, Str,
    acl::{Required, Token},
    join::{HostId, HostRemoval, HostToken, JoinRequest, JoinResponse, JoinToken, JoinTokenInfo},
    peering::Diagnosis,
};
use serde::{Deserialize, Serialize};
use state::{RequestId, Store};
use troubleshoot::destination::{Facts, NoReply, Reachability};

use crate::{
    RpcError,
    acl::{
        AclObject, AclObjectWriter, BeginOidc, BootstrapAcl, LogIn, LoginCredential, LoginManager,
        SetAclObject, SetToken, TokenWriter,
    },
    agent_ca::{InspectAgentCa, RotateAgentCa},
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
            RequestProof, RequirePeerGroups, RequirePeeringUpgrade, RetryPeering,
        },
    },
    proxy_status::{ProxyStatuses, ReportProxies},
    replica::Replica,
    sessions::{CreateSession, RenewSession, SessionManager},
    standby::{BeginRollback, CancelRollback, Standby},
};
use handler::{Handler, Origin};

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

        impl Operation {
            /// Returns the consequence of running the operation twice under one request ID.
            pub(crate) const fn effect(&self) -> Effect {
                match self {
                    $(Self::$name(_) => <$name as Handler>::EFFECT,)*
                }
            }

            /// Returns the permissions that the operation requires, given the state in `store`.
            pub fn required_permissions(&self, store: &Store) -> Required {
                match self {
                    $(Self::$name(params) => Handler::permissions(params, store),)*
                }
            }

            async fn dispatch(
                self,
                leader: &OperationRouter,
                origin: Origin,
            ) -> Result<Outcome, RpcError> {
                match self {
                    $(Self::$name(params) => {
                        Handler::handle(params, leader, origin).await.map(Outcome::$name)
                    })*
                }
            }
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
        Box::pin(operation.dispatch(self, Origin { request, host }))
    }
}

#[cfg(test)]
mod tests;
