//! Operations are done once, on the leader. They may use randomness, keys and the network, and end
//! in a command. An operation is a value, so that an agent can pass it on to the leader.
//!
//! The command that ends an operation has the id of its request, which is drawn at the door.
//! Whoever sends the same request again on the way to the leader, because the answer was lost, is
//! told that it has been done.

mod acl;
mod acl_token;
mod ca;
mod delete;
mod establish;
mod examine;
mod exchange;
mod generate;
mod intention;
mod login;
mod prepared_query;
mod proof;
mod retry;
mod servers;
mod session;
mod sign_leaf;

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::BoxFuture;
use model::{
    PeeringToken, Session, Str, Tenancy,
    acl::Token,
    catalog::validate_meta,
    peering::{Diagnosis, validate_name},
    rights::{
        Access::{Read, Write},
        Required, Resource, Right,
    },
};
use serde::{Deserialize, Serialize};
use state::{Reply, RequestId, Store};

pub use acl::{AclObject, SetAclObject};
pub(crate) use acl_token::management;
pub use acl_token::{BootstrapAcl, SetToken};
pub use ca::SetCa;
pub use delete::DeletePeering;
pub use establish::Establish;
pub use examine::ExaminePeerings;
pub use generate::{GenerateToken, GeneratedToken};
pub use intention::ChangeIntention;
pub use login::{BeginOidc, LogIn, Proof};
pub use prepared_query::SetPreparedQuery;
pub use proof::AskForProof;
pub use retry::RetryPeering;
pub use servers::{RemoveServer, TransferLeadership};
pub use session::{CreateSession, RenewSession};
pub use sign_leaf::{SignLeaf, SignedLeaf};

use crate::{RpcError, Server};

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
        #[allow(missing_docs, reason = "each is that of the operation of its name")]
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

impl Server {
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
                Outcome::GenerateToken(self.generate_token(request, wanted).await?)
            }
            Operation::Establish(wanted) => {
                Outcome::Establish(self.establish(request, wanted).await?)
            }
            Operation::AskForProof(wanted) => Outcome::AskForProof(self.ask_for_proof(&wanted)),
            Operation::ExaminePeerings(wanted) => {
                Outcome::ExaminePeerings(self.examine_peerings(wanted).await?)
            }
            Operation::RetryPeering(wanted) => {
                Outcome::RetryPeering(self.retry_peering(wanted).await?)
            }
            Operation::DeletePeering(wanted) => {
                Outcome::DeletePeering(self.delete_peering(request, wanted).await?)
            }
            Operation::ChangeIntention(wanted) => {
                Outcome::ChangeIntention(self.change_intention(request, wanted).await?)
            }
            Operation::CreateSession(wanted) => {
                Outcome::CreateSession(self.create_session(request, wanted).await?)
            }
            Operation::RenewSession(wanted) => {
                Outcome::RenewSession(self.renew_session(wanted).await?)
            }
            Operation::SetPreparedQuery(wanted) => {
                Outcome::SetPreparedQuery(self.set_prepared_query(request, wanted).await?)
            }
            Operation::SetCa(wanted) => Outcome::SetCa(self.set_ca(request, wanted).await?),
            Operation::SignLeaf(wanted) => Outcome::SignLeaf(self.sign_leaf(wanted).await?),
            Operation::SetAclObject(wanted) => {
                Outcome::SetAclObject(self.set_acl_object(request, wanted).await?)
            }
            Operation::SetToken(wanted) => {
                Outcome::SetToken(self.set_token(request, wanted).await?)
            }
            Operation::BootstrapAcl(wanted) => {
                Outcome::BootstrapAcl(self.bootstrap_acl(request, wanted).await?)
            }
            Operation::LogIn(wanted) => Outcome::LogIn(self.log_in(request, wanted).await?),
            Operation::BeginOidc(wanted) => Outcome::BeginOidc(self.begin_oidc(wanted).await?),
            Operation::RemoveServer(wanted) => Outcome::RemoveServer(self.remove_server(&wanted)?),
            Operation::TransferLeadership(wanted) => {
                Outcome::TransferLeadership(self.transfer_leadership(&wanted)?)
            }
        })
    }

    /// Whether the command that ends this request has been applied.
    ///
    /// # Errors
    /// The refusal, if the store refused the command.
    fn has_done(&self, request: RequestId) -> Result<bool, RpcError> {
        match self.store().reply_to(request).cloned().map(Reply::accepted) {
            None => Ok(false),
            Some(accepted) => Ok(accepted?.is_done()),
        }
    }

    /// Checks that every request about a peering must pass first.
    fn check_peering_request(
        &self,
        partition: &str,
        name: &str,
        meta: &BTreeMap<Str, Str>,
    ) -> Result<(), RpcError> {
        self.require_peering()?;
        // The command checks this again, but by then a token may be used up or a certificate made.
        self.store().require_partition(partition).map_err(RpcError::Rejected)?;
        validate_name(name).map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        validate_meta(meta).map_err(|error| {
            RpcError::InvalidRequest(format!("meta tags failed validation: {error}"))
        })
    }

    /// Refuses a request about peering if peering is off.
    ///
    /// # Errors
    /// The official text, and the setting that turns peering on.
    pub(crate) fn require_peering(&self) -> Result<(), RpcError> {
        if self.peering_enabled() {
            return Ok(());
        }
        Err(RpcError::InvalidRequest(
            "peering must be enabled to use this endpoint: set peering { enabled = true } in the server's configuration"
                .into(),
        ))
    }

    /// Reads a token and checks its content, including the CA certificates.
    fn checked_token(text: &str) -> Result<PeeringToken, RpcError> {
        let invalid = |text: String| RpcError::InvalidRequest(text);
        let token = PeeringToken::decode(text).map_err(|error| invalid(error.to_string()))?;
        pki::check_ca_pems(&token.ca).map_err(|error| invalid(error.to_string()))?;
        token.validate().map_err(|error| invalid(error.to_string()))?;
        Ok(token)
    }
}

#[cfg(test)]
mod tests;
