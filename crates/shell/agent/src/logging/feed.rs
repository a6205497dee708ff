//! Live log stream for `/v1/agent/monitor`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::SystemTime,
};

use log_lines::Line;
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tracing::{Level, level_filters::LevelFilter};

use super::failures::LoggedFailures;

/// Maximum number of lines that a slow reader can lag behind before it misses lines.
const CAPACITY: usize = 512;
/// Log levels, from least to most verbose.
const LEVELS: [Level; 5] = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE];

/// Broadcaster of log lines to subscribers. Clones share the channel. Without subscribers no level
/// is enabled, so there is no overhead.
#[derive(Clone, Debug)]
pub struct LogFeed {
    shared: Arc<Shared>,
    failures: LoggedFailures,
}

#[derive(Debug)]
struct Shared {
    sender: broadcast::Sender<Arc<Line>>,
    /// Number of readers of each level, in the order of [`LEVELS`].
    readers: Mutex<[usize; LEVELS.len()]>,
    /// Number of enabled log levels, counted from the start of [`LEVELS`].
    enabled_levels: AtomicUsize,
}

/// A log subscription. Dropping it unsubscribes.
#[derive(Debug)]
pub struct LogReader {
    feed: LogFeed,
    level: Level,
    lines: broadcast::Receiver<Arc<Line>>,
}

impl Default for LogFeed {
    fn default() -> Self {
        let (sender, _) = broadcast::channel(CAPACITY);
        let readers = Mutex::default();
        let enabled_levels = AtomicUsize::new(0);
        Self {
            shared: Arc::new(Shared { sender, readers, enabled_levels }),
            failures: LoggedFailures::default(),
        }
    }
}

impl LogFeed {
    pub const fn failures(&self) -> &LoggedFailures {
        &self.failures
    }

    /// Returns the most verbose level of any subscriber.
    pub fn max_level(&self) -> LevelFilter {
        let count = self.shared.enabled_levels.load(Ordering::Relaxed);
        let level = count.checked_sub(1).and_then(|last| LEVELS.get(last));
        level.map_or(LevelFilter::OFF, |level| LevelFilter::from_level(*level))
    }

    /// Sends a line to all subscribers.
    pub fn publish(&self, line: Line) {
        // An error only means that there are no subscribers.
        let _ = self.shared.sender.send(Arc::new(line));
    }

    /// Subscribes to future lines up to `level`.
    pub fn subscribe(&self, level: Level) -> LogReader {
        let lines = self.shared.sender.subscribe();
        self.update_reader_count(level, |count| count + 1);
        LogReader { feed: self.clone(), level, lines }
    }

    fn update_reader_count(&self, level: Level, change: impl Fn(usize) -> usize) {
        let changed = {
            let mut readers = self.shared.readers.lock();
            for (count, slot_level) in readers.iter_mut().zip(LEVELS) {
                *count = if slot_level == level { change(*count) } else { *count };
            }
            let enabled_levels =
                readers.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
            self.shared.enabled_levels.swap(enabled_levels, Ordering::Relaxed) != enabled_levels
        };
        if changed {
            tracing::callsite::rebuild_interest_cache();
        }
    }
}

impl LogReader {
    /// Returns the next line at the reader's level, or `None` once the feed is closed. Lines missed
    /// by a slow reader are replaced by one warning.
    pub async fn next(&mut self) -> Option<Arc<Line>> {
        loop {
            match self.lines.recv().await {
                Ok(line) if line.level <= self.level => return Some(line),
                Ok(_) => {}
                Err(broadcast::error::RecvError::Lagged(count)) => {
                    return Some(dropped_lines_warning(count));
                }
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }
}

fn dropped_lines_warning(count: u64) -> Arc<Line> {
    Arc::new(Line {
        timestamp: SystemTime::now(),
        level: Level::WARN,
        module: "agent".to_owned(),
        message: "log lines were dropped because the reader is too slow".to_owned(),
        fields: vec![("count", count.into())],
    })
}

impl Drop for LogReader {
    fn drop(&mut self) {
        self.feed.update_reader_count(self.level, |count| count.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(level: Level, message: &str) -> Line {
        let timestamp = SystemTime::UNIX_EPOCH;
        let message = message.to_owned();
        Line { timestamp, level, module: "test".to_owned(), message, fields: Vec::new() }
    }

    #[tokio::test]
    async fn filters_per_reader_and_tracks_max_level() {
        let feed = LogFeed::default();
        assert_eq!(feed.max_level(), LevelFilter::OFF);
        feed.publish(line(Level::ERROR, "before"));
        let mut warn_reader = feed.subscribe(Level::WARN);
        let debug_reader = feed.subscribe(Level::DEBUG);
        assert_eq!(feed.max_level(), LevelFilter::DEBUG);
        feed.publish(line(Level::INFO, "detail"));
        feed.publish(line(Level::WARN, "trouble"));
        assert_eq!(warn_reader.next().await.unwrap().message, "trouble");
        drop(debug_reader);
        assert_eq!(feed.max_level(), LevelFilter::WARN);
        drop(warn_reader);
        assert_eq!(feed.max_level(), LevelFilter::OFF);
    }

    #[tokio::test]
    async fn slow_reader_gets_dropped_line_count() {
        let feed = LogFeed::default();
        let mut reader = feed.subscribe(Level::INFO);
        for _ in 0..CAPACITY + 3 {
            feed.publish(line(Level::INFO, "x"));
        }
        let next = reader.next().await.unwrap();
        assert_eq!((next.level, &next.fields), (Level::WARN, &vec![("count", 3.into())]));
        assert_eq!(reader.next().await.unwrap().message, "x");
    }
}
