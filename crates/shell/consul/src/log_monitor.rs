//! Feeds log events to `/v1/agent/monitor` subscribers, at the most verbose level that any of them
//! requests.

use agent::LogFeed;
use log_lines::line_from_event;
use tracing::{
    Event, Level, Metadata, Subscriber, level_filters::LevelFilter, subscriber::Interest,
};
use tracing_subscriber::{
    Layer,
    layer::{Context, Filter},
};

use crate::noisy_crates::{RAFT_CRATE, WARN_ONLY_CRATES};

/// A layer that publishes events to the log feed.
pub(crate) struct MonitorLayer(pub(crate) LogFeed);

/// A filter that enables events up to the most verbose level requested by monitor subscribers.
pub(crate) struct MonitorFilter(pub(crate) LogFeed);

impl<S: Subscriber> Layer<S> for MonitorLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.0.publish(line_from_event(event));
    }
}

impl<S> Filter<S> for MonitorFilter {
    fn enabled(&self, metadata: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        is_enabled(metadata.target(), *metadata.level(), self.0.max_level())
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Returning `never` is safe, because the feed rebuilds tracing's interest cache whenever a
        // subscriber is added or removed.
        if is_enabled(metadata.target(), *metadata.level(), self.0.max_level()) {
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.max_level())
    }
}

/// Returns `true` if an event should be sent to subscribers at the `requested` level. Noisy
/// libraries are limited to the same levels as in the main log.
fn is_enabled(target: &str, level: Level, requested: LevelFilter) -> bool {
    let name = target.split("::").next().unwrap_or(target);
    let cap = if name == agent::LoggedFailures::CLEARED {
        LevelFilter::OFF
    } else if name == RAFT_CRATE {
        LevelFilter::ERROR
    } else if WARN_ONLY_CRATES.contains(&name) {
        LevelFilter::WARN
    } else {
        LevelFilter::TRACE
    };
    level <= requested.min(cap)
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn caps_level_of_noisy_libraries() {
        assert!(is_enabled("agent::dns", Level::DEBUG, LevelFilter::DEBUG));
        assert!(!is_enabled("agent::dns", Level::DEBUG, LevelFilter::INFO));
        assert!(!is_enabled("h2::client", Level::INFO, LevelFilter::TRACE));
        assert!(!is_enabled("openraft", Level::WARN, LevelFilter::TRACE));
    }

    #[tokio::test]
    async fn subscribers_receive_events_with_fields() {
        let feed = LogFeed::default();
        let layer = MonitorLayer(feed.clone()).with_filter(MonitorFilter(feed.clone()));
        let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
        tracing::info!("logged before any subscriber");
        let mut reader = feed.subscribe(Level::INFO);
        tracing::debug!("below the requested level");
        tracing::info!(count = 3, name = "x", "said {}", 1);
        let line = reader.next().await.unwrap();
        assert_eq!((line.message.as_str(), line.level), ("said 1", Level::INFO));
        assert_eq!(line.fields, [("count", 3.into()), ("name", "x".into())]);
    }
}
