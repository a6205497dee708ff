//! Deterministic input mutation: a seed yields the same mutations on every machine.

/// A SplitMix64 pseudo-random generator.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a generator from a numeric seed.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates a generator seeded with the FNV-1a hash of `name`.
    pub fn from_name(name: &str) -> Self {
        let seed = name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        Self(seed)
    }

    const fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ bits >> 31
    }

    /// Returns a number in `0..end`, or 0 if `end` is 0.
    pub fn next_below(&mut self, end: usize) -> usize {
        let end = u64::try_from(end).unwrap_or(u64::MAX).max(1);
        usize::try_from(self.next_u64() % end).unwrap_or(0)
    }

    fn next_byte(&mut self) -> u8 {
        self.next_u64().to_le_bytes()[0]
    }

    /// Returns a random slice of at most 64 bytes.
    fn random_slice<'b>(&mut self, bytes: &'b [u8]) -> &'b [u8] {
        let start = self.next_below(bytes.len());
        let length = self.next_below(64.min(bytes.len() - start) + 1);
        &bytes[start..start + length]
    }
}

/// Byte sequences that are significant to many parsers.
const INTERESTING_BYTES: &[&[u8]] = &[
    b"\0",
    b"\xff",
    b"\n",
    b"\r\n",
    b"\"",
    b"\\",
    b"\\u0000",
    b"\\ud800",
    b"%",
    b"%00",
    b"%ff",
    b"/",
    b"..",
    b".",
    b"=",
    b":",
    b",",
    b"{",
    b"}",
    b"[",
    b"]",
    b"(",
    b"\xc0\x0c",
    b"\xe2\x80\xa8",
    b"\xc3\xa9",
    b"\xf0\x9f\x98\x80",
    b"-1",
    b"0",
    b"65536",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"18446744073709551615",
    b"1e999",
    b"\xff\xff\xff\xff",
    b"\x80\x80\x80\x80\x10",
    b"null",
    b"true",
];

/// Returns a copy of `input` with one to four mutations, truncated to `max_len` bytes. `other`
/// supplies fragments for splicing.
pub fn mutate(
    rng: &mut Rng,
    input: &[u8],
    other: &[u8],
    dictionary: &[&str],
    max_len: usize,
) -> Vec<u8> {
    let mut bytes = input.to_vec();
    for _ in 0..=rng.next_below(4) {
        mutate_once(rng, &mut bytes, other, dictionary);
        bytes.truncate(max_len);
    }
    bytes
}

fn mutate_once(rng: &mut Rng, bytes: &mut Vec<u8>, other: &[u8], dictionary: &[&str]) {
    let offset = rng.next_below(bytes.len() + 1);
    match rng.next_below(9) {
        0 => {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 1 << rng.next_below(8);
            }
        }
        1 => {
            let new = rng.next_byte();
            if let Some(byte) = bytes.get_mut(offset) {
                *byte = new;
            }
        }
        2 => bytes.truncate(offset),
        3 => {
            let length = rng.next_below(bytes.len() - offset) + 1;
            bytes.drain(offset..(offset + length).min(bytes.len()));
        }
        // Insert up to 16 copies of a slice.
        4 => {
            let fragment = rng.random_slice(bytes).to_vec();
            let times = 1 << rng.next_below(5);
            insert_at(bytes, offset, &fragment.repeat(times));
        }
        // Crossover: join a prefix of `bytes` with a suffix of `other`.
        5 => {
            bytes.truncate(offset);
            bytes.extend_from_slice(&other[rng.next_below(other.len() + 1).min(other.len())..]);
        }
        6 => {
            let fragment = rng.random_slice(other);
            insert_at(bytes, offset, fragment);
        }
        7 if !dictionary.is_empty() => {
            let token = dictionary[rng.next_below(dictionary.len())];
            insert_at(bytes, offset, token.as_bytes());
        }
        _ => {
            let token = INTERESTING_BYTES[rng.next_below(INTERESTING_BYTES.len())];
            insert_at(bytes, offset, token);
        }
    }
}

fn insert_at(bytes: &mut Vec<u8>, offset: usize, fragment: &[u8]) {
    bytes.splice(offset..offset, fragment.iter().copied());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_yields_same_mutations() {
        let mutations = |seed| {
            let mut rng = Rng::new(seed);
            (0..200)
                .map(|_| mutate(&mut rng, b"service.consul", b"node", &["tag"], 64))
                .collect::<Vec<_>>()
        };
        assert_eq!(mutations(7), mutations(7));
        assert_ne!(mutations(7), mutations(8));
    }

    #[test]
    fn mutations_are_varied_and_respect_max_length() {
        let mut rng = Rng::from_name("x");
        let all: std::collections::BTreeSet<Vec<u8>> =
            (0..2_000).map(|_| mutate(&mut rng, b"", b"", &[], 32)).collect();
        assert!(all.iter().all(|bytes| bytes.len() <= 32));
        assert!(all.len() > 200, "{}", all.len());
    }
}
