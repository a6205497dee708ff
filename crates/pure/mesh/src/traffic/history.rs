//! The last hour of calls of each pair of services, in bounded memory.

mod recent;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use model::{
    QualifiedName, Str,
    mesh::{
        history::{KnownPair, LENGTH, PairHistory, STEP, STEPS, Sample},
        traffic::FlowEnd,
    },
};

pub use self::recent::{PairUse, RecentPairs};

/// Maximum size of all histories, in bytes. It holds about 10,000 pairs.
const MAX_BYTES: usize = 16 << 20;
/// Memory that a pair takes besides its samples and the characters of its names, in bytes.
const ENTRY_BYTES: usize = 600;

/// The recent calls of one pair of services. The names are case-folded.
#[derive(Clone, Debug)]
pub struct Observation {
    pub source: FlowEnd,
    pub destination: Option<FlowEnd>,
    /// The port that the calls name.
    pub port: Option<Str>,
    /// See [`KnownPair::called`].
    pub called: Option<QualifiedName>,
    pub is_http: bool,
    pub sample: Sample,
    /// Time since the last success, if a recent call neither failed nor got a 4xx status.
    pub success_age: Option<Duration>,
}

/// The calls that the proxies of one partition report.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub pairs: Vec<Observation>,
    /// The services with a proxy that reports none, or only some, of its calls.
    pub unreported: Vec<FlowEnd>,
}

/// The histories of all pairs. The `now` argument of each method is the time since an origin that
/// the caller chooses, and must never decrease.
#[derive(Debug, Default)]
pub struct Histories {
    pairs: BTreeMap<Key, Entry>,
    bytes: usize,
    /// The last time at which a pair was evicted or left out for lack of memory.
    lost_at: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The partition whose proxies report the calls.
    partition: Str,
    source: FlowEnd,
    destination: Option<FlowEnd>,
    /// Last, so that the ports of a pair are adjacent.
    port: Option<Str>,
}

#[derive(Debug)]
struct Entry {
    called: Option<QualifiedName>,
    is_http: bool,
    /// [`STEPS`] samples, of which the last belongs to `step`.
    samples: VecDeque<Option<Sample>>,
    step: u64,
    seen_at: Duration,
    /// The time of the last survey with a successful call, and that call's age then.
    success: Option<(Duration, Duration)>,
}

const fn step_of(time: Duration) -> u64 {
    time.as_secs() / STEP.as_secs()
}

fn folded(end: &FlowEnd) -> FlowEnd {
    let partition = end.partition.clone();
    FlowEnd { partition, service: end.service.case_folded(), peer: end.peer.folded() }
}

impl Key {
    fn bytes(&self) -> usize {
        let length = |end: &FlowEnd| {
            let name = end.service.namespace.len() + end.service.name.len();
            end.partition.len() + end.peer.len() + name
        };
        let names = length(&self.source) + self.destination.as_ref().map_or(0, length);
        let port = self.port.as_deref().map_or(0, str::len);
        ENTRY_BYTES + STEPS * size_of::<Option<Sample>>() + names + port
    }

    /// Returns the service whose proxies would report the pair's calls first.
    fn reporter(&self) -> &FlowEnd {
        let is_here = self.source.peer.is_local() && self.source.partition == self.partition;
        self.destination.as_ref().filter(|_| !is_here).unwrap_or(&self.source)
    }
}

impl Entry {
    fn new(now: Duration) -> Self {
        let samples = vec![None; STEPS].into();
        let step = step_of(now);
        Self { called: None, is_http: false, samples, step, seen_at: now, success: None }
    }

    fn success_age(&self, now: Duration) -> Option<Duration> {
        let (at, age) = self.success?;
        Some(now.saturating_sub(at).saturating_add(age)).filter(|age| *age < LENGTH)
    }

    fn elapsed_steps(&self, now: Duration) -> usize {
        let elapsed = step_of(now).saturating_sub(self.step);
        usize::try_from(elapsed).unwrap_or(STEPS).min(STEPS)
    }

    fn add(&mut self, sample: Sample, now: Duration) {
        for _ in 0..self.elapsed_steps(now) {
            self.samples.pop_front();
            self.samples.push_back(None);
        }
        self.step = step_of(now);
        // The samples of one step overlap. Keep the worst, so that a short fault stays visible.
        let rank = |it: Sample| (it.failed_per_hour, it.calls_per_hour > 0);
        if let Some(last) = self.samples.back_mut()
            && last.is_none_or(|known| rank(known) <= rank(sample))
        {
            *last = Some(sample);
        }
    }
}

