//! A client agent's writes, operations, status requests and snapshots. Each goes to the agent's
//! current server, which passes it on to the leader if necessary.

use model::{Caller, TxnOperation};
use serde::{Serialize, de::DeserializeOwned};
use state::{Accepted, Command};

use crate::{
    PreviewRequest, PreviewResponse, RpcError,
    archives::{self, ArchiveUpload, RestoreMode, RestoreOptions, SaveArchive, SavedArchive},
    forward::{Effect, Forwarder, ServerRoute},
    leader::request::{
        Forwarded, LeaderRequest, LeaderResponse, READ_TXN, READY, ReadTxn, STATUS, SUBMIT, Served,
        Submission, TxnResponse,
    },
    mesh_ports,
    operation::{Operation, Outcome},
    read::engine::Consistency,
    status::{ClusterStatus, ServerHealth},
};

/// Sends requests along a route. The methods are documented on [`crate::ClusterClient`].
#[derive(Debug)]
pub(crate) struct RemoteWrites<R> {
    forwarder: Forwarder,
    route: R,
}

impl<R: ServerRoute> RemoteWrites<R> {
    pub(crate) const fn new(forwarder: Forwarder, route: R) -> Self {
        Self { forwarder, route }
    }

    pub(crate) async fn command(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Accepted, RpcError> {
        if command.uses_mesh_ports() {
            Box::pin(mesh_ports::require_support(|| self.status())).await?;
        }
        self.submit(caller, &LeaderRequest::Command(command)).await?.into_accepted()
    }

    pub(crate) async fn operate(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<Outcome, RpcError> {
        state::validation::validate_storable(&operation)?;
        self.submit(caller, &LeaderRequest::Operation(operation)).await?.into_outcome()
    }

    pub(crate) async fn transact(
        &self,
        caller: &Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> Result<TxnResponse, RpcError> {
        if operations.iter().any(TxnOperation::uses_mesh_ports) {
            Box::pin(mesh_ports::require_support(|| self.status())).await?;
        }
        if operations.iter().any(TxnOperation::is_write) {
            return self.submit(caller, &LeaderRequest::Txn(operations)).await?.into_txn();
        }
        let credentials = self.forwarder.credentials(caller);
        self.read(READ_TXN, &ReadTxn { credentials, operations, consistency }).await
    }

    pub(crate) async fn status(&self) -> Result<ClusterStatus, RpcError> {
        let (status, index) = self.read(STATUS, &()).await?;
        self.route.observe_index(index);
        Ok(status)
    }

    pub(crate) async fn raft_configuration(
        &self,
        caller: &Caller,
    ) -> Result<ClusterStatus, RpcError> {
        self.submit(caller, &LeaderRequest::RaftConfiguration).await?.into_status()
    }

    pub(crate) async fn server_health(
        &self,
        caller: &Caller,
    ) -> Result<Vec<ServerHealth>, RpcError> {
        self.submit(caller, &LeaderRequest::ServerHealth).await?.into_health()
    }

    pub(crate) async fn preview(
        &self,
        caller: &Caller,
        request: PreviewRequest,
    ) -> Result<Box<PreviewResponse>, RpcError> {
        self.submit(caller, &LeaderRequest::Preview(request)).await?.into_preview()
    }

    pub(crate) async fn wait_ready(&self) -> Result<(), RpcError> {
        self.route.observe_index(self.read(READY, &()).await?);
        Ok(())
    }

    pub(crate) async fn save_archive(
        &self,
        caller: &Caller,
        params: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        let download = |server, _| archives::download_from(&self.forwarder, server, caller, params);
        self.forwarder.hold(&self.route, Effect::None, download).await
    }

    pub(crate) async fn begin_restore(
        &self,
        caller: &Caller,
        mode: RestoreMode,
    ) -> Result<ArchiveUpload, RpcError> {
        let upload = |server, _| archives::upload_to(&self.forwarder, server, caller, mode, true);
        self.forwarder.hold(&self.route, Effect::None, upload).await
    }

    /// The leader authorizes the restore with the token that began the upload.
    pub(crate) async fn finish_restore(
        &self,
        _: &Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> Result<Vec<String>, RpcError> {
        let restored = upload.finish_remotely(params).await?;
        self.route.observe_index(restored.index);
        Ok(restored.warnings)
    }

    async fn submit(
        &self,
        caller: &Caller,
        request: &LeaderRequest,
    ) -> Result<LeaderResponse, RpcError> {
        let submission = Submission::new(self.route.known_index());
        let hold = |submission: Submission| {
            let send = move |server, attempt| async move {
                let credentials = self.forwarder.credentials(caller);
                let submission = submission.for_attempt(attempt);
                let forwarded = Forwarded { credentials, submission, may_relay: true, request };
                self.forwarder.call(server, SUBMIT, &forwarded).await
            };
            self.forwarder.hold(&self.route, request.effect(), send)
        };
        let Served { index, response } = submission.send(hold).await?;
        self.route.observe_index(index);
        Ok(response)
    }

    async fn read<Response: DeserializeOwned>(
        &self,
        method: &'static str,
        request: &impl Serialize,
    ) -> Result<Response, RpcError> {
        let send = |server, _| self.forwarder.call(server, method, request);
        self.forwarder.hold(&self.route, Effect::None, send).await
    }
}
