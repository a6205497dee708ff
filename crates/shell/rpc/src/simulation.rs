//! Support for deterministic simulation.

use std::{cell::Cell, time::Duration};

thread_local! {
    static RESET_STREAM_DURATION: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Keeps the connections that this thread opens from depending on the real clock.
///
/// h2 forgets a cancelled stream after a real second, which changes the order in which it later
/// wakes other streams. After this call, only its limit on the number of such streams applies.
pub fn ignore_real_time() {
    RESET_STREAM_DURATION.set(Some(Duration::MAX));
}

pub(crate) fn reset_stream_duration() -> Option<Duration> {
    RESET_STREAM_DURATION.get()
}
