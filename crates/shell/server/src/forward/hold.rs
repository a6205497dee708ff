//! The retry loop of a request, independent of what is sent and to whom.

use std::{borrow::Cow, net::SocketAddr, time::Duration};

use raft::rt::{self, Instant};
use throttle::{Backoff, jitter};

use super::Forwarder;
use crate::RpcError;

/// The pause between two attempts at the same target.
const PAUSE: Backoff = Backoff::from_millis(10, 250);

const NOT_CONNECTED: &str = "no server accepted a connection in time";

/// The choice of a request's target.
pub(crate) trait Route: Sync {
    type Target: Clone + PartialEq + Send + Sync;

    /// Returns the preferred target, if there is one.
    fn target(&self) -> Option<Self::Target>;

    /// Resolves when the target may have changed since this call. The target is also polled, so
    /// this only shortens the wait.
    fn changed(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Returns the address to which an attempt at `target` connects, if it is remote.
    fn address(&self, _target: &Self::Target) -> Option<SocketAddr> {
        None
    }

    /// Returns `true` if `target` is no longer preferred, but may finish its current attempts.
    fn is_draining(&self, _target: &Self::Target) -> bool {
        false
    }

    /// Reports that `target` did not respond or knows no leader.
    fn failed(&self, _target: &Self::Target) {}

    /// Returns the error of a request that found no target.
    fn no_target(&self) -> RpcError {
        RpcError::NoLeader
    }

    /// Returns the error of a write that could connect to none of its targets.
    fn unreachable(&self, _cause: &str) -> RpcError {
        RpcError::NoLeader
    }
}

/// The consequence of sending a request twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The request changes nothing.
    None,
    /// The request is applied once under its request ID.
    Deduplicated,
    /// The request could take effect twice, so it is resent only if it certainly had none.
    Unrepeatable,
}

/// The reason why an attempt has no result.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The request did not reach its handler.
    NotSent(String),
    /// The request may have been served, but there is no response.
    Lost(String),
    /// The target responded with an error.
    Failed(RpcError),
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        Self::Failed(error)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// Set if an earlier attempt may have taken effect.
    pub(crate) is_repeat: bool,
}

/// The state of one request between its attempts.
#[derive(Debug)]
pub(crate) struct Hold {
    effect: Effect,
    deadline: Instant,
    retries: bool,
    /// Cause of the first attempt that may have taken effect.
    uncertainty: Option<String>,
    /// Cause of the last attempt, unless it was an election.
    last_cause: Option<String>,
    /// Opens the connection before each attempt of a write. An attempt that is abandoned before it
    /// has a connection is then known to have had no effect.
    connector: Option<Forwarder>,
}

impl Hold {
    pub(super) fn new(effect: Effect, timeout: Duration) -> Self {
        let deadline = rt::now() + timeout;
        Self {
            effect,
            deadline,
            retries: true,
            uncertainty: None,
            last_cause: None,
            connector: None,
        }
    }

    pub(super) fn connecting_with(self, forwarder: &Forwarder) -> Self {
        Self { connector: (self.effect != Effect::None).then(|| forwarder.clone()), ..self }
    }

