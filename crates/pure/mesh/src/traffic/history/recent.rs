//! The pairs whose calls succeeded in the last hour.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Str,
    mesh::{history::LENGTH, traffic::FlowEnd},
};

use super::Histories;

/// The latest calls of a pair.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PairUse {
    pub calls_per_second: f64,
    pub is_http: bool,
    /// Time since those calls.
    pub age: Duration,
}

#[derive(Clone, Debug, Default)]
pub struct RecentPairs {
    /// Keyed by the case-folded source and destination, and the port that the calls name.
    pub pairs: BTreeMap<(FlowEnd, FlowEnd, Option<Str>), PairUse>,
    /// `false` if the histories began, or dropped a pair, less than an hour ago.
    pub is_complete: bool,
}

impl Histories {
    /// Lists the pairs with a call that did not fail. The origin of `now` must be the time at which
    /// sampling began.
    pub fn recent_pairs(&self, now: Duration) -> RecentPairs {
        let pairs = self.pairs.iter().filter_map(|(key, entry)| {
            let samples = entry.samples.iter().skip(entry.elapsed_steps(now)).flatten();
            let latest = samples.rev().find(|it| it.failed_per_hour < it.calls_per_hour)?;
            let (at, age) = entry.success.unwrap_or((entry.seen_at, Duration::ZERO));
            let usage = PairUse {
                calls_per_second: f64::from(latest.calls_per_hour) / 3_600.0,
                is_http: entry.is_http,
                age: now.saturating_sub(at).saturating_add(age),
            };
            Some(((key.source.clone(), key.destination.clone()?, key.port.clone()), usage))
        });
        let is_complete = now.saturating_sub(self.lost_at.unwrap_or_default()) >= LENGTH;
        RecentPairs { pairs: pairs.collect(), is_complete }
    }
}

#[cfg(test)]
mod tests {
    use model::{PeerName, mesh::history::Sample};

    use super::*;
    use crate::traffic::{Observation, Survey};

    fn end(name: &str) -> FlowEnd {
        FlowEnd::new(&PeerName::local(), "default", "default", name)
    }

    /// Records ten calls of each source, of which `failed` fail.
    fn record(histories: &mut Histories, sources: &[String], failed: u64, now: Duration) {
        let observe = |source: &String| Observation {
            source: end(source),
            destination: Some(end("db")),
            port: None,
            called: None,
            is_http: true,
            sample: Sample::new(2.0, 10, failed, None),
            success_age: (failed < 10).then_some(Duration::ZERO),
        };
        let survey =
            Survey { pairs: sources.iter().map(observe).collect(), unreported: Vec::new() };
        histories.record(&[("default".into(), survey)].into(), now);
    }

    #[test]
    fn lists_a_pair_for_an_hour_after_its_last_success() {
        let mut histories = Histories::default();
        let web = ["web".to_owned()];
        record(&mut histories, &web, 0, Duration::ZERO);
        record(&mut histories, &web, 10, LENGTH / 2);
        let recent = histories.recent_pairs(LENGTH / 2);
        let usage = PairUse { calls_per_second: 2.0, is_http: true, age: LENGTH / 2 };
        assert_eq!(recent.pairs, [((end("web"), end("db"), None), usage)].into());
        assert!(!recent.is_complete);

        let later = histories.recent_pairs(LENGTH);
        assert!(later.pairs.is_empty() && later.is_complete);
    }

    #[test]
    fn is_incomplete_for_an_hour_after_it_dropped_a_pair() {
        let mut histories = Histories::default();
        let sources: Vec<String> = (0..12_000).map(|it| format!("web-{it}")).collect();
        record(&mut histories, &sources, 0, LENGTH * 2);
        assert!(histories.len() < sources.len());
        assert!(!histories.recent_pairs(LENGTH * 2).is_complete);
        assert!(histories.recent_pairs(LENGTH * 3).is_complete);
    }
}
