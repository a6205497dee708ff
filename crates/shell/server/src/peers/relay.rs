//! Carries a peer's gRPC calls from a follower to the leader, so that a peer may connect to any
//! server. The follower checks nothing: the leader verifies the peer's secrets.

use bytes::{BufMut, Bytes};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use raft::rt::channel::oneshot;
use rpc::Body;
use serde::{Deserialize, Serialize};
use tokio_util::{codec::LengthDelimitedCodec, io::StreamReader};
use tonic::{Code, Status};
use wire::{
    Message,
    peerstream::{
        ExchangeSecretRequest, ExchangeSecretResponse, ReplicationMessage,
        replication_message::{Open, Payload},
    },
};
use wire_grpc::MAX_MESSAGE_BYTES;

use super::pump::Inbound;
use crate::forward::{Failure, Forwarder};

pub(crate) const EXCHANGE_METHOD: &str = "peering.exchange";
pub(crate) const STREAM_METHOD: &str = "peering.stream";

/// A frame is a four-byte length, one of these tags and the content: a protobuf message, or a gRPC
/// code byte and its text.
const MESSAGE_TAG: u8 = 0;
const STATUS_TAG: u8 = 1;

/// An `ExchangeSecretRequest`. It has no `Debug`, because it holds a secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct RelayedExchange {
    pub(super) peer_id: String,
    pub(super) establishment_secret: String,
}

/// The stream secret, or a gRPC code and message.
pub(crate) type ExchangeOutcome = Result<String, (i32, String)>;

pub(super) async fn exchange_secret(
    forwarder: &Forwarder,
    leader: std::net::SocketAddr,
    request: ExchangeSecretRequest,
) -> Result<Result<ExchangeSecretResponse, Status>, Failure> {
    let ExchangeSecretRequest { peer_id, establishment_secret } = request;
    let request = RelayedExchange { peer_id, establishment_secret };
    let outcome: ExchangeOutcome = forwarder.call(leader, EXCHANGE_METHOD, &request).await?;
    Ok(outcome
        .map(|stream_secret| ExchangeSecretResponse { stream_secret })
        .map_err(|(code, message)| Status::new(Code::from_i32(code), message)))
}

/// A stream that the leader has accepted.
pub(super) struct RelayedStream {
    /// Takes the peer's frames after `Open`. They are withheld until now, so that a failed attempt
    /// can be repeated with the next leader.
    pub(super) inbound: oneshot::Sender<Inbound>,
    pub(super) frames: Inbound,
}

/// Sends `open` to the leader. The inner error is the leader's rejection.
pub(super) async fn open_stream(
    forwarder: &Forwarder,
    leader: std::net::SocketAddr,
    open: Open,
) -> Result<Result<RelayedStream, Status>, Failure> {
    let (inbound, later_frames) = oneshot::channel::<Inbound>();
    let later_frames = stream::once(later_frames).flat_map(|frames| stream::iter(frames).flatten());
    let open = ReplicationMessage { payload: Some(Payload::Open(open)) };
    let request = encode_frames(stream::iter([Ok(open)]).chain(later_frames));
    let mut frames = decode_frames(forwarder.stream(leader, STREAM_METHOD, request).await?);
    match frames.next().await {
        Some(Ok(first)) => Ok(Ok(RelayedStream {
            inbound,
            frames: stream::iter([Ok(first)]).chain(frames).boxed(),
        })),
        Some(Err(status)) if status.code() == Code::FailedPrecondition => {
            Err(Failure::NotSent(status.message().to_owned()))
        }
        Some(Err(status)) => Ok(Err(status)),
        None => Err(Failure::Lost("the leader closed the stream".to_owned())),
    }
}

pub(super) fn encode_frames(
    frames: impl Stream<Item = Result<ReplicationMessage, Status>> + Send + 'static,
) -> Body {
    Body::from_stream(frames.map(|frame| {
        let mut bytes = vec![0; 4];
        match frame {
            Ok(message) => {
                bytes.put_u8(MESSAGE_TAG);
                message.encode(&mut bytes).map_err(|error| error.to_string())?;
            }
            Err(status) => {
                bytes.put_slice(&[STATUS_TAG, status.code() as u8]);
                bytes.put_slice(status.message().as_bytes());
            }
        }
        let length = u32::try_from(bytes.len() - 4).map_err(|error| error.to_string())?;
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        Ok::<_, String>(Bytes::from(bytes))
    }))
}

/// Decodes frames. A lost connection has the code after which dialers retry without delay.
pub(super) fn decode_frames(body: Body) -> Inbound {
    let reader = StreamReader::new(body.map_err(std::io::Error::other));
    let frames =
        LengthDelimitedCodec::builder().max_frame_length(MAX_MESSAGE_BYTES + 1).new_read(reader);
    frames
        .map(|frame| match frame.as_deref() {
            Ok([MESSAGE_TAG, message @ ..]) => ReplicationMessage::decode(message)
                .map_err(|error| Status::internal(format!("invalid relayed frame: {error}"))),
            Ok([STATUS_TAG, code, text @ ..]) => {
                Err(Status::new(Code::from_i32(i32::from(*code)), String::from_utf8_lossy(text)))
            }
            Ok(_) => Err(Status::internal("invalid relayed frame")),
            // The cause is omitted, because it names addresses that the peer need not know.
            Err(_) => Err(Status::failed_precondition(
                "lost the connection between the leader and the server that relays this stream",
            )),
        })
        .boxed()
}

#[test]
fn relayed_calls_keep_their_released_format() {
    use crate::test_recordings::check_method;

    assert_eq!((STREAM_METHOD, MESSAGE_TAG, STATUS_TAG), ("peering.stream", 0, 1));
    check_method::<RelayedExchange, ExchangeOutcome>(EXCHANGE_METHOD);
}

#[cfg(test)]
mod tests {
    use wire::peerstream::replication_message::Terminated;

    use super::*;

    #[tokio::test]
    async fn frames_survive_any_chunking_and_truncation_is_an_error() {
        let message = ReplicationMessage { payload: Some(Payload::Terminated(Terminated {})) };
        let frames =
            [Ok(message.clone()), Ok(ReplicationMessage::default()), Err(Status::aborted("é"))];
        let bytes = encode_frames(stream::iter(frames)).bytes().await.unwrap();
        let decode = async |bytes: Bytes| {
            let chunks = bytes.into_iter().map(|byte| Ok::<_, String>(Bytes::from(vec![byte])));
            let frames = decode_frames(Body::from_stream(stream::iter(chunks)));
            frames
                .map_err(|status| (status.code(), status.message().to_owned()))
                .collect::<Vec<_>>()
                .await
        };
        assert_eq!(
            decode(bytes.clone()).await,
            [Ok(message), Ok(ReplicationMessage::default()), Err((Code::Aborted, "é".to_owned()))]
        );
        let truncated = decode(bytes.slice(..bytes.len() - 1)).await;
        assert!(matches!(truncated[..], [Ok(_), Ok(_), Err((Code::FailedPrecondition, _))]));
    }
}
