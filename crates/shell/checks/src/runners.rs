//! Runs probes periodically, with one task per check. The tasks are stopped and joined as a set.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use failures::Failure;
use model::{CheckStatus, agent::ScopedId};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{Outcome, Plan, Probe, Streak};

/// Maximum random delay before a check's first run. The delay staggers checks, and is capped so
/// that a new service does not wait minutes for its first result.
const MAX_INITIAL_DELAY: Duration = Duration::from_secs(10);
/// Time after [`Runners::wake`] during which a failing check is repeated quickly. A proxy starts to
/// listen a moment after it has accepted its configuration.
const EAGER_PERIOD: Duration = Duration::from_secs(5);
const EAGER_INTERVAL: Duration = Duration::from_millis(250);

/// A number that distinguishes a check's runner from earlier runners of the same check, so that
/// their late results can be ignored.
pub type Generation = u64;

/// A receiver of check results.
pub trait Sink: Send + Sync + 'static {
    /// Reports a result of check `id`, with thresholds already applied.
    fn report(&self, id: &ScopedId, generation: Generation, outcome: Outcome);

    /// Returns the `host:port` of the proxy listener that the next run must go through, if any.
    fn exposed_at(&self, _id: &ScopedId) -> Option<String> {
        None
    }
}

/// The tasks that run an agent's periodic checks, one task per check.
#[derive(Debug, Default)]
pub struct Runners {
    tasks: TaskTracker,
    stop: CancellationToken,
    running: Mutex<BTreeMap<ScopedId, Runner>>,
}

#[derive(Clone, Debug)]
struct Runner {
    stop: CancellationToken,
    wake: Arc<Notify>,
}

impl Runners {
    /// Runs `plan` until [`Self::stop`], replacing any runner with the same `id`. The first run is
    /// staggered by a random fraction of the interval, at most ten seconds. Requires a Tokio
    /// runtime.
    pub fn start(&self, id: &ScopedId, generation: Generation, plan: Plan, sink: Arc<dyn Sink>) {
        let runner = Runner { stop: self.stop.child_token(), wake: Arc::default() };
        self.replace(id, Some(runner.clone()));
        if let Some(reason) = plan.unavailable_reason() {
            failures::raise!(warn, Failure::Check, id, check = %id, "check will always fail: {reason}");
        }
        let (id, Runner { stop, wake }) = (id.clone(), runner);
        self.tasks.spawn(stop.run_until_cancelled_owned(async move {
            run_periodically(&id, generation, &plan, &*sink, &wake).await;
        }));
    }

    /// Stops the runner for `id`, if any.
    pub fn stop(&self, id: &ScopedId) {
        self.replace(id, None);
    }

    /// Runs the check at once, and for a few seconds repeats it quickly while it fails.
    pub fn wake(&self, id: &ScopedId) {
        if let Some(runner) = self.running.lock().get(id) {
            runner.wake.notify_one();
        }
    }

    /// Stops and joins all runners. No runner starts afterwards.
    pub async fn drain(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Returns the number of live runners.
    pub fn count(&self) -> usize {
        self.tasks.len()
    }

    fn replace(&self, id: &ScopedId, runner: Option<Runner>) {
        let mut running = self.running.lock();
        let previous = match runner {
            Some(runner) => running.insert(id.clone(), runner),
            None => running.remove(id),
        };
        if let Some(previous) = previous {
            Failure::Check.clear(id);
            previous.stop.cancel();
        }
    }
}

async fn run_periodically(
    id: &ScopedId,
    generation: Generation,
    plan: &Plan,
    sink: &dyn Sink,
    wake: &Notify,
) {
    let mut streak = Streak::new(plan.thresholds);
    let mut delay = if plan.starts_at_once {
        Duration::ZERO
    } else {
        random_stagger(plan.interval_after_failure.min(MAX_INITIAL_DELAY))
    };
    let mut eager_until = Instant::now();
    let mut needs_stagger = plan.starts_at_once;
    loop {
        if timeout(delay, wake.notified()).await.is_ok() {
            eager_until = Instant::now() + EAGER_PERIOD;
        }
        let can_be_exposed = matches!(plan.probe, Probe::Http(_) | Probe::Grpc(_));
        let rerouted = can_be_exposed.then(|| sink.exposed_at(id)).flatten().map(|authority| {
            Box::new(Plan { probe: plan.probe.rerouted(&authority), ..plan.clone() })
        });
        let Outcome { status: probe_status, output } =
            rerouted.as_deref().unwrap_or(plan).run().await;
        match streak.record(probe_status) {
            Some(status) => sink.report(id, generation, Outcome { status, output }),
            None => {
                tracing::debug!(check = %id, found = %probe_status, "status unchanged: threshold of consecutive results not reached")
            }
        }
        delay = match probe_status {
            CheckStatus::Passing => plan.interval,
            _ if Instant::now() < eager_until => EAGER_INTERVAL,
            _ => plan.interval_after_failure,
        };
        // Stagger the second run, or checks that were restored together would always run at the
        // same moment.
        if std::mem::take(&mut needs_stagger) {
            delay = random_stagger(delay);
        }
    }
}

fn random_stagger(interval: Duration) -> Duration {
    interval.mul_f64(rand::random::<f64>())
}

#[cfg(test)]
mod tests {
    use model::{CheckStatus, agent::CheckDefinition};
    use serde_json::{Value, json};
    use tokio::{sync::mpsc, time::Instant};

