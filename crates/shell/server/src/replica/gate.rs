//! Keeps requests away from a store that does not hold the cluster's data.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use raft::rt::{self, channel::watch};

use crate::RpcError;

/// Limit for holding one request. Consul's client agents give up after 60 s.
const MAX_HOLD: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GateState {
    Refusing,
    Holding,
    Open,
    /// A rollback has stopped Raft for the rest of this process.
    Retired,
}

#[derive(Debug)]
pub(crate) struct Gate {
    state: watch::Sender<GateState>,
    /// A copy of `state == Open`, so that every request can check the gate without a lock.
    is_open: AtomicBool,
    /// Set while the store of a retired server is still the cluster's latest state.
    has_final_state: AtomicBool,
}

impl Gate {
    pub(super) fn new(is_open: bool) -> Self {
        let state = if is_open { GateState::Open } else { GateState::Refusing };
        Self {
            state: watch::Sender::new(state),
            is_open: is_open.into(),
            has_final_state: false.into(),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Returns `true` if the store may answer stale reads and resolve tokens.
    pub(crate) fn is_readable(&self) -> bool {
        self.is_open() || self.has_final_state.load(Ordering::Acquire)
    }

    pub(crate) fn set_has_final_state(&self, has_final_state: bool) {
        self.has_final_state.store(has_final_state, Ordering::Release);
    }

    pub(crate) fn is_retired(&self) -> bool {
        *self.state.borrow() == GateState::Retired
    }

    /// Changes the state. Once the gate is open, every change except to `Retired` is ignored.
    pub(crate) fn set(&self, next: GateState) {
        self.state.send_if_modified(|state| {
            let is_waiting = matches!(state, GateState::Refusing | GateState::Holding);
            let is_change = *state != next && (is_waiting || next == GateState::Retired);
            if is_change {
                *state = next;
                self.is_open.store(next == GateState::Open, Ordering::Release);
            }
            is_change
        });
    }

    pub(crate) async fn wait_for(&self, condition: impl Fn(GateState) -> bool) {
        // This cannot fail, because `self` holds the sender.
        drop(self.state.subscribe().wait_for(|state| condition(*state)).await);
    }

    /// Fails with [`RpcError::NoLeader`] unless the gate is open, or opens while it holds requests.
    pub(crate) async fn admit(&self) -> Result<(), RpcError> {
        if !self.is_open() {
            let released = self.wait_for(|state| state != GateState::Holding);
            drop(Box::pin(rt::timeout_at(rt::now() + MAX_HOLD, released)).await);
        }
        if self.is_open() { Ok(()) } else { Err(RpcError::NoLeader) }
    }
}

#[cfg(test)]
mod tests {
    use super::{GateState::*, *};

    #[tokio::test(start_paused = true)]
    async fn holds_only_when_told_and_never_returns_to_standby() {
        let (gate, start) = (Gate::new(false), rt::now());
        assert_eq!((gate.admit().await, rt::now()), (Err(RpcError::NoLeader), start));
        gate.set(Holding);
        assert_eq!((gate.admit().await, rt::now()), (Err(RpcError::NoLeader), start + MAX_HOLD));
        assert_eq!(tokio::join!(gate.admit(), async { gate.set(Open) }).0, Ok(()));
        for (next, is_open) in [(Refusing, true), (Retired, false), (Open, false)] {
            gate.set(next);
            assert_eq!(gate.admit().await.is_ok(), is_open);
        }
    }
}
