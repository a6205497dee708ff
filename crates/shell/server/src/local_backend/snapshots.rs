//! Authorizes snapshot requests. Any server saves from its own store; only the leader restores.

use std::sync::Arc;

use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Resource},
};
use raft::rt;

use super::LocalBackend;
use crate::{
    ArchiveUpload, Consistency, RestoreOptions, RpcError, SaveArchive, SavedArchive,
    archives::{self, Destination, RestoreMode, Restored},
    forward::{Effect, Hold, Leader, LeaderRoute},
    replica::accessor::attribute_to,
};

const STANDBY_DENIAL: &str = "nothing was restored: this server is a standby and knows only \
    acl.tokens.initial_management; use that token, or `consul migrate import`";

impl LocalBackend {
    pub(crate) async fn save_archive(
        &self,
        caller: &Caller,
        params: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        let consistency =
            if params.is_stale { Consistency::Stale } else { Consistency::Consistent };
        let passed = self.pass_barrier(caller, consistency).await?;
        self.authorize_snapshot(caller)?;
        let contact = self.queries.leader_contact(passed);
        match params.consul {
            Some(format) => self.saver.export_archive(format, contact).await,
            None => self.saver.save_archive(contact).await,
        }
    }

    pub(crate) async fn begin_restore(
        &self,
        caller: &Caller,
        mode: RestoreMode,
    ) -> Result<ArchiveUpload, RpcError> {
        if !self.replica.gate().is_open() {
            self.authorize_snapshot(caller)
                .map_err(|_| RpcError::Unavailable(STANDBY_DENIAL.into()))?;
            return Ok(ArchiveUpload(Destination::Local(self.restorer.begin_upload(mode).await)));
        }
        // Waits for the election of a sole voter, and reports a failed disk at once.
        self.leads().await?;
        if *caller == Caller::Recovery {
            self.authorize_snapshot(caller)?;
        }
        self.begin_upload(self.forwarder.begin(Effect::None), caller, mode, true).await
    }

    /// Begins a restore for another agent, with one attempt.
    pub(crate) async fn serve_begin_restore(
        &self,
        caller: &Caller,
        mode: RestoreMode,
        may_relay: bool,
    ) -> Result<ArchiveUpload, RpcError> {
        self.begin_upload(self.forwarder.once(Effect::None), caller, mode, may_relay).await
    }

    async fn begin_upload(
        &self,
        hold: Hold,
        caller: &Caller,
        mode: RestoreMode,
        may_forward: bool,
    ) -> Result<ArchiveUpload, RpcError> {
        let attempt = |leader, _| async move {
            match leader {
                Leader::Local => {
                    self.authorize_snapshot(caller)?;
                    Ok(ArchiveUpload(Destination::Local(self.restorer.begin_upload(mode).await)))
                }
                Leader::Remote(address) if may_forward => {
                    archives::upload_to(&self.forwarder, address, caller, mode, false).await
                }
                Leader::Remote(_) => Err(RpcError::NoLeader.into()),
            }
        };
        Box::pin(hold.run(&LeaderRoute(&self.replica), attempt)).await
    }

    pub(crate) async fn finish_restore(
        &self,
        caller: &Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> Result<Vec<String>, RpcError> {
        Ok(Box::pin(self.restore(caller, upload, params)).await?.warnings)
    }

    pub(crate) async fn restore(
        &self,
        caller: &Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> Result<Restored, RpcError> {
        let Destination::Local(upload) = upload.0 else {
            return upload.finish_remotely(params).await;
        };
        if !self.replica.gate().is_open() {
            self.authorize_snapshot(caller)?;
            if upload.mode == RestoreMode::DryRun {
                let text = "a standby has no state to compare with; use `consul snapshot inspect`";
                return Err(RpcError::InvalidRequest(text.into()));
            }
            let restored = self.operations.standby.restore(upload.into_source(), params).await?;
            self.status.settled_status().await;
            return Ok(restored);
        }
        self.replica.wait_ready().await.map_err(archives::nothing_restored)?;
        // Authorize again: the upload may have taken a long time, and an earlier restore may have
        // replaced all tokens.
        self.authorize_snapshot(caller)?;
        let token = caller.token().cloned();
        let restore = Box::pin(Arc::clone(&self.restorer).restore_archive(upload, params, token));
        rt::SpawnOnDrop::new(attribute_to(self.acl.accessor(caller), restore)).await
    }

    /// Requires `acl:write`, because an archive contains every secret and a restore can inject any
    /// token.
    fn authorize_snapshot(&self, caller: &Caller) -> Result<(), RpcError> {
        let permission = Permission::unnamed(Resource::Acl, Access::Write, &Tenancy::default());
        self.acl.require(caller, &permission)
    }
}
