//! Streams archives between agents, under flow control and without holding them in memory.
//!
//! | Method | Request | Response |
//! |---|---|---|
//! | [`SAVE`] | `BeginSave` | `SaveHeader` or an error, data, an empty message |
//! | [`RESTORE`] | `BeginRestore`, data, `RestoreOptions` | acceptance or an error, the result |
//! | [`DRY_RUN`] | as for [`RESTORE`] | as for [`RESTORE`] |
//!
//! Only the start of a transfer is retried. A restore takes effect only after its last message, so
//! an interrupted upload changes nothing.

use std::{io, net::SocketAddr};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use model::Caller;
use raft::rt::channel::mpsc;
use rpc::{Body, Peer, Rejection};
use serde::{Deserialize, Serialize};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    frames::{self, Frame, FrameReader, MAX_FRAME_BYTES},
    restore::{RestoreOptions, Restored},
    save::{ConsulFormat, SaveArchive, SavedArchive},
    upload::{LocalUpload, RestoreMode},
};
use crate::{
    RpcError,
    forward::{Credentials, Failure, Forwarder},
    read::engine::LeaderContact,
};

pub(crate) const SAVE: &str = "snapshot.save";
pub(crate) const RESTORE: &str = "snapshot.restore";
/// A separate method, because an earlier release would ignore an option and restore the snapshot.
pub(crate) const DRY_RUN: &str = "snapshot.dry_run";

#[derive(Serialize, Deserialize)]
struct BeginSave {
    credentials: Credentials,
    is_stale: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consul: Option<ConsulFormat>,
}

#[derive(Serialize, Deserialize)]
struct SaveHeader {
    index: u64,
    warning: Option<String>,
    contact: LeaderContact,
    /// Echoes the requested format, so that the caller can detect an earlier release, which ignores
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consul: Option<ConsulFormat>,
}

#[derive(Serialize, Deserialize)]
struct BeginRestore {
    credentials: Credentials,
    /// Set by client agents; see [`crate::leader::request::Forwarded`].
    may_relay: bool,
}

/// An archive being uploaded for a restore. The leader holds its restore lock until the upload is
/// restored or dropped.
#[derive(Debug)]
pub struct ArchiveUpload(pub(crate) Destination);

#[derive(Debug)]
pub(crate) enum Destination {
    Local(LocalUpload),
    Remote(RemoteUpload),
}

/// The two directions of a [`RESTORE`] call.
#[derive(Debug)]
pub(crate) struct RemoteUpload {
    mode: RestoreMode,
    request: mpsc::Sender<Bytes>,
    response: FrameReader,
}

impl ArchiveUpload {
    /// Checks that an archive of `size` bytes is within the size limit.
    ///
    /// # Errors
    /// [`RpcError::TooLarge`] if `size` exceeds [`state::MAX_ARCHIVE_BYTES`].
    pub fn check_size(size: u64) -> Result<(), RpcError> {
        LocalUpload::check_size(size)
    }

    /// Appends the next bytes of the archive.
    ///
    /// # Errors
    /// Fails if the archive is too large, or cannot be written to the leader's data directory.
    pub fn append(self, bytes: &[u8]) -> BoxFuture<'_, Result<Self, RpcError>> {
        Box::pin(async move {
            match self.0 {
                Destination::Local(upload) => {
                    Ok(Self(Destination::Local(upload.append(bytes).await?)))
                }
                Destination::Remote(mut upload) => {
                    for part in bytes.chunks(MAX_FRAME_BYTES) {
                        upload.send(frames::data(part)?).await?;
                    }
                    Ok(Self(Destination::Remote(upload)))
                }
            }
        })
    }

    /// Finishes an upload that [`upload_to`] began.
    pub(crate) async fn finish_remotely(
        self,
        params: RestoreOptions,
    ) -> Result<Restored, RpcError> {
        let Destination::Remote(mut upload) = self.0 else {
            let text = "the upload belongs to another agent; please report this bug";
            return Err(RpcError::Internal(text.into()));
        };
        upload.send(frames::message(&params)?).await?;
        let mode = upload.mode;
        upload.response.message().await.unwrap_or_else(|cause| {
            if mode == RestoreMode::DryRun {
                return Err(interrupted(&cause));
            }
            Err(RpcError::OutcomeUnknown(format!(
                "the snapshot may or may not have been restored: {cause}; restore it again"
            )))
        })
    }
}

impl RemoteUpload {
    /// Sends a frame, unless the receiver has already ended the restore with an error.
    async fn send(&mut self, frame: Bytes) -> Result<(), RpcError> {
        let ended: Result<Result<Restored, RpcError>, String> = tokio::select! {
            biased;
            ended = self.response.message() => ended,
            Ok(()) = self.request.send(frame) => return Ok(()),
        };
        Err(match ended {
            Ok(Err(error)) => error,
            Ok(Ok(_)) => interrupted("the leader responded before the end of the upload"),
            Err(cause) => interrupted(&cause),
        })
    }
}

fn interrupted(cause: &str) -> RpcError {
    RpcError::Unavailable(format!("nothing was restored: {cause}; try again"))
}

