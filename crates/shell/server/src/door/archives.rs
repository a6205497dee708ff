//! The permission checks for saving and restoring archives.

use model::{
    Caller, Tenancy,
    rights::{Access, Resource, Right},
};

use super::Door;
use crate::{ArchiveUpload, RestoreArchive, RpcError, SaveArchive, SavedArchive, rt};

impl Door {
    /// Takes an archive of all that the cluster knows.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `acl:write`. [`RpcError::NoLeader`] when the leader is
    /// asked for and there is none.
    pub async fn save_archive(
        &self,
        caller: &Caller,
        wanted: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        if !wanted.is_stale {
            self.server.ready_soon().await?;
        }
        self.permit_archives(caller)?;
        self.server.save_archive().await
    }

    /// Begins a restore, before any of the archive is read. Waits for a restore that is under way.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `acl:write`, and [`RpcError::NoLeader`].
    pub async fn begin_restore(&self, caller: &Caller) -> Result<ArchiveUpload, RpcError> {
        self.server.ready_soon().await?;
        self.permit_archives(caller)?;
        Ok(self.server.begin_upload().await)
    }

    /// Replaces all that the cluster knows by the uploaded archive. Returns what was left out or
    /// changed, a line each. The restore runs to its end even if this future is dropped.
    ///
    /// # Errors
    /// When the caller has lost `acl:write`, the archive cannot be used, or the log did not take
    /// all of it. Then nothing is changed.
    pub async fn finish_restore(
        &self,
        caller: &Caller,
        upload: ArchiveUpload,
        wanted: RestoreArchive,
    ) -> Result<Vec<String>, RpcError> {
        self.server.ready_soon().await?;
        // An upload can take long, and the restore before it may have replaced all tokens.
        self.permit_archives(caller)?;
        rt::Uncancelled::new(self.server.clone().restore_archive(upload, wanted)).await
    }

    /// An archive has every secret, and whoever restores one may put any token into it.
    fn permit_archives(&self, caller: &Caller) -> Result<(), RpcError> {
        self.require(caller, &Right::to_all(Resource::Acl, Access::Write, &Tenancy::default()))
    }
}
