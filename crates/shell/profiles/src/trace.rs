//! Thread activity as Chrome trace events, viewable in Perfetto and `chrome://tracing`.

use std::{collections::HashMap, time::Duration};

use serde_json::{Value, json};

use crate::threads::{CpuTime, thread_cpu_time, thread_ids, thread_name};

/// A sampler of the CPU time of this process's threads.
#[derive(Debug, Default)]
pub struct ThreadSampler {
    cpu_times: HashMap<i32, CpuTime>,
    /// Time of the previous sample, relative to the start of the trace.
    last_sample_time: Duration,
}

impl ThreadSampler {
    /// Returns events for thread activity since the previous sample. `now` is relative to the start
    /// of the trace.
    ///
    /// The OS reports only total run time, so each event is placed at the start of the interval.
    pub fn sample(&mut self, now: Duration) -> Vec<Value> {
        let pid = std::process::id();
        let (from, interval) = (self.last_sample_time, now.saturating_sub(self.last_sample_time));
        let is_first = self.cpu_times.is_empty();
        let mut events = Vec::new();
        let mut cpu_times = HashMap::new();
        for thread in thread_ids(pid).unwrap_or_default() {
            let Some(time) = thread_cpu_time(pid, thread) else { continue };
            cpu_times.insert(thread, time);
            let before = self.cpu_times.get(&thread).copied();
            if before.is_none() {
                events.push(json!({
                    "ph": "M", "name": "thread_name", "pid": 1, "tid": thread,
                    "args": { "name": thread_name(pid, thread) },
                }));
            }
            // Exclude CPU time that existing threads used before the trace started.
            let baseline = if is_first { time } else { CpuTime::default() };
            let before = before.unwrap_or(baseline);
            let run_time = time.on_cpu.saturating_sub(before.on_cpu).min(interval);
            if !run_time.is_zero() {
                let waited = time.run_queue_wait.saturating_sub(before.run_queue_wait);
                events.push(json!({
                    "ph": "X", "name": "runs", "pid": 1, "tid": thread,
                    "ts": to_micros(from), "dur": to_micros(run_time),
                    "args": { "run queue wait, µs": to_micros(waited) },
                }));
            }
        }
        (self.cpu_times, self.last_sample_time) = (cpu_times, now);
        events
    }
}

/// Converts to microseconds, the time unit of trace events.
fn to_micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_threads_once_and_reports_run_time() {
        let mut sampler = ThreadSampler::default();
        let first = sampler.sample(Duration::ZERO);
        assert!(first.iter().all(|event| event["ph"] == "M") && !first.is_empty());
        let run_time = || {
            let pid = std::process::id();
            let all =
                thread_ids(pid).unwrap().into_iter().filter_map(|id| thread_cpu_time(pid, id));
            all.map(|time| time.on_cpu).sum::<Duration>()
        };
        let before = run_time();
        while run_time() < before + Duration::from_millis(2) {
            std::hint::spin_loop();
        }
        let second = sampler.sample(Duration::from_secs(1));
        assert!(second.iter().any(|event| event["ph"] == "X" && event["dur"].as_u64() > Some(0)));
    }
}