/// Starts to download an archive from a server.
pub(crate) async fn download_from(
    forwarder: &Forwarder,
    server: SocketAddr,
    caller: &Caller,
    SaveArchive { is_stale, consul }: SaveArchive,
) -> Result<SavedArchive, Failure> {
    let begin = BeginSave { credentials: forwarder.credentials(caller), is_stale, consul };
    let response = forwarder.stream(server, SAVE, frames::message(&begin)?.into()).await?;
    let mut response = FrameReader::new(response);
    let header: Result<SaveHeader, RpcError> = response.message().await.map_err(Failure::Lost)?;
    let SaveHeader { index, warning, contact, consul: served } = header?;
    if served != consul {
        let text = "the server's release cannot save a snapshot for Consul; upgrade the servers";
        return Err(RpcError::InvalidRequest(text.into()).into());
    }
    let chunks = stream::try_unfold(response, |mut response| async move {
        match response.next().await.map_err(io::Error::other)? {
            Frame::Data(chunk) => Ok(Some((chunk, response))),
            Frame::Message(_) => Ok(None),
        }
    });
    Ok(SavedArchive { chunks: chunks.boxed(), index, warning, contact })
}

/// Serves [`SAVE`] with the archive that `save` returns.
pub(crate) async fn serve_save<F: Future<Output = Result<SavedArchive, RpcError>>>(
    peer: &Peer,
    request: Body,
    save: impl FnOnce(Caller, SaveArchive) -> F,
) -> Result<Body, Rejection> {
    let begin = FrameReader::new(request).message().await;
    let BeginSave { credentials, is_stale, consul } = begin.map_err(Rejection::invalid)?;
    let saved = save(credentials.into_caller(peer), SaveArchive { is_stale, consul }).await;
    let SavedArchive { chunks, index, warning, contact } = match saved {
        Ok(saved) => saved,
        Err(error) => return failed(error),
    };
    let header =
        frames::message(&Ok::<_, RpcError>(SaveHeader { index, warning, contact, consul }));
    let data = chunks.map_err(|error| RpcError::internal(&error));
    let data = data.map(|chunk| frames::data(&chunk?));
    let end = stream::iter([frames::message(&())]);
    Ok(Body::from_stream(stream::iter([header]).chain(data).chain(end)))
}

/// Starts an upload to a server, and waits until the leader has authorized it.
pub(crate) async fn upload_to(
    forwarder: &Forwarder,
    server: SocketAddr,
    caller: &Caller,
    mode: RestoreMode,
    may_relay: bool,
) -> Result<ArchiveUpload, Failure> {
    let method = match mode {
        RestoreMode::Apply => RESTORE,
        RestoreMode::DryRun => DRY_RUN,
    };
    let begin = BeginRestore { credentials: forwarder.credentials(caller), may_relay };
    let (request, later) = mpsc::channel(1);
    let body = stream::iter([frames::message(&begin)]).chain(ReceiverStream::new(later).map(Ok));
    let response = forwarder.stream(server, method, Body::from_stream(body)).await?;
    let mut response = FrameReader::new(response);
    response.message::<Result<(), RpcError>>().await.map_err(Failure::Lost)??;
    Ok(ArchiveUpload(Destination::Remote(RemoteUpload { mode, request, response })))
}

/// Serves [`RESTORE`] and [`DRY_RUN`]. `begin` is given the caller and `may_relay`.
pub(crate) async fn serve_restore<B, F>(
    peer: &Peer,
    request: Body,
    begin: impl FnOnce(Caller, bool) -> B,
    finish: impl FnOnce(Caller, ArchiveUpload, RestoreOptions) -> F + Send + 'static,
) -> Result<Body, Rejection>
where
    B: Future<Output = Result<ArchiveUpload, RpcError>>,
    F: Future<Output = Result<Restored, RpcError>> + Send,
{
    let mut request = FrameReader::new(request);
    let BeginRestore { credentials, may_relay } =
        request.message().await.map_err(Rejection::invalid)?;
    let (caller, sender) = (credentials.into_caller(peer), peer.hello.node_name.clone());
    // Only the leader is sure to know that a server was removed, so never vouch for one.
    let may_relay = may_relay && !peer.has_server_certificate();
    let mut upload = match begin(caller.clone(), may_relay).await {
        Ok(upload) => upload,
        Err(error) => return failed(error),
    };
    let restore = async move {
        let params: RestoreOptions = loop {
            match request.next().await.map_err(|cause| interrupted(&cause))? {
                Frame::Data(chunk) => upload = upload.append(&chunk).await?,
                Frame::Message(params) => break crate::forward::decode(&params)?,
            }
        };
        finish(caller, upload, params.requested_by(&sender)).await
    };
    let accepted = stream::iter([frames::message(&Ok::<(), RpcError>(()))]);
    let result = stream::once(async move { frames::message(&restore.await) });
    Ok(Body::from_stream(accepted.chain(result)))
}

fn failed(error: RpcError) -> Result<Body, Rejection> {
    frames::message(&Err::<(), _>(error)).map(Body::from).map_err(Rejection::internal)
}

#[test]
fn transfers_keep_their_released_format() {
    use crate::test_recordings::{check_message, check_method};

    check_method::<BeginSave, SaveHeader>(SAVE);
    check_method::<BeginRestore, Restored>(RESTORE);
    check_message::<RestoreOptions>(RESTORE, "options");
    check_method::<BeginRestore, Restored>(DRY_RUN);
    check_message::<RestoreOptions>(DRY_RUN, "options");
}
