//! Operations: requests that run once, on the leader. They may use randomness, keys and the
//! network, and typically end in a command. An operation is serializable, so that an agent can
//! forward it.
//!
//! The final command carries the request ID assigned by the cluster client, so a request that is
//! resent after a lost response is applied only once.

mod intention;
mod prepared_query;
mod servers;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::{
    Session, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Required, Resource, Right, Token,
    },
    peering::Diagnosis,
};
use serde::{Deserialize, Serialize};
use state::{RequestId, Store};

use crate::{
    RpcError,
    acl::{
        AclObject, AclObjectWriter, BeginOidc, BootstrapAcl, LogIn, LoginManager, SetAclObject,
        SetToken, TokenWriter,
    },
    ca::{CaManager, SetCa, SignLeaf, SignedLeaf},
    peers::{
        PeeringManager,
        operations::{
            AskForProof, DeletePeering, Establish, ExaminePeerings, GenerateToken, GeneratedToken,
            RetryPeering, ask_for_proof, delete_peering, establish, examine_peerings,
            generate_token, retry_peering,
        },
    },
    replica::Replica,
    sessions::{CreateSession, RenewSession, SessionManager},
    status::StatusReporter,
};
use intention::change_intention;
use prepared_query::set_prepared_query;
use servers::{remove_server, transfer_leadership};

pub use intention::ChangeIntention;
pub use prepared_query::SetPreparedQuery;
pub use servers::{RemoveServer, TransferLeadership};

/// The request for one kind of [`Operation`].
pub trait Operate: Into<Operation> {
    /// The result of the operation.
    type Outcome;

    /// Takes the result out of an [`Outcome`]; `None` if that belongs to another operation.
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
    /// Establishes a peering from another cluster's token.
    Establish => (),
    /// Requests a freshness proof from a peer. Returns the request's sequence number.
    AskForProof => u64,
    /// Diagnoses peerings.
    ExaminePeerings => Vec<Diagnosis>,
    /// Dials a peer immediately. Returns `false` if the peering does not exist.
    RetryPeering => bool,
    /// Deletes a peering.
    DeletePeering => (),
    /// Creates, updates or deletes an intention.
    ChangeIntention => (),
    /// Updates the CA configuration, which may rotate the root.
    SetCa => (),
    /// Creates a session and returns its ID.
    CreateSession => Str,
    /// Resets a session's TTL and returns the session, if it exists.
    RenewSession => Option<Arc<Session>>,
    /// Writes a prepared query and returns its ID.
    SetPreparedQuery => Str,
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
    /// Removes a server from the Raft configuration.
    RemoveServer => (),
    /// Transfers leadership to another server.
    TransferLeadership => (),
}

impl Operation {
    /// Returns the permissions that the operation requires, given the state in `store`.
    pub fn requires(&self, store: &Store) -> Required {
        let to_peering = |access, partition: &Str| {
            Right::to_all(Resource::Peering, access, &Tenancy::of_partition(partition))
        };
        match self {
            Self::GenerateToken(request) => to_peering(Write, &request.partition),
            Self::Establish(request) => to_peering(Write, &request.partition),
            // Read access to a peering includes the freshness of its data.
            Self::AskForProof(request) => to_peering(Read, &request.partition),
            Self::ExaminePeerings(request) => request.requires(),
            Self::RetryPeering(request) => to_peering(Write, &request.partition),
            Self::DeletePeering(request) => to_peering(Write, &request.partition),
            Self::ChangeIntention(request) => request.requires(store),
            Self::CreateSession(request) => request.requires(),
            Self::RenewSession(request) => request.requires(store),
            Self::SetPreparedQuery(request) => request.requires(store),
            Self::SignLeaf(request) => request.requires(),
            Self::SetAclObject(request) => request.requires(),
            Self::SetToken(request) => request.requires(),
            // Bootstrap succeeds only once, and a login carries its own credential.
            Self::BootstrapAcl(_) | Self::LogIn(_) | Self::BeginOidc(_) => Required::Nothing,
            Self::SetCa(_) | Self::RemoveServer(_) | Self::TransferLeadership(_) => {
                Right::to_all(Resource::Operator, Write, &Tenancy::default())
            }
        }
    }
}

