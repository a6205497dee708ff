//! Authorizes and runs a request on the leader, which has the current tokens and the rows on which
//! the required permissions depend.

mod config_trial;
mod confinement;
mod gateway_certificate;
mod peer_limits;
mod permissions;
mod preview;
mod running;
mod transact;
mod unprivileged;

use std::sync::{Arc, LazyLock};

use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Required, Resource},
};
use raft::rt;
use state::{
    Accepted, ApplyError, CatalogWrite, Command, GatewayId, Reply, RequestId, Store,
    UNVERIFIED_GATEWAYS_VERSION, gateway_verification::registered_gateways,
};

use self::{config_trial::ConfigTrial, preview::Previewer, running::RunningRequests};
use crate::{
    Operation, Outcome, RpcError, TxnOutcome,
    acl::{AclResolver, check_caller_kind},
    forward::Effect,
    leader::{
        request::{LeaderRequest, LeaderResponse, Served, Submission},
        tunnel_reports::TunnelReports,
    },
    operation::OperationRouter,
    peers::SharedView,
    replica::{Replica, accessor::attribute_to},
    status::StatusReporter,
    write_cost::{self, ConfigCost},
};

static EMPTY_STORE: LazyLock<Store> = LazyLock::new(Store::default);

/// Runs requests against the local replica, and never forwards them. A read-only transaction needs
/// no leader, so followers run it here too.
#[derive(Debug)]
pub(crate) struct Executor {
    replica: Replica,
    acl: Arc<AclResolver>,
    operations: Arc<OperationRouter>,
    status: StatusReporter,
    running: RunningRequests,
    config_cost: ConfigCost,
    config_trial: ConfigTrial,
    previewer: Arc<Previewer>,
    pub(crate) tunnel_reports: Arc<TunnelReports>,
}

impl Executor {
    pub(crate) fn new(
        replica: Replica,
        acl: Arc<AclResolver>,
        operations: Arc<OperationRouter>,
        status: StatusReporter,
        leader: Arc<dyn SharedView>,
    ) -> Self {
        let previewer =
            Previewer::new(replica.clone(), acl.clone(), operations.proxies.clone(), leader);
        Self {
            previewer: Arc::new(previewer),
            replica,
            acl,
            operations,
            status,
            running: RunningRequests::default(),
            config_cost: ConfigCost::default(),
            config_trial: ConfigTrial::default(),
            tunnel_reports: Arc::default(),
        }
    }

    /// Runs one attempt of a request. The caller has checked that this server is a ready leader.
    pub(crate) async fn lead(
        &self,
        caller: &Caller,
        submission: Submission,
        request: Box<LeaderRequest>,
    ) -> Result<Served, RpcError> {
        let is_outdated = request.effect() == Effect::Deduplicated
            && self.replica.store().may_have_evicted(submission.id, submission.known_index);
        let response = if submission.is_repeat {
            Box::pin(self.repeat(caller, submission, request)).await?
        } else if is_outdated {
            LeaderResponse::Outdated
        } else {
            self.execute(caller, submission, request).await?
        };
        Ok(Served { index: self.replica.store().index(), response })
    }

    pub(crate) async fn execute(
        &self,
        caller: &Caller,
        submission: Submission,
        request: Box<LeaderRequest>,
    ) -> Result<LeaderResponse, RpcError> {
        // The rarer requests are boxed, because this future is copied for each forwarded command.
        Ok(match *request {
            LeaderRequest::Command(ref command) => {
                LeaderResponse::Command(self.commit_command(caller, submission, command).await?)
            }
            LeaderRequest::Txn(operations) => {
                LeaderResponse::Txn(Box::pin(self.run_txn(caller, submission, operations)).await?)
            }
            LeaderRequest::Operation(operation) => LeaderResponse::Operation(
                Box::pin(self.run_operation(caller, submission.id, operation)).await?,
            ),
            LeaderRequest::RaftConfiguration => {
                self.require_operator_read(caller)?;
                LeaderResponse::RaftConfiguration(self.status.status())
            }
            LeaderRequest::ServerHealth => {
                self.require_operator_read(caller)?;
                LeaderResponse::ServerHealth(self.status.health())
            }
            LeaderRequest::Preview(request) => {
                LeaderResponse::Preview(Box::pin(self.previewer.run(caller, request)).await?)
            }
        })
    }

