//! Key ranges, which locate the differences between two copies of a service. An instance's range is
//! the leading bits of its key's hash, so the two sides need not agree on boundaries.

/// Maximum number of bits that select a range. The digests then take 64 KiB.
const MAX_RANGE_BITS: u32 = 12;

/// Number of instances per range that an exporter aims for.
const RANGE_INSTANCES: usize = 16;

/// The digest of each range of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDigests {
    bits: u32,
    digests: Vec<u128>,
}

impl RangeDigests {
    /// Creates `2^bits` empty ranges. Returns `None` if `bits` exceeds 12.
    pub fn new(bits: u32) -> Option<Self> {
        Some(Self { bits, digests: vec![0; range_count(bits)?] })
    }

    pub(crate) fn bits_for(instances: usize) -> u32 {
        (instances / RANGE_INSTANCES).next_power_of_two().ilog2().min(MAX_RANGE_BITS)
    }

    pub(crate) fn decode(bits: u32, bytes: &[u8]) -> Option<Self> {
        let (digests, rest) = bytes.as_chunks();
        (digests.len() == range_count(bits)? && rest.is_empty()).then(|| Self {
            bits,
            digests: digests.iter().copied().map(u128::from_be_bytes).collect(),
        })
    }

    pub fn add(&mut self, key_hash: u64, instance_hash: u128) {
        if let Some(digest) = self.digests.get_mut(range_of(self.bits, key_hash)) {
            *digest = digest.wrapping_add(instance_hash);
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        self.digests.iter().flat_map(|digest| digest.to_be_bytes()).collect()
    }

    /// Returns the ranges that differ from a service with these key hashes and instance hashes.
    pub(crate) fn differing(&self, instances: impl Iterator<Item = (u64, u128)>) -> RangeSet {
        let mut rest = self.clone();
        for (key, hash) in instances {
            rest.add(key, hash.wrapping_neg());
        }
        let bitmap = rest.digests.chunks(8).map(|digests| {
            digests.iter().rev().fold(0, |byte: u8, digest| (byte << 1) | u8::from(*digest != 0))
        });
        RangeSet { bits: self.bits, bitmap: bitmap.collect() }
    }
}

/// A subset of the ranges of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeSet {
    bits: u32,
    bitmap: Vec<u8>,
}

impl RangeSet {
    /// Returns `None` if `bits` exceeds 12, or `bitmap` has the wrong length.
    pub fn decode(bits: u32, bitmap: &[u8]) -> Option<Self> {
        (bitmap.len() == range_count(bits)?.div_ceil(8))
            .then(|| Self { bits, bitmap: bitmap.to_vec() })
    }

    pub(crate) fn encode(&self) -> (u32, Vec<u8>) {
        (self.bits, self.bitmap.clone())
    }

    pub fn contains(&self, key_hash: u64) -> bool {
        let range = range_of(self.bits, key_hash);
        self.bitmap.get(range / 8).is_some_and(|byte| byte & (1 << (range % 8)) != 0)
    }
}

fn range_count(bits: u32) -> Option<usize> {
    1usize.checked_shl(bits).filter(|_| bits <= MAX_RANGE_BITS)
}

fn range_of(bits: u32, key_hash: u64) -> usize {
    key_hash.checked_shr(u64::BITS - bits).unwrap_or(0) as usize
}