/// Dispatches each operation to the component that implements it. The caller must be authorized.
#[derive(Debug)]
pub(crate) struct OperationRouter {
    pub(crate) replica: Replica,
    pub(crate) acl_objects: AclObjectWriter,
    pub(crate) tokens: TokenWriter,
    pub(crate) logins: Arc<LoginManager>,
    pub(crate) ca: Arc<CaManager>,
    pub(crate) peerings: PeeringManager,
    pub(crate) sessions: Arc<SessionManager>,
    pub(crate) status: StatusReporter,
}

impl OperationRouter {
    /// Runs an operation. Boxed and not inlined, or each calling crate would get a copy of the code
    /// of all operations.
    #[inline(never)]
    pub(crate) fn operate(
        &self,
        request: RequestId,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Outcome, RpcError>> {
        Box::pin(self.outcome_of(request, operation))
    }

    async fn outcome_of(
        &self,
        request: RequestId,
        operation: Operation,
    ) -> Result<Outcome, RpcError> {
        Ok(match operation {
            Operation::GenerateToken(wanted) => {
                Outcome::GenerateToken(generate_token(&self.peerings, request, wanted).await?)
            }
            Operation::Establish(wanted) => {
                Outcome::Establish(establish(&self.peerings, request, wanted).await?)
            }
            Operation::AskForProof(wanted) => {
                Outcome::AskForProof(ask_for_proof(&self.peerings, &wanted))
            }
            Operation::ExaminePeerings(wanted) => {
                Outcome::ExaminePeerings(examine_peerings(&self.peerings, wanted).await?)
            }
            Operation::RetryPeering(wanted) => {
                Outcome::RetryPeering(retry_peering(&self.peerings, wanted).await?)
            }
            Operation::DeletePeering(wanted) => {
                Outcome::DeletePeering(delete_peering(&self.peerings, request, wanted).await?)
            }
            Operation::ChangeIntention(wanted) => {
                Outcome::ChangeIntention(change_intention(&self.replica, request, wanted).await?)
            }
            Operation::CreateSession(wanted) => {
                Outcome::CreateSession(self.sessions.create_session(request, wanted).await?)
            }
            Operation::RenewSession(wanted) => {
                Outcome::RenewSession(self.sessions.renew_session(wanted).await?)
            }
            Operation::SetPreparedQuery(wanted) => {
                Outcome::SetPreparedQuery(set_prepared_query(&self.replica, request, wanted).await?)
            }
            Operation::SetCa(wanted) => Outcome::SetCa(self.ca.set_ca(request, wanted).await?),
            Operation::SignLeaf(wanted) => Outcome::SignLeaf(self.ca.sign_leaf(wanted).await?),
            Operation::SetAclObject(wanted) => {
                Outcome::SetAclObject(self.acl_objects.set_acl_object(request, wanted).await?)
            }
            Operation::SetToken(wanted) => {
                Outcome::SetToken(self.tokens.set_token(request, wanted).await?)
            }
            Operation::BootstrapAcl(wanted) => {
                Outcome::BootstrapAcl(self.tokens.bootstrap_acl(request, wanted).await?)
            }
            Operation::LogIn(wanted) => Outcome::LogIn(self.logins.log_in(request, wanted).await?),
            Operation::BeginOidc(wanted) => {
                Outcome::BeginOidc(self.logins.begin_oidc(wanted).await?)
            }
            Operation::RemoveServer(wanted) => {
                Outcome::RemoveServer(remove_server(&self.status.status().servers, &wanted)?)
            }
            Operation::TransferLeadership(wanted) => Outcome::TransferLeadership(
                transfer_leadership(&self.replica.options().node_id, &wanted)?,
            ),
        })
    }
}

#[cfg(test)]
mod tests;
