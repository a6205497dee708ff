//! The protobuf codec of xDS streams.
//!
//! Each response is encoded into its own buffer. Tonic's encoder would keep a buffer of the size of
//! the largest response for as long as the stream lasts.

use bytes::Bytes;
use futures_util::{StreamExt, stream::BoxStream};
use tonic::{
    Request, Status, Streaming, body::Body, codec::BufferSettings, metadata::MetadataValue,
};
use tonic_prost::ProstCodec;
use xds::proto::{DeltaDiscoveryRequest, DeltaDiscoveryResponse, Message};

use crate::dataplane::framing;

/// Maximum size of a request, in bytes. After a reconnection, a request lists every resource of
/// its type.
const MAX_REQUEST_BYTES: usize = 4 << 20;
/// Initial size of the buffer for requests. The default of 8 KiB would be a tenth of a stream's
/// memory.
const BUFFER_BYTES: usize = 512;

pub(super) type Responses = BoxStream<'static, Result<DeltaDiscoveryResponse, Status>>;

pub(super) fn requests(
    request: http::Request<Body>,
) -> Result<Request<Streaming<DeltaDiscoveryRequest>>, Status> {
    if request.headers().get("grpc-encoding").is_some_and(|name| name != "identity") {
        let mut status = Status::unimplemented("the request is compressed; disable compression");
        let accepted = MetadataValue::from_static("identity");
        status.metadata_mut().insert("grpc-accept-encoding", accepted);
        return Err(status);
    }
    let settings = BufferSettings::new(BUFFER_BYTES, BUFFER_BYTES);
    let decoder =
        ProstCodec::<DeltaDiscoveryResponse, DeltaDiscoveryRequest>::raw_decoder(settings);
    let decode = |body| Streaming::new_request(decoder, body, None, Some(MAX_REQUEST_BYTES));
    Ok(Request::from_http(request.map(decode)))
}

pub(super) fn respond(responses: Responses) -> http::Response<Body> {
    framing::respond_with_frames(responses.map(|response| encode(&response?)).boxed())
}

fn encode(response: &DeltaDiscoveryResponse) -> Result<Bytes, Status> {
    let mut frame = framing::begin_frame(response.encoded_len());
    response.encode(&mut frame).map_err(|error| Status::internal(error.to_string()))?;
    Ok(frame.into())
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use http_body_util::BodyExt;
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn each_response_owns_its_buffer_and_an_error_ends_the_stream() {
        let response = DeltaDiscoveryResponse { nonce: "a".repeat(9_000), ..Default::default() };
        let responses = [Ok(response.clone()), Err(Status::not_found("")), Ok(response.clone())];
        let mut body = respond(stream::iter(responses).boxed()).into_body();
        let data = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(data.is_unique());
        let message = framing::strip_prefix(&data).unwrap();
        assert_eq!(DeltaDiscoveryResponse::decode(message).unwrap(), response);
        let trailers = body.frame().await.unwrap().unwrap().into_trailers().unwrap();
        assert_eq!(Status::from_header_map(&trailers).unwrap().code(), Code::NotFound);
        assert!(body.frame().await.is_none());
    }

    #[test]
    fn compressed_requests_are_rejected() {
        for (name, expected) in [("identity", None), ("gzip", Some(Code::Unimplemented))] {
            let request = http::Request::builder().header("grpc-encoding", name);
            let error = requests(request.body(Body::empty()).unwrap()).err();
            assert_eq!(error.map(|status| status.code()), expected);
        }
    }
}
