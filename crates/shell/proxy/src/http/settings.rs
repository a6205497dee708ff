//! The `SETTINGS` frames of an HTTP/2 server, read from the bytes that it sends.
//!
//! hyper's sender reports neither their arrival nor the stream limit in them. The pool needs both
//! before it commits a request to a connection.

use wire_format::http2::FrameScanner;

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

#[derive(Debug, Default)]
pub(super) struct SettingsReader {
    protocol: ServerProtocol,
    max_streams: Option<u32>,
    frames: FrameScanner,
    /// The beginning of a setting.
    partial: Vec<u8>,
}

impl SettingsReader {
    pub(super) fn read(&mut self, bytes: &[u8]) -> ServerProtocol {
        let mut offset = 0;
        while self.protocol != ServerProtocol::Other
            && let Some(part) = self.frames.next(bytes, &mut offset)
        {
            if part.kind == SETTINGS_FRAME && part.length.is_multiple_of(SETTING_BYTES) {
                bytes[part.payload].iter().for_each(|byte| self.read_setting(*byte));
                if part.is_last {
                    let max_streams = self.max_streams.unwrap_or(u32::MAX);
                    self.protocol = ServerProtocol::Http2 { max_streams };
                }
            } else if self.protocol == ServerProtocol::Unknown {
                self.protocol = ServerProtocol::Other;
            }
        }
        self.protocol
    }

    fn read_setting(&mut self, byte: u8) {
        self.partial.push(byte);
        let Ok(setting) = <[u8; SETTING_BYTES]>::try_from(&*self.partial) else { return };
        self.partial.clear();
        if let [0, MAX_CONCURRENT_STREAMS, value @ ..] = setting {
            self.max_streams = Some(u32::from_be_bytes(value));
        }
    }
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
