//! Seeded pseudo-random numbers and names, for reproducible runs.

use std::hash::{BuildHasher, Hasher, RandomState};

/// A splitmix64 generator. Not suitable for secrets.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    pub fn seeded(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a random seed of at most six digits, so that it is easy to type when reproducing a
    /// run.
    pub fn fresh_seed() -> u64 {
        RandomState::new().build_hasher().finish() % 1_000_000
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end.max(1)
    }

    /// Returns a name such as `amber-1f2e` that is valid as a DNS label, node name and datacenter.
    pub fn next_name(&mut self) -> String {
        const WORDS: [&str; 16] = [
            "amber", "birch", "cedar", "delta", "ember", "fjord", "grove", "heron", "islet",
            "jetty", "knoll", "larch", "maple", "north", "olive", "pearl",
        ];
        let word = WORDS[self.below(WORDS.len() as u64) as usize];
        format!("{word}-{:04x}", self.next_u64() & 0xffff)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_yields_same_distinct_names() {
        let draw = |seed| {
            let mut random = Random::seeded(seed);
            (0..20).map(|_| random.next_name()).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        let mut names = draw(7);
        names.sort();
        names.dedup();
        assert_eq!(names.len(), 20);
    }
}
