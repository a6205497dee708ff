//! Rate limiter for leaf signing. After a root rotation all agents request new certificates, which
//! would otherwise saturate the leader.

use std::{sync::Arc, time::Duration};

use model::connect::SigningLimit;
use parking_lot::Mutex;
use raft::rt::{
    self, Instant,
    channel::{OwnedSemaphorePermit, Semaphore},
};

use crate::RpcError;

/// Maximum wait for a permit. Agents retry later.
const PATIENCE: Duration = Duration::from_millis(500);

/// Limits leaf signing by rate or by concurrency.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Earliest time of the next signature, and the rate used to compute it.
    next: Option<(Instant, f64)>,
    /// The concurrency limit and its semaphore.
    places: Option<(u32, Arc<Semaphore>)>,
}

/// A permit to sign one certificate, released on drop.
#[derive(Debug)]
pub(crate) struct Turn(#[allow(dead_code, reason = "held until dropped")] Option<OwnedSemaphorePermit>);

impl Pace {
    /// Waits for a signing permit.
    ///
    /// # Errors
    /// [`RpcError::RateLimited`] with Consul's message if the wait would exceed 500 ms.
    pub(crate) async fn turn(&self, limit: SigningLimit) -> Result<Turn, RpcError> {
        let late = || RpcError::RateLimited("Rate limit reached, try again later".to_owned());
        match limit {
            SigningLimit::None => Ok(Turn(None)),
            SigningLimit::PerSecond(rate) => {
                let at = self.reserve(rt::now(), rate).ok_or_else(late)?;
                rt::sleep_until(at).await;
                Ok(Turn(None))
            }
            SigningLimit::AtATime(places) => {
                let place = self.places(places).acquire_owned();
                let place = rt::timeout_at(rt::now() + PATIENCE, place).await;
                place.map_err(|_| late())?.map(|place| Turn(Some(place))).map_err(|_| late())
            }
        }
    }

    /// Reserves the next time slot, unless it is beyond the timeout.
    fn reserve(&self, now: Instant, rate: f64) -> Option<Instant> {
        let mut state = self.state.lock();
        // Discard a reservation made at another rate: it could be a day away.
        let next = state.next.filter(|(_, by)| by.total_cmp(&rate).is_eq());
        let at = next.map_or(now, |(next, _)| next.max(now));
        if at > now + PATIENCE {
            return None;
        }
        // Cap the interval at one day for rates near zero.
        let pause = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::MAX);
        state.next = Some((at + pause.min(Duration::from_secs(86_400)), rate));
        Some(at)
    }

    fn places(&self, number: u32) -> Arc<Semaphore> {
        let mut state = self.state.lock();
        match &state.places {
            Some((same, places)) if *same == number => Arc::clone(places),
            _ => {
                let places = Arc::new(Semaphore::new(number as usize));
                state.places = Some((number, Arc::clone(&places)));
                places
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn spaces_permits_and_rejects_long_waits() {
        let (pace, begun) = (Pace::default(), rt::now());
        let limit = SigningLimit::PerSecond(4.0);
        for turn in 0..3 {
            pace.turn(limit).await.unwrap();
            assert_eq!(rt::now() - begun, Duration::from_millis(250 * turn));
        }
        // Three more would wait a quarter, a half and three quarters of a second.
        let results = tokio::join!(pace.turn(limit), pace.turn(limit), pace.turn(limit));
        assert!(results.0.is_ok() && results.1.is_ok());
        let refused = results.2.unwrap_err().to_string();
        assert_eq!(refused, "Rate limit reached, try again later");
    }

    #[tokio::test(start_paused = true)]
    async fn rate_change_applies_immediately() {
        let pace = Pace::default();
        let slow = SigningLimit::PerSecond(0.001);
        pace.turn(slow).await.unwrap();
        assert!(matches!(pace.turn(slow).await, Err(RpcError::RateLimited(_))));
        pace.turn(SigningLimit::PerSecond(50.0)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_permit_frees_slot() {
        let pace = Pace::default();
        let limit = SigningLimit::AtATime(1);
        let turn = pace.turn(limit).await.unwrap();
        assert!(matches!(pace.turn(limit).await, Err(RpcError::RateLimited(_))));
        drop(turn);
        pace.turn(limit).await.unwrap();
        let _all = pace.turn(SigningLimit::None).await.unwrap();
    }
}
