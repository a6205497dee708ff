//! The requests that save and restore snapshots.

use futures_util::future::BoxFuture;
use model::Caller;

use super::{Backend, ClusterClient};
use crate::{
    ArchiveUpload, RestoreOptions, RpcError, SaveArchive, SavedArchive, archives::RestoreMode,
};

impl ClusterClient {
    /// Saves a snapshot archive.
    ///
    /// # Errors
    ///
    /// [`RpcError::PermissionDenied`] without `acl:write`, or [`RpcError::NoLeader`] unless the
    /// request allows a stale read.
    pub fn save_archive<'a>(
        &'a self,
        caller: &'a Caller,
        params: SaveArchive,
    ) -> BoxFuture<'a, Result<SavedArchive, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.save_archive(caller, params)),
            Backend::Remote(remote) => Box::pin(remote.save_archive(caller, params)),
        }
    }

    /// Authorizes a restore and returns an empty upload for its archive. If another restore is
    /// running, waits for it to finish.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `acl:write`, or [`RpcError::NoLeader`].
    pub fn begin_restore<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<ArchiveUpload, RpcError>> {
        self.begin_upload(caller, RestoreMode::Apply)
    }

    /// Like [`Self::begin_restore`], for an upload on which [`Self::finish_restore`] only reports.
    pub fn begin_dry_run<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<ArchiveUpload, RpcError>> {
        self.begin_upload(caller, RestoreMode::DryRun)
    }

    fn begin_upload<'a>(
        &'a self,
        caller: &'a Caller,
        mode: RestoreMode,
    ) -> BoxFuture<'a, Result<ArchiveUpload, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.begin_restore(caller, mode)),
            Backend::Remote(remote) => Box::pin(remote.begin_restore(caller, mode)),
        }
    }

    /// Replaces the cluster's state with the uploaded archive, and returns one-line warnings about
    /// what was omitted or changed. The restore completes even if this future is dropped.
    ///
    /// # Errors
    /// Fails without changing anything if the caller has lost `acl:write`, or the archive is
    /// invalid or cannot be committed in full.
    pub fn finish_restore<'a>(
        &'a self,
        caller: &'a Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> BoxFuture<'a, Result<Vec<String>, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.finish_restore(caller, upload, params)),
            Backend::Remote(remote) => Box::pin(remote.finish_restore(caller, upload, params)),
        }
    }
}
