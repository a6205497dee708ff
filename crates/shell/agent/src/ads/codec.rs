//! The protobuf codec of xDS streams.

use tonic::codec::{BufferSettings, Codec};
use tonic_prost::ProstCodec;
use xds::proto::{DeltaDiscoveryRequest, DeltaDiscoveryResponse};

/// Initial size of each direction's buffer. It grows to the largest message. The default of 8 KiB
/// would be a tenth of a stream's memory.
const BUFFER_BYTES: usize = 512;
/// Buffer size from which a response is sent without waiting for the next one. One byte sends each
/// response at once, so that the buffer never has to hold several.
const YIELD_BYTES: usize = 1;

type Inner = ProstCodec<DeltaDiscoveryResponse, DeltaDiscoveryRequest>;

pub(super) struct AdsCodec;

impl Codec for AdsCodec {
    type Encode = DeltaDiscoveryResponse;
    type Decode = DeltaDiscoveryRequest;
    type Encoder = <Inner as Codec>::Encoder;
    type Decoder = <Inner as Codec>::Decoder;

    fn encoder(&mut self) -> Self::Encoder {
        Inner::raw_encoder(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        Inner::raw_decoder(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }
}
