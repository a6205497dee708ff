//! Operations are done once, on the leader. They may use randomness, keys and the network, and end
//! in a command. An operation is a value, so that an agent can pass it on to the leader.
//!
//! The command that ends an operation has the id of its request, which is drawn at the door.
//! Whoever sends the same request again on the way to the leader, because the answer was lost, is
//! told that it has been done.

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
        /// An operation that the leader can carry out.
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
    /// Make a peering token.
    GenerateToken => GeneratedToken,
    /// Join another cluster with its token.
    Establish => (),
    /// Ask a peer to prove that the data imported from it is current. Yields the number of the
    /// question.
    AskForProof => u64,
    /// Find out why peerings are not well.
    ExaminePeerings => Vec<Diagnosis>,
    /// Dial a peer now. Yields whether there is such a peering.
    RetryPeering => bool,
    /// Delete a peering.
    DeletePeering => (),
    /// Change who may call a service.
    ChangeIntention => (),
    /// Change the CA's settings, which may include its root.
    SetCa => (),
    /// Begin a session. Yields its id.
    CreateSession => Str,
    /// Give a session its whole time to live again. Yields it, if it is there.
    RenewSession => Option<Arc<Session>>,
    /// Write a prepared query. Yields its id.
    SetPreparedQuery => Str,
    /// Sign the certificate of a service.
    SignLeaf => SignedLeaf,
    /// Write a policy, a role, an auth method or a binding rule.
    SetAclObject => AclObject,
    /// Make, change or copy a token.
    SetToken => Arc<Token>,
    /// Make the first token with all rights.
    BootstrapAcl => Arc<Token>,
    /// Make a token for somebody whom others vouch for.
    LogIn => Arc<Token>,
    /// Find out where a browser can log in. Yields the URL.
    BeginOidc => String,
    /// Take a server out of the cluster.
    RemoveServer => (),
    /// Have another server lead.
    TransferLeadership => (),
}

impl Operation {
    /// The rights that the caller needs where the cluster stands as in `store`.
    pub fn requires(&self, store: &Store) -> Required {
        let to_peering = |access, partition: &Str| {
            Right::to_all(Resource::Peering, access, &Tenancy::of_partition(partition))
        };
        match self {
            Self::GenerateToken(request) => to_peering(Write, &request.partition),
            Self::Establish(request) => to_peering(Write, &request.partition),
            // Whoever may read a peering may also ask how fresh its data is.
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
            // It works once, and a login brings its own proof.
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
    /// Carries out an operation. Boxed and not inlined, or each calling crate would get a copy of
    /// the code of all operations.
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