    pub(super) fn without_retries(self) -> Self {
        Self { retries: false, ..self }
    }

    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Repeats `attempt` until it has a result or the hold time has passed. An attempt at the
    /// preferred target may outlast the hold time, because a leader can need longer, for example
    /// to dial a peer.
    ///
    /// # Errors
    /// The target's error, or [`RpcError::NoLeader`] after the hold time. A transient error becomes
    /// [`RpcError::OutcomeUnknown`] if an attempt may have taken effect.
    pub(crate) async fn run<R: Route, T, F: Future<Output = Result<T, Failure>>>(
        mut self,
        route: &R,
        mut attempt: impl FnMut(R::Target, Attempt) -> F,
    ) -> Result<T, RpcError> {
        let mut pause = PAUSE.initial;
        // The best explanation so far, until any attempt gets a connection.
        let mut connect_error = Some(Cow::Borrowed(NOT_CONNECTED));
        loop {
            let changed = route.changed();
            let Some(target) = route.target() else {
                if rt::now() >= self.deadline {
                    return Err(self.conclude(route.no_target()));
                }
                self.pause(changed, PAUSE.max).await;
                continue;
            };
            let is_repeat = self.uncertainty.is_some();
            let mut is_connected = false;
            let result = tokio::select! {
                biased;
                result = async {
                    if let Some((forwarder, address)) =
                        self.connector.as_ref().zip(route.address(&target))
                    {
                        forwarder.connect(address).await?;
                    }
                    is_connected = true;
                    attempt(target.clone(), Attempt { is_repeat }).await
                } => Some(result),
                () = self.superseded(route, &target, changed) => None,
            };
            if is_connected {
                connect_error = None;
            } else if let (Some(error), Some(Err(Failure::NotSent(cause)))) =
                (&mut connect_error, &result)
            {
                *error = Cow::Owned(cause.clone());
            }
            let result = result.unwrap_or_else(|| {
                if is_connected {
                    Err(Failure::Lost("the server stopped responding or lost its role".into()))
                } else {
                    Err(Failure::NotSent(NOT_CONNECTED.into()))
                }
            });
            let failure = match result {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            if !matches!(&failure, Failure::Failed(error) if !is_transient(error)) {
                route.failed(&target);
            }
            self.record(failure).map_err(|error| match (error, &connect_error) {
                (RpcError::NoLeader, Some(cause)) => route.unreachable(cause),
                (error, _) => error,
            })?;
            let changed = route.changed();
            // A route that rotates through failing servers must not spin.
            if pause > PAUSE.initial || route.target().as_ref() == Some(&target) {
                self.pause(changed, jittered(pause)).await;
            }
            pause = PAUSE.after(pause);
        }
    }

    /// Records a failed attempt.
    ///
    /// # Errors
    /// The error of the request, if it must not be attempted again.
    pub(crate) fn record(&mut self, failure: Failure) -> Result<(), RpcError> {
        let (cause, may_have_effect) = match failure {
            Failure::Failed(error) if !is_transient(&error) => return Err(self.conclude(error)),
            Failure::Failed(RpcError::OutcomeUnknown(cause)) => (Some(cause), true),
            Failure::Failed(_) => (None, false),
            Failure::NotSent(cause) => (Some(cause), false),
            Failure::Lost(cause) => (Some(cause), true),
        };
        if may_have_effect && self.effect != Effect::None && self.uncertainty.is_none() {
            self.uncertainty.clone_from(&cause);
        }
        self.last_cause = cause;
        if let (Effect::Unrepeatable, true, Some(cause)) =
            (self.effect, self.retries, &self.uncertainty)
        {
            return Err(RpcError::OutcomeUnknown(format!(
                "{}; check its effect before repeating it",
                uncertain(cause)
            )));
        }
        if self.retries && rt::now() < self.deadline {
            Ok(())
        } else {
            Err(self.conclude(RpcError::NoLeader))
        }
    }

    /// Returns the error with which the request ends.
    fn conclude(&self, error: RpcError) -> RpcError {
        if let (true, Some(cause)) = (self.retries, &self.last_cause) {
            // Clients match on the text of `NoLeader`, so the cause goes to the log.
            tracing::debug!(%error, %cause, "a request failed after retries");
        }
        match &self.uncertainty {
            // The sender retries, and words the final error.
            Some(cause) if !self.retries => RpcError::OutcomeUnknown(cause.clone()),
            Some(cause) if error.is_retry_safe() => {
                RpcError::OutcomeUnknown(format!("{error}; {}", uncertain(cause)))
            }
            _ => error,
        }
    }

    /// Resolves when an attempt at `target` is no longer worth waiting for.
    async fn superseded<R: Route>(
        &self,
        route: &R,
        target: &R::Target,
        changed: impl Future<Output = ()>,
    ) {
        drop(rt::timeout_at(rt::now() + PAUSE.max, changed).await);
        loop {
            let changed = route.changed();
            let is_overdue = rt::now() >= self.deadline;
            match route.target() {
                Some(current) if current == *target || route.is_draining(target) => {}
                // A leadership transfer changes the leader before it responds.
                Some(_) if self.effect != Effect::Unrepeatable => return,
                _ if is_overdue && (self.retries || self.effect != Effect::Unrepeatable) => return,
                _ => {}
            }
            drop(rt::timeout_at(rt::now() + PAUSE.max, changed).await);
        }
    }

    async fn pause(&self, changed: impl Future<Output = ()>, pause: Duration) {
        drop(rt::timeout_at(self.deadline.min(rt::now() + pause), changed).await);
    }
}

/// Returns `true` if another attempt can succeed once the servers have settled. Overload and disk
/// failures are not held, because the client should learn of them at once.
const fn is_transient(error: &RpcError) -> bool {
    matches!(error, RpcError::NoLeader | RpcError::NotLeader { .. } | RpcError::OutcomeUnknown(_))
}

fn uncertain(cause: &str) -> String {
    const PREFIX: &str = "the write may or may not have been applied";
    if cause.starts_with(PREFIX) { cause.to_owned() } else { format!("{PREFIX}: {cause}") }
}

/// Returns a duration between half of `pause` and `pause`, so that held requests spread out.
fn jittered(pause: Duration) -> Duration {
    jitter(pause, 0.5..1.0, 1.0 - (rt::random() % 500) as f64 / 500.0)
}

#[cfg(test)]
mod tests;
