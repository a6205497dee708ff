//! The compression layer: LZW as in GIF, least significant bit first, with 8-bit literals.

use weezl::{BitOrder, LzwStatus, decode::Decoder, encode::Encoder};

use super::{
    error::DecodeError,
    msgpack::{Reader, Writer},
};

pub(super) const COMPRESSED: u8 = 9;

/// Shorter payloads rarely shrink, so they are not worth the encoder's tables.
const MIN_COMPRESSED_LEN: usize = 256;

/// Wraps `payload` in the compression layer if that makes it shorter.
pub(super) fn compress(payload: Vec<u8>) -> Vec<u8> {
    if payload.len() < MIN_COMPRESSED_LEN {
        return payload;
    }
    let Ok(codes) = Encoder::new(BitOrder::Lsb, 8).encode(&payload) else { return payload };
    let wrapped = Writer::message(COMPRESSED).map(2).number("Algo", 0_u8).bytes("Buf", codes);
    Some(wrapped.finish()).filter(|wrapped| wrapped.len() < payload.len()).unwrap_or(payload)
}

/// Removes the compression layer, if there is one. The result has at most `limit` bytes.
pub(super) fn decompress(payload: Vec<u8>, limit: usize) -> Result<Vec<u8>, DecodeError> {
    let [COMPRESSED, body @ ..] = &payload[..] else { return Ok(payload) };
    let fields = Reader::new(body).fields()?;
    if fields.number::<u8>("Algo")? != 0 {
        return Err(DecodeError::Malformed);
    }
    let mut codes = fields.bytes("Buf")?;
    let mut decoder = Decoder::new(BitOrder::Lsb, 8);
    let mut plain = Vec::new();
    let mut chunk = [0; 4_096];
    loop {
        let step = decoder.decode_bytes(codes, &mut chunk);
        if plain.len() + step.consumed_out > limit {
            return Err(DecodeError::TooLarge);
        }
        plain.extend_from_slice(chunk.get(..step.consumed_out).unwrap_or_default());
        codes = codes.get(step.consumed_in..).unwrap_or_default();
        match step.status {
            Ok(LzwStatus::Done) => return Ok(plain),
            Ok(_) if step.consumed_in + step.consumed_out > 0 => {}
            _ => return Err(DecodeError::Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decompression_stops_at_the_limit() {
        let bomb = compress(vec![0; 100_000]);
        assert!(bomb.len() < 1_000);
        assert_eq!(decompress(bomb.clone(), 99_999), Err(DecodeError::TooLarge));
        assert_eq!(decompress(bomb, 100_000), Ok(vec![0; 100_000]));
    }
}
