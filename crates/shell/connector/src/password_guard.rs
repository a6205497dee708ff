//! Limits how often a forward proxy gets a wrong password, because the directory behind it locks
//! the account after a few failures.

use std::{
    pin::pin,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, timeout};

use crate::proxy::ProxyError;

/// Maximum time for which a request with an unconfirmed password delays the next one. The proxy may
/// be waiting for a dead address, which must not block the others.
const MAX_TURN: Duration = Duration::from_secs(2);
/// Number of consecutive rejections from which only one retry in each long pause is permitted. A
/// gateway cannot authenticate a retry, and directories commonly lock at the fifth failure.
const MAX_QUICK_REJECTIONS: u32 = 4;

/// Returns the pause after consecutive `rejections`. The first is short, because a proxy also
/// rejects a correct password while its directory restarts.
const fn pause(rejections: u32) -> Duration {
    Duration::from_secs(match rejections {
        0 | 1 => 20,
        2 => 5 * 60,
        _ => 30 * 60,
    })
}

#[derive(Debug, Default)]
pub(crate) struct PasswordGuard {
    state: Mutex<State>,
    turn: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    is_confirmed: bool,
    rejections: u32,
    /// The latest rejection, and the end of its pause.
    paused: Option<(ProxyError, Instant)>,
    resumed_at: Option<Instant>,
}

impl State {
    fn check(&self) -> Result<(), ProxyError> {
        match &self.paused {
            Some((error, end)) if Instant::now() < *end => Err(error.clone()),
            _ => Ok(()),
        }
    }

    fn record(&mut self, result: &Result<(), ProxyError>) {
        match result {
            // Requests that were sent before the pause began neither end nor extend it.
            _ if self.check().is_err() => {}
            Ok(()) => *self = Self { is_confirmed: true, ..Self::default() },
            Err(error @ ProxyError::Unauthorized { .. }) => {
                self.is_confirmed = false;
                self.rejections = self.rejections.saturating_add(1);
                self.paused = Some((error.clone(), Instant::now() + pause(self.rejections)));
            }
            Err(_) => {}
        }
    }
}

impl PasswordGuard {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails with the latest rejection until its pause has ended.
    pub(crate) fn check(&self) -> Result<(), ProxyError> {
        self.state().check()
    }

    pub(crate) fn resume(&self) {
        let mut state = self.state();
        let is_limited = state.rejections >= MAX_QUICK_REJECTIONS
            && state.resumed_at.is_some_and(|at| Instant::now() < at + pause(state.rejections));
        if state.check().is_err() && !is_limited {
            state.paused = None;
            state.resumed_at = Some(Instant::now());
        }
    }

    /// Runs a request that has the password. Until the proxy accepts one, requests take turns.
    pub(crate) async fn send(
        &self,
        request: impl Future<Output = Result<(), ProxyError>>,
    ) -> Result<(), ProxyError> {
        let is_confirmed = || self.state().is_confirmed;
        let mut request = pin!(async {
            self.check()?;
            let result = request.await;
            self.state().record(&result);
            result
        });
        if !is_confirmed() {
            let _turn = self.turn.lock().await;
            if !is_confirmed()
                && let Ok(result) = timeout(MAX_TURN, &mut request).await
            {
                return result;
            }
        }
        request.await
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::pending};

    use futures_util::future::join_all;
    use tokio::{task::yield_now, time::advance};

    use super::*;

    /// Returns the number of 30 concurrent requests that reach a proxy that rejects them.
    async fn count_rejections(guard: &PasswordGuard) -> u32 {
        let rejected = || Err(ProxyError::Unauthorized { status: 407, has_credentials: true });
        let sent = Cell::new(0);
        let request = || async {
            sent.set(sent.get() + 1);
            yield_now().await;
            rejected()
        };
        for result in join_all((0..30).map(|_| guard.send(request()))).await {
            assert_eq!(result, rejected());
        }
        sent.get()
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_password_is_sent_once_for_each_pause_or_retry() {
        let guard = PasswordGuard::default();
        assert_eq!(count_rejections(&guard).await, 1);
        for seconds in [20, 300, 1_800, 1_800] {
            advance(Duration::from_secs(seconds - 1)).await;
            assert_eq!(count_rejections(&guard).await, 0);
            advance(Duration::from_secs(1)).await;
            assert_eq!(count_rejections(&guard).await, 1);
        }
        guard.resume();
        assert_eq!(count_rejections(&guard).await, 1);

        // An accepted password ends the turns, and restores the first pause.
        advance(pause(3)).await;
        guard.send(async { Ok(()) }).await.unwrap();
        assert_eq!(count_rejections(&guard).await, 30);
        advance(pause(1)).await;
        assert_eq!(count_rejections(&guard).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn constant_retries_cannot_lock_the_account() {
        let guard = PasswordGuard::default();
        for expected in [4, 2, 2] {
            let mut sent = 0;
            for _ in 0..30 {
                guard.resume();
                sent += count_rejections(&guard).await;
                advance(Duration::from_secs(60)).await;
            }
            assert_eq!(sent, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dead_address_does_not_block_the_next() {
        let guard = PasswordGuard::default();
        tokio::select! {
            biased;
            _ = guard.send(pending()) => unreachable!(),
            result = timeout(MAX_TURN * 2, guard.send(async { Ok(()) })) => result.unwrap().unwrap(),
        }
    }
}
