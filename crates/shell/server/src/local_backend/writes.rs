//! The way of a request to the leader, from this server's own agent or from another agent.

use std::time::Duration;

use model::{Caller, TxnOperation};
use raft::rt;
use state::{
    Accepted, Command,
    validation::{validate_storable, validate_txn},
};

use super::LocalBackend;
use crate::{
    ClusterStatus, Consistency, Operation, Outcome, PreviewRequest, PreviewResponse, RpcError,
    ServerHealth, TxnOutcome,
    forward::{Failure, Leader, LeaderRoute},
    leader::request::{
        Forwarded, LeaderRequest, LeaderResponse, SUBMIT, Served, Submission, TxnResponse,
    },
    mesh_ports,
};

/// Maximum time for which a follower delays the response to a forwarded write until it has applied
/// that write. The write has succeeded, so a timeout is no error.
const LOCAL_APPLY_WAIT: Duration = Duration::from_secs(1);

impl LocalBackend {
    pub(crate) async fn command(
        &self,
        caller: &Caller,
        mut command: Command,
    ) -> Result<Accepted, RpcError> {
        command.validate(Some(self.replica.options().kv_max_value_size))?;
        self.route_command(caller, command).await
    }

    /// Commits a command here or forwards it to the leader. This method does not call
    /// `Command::validate`; a server that receives the forwarded command does.
    pub(crate) async fn route_command(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Accepted, RpcError> {
        if command.uses_mesh_ports() {
            Box::pin(self.require_mesh_ports()).await?;
        }
        let submission = self.new_submission();
        let mut failed = None;
        if self.leads().await? {
            match self.executor.commit_command(caller, submission, &command).await {
                Err(error) if !self.replica.is_alone() => failed = Some(error),
                result => return result,
            }
        }
        let request = LeaderRequest::Command(command);
        Box::pin(self.hold(caller, submission, request, failed)).await?.into_accepted()
    }

    pub(crate) async fn operate(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<Outcome, RpcError> {
        validate_storable(&operation)?;
        if self.leads_alone().await? {
            return self.executor.run_operation(caller, rt::request_id(), operation).await;
        }
        Box::pin(self.submit(caller, LeaderRequest::Operation(operation))).await?.into_outcome()
    }

    pub(crate) async fn transact(
        &self,
        caller: &Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> Result<TxnResponse, RpcError> {
        if !operations.iter().any(TxnOperation::is_write) {
            return self.read_txn(caller, operations, consistency).await;
        }
        validate_txn(&operations, Some(self.replica.options().kv_max_value_size))?;
        if operations.iter().any(TxnOperation::uses_mesh_ports) {
            Box::pin(self.require_mesh_ports()).await?;
        }
        if self.leads_alone().await? {
            return self.executor.run_txn(caller, self.new_submission(), operations).await;
        }
        Box::pin(self.submit(caller, LeaderRequest::Txn(operations))).await?.into_txn()
    }

    /// Runs a transaction against the local store, and rejects one that writes.
    pub(crate) async fn read_txn(
        &self,
        caller: &Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> Result<TxnResponse, RpcError> {
        if operations.iter().any(TxnOperation::is_write) {
            return Err(RpcError::InvalidRequest("a read-only transaction has a write".into()));
        }
        validate_txn(&operations, None)?;
        let contact = self.queries.leader_contact(self.pass_barrier(caller, consistency).await?);
        let response = self.executor.run_txn(caller, self.new_submission(), operations).await?;
        Ok(response.map(|outcome| TxnOutcome { contact, ..outcome }))
    }

    pub(crate) async fn raft_configuration(
        &self,
        caller: &Caller,
    ) -> Result<ClusterStatus, RpcError> {
        Box::pin(self.submit(caller, LeaderRequest::RaftConfiguration)).await?.into_status()
    }

    pub(crate) async fn server_health(
        &self,
        caller: &Caller,
    ) -> Result<Vec<ServerHealth>, RpcError> {
        Box::pin(self.submit(caller, LeaderRequest::ServerHealth)).await?.into_health()
    }

    pub(crate) async fn preview(
        &self,
        caller: &Caller,
        request: PreviewRequest,
    ) -> Result<Box<PreviewResponse>, RpcError> {
        Box::pin(self.submit(caller, LeaderRequest::Preview(request))).await?.into_preview()
    }

    /// Serves [`SUBMIT`] with one attempt. The request is boxed, because each nested future would
    /// otherwise reserve space for it.
    pub(crate) async fn serve(
        &self,
        peer: &rpc::Peer,
        Forwarded { credentials, submission, may_relay, mut request }: Forwarded<
            Box<LeaderRequest>,
        >,
    ) -> Result<Served, RpcError> {
        request.validate(self.replica.options().kv_max_value_size)?;
        let caller = &credentials.into_caller(peer);
        // Only the leader is sure to know that a server was removed, so never vouch for one.
        let may_relay = may_relay && !peer.has_server_certificate();
        let once = self.forwarder.once(request.effect());
        let mut request = Some(request);
        let attempt = |leader, _| {
            let request = request.take().filter(|_| may_relay || leader == Leader::Local);
            async move {
                match (leader, request.ok_or(RpcError::NoLeader)?) {
                    (Leader::Local, request) => {
                        Ok(self.executor.lead(caller, submission, request).await?)
                    }
                    (_, request) => {
                        Box::pin(self.attempt(leader, caller, submission, &request)).await
                    }
                }
            }
        };
        let served = once.run(&LeaderRoute(&self.replica), attempt).await?;
        // Reject a command that reuses a transaction's request ID. It would get that transaction's
        // cached results, which are not filtered by ACLs.
        if matches!(served.response, LeaderResponse::Command(Accepted::Results(_))) {
            let message = "the request ID belongs to a transaction; use a new ID";
            return Err(RpcError::InvalidRequest(message.into()));
        }
        Ok(served)
    }

    async fn require_mesh_ports(&self) -> Result<(), RpcError> {
        // A sole voter first waits for its own election.
        self.leads().await?;
        mesh_ports::require_support(|| std::future::ready(Ok(self.status.status()))).await
    }

    fn new_submission(&self) -> Submission {
        Submission::new(self.replica.store().index())
    }

    /// Returns `true` if this server can serve a write itself. A sole voter waits for its own
    /// election, because there is no other server to wait for.
    pub(super) async fn leads(&self) -> Result<bool, RpcError> {
        if self.replica.consensus().is_ready() {
            return Ok(true);
        }
        self.replica.gate().admit().await?;
        if self.replica.is_alone() {
            self.replica.wait_ready().await.map(|()| true)
        } else {
            Ok(false)
        }
    }

    /// Returns `true` once this server leads as the sole voter. A request then needs no copy for
    /// another attempt.
    async fn leads_alone(&self) -> Result<bool, RpcError> {
        Ok(self.replica.is_alone() && self.leads().await?)
    }

    async fn submit(
        &self,
        caller: &Caller,
        request: LeaderRequest,
    ) -> Result<LeaderResponse, RpcError> {
        let submission = self.new_submission();
        if self.leads_alone().await? {
            return self.executor.execute(caller, submission, Box::new(request)).await;
        }
        Box::pin(self.hold(caller, submission, request, None)).await
    }

    /// Sends a request to whichever server leads. `failed` is the error of an attempt that this
    /// server has already made as the leader.
    async fn hold(
        &self,
        caller: &Caller,
        submission: Submission,
        request: LeaderRequest,
        failed: Option<RpcError>,
    ) -> Result<LeaderResponse, RpcError> {
        self.replica.gate().admit().await?;
        let mut hold = self.forwarder.begin(request.effect());
        if let Some(error) = failed {
            hold.record(error.into())?;
        }
        // The leader cannot resolve the recovery token, and sees an anonymous request.
        if *caller == Caller::Recovery {
            self.executor.authorize_recovery(&request)?;
        }
        let (mut hold, request, route) = (Some(hold), &request, &LeaderRoute(&self.replica));
        let run = |submission: Submission| {
            let hold = hold.take().unwrap_or_else(|| self.forwarder.begin(request.effect()));
            hold.run(route, move |leader, attempt| {
                self.attempt(leader, caller, submission.for_attempt(attempt), request)
            })
        };
        let Served { index, response } = submission.send(run).await?;
        if is_read_locally(request) {
            drop(self.replica.wait_for_store_index(index, rt::now() + LOCAL_APPLY_WAIT).await);
        }
        Ok(response)
    }

    async fn attempt(
        &self,
        leader: Leader,
        caller: &Caller,
        submission: Submission,
        request: &LeaderRequest,
    ) -> Result<Served, Failure> {
        match leader {
            Leader::Local => {
                let request = Box::new(request.clone());
                Ok(Box::pin(self.executor.lead(caller, submission, request)).await?)
            }
            Leader::Remote(address) => {
                let credentials = self.forwarder.credentials(caller);
                let forwarded = Forwarded { credentials, submission, may_relay: false, request };
                self.forwarder.call(address, SUBMIT, &forwarded).await
            }
        }
    }
}

/// Returns `true` if the agent may read the request's effect without passing the read barrier: in
/// ACL and tenancy checks, DNS and anti-entropy. The frequent writes are exempt, because the wait
/// costs another round trip.
const fn is_read_locally(request: &LeaderRequest) -> bool {
    !matches!(
        request,
        LeaderRequest::Command(
            Command::KvPut { .. }
                | Command::KvDelete { .. }
                | Command::KvAcquire { .. }
                | Command::KvRelease { .. }
                | Command::CoordinatesPut(_)
        ) | LeaderRequest::Txn(_)
            | LeaderRequest::Operation(Operation::RenewSession(_))
            | LeaderRequest::RaftConfiguration
            | LeaderRequest::ServerHealth
            | LeaderRequest::Preview(_)
    )
}
