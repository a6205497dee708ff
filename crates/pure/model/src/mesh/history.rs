//! The last hour of calls between two services, which each server holds in memory.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::traffic::FlowEnd;
use crate::{QualifiedName, Str};

/// Time that one sample covers.
pub const STEP: Duration = Duration::from_secs(60);
/// Number of samples in a history.
pub const STEPS: usize = 60;
/// Time that a history covers.
pub const LENGTH: Duration = Duration::from_secs(STEP.as_secs() * STEPS as u64);

/// The calls of one [`STEP`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub calls_per_hour: u32,
    pub failed_per_hour: u32,
    /// The 95th percentile of the latency, in microseconds.
    pub p95: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairHistory {
    pub source: FlowEnd,
    /// `None` for the calls that matched no service.
    pub destination: Option<FlowEnd>,
    /// The port that the calls name. Each port has its own history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    pub is_http: bool,
    /// [`STEPS`] samples, oldest first. `None` is a step about which nothing is known, whereas a
    /// step without calls has a sample of zeros.
    pub samples: Vec<Option<Sample>>,
}

/// A pair of services with a successful call in the last hour. The names are case-folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownPair {
    pub source: FlowEnd,
    pub destination: FlowEnd,
    /// The port that the calls name.
    pub port: Option<Str>,
    /// The name that the source calls, which is another if the destination is only a target of its
    /// discovery chain. `None` if it is another, but unknown.
    pub called: Option<QualifiedName>,
    pub is_http: bool,
    /// Time since the last successful call. It is accurate to about a minute.
    pub success_age: Duration,
}

impl Sample {
    /// Builds the sample of `calls` at the rate `per_second`, of which `failed` failed. It rounds
    /// up, so that no call and no failure is lost.
    pub fn new(per_second: f64, calls: u64, failed: u64, p95: Option<u32>) -> Self {
        // The cast saturates.
        let calls_per_hour = (per_second * 3_600.0).ceil() as u32;
        let failed = u128::from(failed.min(calls)) * u128::from(calls_per_hour);
        let failed = failed.div_ceil(u128::from(calls.max(1)));
        Self { calls_per_hour, failed_per_hour: u32::try_from(failed).unwrap_or(u32::MAX), p95 }
    }

    /// Adds the calls of another pair. Percentiles cannot be added, so the higher one stays.
    pub fn add(&mut self, other: Self) {
        self.calls_per_hour = self.calls_per_hour.saturating_add(other.calls_per_hour);
        self.failed_per_hour = self.failed_per_hour.saturating_add(other.failed_per_hour);
        self.p95 = self.p95.max(other.p95);
    }
}
