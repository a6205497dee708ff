//! Evaluates a filter without stalling other requests.
//!
//! A filter that finishes quickly runs inline, on the request's task. Slower filters continue on
//! blocking threads, which they share in short time slices. If the client disconnects, the request
//! is dropped and no further time slice starts. Simple filters over many rows have their own queue,
//! so that they do not wait behind costly filters.

use std::{
    any::Any,
    collections::VecDeque,
    num::NonZero,
    sync::LazyLock,
    time::{Duration, Instant},
};

use serde::Serialize;
use syntax::{
    filter::{Field, Filter, MAX_PATTERN_BYTES},
    pattern::BudgetExceeded,
};
use tokio::sync::Semaphore;

use crate::error::HttpError;

/// The time and step budget for evaluating a filter inline, on the request's task.
const INLINE_SLICE: TimeSlice =
    TimeSlice { time: Duration::from_millis(1), steps_per_row: 100_000 };
/// Maximum length of an expression that is compiled inline, in bytes.
const MAX_INLINE_EXPRESSION_LEN: usize = 2048;
const MAX_INLINE_PATTERN_BYTES: usize = 32 * 1024;
/// The time and step budget for one time slice on a blocking thread.
const BACKGROUND_SLICE: TimeSlice =
    TimeSlice { time: Duration::from_millis(5), steps_per_row: 50_000_000 };
/// Processing time after which a simple filter is moved to the queue for costly filters.
const MAX_SIMPLE_FILTER_TIME: Duration = Duration::from_millis(500);
/// Maximum processing time per request, excluding time spent queued.
const MAX_PROCESSING_TIME: Duration = Duration::from_secs(10);

/// Queue for filters that are within the inline evaluation limits on regular expression memory and
/// per-row cost.
static SIMPLE_FILTERS: LazyLock<Queue> = LazyLock::new(Queue::new);
/// The queue for filters that exceed the inline limits or [`MAX_SIMPLE_FILTER_TIME`].
static COSTLY_FILTERS: LazyLock<Queue> = LazyLock::new(Queue::new);

/// A FIFO queue of filters that share blocking threads by time slicing.
struct Queue {
    /// Limits the number of filters in progress, and thereby the memory of their compiled regular
    /// expressions. A filter acquires a permit before it is compiled.
    admission: Semaphore,
    /// Limits the number of blocking threads that filters occupy, because disk I/O uses the same
    /// thread pool.
    threads: Semaphore,
}

impl Queue {
    fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self { admission: Semaphore::new(32), threads: Semaphore::new(cores) }
    }
}

#[derive(Clone, Copy)]
struct TimeSlice {
    /// Length of the time slice. No further row is evaluated once this time has elapsed.
    time: Duration,
    steps_per_row: u64,
}

/// Rows that are being filtered. The trait hides their type, so that the scheduling code is
/// compiled once.
trait Rows: Any + Send {
    fn is_done(&self) -> bool;

    /// Evaluates at least one row, and more until the slice ends. On error, the row stays pending.
    fn evaluate_slice(&mut self, filter: &Filter, slice: TimeSlice) -> Result<(), EvalError>;
}

struct FilterRows<T> {
    pending: VecDeque<T>,
    matched: Vec<T>,
}

enum EvalError {
    TooCostly(BudgetExceeded),
    Failed(serde_json::Error),
}

/// Returns the rows that match `expression`, preserving their order.
pub(crate) async fn filter_rows<T: Serialize + Send + 'static>(
    expression: &str,
    fields: &'static [Field],
    rows: Vec<T>,
) -> Result<Vec<T>, HttpError> {
    let rows = Box::new(FilterRows::<T> { pending: rows.into(), matched: Vec::new() });
    let rows = run_filter(expression, fields, rows).await?;
    match (rows as Box<dyn Any>).downcast::<FilterRows<T>>() {
        Ok(rows) => Ok(rows.matched),
        Err(_) => Err(HttpError::internal("the filter returned rows of another type")),
    }
}

