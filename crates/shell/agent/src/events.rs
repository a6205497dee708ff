//! In-memory buffer of the recent user events whose filters match this agent.

use std::{collections::VecDeque, sync::Arc};

use model::event::{MAX_RECENT_EVENTS, UserEvent};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Lamport time of the first user event. In Consul, time 1 is taken by the new-leader event.
const FIRST_LTIME: u64 = 2;

/// Recent user events. Clones share the buffer.
#[derive(Clone, Debug)]
pub struct Events {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    recent: Mutex<VecDeque<Arc<UserEvent>>>,
    /// Lamport time of the next event.
    clock: watch::Sender<u64>,
}

impl Default for Events {
    fn default() -> Self {
        let (recent, clock) = (Mutex::default(), watch::Sender::new(FIRST_LTIME));
        Self { shared: Arc::new(Shared { recent, clock }) }
    }
}

impl Events {
    /// Returns the recent events, oldest first.
    pub fn recent(&self) -> Vec<Arc<UserEvent>> {
        let recent = self.shared.recent.lock();
        recent.iter().cloned().collect()
    }

    /// Returns a receiver that is notified of every event, including events whose filters exclude
    /// this agent.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.shared.clock.subscribe()
    }

    /// Advances the Lamport clock and buffers the event if `matches_agent`.
    pub(crate) fn record(&self, event: UserEvent, matches_agent: bool) {
        let mut recent = self.shared.recent.lock();
        self.shared.clock.send_modify(|clock| {
            if matches_agent {
                recent.push_back(Arc::new(UserEvent { l_time: *clock, ..event }));
                let surplus = recent.len().saturating_sub(MAX_RECENT_EVENTS);
                recent.drain(..surplus);
            }
            *clock += 1;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retains_most_recent_events_in_order() {
        let events = Events::default();
        let fire = |name: String| {
            events.record(UserEvent::new("".into(), name.into(), Vec::new()), true);
        };
        events.record(UserEvent::default(), false);
        (0..MAX_RECENT_EVENTS + 3).for_each(|number| fire(number.to_string()));
        let recent = events.recent();
        assert_eq!(recent.len(), MAX_RECENT_EVENTS);
        assert_eq!((&*recent[0].name, recent[0].l_time), ("3", 6));
        assert_eq!(&*recent[MAX_RECENT_EVENTS - 1].name, "258");
    }
}
