//! The boundaries between the messages of a gRPC body.

/// Size of a message's prefix, in bytes: a compression flag and a 32-bit length.
const PREFIX_BYTES: u8 = 5;

/// A position in a sequence of length-prefixed messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct GrpcFraming {
    prefix_read: u8,
    /// Bytes that the message still lacks. Within a prefix, the last four bytes that were read.
    remaining: u32,
}

impl GrpcFraming {
    pub fn advance(&mut self, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.prefix_read < PREFIX_BYTES {
                // The fifth byte shifts the flag out.
                self.remaining = (self.remaining << 8) | u32::from(*first);
                self.prefix_read += 1;
                bytes = rest;
            } else {
                let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX).min(self.remaining);
                self.remaining -= length;
                bytes = bytes.get(length as usize..).unwrap_or_default();
            }
            if self.prefix_read == PREFIX_BYTES && self.remaining == 0 {
                self.prefix_read = 0;
            }
        }
    }

    pub const fn is_between_messages(self) -> bool {
        self.prefix_read == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_boundaries_however_the_body_is_split() {
        let body =
            [&[0; 5][..], &[1, 0, 0, 1, 2], &[0; 258], &[0, 0, 0, 0, 1, 9], &[255; 9]].concat();
        for size in 1..=body.len() {
            let mut framing = GrpcFraming::default();
            let mut offset = 0;
            for chunk in body.chunks(size) {
                framing.advance(chunk);
                offset += chunk.len();
                assert_eq!(framing.is_between_messages(), [5, 268, 274].contains(&offset));
            }
        }
    }
}
