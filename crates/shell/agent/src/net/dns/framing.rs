//! DNS message framing for TCP (RFC 7766).

use std::io;

/// Prefixes a message with its 16-bit length.
pub(super) fn frame_message(message: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes()[..], message].concat())
}
