//! The way into the cluster for everything that runs on a machine: the HTTP API, DNS, and the agent
//! with its own services. (Streams with peers end in the server itself.) Every caller says who it
//! is, and only here it is decided what it may do. Behind the door is the server inside this agent.
//!
//! A request gets its id here, where it enters the cluster, and keeps it. So it is applied once,
//! however often it is sent.

mod archives;
mod transact;

use std::sync::{Arc, LazyLock};

use model::{
    Caller, Tenancy, Timestamp,
    rights::{Access, Required, Resource, Right},
};
use state::{
    Accepted, Answer as Rows, Command, Executed, Execution, NoQuery, Query, Refusal, Store, Usage,
};

use crate::{
    ClusterStatus, Identity, Operate, Question, ReadAnswer, ReadOptions, RpcError, Server,
    ServerHealth, gateway_certificate, rt,
};

pub use transact::Transacted;

/// A store without rows.
static NO_ROWS: LazyLock<Store> = LazyLock::new(Store::default);

/// The way into the cluster. Clones lead to the same place.
#[derive(Clone, Debug)]
pub struct Door {
    server: Server,
}

impl Server {
    /// The door to this server.
    pub fn door(&self) -> Door {
        Door { server: self.clone() }
    }
}

impl Door {
    /// Whether it matters who asks. Without access control, all clients may do the same, and
    /// nothing need be found out about them.
    pub fn has_access_control(&self) -> bool {
        self.server.options().acl.enabled
    }

