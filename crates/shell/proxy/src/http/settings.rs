//! The `SETTINGS` frames of an HTTP/2 server, read from the bytes that it sends.
//!
//! hyper's sender reports neither their arrival nor the stream limit in them. The pool needs both
//! before it commits a request to a connection.

const FRAME_HEADER_BYTES: usize = 9;
const SETTING_BYTES: usize = 6;
const SETTINGS_FRAME: u8 = 4;
const MAX_CONCURRENT_STREAMS: u8 = 3;

/// The protocol that a server has shown so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ServerProtocol {
    #[default]
    Unknown,
    Http2 {
        max_streams: u32,
    },
    /// The server did not begin with a `SETTINGS` frame.
    Other,
}

/// Follows the frame boundaries of one connection. h2 validates the frames.
#[derive(Debug, Default)]
pub(super) struct SettingsReader {
    protocol: ServerProtocol,
    max_streams: Option<u32>,
    /// The beginning of a frame header or of a setting.
    partial: Vec<u8>,
    /// Unread bytes of the current frame's payload.
    remaining: usize,
    is_in_settings: bool,
}

impl SettingsReader {
    pub(super) fn read(&mut self, mut bytes: &[u8]) -> ServerProtocol {
        while !bytes.is_empty() && self.protocol != ServerProtocol::Other {
            if self.remaining == 0 {
                self.read_header(&mut bytes);
            } else if self.is_in_settings {
                self.read_setting(&mut bytes);
            } else {
                self.remaining -= take(&mut bytes, self.remaining).len();
            }
            if self.is_in_settings && self.remaining == 0 {
                let max_streams = self.max_streams.unwrap_or(u32::MAX);
                self.protocol = ServerProtocol::Http2 { max_streams };
                self.is_in_settings = false;
            }
        }
        self.protocol
    }

    fn read_header(&mut self, bytes: &mut &[u8]) {
        self.partial.extend_from_slice(take(bytes, FRAME_HEADER_BYTES - self.partial.len()));
        let [high, middle, low, kind, _, _, _, _, _] = *self.partial else { return };
        self.partial.clear();
        self.remaining = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.is_in_settings =
            kind == SETTINGS_FRAME && self.remaining.is_multiple_of(SETTING_BYTES);
        if self.protocol == ServerProtocol::Unknown && !self.is_in_settings {
            self.protocol = ServerProtocol::Other;
        }
    }

    fn read_setting(&mut self, bytes: &mut &[u8]) {
        self.partial.extend_from_slice(take(bytes, SETTING_BYTES - self.partial.len()));
        let Ok(setting) = <[u8; SETTING_BYTES]>::try_from(&*self.partial) else { return };
        self.partial.clear();
        self.remaining -= SETTING_BYTES;
        if let [0, MAX_CONCURRENT_STREAMS, value @ ..] = setting {
            self.max_streams = Some(u32::from_be_bytes(value));
        }
    }
}

/// Removes up to `length` bytes from the start of `bytes`.
fn take<'b>(bytes: &mut &'b [u8], length: usize) -> &'b [u8] {
    let (taken, rest) = bytes.split_at(length.min(bytes.len()));
    *bytes = rest;
    taken
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 0], payload].concat()
    }

    #[test]
    fn follows_changes_of_the_limit_and_skips_other_frames() {
        let limit = |max| frame(SETTINGS_FRAME, &[0, 3, 0, 0, 0, max, 0, 4, 0, 0, 0, 99]);
        let mut reader = SettingsReader::default();
        for (bytes, max_streams) in [
            (frame(SETTINGS_FRAME, &[]), u32::MAX),
            (limit(10), 10),
            (frame(0, &limit(7)), 10),
            (frame(SETTINGS_FRAME, &[]), 10),
            (limit(2), 2),
        ] {
            assert_eq!(reader.read(&bytes), ServerProtocol::Http2 { max_streams });
        }
        assert_eq!(SettingsReader::default().read(b"HTTP/1.1 400 Bad"), ServerProtocol::Other);
    }

    proptest! {
        #[test]
        fn result_is_independent_of_chunking(
            frames in vec((3..5_u8, vec(0..4_u8, 0..13)), 0..6),
            garbage in vec(any::<u8>(), 0..20),
            size in 1..12_usize,
        ) {
            let mut bytes = frame(SETTINGS_FRAME, &[0, 3, 0, 0, 0, 1]);
            bytes.extend(frames.iter().flat_map(|(kind, payload)| frame(*kind, payload)));
            bytes.extend(garbage);
            let mut reader = SettingsReader::default();
            for chunk in bytes.chunks(size) {
                reader.read(chunk);
            }
            prop_assert_eq!(reader.protocol, SettingsReader::default().read(&bytes));
        }
    }
}