    pub(crate) async fn commit_command(
        &self,
        caller: &Caller,
        submission: Submission,
        command: &Command,
    ) -> Result<Accepted, RpcError> {
        let mut is_unprivileged = false;
        if self.replica.options().acl.enabled {
            let required = command.required_permissions(&self.replica.store());
            permissions::authorize(&self.acl, &self.replica, caller, command, &required)?;
            is_unprivileged = required.is_unconditional();
        } else if !command.is_unrestricted_without_acls() {
            // With ACLs disabled, only the agent-only and server-only restrictions apply. They do
            // not depend on stored data, so an empty store suffices.
            check_caller_kind(caller, &command.required_permissions(&EMPTY_STORE))?;
        }
        if is_unprivileged
            && let Some(reply) =
                Box::pin(self.try_unprivileged(caller, submission.id, command)).await?
        {
            return Ok(reply);
        }
        if let Command::GatewayTunnelsPut { gateway, peerings } = command
            && let Some(reply) =
                self.tunnel_reports.receive(&self.replica.store(), gateway, peerings.as_ref())
        {
            return Ok(reply);
        }
        gateway_certificate::validate_inline_certificate(command)?;
        if let Command::PeeringTermsPut { terms, .. } = command {
            let members = self.replica.options().links.gossip.members().borrow().clone();
            peer_limits::check(&self.replica.store(), &members, terms)?;
        }
        // Check the cost before the trial, which would incur it.
        if matches!(command, Command::ConfigPut { .. }) {
            Box::pin(self.config_cost.check(&self.replica, command)).await?;
        } else if let Err(error) = write_cost::check(&self.replica, command) {
            return Err(Box::pin(write_cost::keep_health(&self.replica, command, error)).await);
        }
        // Try a config write on the current store before proposing it, unless it is a repeat. A
        // repeat's first attempt may still be in the log, so only applying the log may reject it.
        if matches!(command, Command::ConfigPut { .. } | Command::ConfigDelete { .. })
            && !submission.is_repeat
        {
            if let Some(error) = command.undone_export_error(&self.replica.store()) {
                return Err(error.into());
            }
            Box::pin(self.config_trial.run(&self.replica, command)).await?;
        }
        let unverified = self.as_unverified(caller, command);
        let command = unverified.as_deref().unwrap_or(command);
        let accessor = self.acl.accessor_for(caller, command);
        self.replica
            .commit_attempt(submission.id, submission.repeated_after(), command, accessor)
            .await
    }

    /// Returns a replacement for `command` that marks its mesh gateways as unverified, if it
    /// registers a mesh gateway and the caller lacks `mesh:write`.
    fn as_unverified(&self, caller: &Caller, command: &Command) -> Option<Box<Command>> {
        let is_permitted = |gateway: &GatewayId| {
            let partition = Tenancy::of_partition(&gateway.tenancy.partition);
            let required = Permission::unnamed(Resource::Mesh, Access::Write, &partition);
            self.acl.require(caller, &required).is_ok()
        };
        if registered_gateways(command).iter().all(is_permitted)
            || !self.replica.options().acl.enforces_gateway_permission
            || self.replica.store().apply_version() < UNVERIFIED_GATEWAYS_VERSION
        {
            return None;
        }
        let write = match command {
            Command::Register(registration) => CatalogWrite::Register(registration.clone().into()),
            Command::Txn(operations) => CatalogWrite::Txn(operations.clone()),
            _ => return None,
        };
        Some(Box::new(Command::GatewayRegister(write)))
    }

    /// Checks a request against the permissions of this agent's recovery token.
    pub(crate) fn authorize_recovery(&self, request: &LeaderRequest) -> Result<(), RpcError> {
        let (caller, store) = (&Caller::Recovery, self.replica.store());
        match request {
            LeaderRequest::Command(command) => {
                self.acl.require(caller, &command.required_permissions(&store))
            }
            LeaderRequest::Operation(operation) => {
                self.acl.require(caller, &operation.required_permissions(&store))
            }
            LeaderRequest::Txn(operations) => operations.iter().try_for_each(|one| {
                self.acl.require(caller, &store.txn_operation_permissions(one))
            }),
            LeaderRequest::RaftConfiguration | LeaderRequest::ServerHealth => {
                self.require_operator_read(caller)
            }
            LeaderRequest::Preview(request) => request
                .writes
                .iter()
                .try_for_each(|it| self.acl.require(caller, &it.required_permissions(&store))),
        }
    }

    fn require_operator_read(&self, caller: &Caller) -> Result<(), RpcError> {
        let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
        self.acl.require(caller, &permission)
    }

