//! HTTP/2's `PING` frames, handled outside the HTTP/2 library.

use wire_format::http2::{FrameScanner, HEADER_BYTES};

const PING_TYPE: u8 = 6;
const PING_BYTES: usize = HEADER_BYTES + 8;
/// The length and type with which a `PING` frame starts.
const PING_START: [u8; 4] = [0, 0, 8, PING_TYPE];
/// An unassigned frame type, which a receiver must ignore (RFC 9113, section 4.1).
const IGNORED_TYPE: u8 = 0xf6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    pub is_ack: bool,
    pub payload: u64,
}

impl Ping {
    pub fn to_bytes(self) -> [u8; PING_BYTES] {
        let mut bytes = [0; PING_BYTES];
        bytes[..4].copy_from_slice(&PING_START);
        bytes[4] = self.is_ack.into();
        bytes[HEADER_BYTES..].copy_from_slice(&self.payload.to_be_bytes());
        bytes
    }
}

/// A scanner of the bytes that a client or a server receives.
#[derive(Debug, Default)]
pub struct PingFilter {
    frames: FrameScanner,
    /// The last eight bytes of the pings' payloads.
    payload: u64,
}

impl PingFilter {
    pub const fn is_between_frames(&self) -> bool {
        self.frames.is_between_frames()
    }

    /// Reports the pings in the next `bytes`, and changes them into frames without a meaning.
    pub fn scan(&mut self, bytes: &mut [u8], mut on_ping: impl FnMut(Ping)) {
        let mut offset = 0;
        while let Some(part) = self.frames.next(bytes, &mut offset) {
            if (part.kind, part.length) == (PING_TYPE, 8) {
                hide_type(&mut bytes[..part.payload.start], HEADER_BYTES);
                let payload = bytes[part.payload].iter();
                self.payload = payload.fold(self.payload, |all, byte| all << 8 | u64::from(*byte));
                if part.is_last {
                    on_ping(Ping { is_ack: part.flags & 1 == 1, payload: self.payload });
                }
            }
        }
        // h2 gets these bytes before the rest of the header arrives.
        if self.frames.partial_header().starts_with(&PING_START) {
            hide_type(bytes, self.frames.partial_header().len());
        }
    }
}

/// Changes a frame's type if it is in `bytes`, which end after `header_bytes` of the frame.
#[inline]
fn hide_type(bytes: &mut [u8], header_bytes: usize) {
    if let Some(kind) = bytes.iter_mut().nth_back(header_bytes - PING_START.len()) {
        *kind = IGNORED_TYPE;
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use wire_format::http2::PREFACE;

    use super::*;

    #[test]
    fn hides_pings_and_nothing_else_however_the_bytes_are_split() {
        let pings = [Ping { is_ack: false, payload: u64::MAX }, Ping { is_ack: true, payload: 7 }];
        let [ping, ack] = pings.map(Ping::to_bytes);
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let data = [&[0, 0, 17, 0, 0, 0, 0, 0, 1][..], &ping].concat();
        for preface in [PREFACE, &[]] {
            let input = [preface, &settings, &ping, &data, &ack].concat();
            let mut expected = input.clone();
            expected[preface.len() + HEADER_BYTES + 3] = IGNORED_TYPE;
            expected[input.len() - PING_BYTES + 3] = IGNORED_TYPE;
            for size in 1..=input.len() {
                let mut filter = PingFilter::default();
                let mut bytes = input.clone();
                let mut found = Vec::new();
                bytes.chunks_mut(size).for_each(|part| filter.scan(part, |it| found.push(it)));
                assert_eq!((&found[..], &bytes), (&pings[..], &expected), "{size}");
                assert!(filter.is_between_frames());
            }
        }
    }

    proptest! {
        #[test]
        fn any_frames_keep_all_but_the_type_of_pings(
            frames in vec((5..8_u8, any::<[u8; 5]>(), vec(any::<u8>(), 6..11)), 0..20),
            mut garbage in vec(any::<u8>(), 0..64),
            size in 1..40_usize,
        ) {
            let mut bytes = Vec::new();
            let mut expected = Vec::new();
            let mut pings = Vec::new();
            for (kind, rest, payload) in frames {
                let mut frame = [&[0, 0, payload.len() as u8, kind][..], &rest, &payload].concat();
                bytes.extend_from_slice(&frame);
                if let (6, Ok(payload)) = (kind, <[u8; 8]>::try_from(payload)) {
                    frame[3] = IGNORED_TYPE;
                    let payload = u64::from_be_bytes(payload);
                    pings.push(Ping { is_ack: rest[0] & 1 == 1, payload });
                }
                expected.extend_from_slice(&frame);
            }
            let mut filter = PingFilter::default();
            let mut found = Vec::new();
            bytes.chunks_mut(size).for_each(|part| filter.scan(part, |it| found.push(it)));
            prop_assert_eq!((found, bytes), (pings, expected));
            garbage.chunks_mut(size).for_each(|part| filter.scan(part, |_| {}));
        }
    }

    #[test]
    fn any_header_is_scanned_to_the_end_of_its_frame() {
        let mut filter = PingFilter::default();
        for (length, kind) in (0..40).flat_map(|length| (0..=255).map(move |it| (length, it))) {
            let mut frame = vec![0, 0, length, kind];
            frame.resize(HEADER_BYTES + usize::from(length), kind);
            filter.scan(&mut frame, |_| assert_eq!((length, kind), (8, 6)));
            assert!(filter.is_between_frames());
        }
    }
}
