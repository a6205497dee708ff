//! The backend of a client agent, which sends requests to a server.

mod options;

use std::sync::Arc;

use model::{Caller, Tenancy, Timestamp, TxnError, TxnOperation};
use raft::rt;
use state::{Accepted, ApplyError, Command, Store, query::Query};

use crate::{
    ArchiveUpload, ClusterStatus, Consistency, Identity, Operation, Outcome, QueryResult,
    ReadOptions, RestoreOptions, RpcError, RpcQuery, SaveArchive, SavedArchive, ServerHealth,
    TxnOutcome,
};

pub use options::ClientOptions;

#[derive(Debug)]
pub(super) struct RemoteBackend {
    options: ClientOptions,
}

impl RemoteBackend {
    pub(super) fn start(options: ClientOptions) -> Arc<Self> {
        Arc::new(Self { options })
    }
    pub(super) async fn shutdown(&self) {}
    pub(super) async fn prepare(&self, _: &Caller) {}
    pub(super) const fn acls_enabled(&self) -> bool {
        self.options.acl.enabled
    }
    pub(super) fn identify(&self, _: &Caller) -> Result<Arc<Identity>, RpcError> {
        if self.acls_enabled() {
            Err(RpcError::NoServers)
        } else {
            Ok(Arc::new(Identity::unrestricted()))
        }
    }
    pub(super) async fn query<Q: RpcQuery>(
        &self,
        _: &Caller,
        _: &Q,
        _: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn query_page<Q: Query>(
        &self,
        _: &Caller,
        _: &Q,
        _: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) fn query_stale<Q: RpcQuery>(
        &self,
        _: &Caller,
        _: &Q,
    ) -> Result<Q::Output, RpcError> {
        Err(RpcError::NotCached)
    }
    pub(super) async fn fetch_stale<Q: RpcQuery>(
        &self,
        _: &Caller,
        _: &Q,
    ) -> Result<Q::Output, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn command(&self, _: &Caller, _: Command) -> Result<Accepted, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn operate(&self, _: &Caller, _: Operation) -> Result<Outcome, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_millis(rt::unix_millis())
    }
    pub(super) async fn status(&self) -> Result<ClusterStatus, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) fn known_status(&self) -> ClusterStatus {
        ClusterStatus::default()
    }
    pub(super) async fn raft_configuration(&self, _: &Caller) -> Result<ClusterStatus, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn server_health(&self, _: &Caller) -> Result<Vec<ServerHealth>, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) fn has_partition(&self, partition: &str) -> bool {
        Store::default().has_partition(partition)
    }
    pub(super) fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        Store::default().has_namespace(tenancy)
    }
    pub(super) fn require_partition(&self, partition: &str) -> Result<(), ApplyError> {
        Store::default().require_partition(partition)
    }
    pub(super) fn require_peering(&self) -> Result<(), RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn wait_ready(&self) -> Result<(), RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn transact(
        &self,
        _: &Caller,
        _: Vec<TxnOperation>,
        _: Consistency,
    ) -> Result<Result<TxnOutcome, Vec<TxnError>>, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn save_archive(
        &self,
        _: &Caller,
        _: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn begin_restore(&self, _: &Caller) -> Result<ArchiveUpload, RpcError> {
        Err(RpcError::NoServers)
    }
    pub(super) async fn finish_restore(
        &self,
        _: &Caller,
        _: ArchiveUpload,
        _: RestoreOptions,
    ) -> Result<Vec<String>, RpcError> {
        Err(RpcError::NoServers)
    }
}
