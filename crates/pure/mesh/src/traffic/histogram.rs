//! A sparse histogram of latencies.

use std::time::Duration;

use model::mesh::traffic::Latency;
use serde::{Deserialize, Serialize};

/// Counts by bucket, in order. Each doubling of microseconds has four buckets, so a percentile is
/// within 13 % of the true value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u8, u32)>")]
pub struct Histogram(Vec<(u8, u32)>);

const MAX_BUCKET: u8 = 123;

fn bucket_of(micros: u32) -> u8 {
    let shift = micros.max(4).ilog2() - 2;
    u8::try_from(4 * shift + (micros >> shift)).unwrap_or(MAX_BUCKET)
}

fn midpoint(bucket: u8) -> u32 {
    let shift = (bucket / 4).saturating_sub(1);
    (u32::from(bucket - 4 * shift) << shift) + (1 << shift) / 2
}

impl Histogram {
    pub fn record(&mut self, latency: Duration, count: u64) {
        let micros = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
        self.add(bucket_of(micros), u32::try_from(count).unwrap_or(u32::MAX));
    }

    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(bucket, count)| self.add(*bucket, *count));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn total(&self) -> u64 {
        self.0.iter().map(|(_, count)| u64::from(*count)).sum()
    }

    /// Returns the highest latency in microseconds, or 0 if the histogram is empty.
    pub(super) fn max(&self) -> u32 {
        self.0.last().map_or(0, |(bucket, _)| midpoint(*bucket))
    }

    pub(super) fn halve(&mut self) {
        self.0.retain_mut(|(_, count)| {
            *count /= 2;
            *count > 0
        });
    }

    /// Returns `None` if the histogram is empty.
    pub fn percentiles(&self) -> Option<Latency> {
        let total = self.total();
        let percentile = |percent: u64| {
            let mut seen = 0;
            let (bucket, _) = self.0.iter().find(|(_, count)| {
                seen += u64::from(*count);
                seen * 100 >= total * percent
            })?;
            Some(midpoint(*bucket))
        };
        Some(Latency { p50: percentile(50)?, p95: percentile(95)?, p99: percentile(99)? })
    }

    fn add(&mut self, bucket: u8, count: u32) {
        let index = self.0.partition_point(|(other, _)| *other < bucket);
        match self.0.get_mut(index) {
            Some((other, sum)) if *other == bucket => *sum = sum.saturating_add(count),
            _ if count > 0 => self.0.insert(index, (bucket, count)),
            _ => {}
        }
    }
}

impl From<Vec<(u8, u32)>> for Histogram {
    fn from(buckets: Vec<(u8, u32)>) -> Self {
        let mut histogram = Self::default();
        for (bucket, count) in buckets {
            histogram.add(bucket.min(MAX_BUCKET), count);
        }
        histogram
    }
}
