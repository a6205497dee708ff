//! Thread activity as Chrome trace events, viewable in Perfetto and `chrome://tracing`.

use std::{collections::HashMap, time::Duration};

use serde_json::{Value, json};

use crate::threads::{CpuTime, cpu_time_of, thread_ids, thread_name};

/// Samples the CPU time of this process's threads.
#[derive(Debug, Default)]
pub struct Running {
    seen: HashMap<i32, CpuTime>,
    /// Time of the previous sample, relative to the start of the trace.
    last: Duration,
}

impl Running {
    /// Returns events for thread activity since the previous sample. `now` is relative to the start
    /// of the trace.
    ///
    /// The OS reports only total run time, so its position within the interval is unknown.
    pub fn look(&mut self, now: Duration) -> Vec<Value> {
        let own = std::process::id();
        let (from, since) = (self.last, now.saturating_sub(self.last));
        let is_first = self.seen.is_empty();
        let mut events = Vec::new();
        let mut seen = HashMap::new();
        for thread in thread_ids(own).unwrap_or_default() {
            let Some(time) = cpu_time_of(own, thread) else { continue };
            seen.insert(thread, time);
            let before = self.seen.get(&thread).copied();
            if before.is_none() {
                events.push(json!({
                    "ph": "M", "name": "thread_name", "pid": 1, "tid": thread,
                    "args": { "name": thread_name(own, thread) },
                }));
            }
            // Exclude CPU time that existing threads used before the trace started.
            let at_first = if is_first { time } else { CpuTime::default() };
            let before = before.unwrap_or(at_first);
            let ran = time.ran.saturating_sub(before.ran).min(since);
            if !ran.is_zero() {
                let waited = time.waited.saturating_sub(before.waited);
                events.push(json!({
                    "ph": "X", "name": "runs", "pid": 1, "tid": thread,
                    "ts": micros(from), "dur": micros(ran),
                    "args": { "waited for a processor, µs": micros(waited) },
                }));
            }
        }
        (self.seen, self.last) = (seen, now);
        events
    }
}

/// Converts to microseconds, the time unit of trace events.
fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_threads_once_and_reports_run_time() {
        let mut running = Running::default();
        let first = running.look(Duration::ZERO);
        assert!(first.iter().all(|event| event["ph"] == "M") && !first.is_empty());
        let ran = || {
            let own = std::process::id();
            let all = thread_ids(own).unwrap().into_iter().filter_map(|id| cpu_time_of(own, id));
            all.map(|time| time.ran).sum::<Duration>()
        };
        let before = ran();
        while ran() < before + Duration::from_millis(2) {
            std::hint::spin_loop();
        }
        let second = running.look(Duration::from_secs(1));
        assert!(second.iter().any(|event| event["ph"] == "X" && event["dur"].as_u64() > Some(0)));
    }
}