async fn run_filter(
    expression: &str,
    fields: &'static [Field],
    mut rows: Box<dyn Rows>,
) -> Result<Box<dyn Rows>, HttpError> {
    // Errors of the inline attempt are ignored. `run_costly_filter` retries with the full limits
    // and reports any error.
    let is_simple = expression.len() <= MAX_INLINE_EXPRESSION_LEN
        && Filter::for_listing(expression, fields, MAX_INLINE_PATTERN_BYTES)
            .is_ok_and(|filter| rows.evaluate_slice(&filter, INLINE_SLICE).is_ok());
    if is_simple && !rows.is_done() {
        rows = run_simple_filter(expression, fields, rows).await?;
    }
    if is_simple && rows.is_done() {
        return Ok(rows);
    }
    run_costly_filter(expression, fields, rows, MAX_PROCESSING_TIME).await
}

/// Evaluates rows on blocking threads until all are done, a row exceeds the inline step limit, or
/// [`MAX_SIMPLE_FILTER_TIME`] has been spent.
async fn run_simple_filter(
    expression: &str,
    fields: &'static [Field],
    mut rows: Box<dyn Rows>,
) -> Result<Box<dyn Rows>, HttpError> {
    let _admitted =
        SIMPLE_FILTERS.admission.acquire().await.map_err(|_| HttpError::shutting_down())?;
    let mut filter = Filter::for_listing(expression, fields, MAX_INLINE_PATTERN_BYTES)?;
    let (mut spent, mut is_simple) = (Duration::ZERO, true);
    while is_simple && !rows.is_done() && spent < MAX_SIMPLE_FILTER_TIME {
        let slice = TimeSlice { time: BACKGROUND_SLICE.time, ..INLINE_SLICE };
        let advance = move || (rows.evaluate_slice(&filter, slice).is_ok(), rows, filter);
        (is_simple, rows, filter) =
            run_on_blocking_thread(&SIMPLE_FILTERS, &mut spent, advance).await?;
    }
    Ok(rows)
}

async fn run_costly_filter(
    expression: &str,
    fields: &'static [Field],
    mut rows: Box<dyn Rows>,
    max_time: Duration,
) -> Result<Box<dyn Rows>, HttpError> {
    let _admitted =
        COSTLY_FILTERS.admission.acquire().await.map_err(|_| HttpError::shutting_down())?;
    let (expression, mut spent) = (expression.to_owned(), Duration::ZERO);
    let compile = move || Filter::for_listing(&expression, fields, MAX_PATTERN_BYTES);
    let mut filter = run_on_blocking_thread(&COSTLY_FILTERS, &mut spent, compile).await??;
    while !rows.is_done() {
        if spent >= max_time {
            return Err(HttpError::bad_request(format!(
                "filter exceeded the processing time limit of {} s; simplify it or query fewer rows",
                max_time.as_secs()
            )));
        }
        let advance =
            move || rows.evaluate_slice(&filter, BACKGROUND_SLICE).map(|()| (rows, filter));
        (rows, filter) = run_on_blocking_thread(&COSTLY_FILTERS, &mut spent, advance)
            .await?
            .map_err(|stop| match stop {
                EvalError::TooCostly(cause) => {
                    HttpError::bad_request(format!("filter is too expensive to evaluate: {cause}"))
                }
                EvalError::Failed(cause) => {
                    HttpError::internal(format!("failed to serialize a row for filtering: {cause}"))
                }
            })?;
    }
    Ok(rows)
}

/// Waits for a free blocking thread, runs `work` on it, and adds the running time to `spent`.
async fn run_on_blocking_thread<R: Send + 'static>(
    queue: &'static Queue,
    spent: &mut Duration,
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, HttpError> {
    let permit = queue.threads.acquire().await.map_err(|_| HttpError::shutting_down())?;
    let turn = tokio::task::spawn_blocking(move || {
        // The thread holds the permit, because it finishes its time slice even if the request is
        // dropped.
        let _permit = permit;
        let started = Instant::now();
        (work(), started.elapsed())
    });
    let (result, elapsed) =
        turn.await.map_err(|_| HttpError::internal("the filter was aborted"))?;
    *spent += elapsed;
    Ok(result)
}

