//! The request timeout and the idle timeout of a route.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use mesh::request::CompiledRoute;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

use super::reply::LocalReply;

/// The times that the timeouts count from. Both bodies of an exchange update them.
#[derive(Debug)]
pub(super) struct Progress(Mutex<Times>);

#[derive(Clone, Copy, Debug)]
struct Times {
    last_frame: Instant,
    /// As in Envoy, the request timeout starts only when the whole request has been received.
    request_end: Option<Instant>,
}

impl Progress {
    pub(super) fn record(&self, ends_request: bool) {
        let mut times = self.0.lock();
        let now = Instant::now();
        times.last_frame = now;
        times.request_end = times.request_end.or_else(|| ends_request.then_some(now));
    }
}

#[derive(Debug)]
pub(super) struct Deadline {
    pub(super) progress: Arc<Progress>,
    timeout: Option<Duration>,
    idle_timeout: Option<Duration>,
    /// Fires no later than the first timeout can expire.
    timer: Pin<Box<Sleep>>,
}

impl Deadline {
    /// Returns `None` if the route has no timeout.
    pub(super) fn new(route: &CompiledRoute) -> Option<Self> {
        let timeout = route.timeout;
        let idle_timeout = route.idle_timeout;
        let first = timeout.into_iter().chain(idle_timeout).min()?;
        let times = Times { last_frame: Instant::now(), request_end: None };
        let progress = Arc::new(Progress(Mutex::new(times)));
        Some(Self { progress, timeout, idle_timeout, timer: Box::pin(sleep(first)) })
    }

    pub(super) fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<LocalReply> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let times = *self.progress.0.lock();
            let now = Instant::now();
            let starts = [
                (self.timeout, times.request_end.unwrap_or(now)),
                (self.idle_timeout, times.last_frame),
            ];
            let ends = starts.into_iter().filter_map(|(limit, start)| start.checked_add(limit?));
            match (ends.min(), times.request_end) {
                (None, _) => return Poll::Pending,
                (Some(end), _) if end > now => self.timer.as_mut().reset(end),
                (Some(_), Some(sent)) if self.timeout.is_some_and(|limit| now - sent >= limit) => {
                    return Poll::Ready(LocalReply::Timeout);
                }
                (Some(_), Some(_)) => return Poll::Ready(LocalReply::IdleTimeout),
                (Some(_), None) => return Poll::Ready(LocalReply::RequestStalled),
            }
        }
    }
}
