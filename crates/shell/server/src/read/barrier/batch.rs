//! Shares one request for a read index among concurrent readers.

use raft::rt::channel::watch;

use crate::RpcError;

/// A sequence of rounds, at most one of which is in flight. A reader uses only a round that started
/// after its arrival, because an earlier round can miss a write that the reader has already seen.
#[derive(Debug, Default)]
pub(super) struct Batch {
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    /// Number of the last round that started.
    started: u64,
    is_in_flight: bool,
    /// Number of the last round that succeeded, and its index.
    succeeded: u64,
    index: u64,
}

/// The round in flight. Dropping it lets a waiting reader start the next, also if the reader that
/// ran it failed or was cancelled.
struct Round<'b> {
    batch: &'b Batch,
    index: Option<u64>,
}

impl Batch {
    /// Returns the index of the next round. `fetch` runs only if this reader starts that round.
    pub(super) async fn join(
        &self,
        fetch: impl Future<Output = Result<u64, RpcError>>,
    ) -> Result<u64, RpcError> {
        let mut changes = self.state.subscribe();
        let arrived_in = changes.borrow().started;
        loop {
            let (mut index, mut starts_round) = (None, false);
            self.state.send_if_modified(|state| {
                if state.succeeded > arrived_in {
                    index = Some(state.index);
                } else if !state.is_in_flight {
                    (state.started, state.is_in_flight) = (state.started + 1, true);
                    starts_round = true;
                }
                // Waiting readers care only about the end of a round.
                false
            });
            if let Some(index) = index {
                return Ok(index);
            }
            if starts_round {
                let mut round = Round { batch: self, index: None };
                return Ok(*round.index.insert(fetch.await?));
            }
            // The sender is part of `self`, so the channel cannot be closed.
            drop(changes.changed().await);
        }
    }
}

impl Drop for Round<'_> {
    fn drop(&mut self) {
        self.batch.state.send_modify(|state| {
            state.is_in_flight = false;
            if let Some(index) = self.index {
                (state.succeeded, state.index) = (state.started, index);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, time::Duration};

    use futures_util::future::join_all;
    use raft::rt;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn readers_share_only_a_round_that_started_after_their_arrival() {
        let (batch, rounds) = (Batch::default(), Cell::new(0));
        let fetch = || async {
            rounds.set(rounds.get() + 1);
            rt::sleep(SECOND).await;
            Ok(rounds.get())
        };
        let indexes = join_all((0..5).map(|_| batch.join(fetch()))).await;
        assert_eq!(indexes, [1, 2, 2, 2, 2].map(Ok));
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_reader_takes_over_from_a_cancelled_or_failed_one() {
        let batch = Batch::default();
        let (cancelled, failed, last) = tokio::join!(
            biased;
            rt::timeout_at(rt::now() + SECOND, batch.join(std::future::pending())),
            batch.join(async { Err(RpcError::NoLeader) }),
            batch.join(async { Ok(7) }),
        );
        assert!(cancelled.is_err());
        assert_eq!((failed, last), (Err(RpcError::NoLeader), Ok(7)));
    }
}
