//! Limits how often a forward proxy gets a wrong password, because the directory behind it locks
//! the account after a few failures.
//!
//! A proxy may give the same status for a target that the account may not reach, as Squid does. A
//! rejection therefore pauses its own target, and all targets only if a second one is rejected
//! before the proxy accepts the password again. A forbidden peer may have several addresses, so the
//! targets that the proxy has accepted are exempt, until one of them is rejected too.

use std::{
    collections::{BTreeMap, BTreeSet},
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
const MAX_ACCEPTED_TARGETS: usize = 1_024;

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
    /// Rejections of any target since the password was last accepted, and the first one's target.
    rejections: u32,
    first_rejected: Option<String>,
    /// The pause of all targets but the `accepted` ones.
    shared: Option<Pause>,
    accepted: BTreeSet<String>,
    /// The consecutive rejections of each target, and its own pause.
    targets: BTreeMap<String, (u32, Pause)>,
    resumed_at: Option<Instant>,
}

#[derive(Debug)]
struct Pause {
    error: ProxyError,
    end: Instant,
}

impl State {
    fn check(&self, target: &str) -> Result<(), ProxyError> {
        let own = self.targets.get(target).map(|(_, own)| own);
        let shared = self.shared.iter().filter(|_| !self.accepted.contains(target));
        let current = shared.chain(own).find(|it| Instant::now() < it.end);
        current.map_or(Ok(()), |it| Err(it.error.clone()))
    }

    fn record(&mut self, target: &str, result: &Result<(), ProxyError>) {
        match result {
            // Requests that were sent before the pause began neither end nor extend it.
            _ if self.check(target).is_err() => {}
            Ok(()) => {
                let mut targets = std::mem::take(&mut self.targets);
                targets.remove(target);
                let mut accepted = std::mem::take(&mut self.accepted);
                if accepted.len() < MAX_ACCEPTED_TARGETS {
                    accepted.insert(target.to_owned());
                }
                *self = Self { is_confirmed: true, accepted, targets, ..Self::default() };
            }
            Err(error @ ProxyError::Unauthorized { .. }) => self.reject(target, error),
            Err(_) => {}
        }
    }

    fn reject(&mut self, target: &str, error: &ProxyError) {
        let now = Instant::now();
        let after = |rejections| Pause { error: error.clone(), end: now + pause(rejections) };
        self.rejections = self.rejections.saturating_add(1);
        let was_accepted = self.accepted.remove(target);
        let first = self.first_rejected.get_or_insert_with(|| target.to_owned());
        if first != target || self.shared.is_some() {
            self.shared = Some(after(self.rejections));
            if was_accepted {
                self.accepted.clear();
            }
        }
        self.is_confirmed = false;
        let own = self.targets.get(target).map_or(1, |(count, _)| count.saturating_add(1));
        self.targets.insert(target.to_owned(), (own, after(own)));
        // Peers choose the targets, so forget those that are no longer dialed.
        self.targets.retain(|_, (_, own)| now < own.end + pause(u32::MAX));
    }

    fn resume(&mut self) {
        let now = Instant::now();
        if self.rejections >= MAX_QUICK_REJECTIONS
            && self.resumed_at.is_some_and(|at| now < at + pause(self.rejections))
        {
            return;
        }
        let pauses = self.targets.values_mut().map(|(_, own)| own).chain(&mut self.shared);
        for current in pauses.filter(|it| now < it.end) {
            current.end = now;
            self.resumed_at = Some(now);
        }
    }
}

impl PasswordGuard {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails with a rejection while `target` is paused.
    pub(crate) fn check(&self, target: &str) -> Result<(), ProxyError> {
        self.state().check(target)
    }

    pub(crate) fn resume(&self) {
        self.state().resume();
    }

    /// Runs a request that has the password. Until the proxy accepts one, requests take turns.
    pub(crate) async fn send(
        &self,
        target: &str,
        request: impl Future<Output = Result<(), ProxyError>>,
    ) -> Result<(), ProxyError> {
        let is_confirmed = || self.state().is_confirmed;
        let mut request = pin!(async {
            self.check(target)?;
            let result = request.await;
            self.state().record(target, &result);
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

    async fn count_rejections(guard: &PasswordGuard) -> u32 {
        count_rejections_of(guard, &["a"]).await
    }

    /// Returns the number of 30 concurrent requests that reach a proxy that rejects them.
    async fn count_rejections_of(guard: &PasswordGuard, targets: &[&str]) -> u32 {
        let rejected = || Err(ProxyError::Unauthorized { status: 407, has_credentials: true });
        let sent = Cell::new(0);
        let request = || async {
            sent.set(sent.get() + 1);
            yield_now().await;
            rejected()
        };
        let requests = targets.iter().cycle().take(30).map(|it| guard.send(it, request()));
        for result in join_all(requests).await {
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
        guard.send("a", async { Ok(()) }).await.unwrap();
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
    async fn forbidden_target_pauses_only_itself() {
        let guard = PasswordGuard::default();
        for rejections in 0..6 {
            advance(pause(rejections)).await;
            assert_eq!(count_rejections(&guard).await, 1);
            assert_eq!(guard.check("permitted"), Ok(()));
        }
        guard.send("permitted", async { Ok(()) }).await.unwrap();
        assert_eq!(count_rejections(&guard).await, 0);

        // The password was accepted in between, so this is not a second target.
        count_rejections_of(&guard, &["b"]).await;
        assert_eq!(guard.check("permitted"), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn second_rejected_target_pauses_all() {
        let targets = ["a", "b", "c", "d", "e"];
        let guard = PasswordGuard::default();
        assert_eq!(count_rejections_of(&guard, &targets).await, 2);
        for seconds in [300, 1_800, 1_800] {
            advance(Duration::from_secs(seconds - 1)).await;
            assert_eq!(count_rejections_of(&guard, &targets).await, 0);
            advance(Duration::from_secs(1)).await;
            assert_eq!(count_rejections_of(&guard, &targets).await, 1);
        }
        for expected in [1, 0] {
            guard.resume();
            assert_eq!(count_rejections_of(&guard, &targets).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn accepted_targets_are_dialed_until_one_is_rejected_too() {
        let guard = PasswordGuard::default();
        for target in ["a", "x", "y"] {
            guard.send(target, async { Ok(()) }).await.unwrap();
        }
        count_rejections_of(&guard, &["a", "b"]).await;
        assert_eq!(["c", "x", "y"].map(|it| guard.check(it).is_ok()), [false, true, true]);
        assert_eq!(count_rejections_of(&guard, &["x", "y"]).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn dead_address_does_not_block_the_next() {
        let guard = PasswordGuard::default();
        tokio::select! {
            biased;
            _ = guard.send("a", pending()) => unreachable!(),
            result = timeout(MAX_TURN * 2, guard.send("b", async { Ok(()) })) => result.unwrap().unwrap(),
        }
    }
}
