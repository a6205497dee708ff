//! How fast certificates of services are signed. After a change of the root, all agents ask for new
//! ones; a leader that signed them all at once would do nothing else.

use std::{sync::Arc, time::Duration};

use model::connect::SigningLimit;
use parking_lot::Mutex;
use raft::rt::{
    self, Instant,
    channel::{OwnedSemaphorePermit, Semaphore},
};

use crate::RpcError;

/// How long a request may wait for its turn. Agents ask again by themselves, later.
const PATIENCE: Duration = Duration::from_millis(500);

/// Gives turns to those who want a certificate.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// When the next one may be signed, and the rate by which that was said.
    next: Option<(Instant, f64)>,
    /// The places for those that are signed at a time, and how many there are.
    places: Option<(u32, Arc<Semaphore>)>,
}

/// The right to sign one certificate now. Its place is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn(#[allow(dead_code, reason = "it is held")] Option<OwnedSemaphorePermit>);

impl Pace {
    /// Waits for a turn.
    ///
    /// # Errors
    /// [`RpcError::RateLimited`], in the official words, when it would take longer than half a
    /// second.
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

    /// The time of the next turn, unless that is too far away.
    fn reserve(&self, now: Instant, rate: f64) -> Option<Instant> {
        let mut state = self.state.lock();
        // What another rate has put off holds no longer: it may have been a turn a day.
        let next = state.next.filter(|(_, by)| by.total_cmp(&rate).is_eq());
        let at = next.map_or(now, |(next, _)| next.max(now));
        if at > now + PATIENCE {
            return None;
        }
        // A rate of nearly nothing has a turn now, and the next one after a day.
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
    async fn turns_come_at_the_rate_and_the_impatient_are_refused() {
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
    async fn another_rate_holds_at_once() {
        let pace = Pace::default();
        let slow = SigningLimit::PerSecond(0.001);
        pace.turn(slow).await.unwrap();
        assert!(matches!(pace.turn(slow).await, Err(RpcError::RateLimited(_))));
        pace.turn(SigningLimit::PerSecond(50.0)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_place_is_free_again_when_its_certificate_is_signed() {
        let pace = Pace::default();
        let limit = SigningLimit::AtATime(1);
        let turn = pace.turn(limit).await.unwrap();
        assert!(matches!(pace.turn(limit).await, Err(RpcError::RateLimited(_))));
        drop(turn);
        pace.turn(limit).await.unwrap();
        let _all = pace.turn(SigningLimit::None).await.unwrap();
    }
}