impl<T: Serialize + Send + 'static> Rows for FilterRows<T> {
    fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    fn evaluate_slice(&mut self, filter: &Filter, slice: TimeSlice) -> Result<(), EvalError> {
        let started = Instant::now();
        while let Some(row) = self.pending.front() {
            let json = serde_json::to_value(row).map_err(EvalError::Failed)?;
            let is_match =
                filter.evaluate(&json, slice.steps_per_row).map_err(EvalError::TooCostly)?;
            self.matched.extend(self.pending.pop_front().filter(|_| is_match));
            if started.elapsed() >= slice.time {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, Mutex},
        thread::{self, ThreadId},
    };

    use futures_util::FutureExt;
    use serde_json::{Value, json};
    use syntax::filter::Kind;

    use super::*;

    static FIELDS: [Field; 1] = [Field::new("Name", Kind::String)];
    /// An expression that is too costly to run inline on a name of 1,000 bytes.
    const COSTLY_EXPRESSION: &str = "Name matches `^a|[bc]{200}d`";

    /// A row that records the threads on which it is serialized.
    struct TracedRow(Value, Arc<Mutex<Vec<ThreadId>>>);

    impl Serialize for TracedRow {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.1.lock().unwrap().push(thread::current().id());
            self.0.serialize(serializer)
        }
    }

    fn traced_rows(count: usize, threads: &Arc<Mutex<Vec<ThreadId>>>) -> Vec<TracedRow> {
        let name = |number: usize| format!("{}{number:0999}", ["a", "x"][number % 2]);
        (0..count)
            .map(|index| TracedRow(json!({"Name": name(index)}), Arc::clone(threads)))
            .collect()
    }

    #[test]
    fn cheap_filter_runs_inline() {
        let rows = vec![json!({"Name": "web-1"})];
        let matched =
            filter_rows(r"Name matches `^web-\d+$`", &FIELDS, rows.clone()).now_or_never();
        assert_eq!(matched, Some(Ok(rows)));
    }

    #[tokio::test]
    async fn costly_filter_runs_in_background_and_preserves_order() {
        let threads = Arc::default();
        let matched =
            filter_rows(COSTLY_EXPRESSION, &FIELDS, traced_rows(40, &threads)).await.unwrap();
        let inline_rows =
            threads.lock().unwrap().iter().filter(|id| **id == thread::current().id()).count();
        assert!(inline_rows <= 1, "{inline_rows} rows were evaluated inline");
        let expected = traced_rows(40, &threads).into_iter().step_by(2);
        assert!(matched.into_iter().map(|row| row.0).eq(expected.map(|row| row.0)));
    }

    #[tokio::test]
    async fn simple_filter_does_not_wait_for_costly_ones() {
        let _all = COSTLY_FILTERS.admission.acquire_many(32).await.unwrap();
        let rows: Vec<Value> = (0..3_000).map(|index| json!({"Name": index.to_string()})).collect();
        let matched = filter_rows("Name == `2999`", &FIELDS, rows);
        let matched = tokio::time::timeout(Duration::from_secs(30), matched).await.unwrap();
        assert_eq!(matched, Ok(vec![json!({"Name": "2999"})]));
    }

    #[tokio::test]
    async fn dropping_request_cancels_filter() {
        let threads = Arc::<Mutex<Vec<ThreadId>>>::default();
        let mut ticker = tokio::time::interval(Duration::from_millis(1));
        let started = async {
            while threads.lock().unwrap().len() < 3 {
                ticker.tick().await;
            }
        };
        tokio::select! {
            biased;
            () = started => {}
            _ = filter_rows(COSTLY_EXPRESSION, &FIELDS, traced_rows(20_000, &threads)) => panic!("the filter finished before it was cancelled"),
        }
        // Wait until the time slice that is still running on a blocking thread ends and drops the
        // rows.
        while Arc::strong_count(&threads) > 1 {
            ticker.tick().await;
        }
        assert!(threads.lock().unwrap().len() < 20_000);
    }

    #[tokio::test]
    async fn filter_over_budget_is_bad_request() {
        let rows = FilterRows { pending: [json!({"Name": "a"})].into(), matched: Vec::new() };
        let timed_out =
            run_costly_filter(COSTLY_EXPRESSION, &FIELDS, Box::new(rows), Duration::ZERO)
                .await
                .err()
                .unwrap();
        assert!(
            timed_out.status == 400 && timed_out.text.contains("processing time"),
            "{timed_out:?}"
        );
        let long = vec![json!({"Name": "b".repeat(500_000)})];
        let costly = filter_rows(COSTLY_EXPRESSION, &FIELDS, long).await.unwrap_err();
        assert!(costly.status == 400 && costly.text.contains("50000000 steps"), "{costly:?}");
    }
}