    pub(crate) async fn run_operation(
        &self,
        caller: &Caller,
        request: RequestId,
        mut operation: Operation,
    ) -> Result<Outcome, RpcError> {
        let required = operation.required_permissions(&self.replica.store());
        if let Err(denial) = self.acl.require(caller, &required) {
            if let Operation::InquireOfPeer(params) = &operation
                && params.is_from_source_host(&*self.acl.resolve(caller)?)
            {
                let reply = Box::pin(params.run_for_host(&self.operations.peerings)).await;
                return reply.map(Outcome::InquireOfPeer).ok_or(denial);
            }
            let Operation::DiagnosePeerings(params) = operation else { return Err(denial) };
            let params = params.for_host(&*self.acl.resolve(caller)?).ok_or(denial)?;
            let operation = Operation::DiagnosePeerings(params);
            let mut outcome = Box::pin(self.operations.operate(request, None, operation)).await?;
            if let Outcome::DiagnosePeerings(diagnoses) = &mut outcome {
                diagnoses.iter_mut().for_each(crate::DiagnosePeerings::reduce_for_host);
            }
            return Ok(outcome);
        }
        if let Operation::DiagnosePeerings(params) = &mut operation {
            params.list_changes_for(&*self.acl.resolve(caller)?);
        }
        if let Operation::RemoveHost(crate::RemoveHost { is_confined, .. })
        | Operation::InspectRemoval(crate::InspectRemoval { is_confined, .. }) = &mut operation
        {
            let global =
                Permission::unnamed(Resource::Operator, Access::Write, &Tenancy::default());
            *is_confined = self.acl.require(caller, &global).is_err();
        }
        // Fail if the token has vanished since that check, or the certificate would lack its host.
        let needs_host =
            matches!(operation, Operation::SignLeaf(_) | Operation::DialFromGateways(_));
        let host = if needs_host { self.acl.resolve(caller)?.host() } else { None };
        // A join or a login has its own credential, and is not the work of the anonymous token.
        let is_attributed =
            operation.effect() != Effect::None && !matches!(required, Required::Nothing);
        let accessor = if is_attributed { self.acl.accessor(caller) } else { None };
        if operation.one_time_credential().is_none() {
            return attribute_to(accessor, self.operations.operate(request, host, operation)).await;
        }
        // If the connection fails after the credential was used, the operation must still commit,
        // and its next attempt must wait for that instead of using the credential again.
        let (running, router) = (self.running.enter(request).await?, Arc::clone(&self.operations));
        let to_completion = async move {
            let _running = running;
            attribute_to(accessor, router.operate(request, host, operation)).await
        };
        rt::SpawnOnDrop::new(to_completion).await
    }

    /// Runs a request that may have been applied already. Its own effect can make it fail the
    /// second time, as when a token deletes itself, so a failure is checked against the reply
    /// cache.
    async fn repeat(
        &self,
        caller: &Caller,
        submission: Submission,
        request: Box<LeaderRequest>,
    ) -> Result<LeaderResponse, RpcError> {
        if self.replica.store().may_have_evicted(submission.id, submission.known_index) {
            return Err(raft::ProposeError::ReplyEvicted.into());
        }
        let (is_command, credential) = match &*request {
            LeaderRequest::Operation(operation) => (false, operation.one_time_credential()),
            request => (matches!(request, LeaderRequest::Command(_)), None),
        };
        let result = self.execute(caller, submission, request).await;
        let error = match &result {
            Ok(LeaderResponse::Txn(Err(_))) => None,
            Ok(_) => return result,
            Err(error) if error.is_retry_safe() => return result,
            Err(RpcError::OutcomeUnknown(_)) => return result,
            Err(error) => Some(error),
        };
        let reply = self.replica.store().cached_reply(submission.id).cloned();
        match (reply.map(Reply::into_result), error, credential) {
            (Some(Ok(accepted)), _, _) if is_command => Ok(LeaderResponse::Command(accepted)),
            (Some(Ok(Accepted::Results(results))), _, _) => {
                let identity =
                    self.acl.resolve(caller).map_err(|_| ApplyError::TxnResultEvicted)?;
                Ok(LeaderResponse::Txn(Ok(TxnOutcome::filtered(results, false, &identity))))
            }
            (Some(Err(error @ ApplyError::TxnResultEvicted)), _, _) => Err(error.into()),
            (Some(Ok(accepted)), Some(error), _) if accepted.is_success() => {
                Err(RpcError::Internal(format!(
                    "the request was applied, but its result is no longer available: {error}"
                )))
            }
            (None, Some(error), Some(credential)) => Err(RpcError::Internal(format!(
                "{error}; an interrupted attempt may have used the {credential}, so get a new one"
            ))),
            _ => result,
        }
    }
}