impl Histories {
    /// Records the surveys of all partitions, and frees the pairs without a call for an hour.
    pub fn record(&mut self, surveys: &BTreeMap<Str, Survey>, now: Duration) {
        let mut unknown = Vec::new();
        let mut unreported = BTreeSet::new();
        for (partition, survey) in surveys {
            unreported.extend(survey.unreported.iter().map(folded));
            for seen in &survey.pairs {
                let key = Key {
                    partition: partition.clone(),
                    source: seen.source.clone(),
                    destination: seen.destination.clone(),
                    port: seen.port.clone(),
                };
                match self.pairs.get_mut(&key) {
                    Some(entry) => observe(entry, seen, now),
                    None => unknown.push((key, seen)),
                }
            }
        }
        let mut idle = Vec::new();
        self.pairs.retain(|key, entry| {
            if now.saturating_sub(entry.seen_at) >= LENGTH || !surveys.contains_key(&key.partition)
            {
                self.bytes -= key.bytes();
                return false;
            }
            if entry.seen_at < now {
                // The absence of calls is a fact only if the proxies report.
                if !unreported.contains(key.reporter()) {
                    entry.add(Sample::default(), now);
                }
                idle.push((entry.seen_at, key.clone()));
            }
            true
        });
        // A new pair evicts those that have been idle longest, and never one that has calls.
        idle.sort_by_key(|(seen_at, _)| std::cmp::Reverse(*seen_at));
        for (key, seen) in unknown {
            if self.bytes + key.bytes() > MAX_BYTES {
                self.lost_at = Some(now);
            }
            while self.bytes + key.bytes() > MAX_BYTES
                && let Some((_, evicted)) = idle.pop()
            {
                self.pairs.remove(&evicted);
                self.bytes -= evicted.bytes();
            }
            if self.bytes + key.bytes() <= MAX_BYTES && !self.pairs.contains_key(&key) {
                self.bytes += key.bytes();
                observe(self.pairs.entry(key).or_insert_with(|| Entry::new(now)), seen, now);
            }
        }
    }

    pub fn len(&self) -> usize {
        self.pairs.len()
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }

    /// Returns the time since a call of the pair succeeded at any port, if its history has one.
    pub fn last_success_age(
        &self,
        source: &FlowEnd,
        destination: &FlowEnd,
        now: Duration,
    ) -> Option<Duration> {
        let ages = [source, destination].into_iter().filter_map(|end| {
            let key = Key {
                partition: end.partition.clone(),
                source: folded(source),
                destination: Some(folded(destination)),
                port: None,
            };
            let ports = self.pairs.range(&key..).take_while(|(other, _)| {
                other.partition == key.partition
                    && other.source == key.source
                    && other.destination == key.destination
            });
            ports.filter_map(|(_, entry)| entry.success_age(now)).min()
        });
        ages.min()
    }

    /// Returns the pairs whose successful calls the proxies of `partition` have reported.
    pub fn known_pairs(&self, partition: &str, now: Duration) -> Vec<KnownPair> {
        let known = |(key, entry): (&Key, &Entry)| {
            Some(KnownPair {
                success_age: entry.success_age(now)?,
                source: key.source.clone(),
                destination: key.destination.clone()?,
                port: key.port.clone(),
                called: entry.called.clone(),
                is_http: entry.is_http,
            })
        };
        self.pairs
            .iter()
            .filter(|(key, _)| *key.partition == *partition)
            .filter_map(known)
            .collect()
    }

    /// Returns the histories of the pairs that have `service` at one end, as the proxies of its
    /// partition report them.
    pub fn of_service(&self, service: &FlowEnd, now: Duration) -> Vec<PairHistory> {
        let service = folded(service);
        let pairs = self.pairs.iter().filter(|(key, _)| {
            key.partition == service.partition
                && (key.source == service || key.destination.as_ref() == Some(&service))
        });
        let history = |(key, entry): (&Key, &Entry)| {
            let mut samples: Vec<_> =
                entry.samples.iter().copied().skip(entry.elapsed_steps(now)).collect();
            samples.resize(STEPS, None);
            PairHistory {
                source: key.source.clone(),
                destination: key.destination.clone(),
                port: key.port.clone(),
                is_http: entry.is_http,
                samples,
            }
        };
        pairs.map(history).collect()
    }
}