    /// Who a caller is, with all rights at this moment.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] when there is no such token.
    pub fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        self.server.who_is(caller)
    }

    /// Answers a question, at once or when the answer has changed. The caller gets the part that
    /// its rights show; if they change while it waits, the part that they show then.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller lacks a right. [`RpcError::NoLeader`] when there
    /// is no leader for some seconds, but never with [`crate::Consistency::Stale`].
    pub async fn ask(
        &self,
        caller: &Caller,
        question: &Question,
        options: ReadOptions,
    ) -> Result<ReadAnswer, RpcError> {
        if !self.has_access_control() {
            // Then only what is for agents and servers is refused.
            permit_all(caller, &question.requires())?;
            return self.server.read(question, options).await;
        }
        let own = self.server.executes_as(question);
        let caller = own.as_ref().unwrap_or(caller);
        // What everybody may know is told to holders of unknown tokens too.
        if question.requires() == Required::Nothing && !question.is_cut_by_rights() {
            return self.server.read(question, options).await;
        }
        let identity = self.permit_question(caller, question)?;
        match identity.rights() {
            None => self.server.read(question, options).await,
            // Boxed, so that those who are not limited do not need the room.
            Some(_) => Box::pin(self.ask_within(caller, identity, question, options)).await,
        }
    }

    async fn ask_within(
        &self,
        caller: &Caller,
        mut identity: Arc<Identity>,
        question: &Question,
        options: ReadOptions,
    ) -> Result<ReadAnswer, RpcError> {
        let deadline = rt::now() + options.wait;
        loop {
            // Other rights are another answer, though no row has changed.
            let has_news = identity.index() > options.min_index;
            let min_index = if has_news { 0 } else { options.min_index };
            let wait = deadline.saturating_duration_since(rt::now());
            let read = tokio::select! {
                biased;
                read = self.server.read(question, ReadOptions { min_index, wait, ..options }) => {
                    Some(read?)
                }
                () = identity.changed() => None,
            };
            if !identity.is_current() {
                identity = self.permit_question(caller, question)?;
            }
            if let Some(read) = read {
                let (answer, is_cut) = self.server.seen(question, read.answer, &identity);
                let index = read.index.max(identity.index());
                let is_cut = is_cut && identity.token().is_some();
                return Ok(ReadAnswer { answer, index, is_cut, ..read });
            }
        }
    }

    fn permit_question(
        &self,
        caller: &Caller,
        question: &Question,
    ) -> Result<Arc<Identity>, RpcError> {
        let identity = self.server.who_is(caller)?;
        identity.permit(caller, &question.requires())?;
        if self.server.options().acl.key_list_policy {
            identity.permit(caller, &question.requires_of_lists())?;
        }
        Ok(identity)
    }

    /// Executes a prepared query with what this agent has; see [`Self::ask_at_hand`].
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] when nobody is known by the caller's token, and the query has none
    /// of its own.
    pub fn execute_at_hand(
        &self,
        caller: &Caller,
        wanted: Execution,
    ) -> Result<Result<Executed, NoQuery>, RpcError> {
        let question = Question::Execute(Box::new(wanted));
        let own = self.server.executes_as(&question);
        let identity = self.server.who_is(own.as_ref().unwrap_or(caller))?;
        Ok(self.server.executed_at_hand(&question, identity.rights()))
    }

    /// Answers a question about rows from what this agent has, for callers that cannot wait, such
    /// as the threads of DNS. The answer may lag behind the leader.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller lacks a right.
    pub fn ask_at_hand(&self, caller: &Caller, query: &Query) -> Result<Rows, RpcError> {
        if !self.has_access_control() {
            permit_all(caller, &query.requires())?;
            return Ok(self.server.rows_at_hand(query, None));
        }
        let identity = self.server.who_is(caller)?;
        identity.permit(caller, &query.requires())?;
        Ok(self.server.rows_at_hand(query, identity.rights()))
    }

    /// Carries out a command. When it returns, the change is on disk.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller lacks a right, [`RpcError::Rejected`] when the
    /// store refuses the command, and others when the log could not take it.
    pub async fn command(&self, caller: &Caller, command: Command) -> Result<Accepted, RpcError> {
        // Before that the store may be an older one, with other names in it.
        self.server.ready_soon().await?;
        if self.has_access_control() {
            self.require(caller, &command.requires(&self.server.store()))?;
        } else {
            // What is for agents and servers does not depend on rows.
            permit_all(caller, &command.requires(&NO_ROWS))?;
        }
        gateway_certificate::check(&command)?;
        self.server.commit(rt::request_id(), command).await
    }

    /// Carries out an operation on the leader, which takes more than one command: see
    /// [`crate::Operation`].
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller lacks a right, and the errors of the operation.
    pub async fn operate<O: Operate>(
        &self,
        caller: &Caller,
        operation: O,
    ) -> Result<O::Outcome, RpcError> {
        let operation = operation.into();
        // As for a command.
        self.server.ready_soon().await?;
        self.require(caller, &operation.requires(&self.server.store()))?;
        let outcome = self.server.operate(rt::request_id(), operation).await?;
        let mismatch =
            || RpcError::Internal("the leader did something else; please report it".into());
        O::outcome(outcome).ok_or_else(mismatch)
    }

    /// Refuses a caller that lacks a right, for what the agent itself keeps.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller lacks a right.
    pub fn require(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        self.server.who_is(caller)?.permit(caller, required)
    }

    /// The time by which answers are dated ([`ReadAnswer::now`]).
    pub fn now(&self) -> Timestamp {
        self.server.now()
    }

    /// The state of the cluster: who leads, and which servers there are.
    pub fn status(&self) -> ClusterStatus {
        self.server.status()
    }

    /// How much there is of everything, for metrics. This looks at every instance.
    pub fn usage(&self) -> Usage {
        self.server.store().usage()
    }

    /// Like [`Self::status`], for those who may know the cluster's servers.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller is no operator.
    pub fn configuration(&self, caller: &Caller) -> Result<ClusterStatus, RpcError> {
        let right = Right::to_all(Resource::Operator, Access::Read, &Tenancy::default());
        self.require(caller, &right)?;
        Ok(self.status())
    }

    /// How the cluster's servers are, for those who may know them.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] when the caller is no operator. [`RpcError::NoLeader`] when there
    /// is no leader for some seconds.
    pub async fn health(&self, caller: &Caller) -> Result<Vec<ServerHealth>, RpcError> {
        let right = Right::to_all(Resource::Operator, Access::Read, &Tenancy::default());
        self.require(caller, &right)?;
        self.server.ready_soon().await?;
        Ok(self.server.health())
    }

    /// Whether there is a partition of this name, marked for deletion or not. Every agent knows all
    /// partitions and namespaces, since they are few.
    pub fn has_partition(&self, partition: &str) -> bool {
        self.server.store().has_partition(partition)
    }

    /// Whether there is a namespace of this name, marked for deletion or not.
    pub fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        self.server.store().has_namespace(tenancy)
    }

    /// Checks that a partition accepts writes.
    ///
    /// # Errors
    /// The reason if it does not: there is none of this name, or it is being deleted.
    pub fn require_partition(&self, partition: &str) -> Result<(), Refusal> {
        self.server.store().require_partition(partition)
    }

    /// Refuses a request about peering if peering is off.
    ///
    /// # Errors
    /// The official text, and the setting that turns peering on.
    pub fn require_peering(&self) -> Result<(), RpcError> {
        self.server.require_peering()
    }

    /// Waits until there is a leader that has applied every write that was acknowledged before.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after [`crate::ServerOptions::hold`].
    pub async fn ready(&self) -> Result<(), RpcError> {
        self.server.ready_soon().await
    }
}

/// Refuses what is for agents and servers alone.
fn permit_all(caller: &Caller, required: &Required) -> Result<(), RpcError> {
    let checked = required.check(caller, &|_| true);
    checked.map_err(|lack| RpcError::PermissionDenied(lack.refusal("")))
}