    use super::*;

    struct ChannelSink(mpsc::Sender<(ScopedId, Generation, CheckStatus)>);

    impl Sink for ChannelSink {
        fn report(&self, id: &ScopedId, generation: Generation, outcome: Outcome) {
            let _ = self.0.try_send((id.clone(), generation, outcome.status));
        }
    }

    fn plan(json: &Value) -> Plan {
        Plan::from_definition(&CheckDefinition::decode(json).unwrap(), 100, None).unwrap()
    }

    /// Returns a check that fails without I/O, so that it runs on virtual time.
    fn failing_check() -> Value {
        json!({"HTTP": "no URL", "Interval": "10s"})
    }

    #[tokio::test(start_paused = true)]
    async fn runs_repeat_until_stopped() {
        let (sender, mut results) = mpsc::channel(64);
        let runners = Runners::default();
        let sink = Arc::new(ChannelSink(sender));
        let id = ScopedId::in_default_namespace("c");
        let start = Instant::now();
        runners.start(&id, 7, plan(&failing_check()), sink);
        let expected = (id.clone(), 7, CheckStatus::Critical);
        assert_eq!(results.recv().await, Some(expected.clone()));
        let first = Instant::now();
        assert!(first <= start + Duration::from_secs(10));
        assert_eq!(results.recv().await, Some(expected));
        assert_eq!((Instant::now() - first).as_secs(), 10);
        runners.stop(&id);
        // The last runner drops the sink, which closes the channel.
        assert_eq!(results.recv().await, None);
        assert_eq!(runners.count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn retries_failing_sidecar_twice_per_second() {
        let (sender, mut results) = mpsc::channel(64);
        let runners = Runners::default();
        let mut check = failing_check();
        check["Name"] = json!(model::agent::SIDECAR_LISTENING_CHECK_NAME);
        let start = Instant::now();
        runners.start(
            &ScopedId::in_default_namespace("c"),
            1,
            plan(&check),
            Arc::new(ChannelSink(sender)),
        );
        for _ in 0..5 {
            assert_eq!(results.recv().await.unwrap().2, CheckStatus::Critical);
        }
        let elapsed = Instant::now() - start;
        assert!(elapsed >= Duration::from_secs(2) && elapsed <= Duration::from_millis(2_500));
    }

    #[tokio::test(start_paused = true)]
    async fn a_woken_check_runs_at_once_and_soon_returns_to_its_interval() {
        let (sender, mut results) = mpsc::channel(64);
        let runners = Runners::default();
        let id = ScopedId::in_default_namespace("c");
        let start = Instant::now();
        let plan = Plan { starts_at_once: true, ..plan(&failing_check()) };
        runners.start(&id, 1, plan, Arc::new(ChannelSink(sender)));
        let mut next_run =
            async || results.recv().await.map(|_| (Instant::now() - start).as_secs());
        assert_eq!(next_run().await, Some(0));
        runners.wake(&id);
        let mut quick_runs = 0;
        while next_run().await < Some(6) {
            quick_runs += 1;
        }
        assert!((19..=22).contains(&quick_runs), "{quick_runs}");
        assert_eq!((Instant::now() - start).as_secs(), 15);
    }

    #[tokio::test(start_paused = true)]
    async fn new_runner_replaces_old_one() {
        let (sender, mut results) = mpsc::channel(64);
        let runners = Runners::default();
        let sink: Arc<dyn Sink> = Arc::new(ChannelSink(sender));
        runners.start(
            &ScopedId::in_default_namespace("c"),
            1,
            plan(&failing_check()),
            Arc::clone(&sink),
        );
        runners.start(&ScopedId::in_default_namespace("c"), 2, plan(&failing_check()), sink);
        for _ in 0..5 {
            assert_eq!(results.recv().await.unwrap().1, 2);
        }
        assert_eq!(runners.count(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn drain_stops_all_runners() {
        let (sender, mut results) = mpsc::channel(64);
        let runners = Runners::default();
        let sink: Arc<dyn Sink> = Arc::new(ChannelSink(sender));
        for id in ["a", "b", "c"] {
            runners.start(
                &ScopedId::in_default_namespace(id),
                1,
                plan(&failing_check()),
                Arc::clone(&sink),
            );
        }
        drop(sink);
        assert_eq!(runners.count(), 3);
        runners.drain().await;
        assert_eq!((runners.count(), results.recv().await), (0, None));
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_starts_after_draining() {
        let (sender, mut results) = mpsc::channel(64);
        let runners = Runners::default();
        runners.drain().await;
        runners.start(
            &ScopedId::in_default_namespace("c"),
            1,
            plan(&failing_check()),
            Arc::new(ChannelSink(sender)),
        );
        assert_eq!(results.recv().await, None);
    }
}
