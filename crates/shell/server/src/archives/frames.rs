//! Framing for the streams that carry archives between agents, which mix messages with data.
//!
//! A frame is a kind byte, a big-endian 32-bit length and that many bytes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rpc::{Body, Meter};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    RpcError,
    forward::{decode, encode},
};

const MESSAGE: u8 = 1;
const DATA: u8 = 2;
const HEADER_BYTES: usize = 5;
/// Maximum size of a frame's content, in bytes. The largest is the list of a restore's warnings.
pub(super) const MAX_FRAME_BYTES: usize = 16 << 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Message(Bytes),
    Data(Bytes),
}

pub(super) fn message(message: &impl Serialize) -> Result<Bytes, RpcError> {
    frame(MESSAGE, &encode(message)?)
}

pub(super) fn data(bytes: &[u8]) -> Result<Bytes, RpcError> {
    frame(DATA, bytes)
}

fn frame(kind: u8, content: &[u8]) -> Result<Bytes, RpcError> {
    let length = u32::try_from(content.len()).ok().filter(|_| content.len() <= MAX_FRAME_BYTES);
    let mut frame = BytesMut::with_capacity(HEADER_BYTES + content.len());
    frame.put_u8(kind);
    frame.put_u32(length.ok_or_else(|| RpcError::TooLarge(oversized()))?);
    frame.put_slice(content);
    Ok(frame.freeze())
}

fn oversized() -> String {
    format!("a frame of the archive stream exceeds {MAX_FRAME_BYTES} bytes")
}

/// Splits a body into frames. Errors are the reason why the stream is unusable.
#[derive(Debug)]
pub(super) struct FrameReader {
    body: Body,
    buffer: BytesMut,
    /// Limits the first frame of a request, which holds its sender's token.
    meter: Option<Meter>,
}

impl FrameReader {
    pub(super) fn new(body: Body) -> Self {
        Self { body, buffer: BytesMut::new(), meter: Some(Meter::default()) }
    }

    /// Returns the next frame. It is safe to cancel. Each stream ends with a message, so the end of
    /// the body is an error.
    pub(super) async fn next(&mut self) -> Result<Frame, String> {
        loop {
            if let Some(frame) = self.take_frame()? {
                self.meter = None;
                return Ok(frame);
            }
            let chunk = match &mut self.meter {
                Some(meter) => meter.chunk(&mut self.body).await,
                None => self.body.chunk().await,
            };
            let chunk = chunk.map_err(|error| error.to_string())?;
            self.buffer.extend_from_slice(&chunk.ok_or("the archive stream ended early")?);
        }
    }

    pub(super) async fn message<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        match self.next().await? {
            Frame::Message(bytes) => decode(&bytes).map_err(|error| error.to_string()),
            Frame::Data(_) => Err("the archive stream has data in place of a message".into()),
        }
    }

    fn take_frame(&mut self) -> Result<Option<Frame>, String> {
        let Some(&[kind, length @ ..]) = self.buffer.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
        if length > MAX_FRAME_BYTES {
            return Err(oversized());
        }
        if self.buffer.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        let content = self.buffer.split_to(length).freeze();
        match kind {
            MESSAGE => Ok(Some(Frame::Message(content))),
            DATA => Ok(Some(Frame::Data(content))),
            _ => Err(format!("the archive stream has a frame of the unknown kind {kind}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, stream};
    use proptest::prelude::*;

    use super::*;

    /// Returns the frames of `bytes`, delivered in chunks of `size`, and the error that ends them.
    fn read_all(bytes: &[u8], size: usize) -> (Vec<Frame>, String) {
        let chunks: Vec<_> = bytes.chunks(size).map(Bytes::copy_from_slice).collect();
        let body = Body::from_stream(stream::iter(chunks.into_iter().map(Ok::<_, String>)));
        let (mut reader, mut frames) = (FrameReader::new(body), Vec::new());
        loop {
            match reader.next().now_or_never().unwrap() {
                Ok(frame) => frames.push(frame),
                Err(error) => return (frames, error),
            }
        }
    }

    proptest! {
        #[test]
        fn frames_survive_any_chunking(contents: Vec<Vec<u8>>, size in 1..64_usize) {
            let bytes: Vec<u8> = contents.iter().flat_map(|one| data(one).unwrap()).collect();
            let expected: Vec<_> = contents.into_iter().map(|one| Frame::Data(one.into())).collect();
            prop_assert_eq!(read_all(&bytes, size).0, expected);
        }

        #[test]
        fn arbitrary_bytes_end_in_an_error(bytes: Vec<u8>, size in 1..64_usize) {
            prop_assert!(read_all(&bytes, size).1.contains("archive stream"));
        }
    }

    #[test]
    fn rejects_oversized_frame_before_buffering_it() {
        assert_eq!(read_all(&[DATA, 1, 0, 0, 1], 5).1, oversized());
    }
}