fn observe(entry: &mut Entry, seen: &Observation, now: Duration) {
    entry.is_http = seen.is_http;
    entry.called = seen.called.clone().or_else(|| entry.called.take());
    entry.seen_at = now;
    entry.success = seen.success_age.map(|age| (now, age)).or(entry.success);
    entry.add(seen.sample, now);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(name: &str) -> FlowEnd {
        FlowEnd::new(&"".into(), "default", "default", name)
    }

    fn calls(destination: &str, failed: u64) -> Observation {
        Observation {
            source: end("web"),
            destination: Some(end(destination)),
            port: None,
            called: Some(end(destination).service),
            is_http: true,
            sample: Sample::new(1.0, 60, failed, Some(900)),
            success_age: (failed < 60).then_some(Duration::ZERO),
        }
    }

    fn record(all: &mut Histories, pairs: Vec<Observation>, unreported: &[&str], now: Duration) {
        let unreported = unreported.iter().map(|name| end(name)).collect();
        all.record(&[("default".into(), Survey { pairs, unreported })].into(), now);
    }

    #[test]
    fn unreported_steps_are_gaps_and_idle_steps_are_zeros() {
        let mut all = Histories::default();
        record(&mut all, vec![calls("api", 6)], &[], STEP);
        record(&mut all, vec![calls("api", 0)], &[], STEP + STEP / 2);
        record(&mut all, Vec::new(), &["api"], STEP * 2);
        record(&mut all, Vec::new(), &["web"], STEP * 3);
        record(&mut all, vec![calls("api", 0)], &[], STEP * 5);
        let samples = all.of_service(&end("API"), STEP * 6).remove(0).samples;
        let failed: Vec<_> = samples.iter().map(|it| it.map(|it| it.failed_per_hour)).collect();
        assert_eq!(failed[STEPS - 7..], [None, Some(360), Some(0), None, None, Some(0), None]);
        assert_eq!(all.of_service(&end("db"), STEP * 6), []);
    }

    #[test]
    fn success_outlasts_failures_for_an_hour() {
        let mut all = Histories::default();
        let age = |all: &Histories, now| all.last_success_age(&end("Web"), &end("api"), now);
        record(&mut all, vec![calls("api", 60)], &[], Duration::ZERO);
        assert_eq!(age(&all, STEP), None);
        record(&mut all, vec![calls("api", 59)], &[], STEP);
        record(&mut all, vec![calls("api", 60)], &[], STEP * 9);
        assert_eq!(age(&all, STEP * 10), Some(STEP * 9));
        assert_eq!(age(&all, STEP + LENGTH), None);
    }

    #[test]
    fn each_port_has_its_own_history() {
        let mut all = Histories::default();
        let at =
            |port: &str, failed| Observation { port: Some(port.into()), ..calls("api", failed) };
        record(&mut all, vec![calls("api", 60), at("grpc", 0), at("admin", 60)], &[], STEP);
        let histories = all.of_service(&end("api"), STEP);
        let failed = histories
            .iter()
            .map(|it| (it.port.as_deref(), it.samples[STEPS - 1].unwrap().failed_per_hour));
        let expected = [(None, 3_600), (Some("admin"), 3_600), (Some("grpc"), 0)];
        assert_eq!(Vec::from_iter(failed), expected);
        let [known] = all.known_pairs("default", STEP).try_into().unwrap();
        assert_eq!(known.port.as_deref(), Some("grpc"));
        assert_eq!(all.last_success_age(&end("web"), &end("api"), STEP), Some(Duration::ZERO));
        assert_eq!(all.last_success_age(&end("web"), &end("admin"), STEP), None);
    }

    #[test]
    fn known_pair_has_succeeded_and_keeps_its_called_name() {
        let mut all = Histories::default();
        record(&mut all, vec![calls("api", 0), calls("db", 60)], &[], Duration::ZERO);
        record(&mut all, vec![Observation { called: None, ..calls("api", 60) }], &[], STEP);
        let [api] = all.known_pairs("default", STEP * 2).try_into().unwrap();
        assert_eq!((api.called, api.success_age), (Some(end("api").service), STEP * 2));
        assert_eq!(all.known_pairs("team", STEP * 2), []);
    }

    #[test]
    fn pair_is_freed_after_an_hour_without_calls_or_with_its_partition() {
        let mut all = Histories::default();
        record(&mut all, vec![calls("api", 0)], &[], Duration::ZERO);
        record(&mut all, vec![calls("db", 0)], &[], LENGTH - STEP);
        assert_eq!(all.pairs.len(), 2);
        record(&mut all, Vec::new(), &[], LENGTH);
        assert_eq!(all.pairs.len(), 1);
        all.record(&BTreeMap::new(), LENGTH + STEP);
        assert!(all.is_empty() && all.bytes == 0);
    }

    #[test]
    fn new_pairs_evict_only_idle_ones() {
        let mut all = Histories::default();
        record(&mut all, vec![calls("idle", 0), calls("busy", 0)], &[], Duration::ZERO);
        let flood = (0..12_000).map(|number| calls(&number.to_string(), 0));
        record(&mut all, flood.chain([calls("busy", 0)]).collect(), &[], STEP);
        assert!(all.bytes <= MAX_BYTES && all.pairs.len() >= 10_000, "{}", all.pairs.len());
        let kept = ["idle", "busy"].map(|name| all.of_service(&end(name), STEP).len());
        assert_eq!(kept, [0, 1]);
    }
}
