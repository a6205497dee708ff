//! Chooses the share of HTTP requests that Envoy logs.
//!
//! Each log has two stages, each of which passes one request in 16. A request's dynamic metadata
//! names the stages that the request skips. Its log entry includes that metadata, so the entry is
//! weighted correctly even while the sampling changes.

use std::{collections::BTreeMap, time::Duration};

use model::Str;

/// Rates at which the first and the second stage of sampling are added, in requests per second for
/// one host and log.
const STAGE_RATES: [u64; 2] = [200, 1_600];
/// Entries per second below which a stage is removed.
const MIN_ENTRY_RATE: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    Calls,
    Failures,
}

impl Log {
    pub const ALL: [Self; 2] = [Self::Calls, Self::Failures];

    pub const fn cluster(self) -> &'static str {
        match self {
            Self::Calls => "consul_report_calls",
            Self::Failures => "consul_report_failures",
        }
    }

    pub(crate) const fn stages(self) -> [char; 2] {
        match self {
            Self::Calls => ['a', 'b'],
            Self::Failures => ['c', 'd'],
        }
    }
}

/// The names of a route configuration and, if its destinations differ, of one virtual host.
pub type HostId = (Str, Option<Str>);

/// The number of stages that apply, by [`Log`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sampling([usize; 2]);

impl Sampling {
    pub(crate) const STAGE_WEIGHT: u32 = 16;
    /// The sampling of a request without metadata. It is the sampling of the busiest hosts, so that
    /// those need not run the filter that sets the metadata.
    pub const IMPLIED: Self = Self([2, 0]);

    /// Returns the value of the dynamic metadata: the names of the skipped stages. It starts with
    /// `+`, because Envoy rejects an empty value.
    pub(crate) fn metadata(self) -> String {
        let skipped = Log::ALL.map(|log| log.stages().into_iter().skip(self.0[log as usize]));
        std::iter::once('+').chain(skipped.into_iter().flatten()).collect()
    }

    pub(super) fn from_metadata(text: &str) -> Self {
        let applied = |log: Log| log.stages().iter().filter(|it| !text.contains(**it)).count();
        if text.is_empty() { Self::IMPLIED } else { Self(Log::ALL.map(applied)) }
    }

    /// Returns the number of requests for which an entry stands.
    pub fn weight(self, log: Log) -> u64 {
        std::iter::repeat_n(u64::from(Self::STAGE_WEIGHT), self.0[log as usize]).product()
    }
}

/// The request rates of one Envoy.
#[derive(Debug, Default)]
pub struct Sampler(BTreeMap<HostId, [Meter; 2]>);

#[derive(Clone, Copy, Debug, Default)]
struct Meter {
    requests: u64,
    previous_rate: u64,
}

impl Sampler {
    pub fn count(&mut self, host: HostId, log: Log, requests: u64) {
        let meter = &mut self.0.entry(host).or_default()[log as usize];
        meter.requests = meter.requests.saturating_add(requests);
    }

    /// Returns `true` if [`Self::adjust`] has nothing to do until the next request.
    pub fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    /// Adapts `current` to the requests of the last `period`. Sampling starts after two busy
    /// periods, so that a burst does not hide the single calls after it.
    pub fn adjust(&mut self, current: &mut BTreeMap<HostId, Sampling>, period: Duration) {
        let millis = u64::try_from(period.as_millis()).unwrap_or(u64::MAX).max(1);
        self.0.retain(|host, meters| {
            let mut sampling = current.remove(host).unwrap_or_default();
            for (log, meter) in Log::ALL.into_iter().zip(meters.iter_mut()) {
                let rate = std::mem::take(&mut meter.requests).saturating_mul(1_000) / millis;
                let lasting = std::mem::replace(&mut meter.previous_rate, rate).min(rate);
                let index = log as usize;
                while STAGE_RATES.get(sampling.0[index]).is_some_and(|limit| lasting > *limit) {
                    sampling.0[index] += 1;
                }
                while sampling.0[index] > 0 && rate < MIN_ENTRY_RATE * sampling.weight(log) {
                    sampling.0[index] -= 1;
                }
            }
            if sampling != Sampling::default() {
                current.insert(host.clone(), sampling);
            }
            meters.iter().any(|meter| meter.previous_rate > 0)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_load_is_sampled_and_only_in_its_log() {
        let host = (Str::from("db"), None);
        let mut sampler = Sampler::default();
        let mut current = BTreeMap::new();
        let weights = [9_000, 5, 300, 300, 100, 9_000, 9_000, 500, 0].map(|rate| {
            sampler.count(host.clone(), Log::Calls, rate);
            sampler.adjust(&mut current, Duration::from_secs(1));
            let sampling = current.get(&host).copied().unwrap_or_default();
            assert_eq!(Sampling::from_metadata(&sampling.metadata()), sampling);
            assert_eq!(sampling.weight(Log::Failures), 1);
            sampling.weight(Log::Calls)
        });
        assert_eq!(weights, [1, 1, 1, 16, 16, 16, 256, 16, 1]);
        assert!(sampler.is_idle() && current.is_empty());
    }
}
