//! Tests of the retry loop with scripted attempts, on virtual time.

use std::future::{pending, ready};

use futures_util::FutureExt;
use raft::rt::channel::watch;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(7);

struct Chosen(watch::Sender<Option<u8>>);

impl Route for Chosen {
    type Target = u8;

    fn target(&self) -> Option<u8> {
        *self.0.borrow()
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        let mut changes = self.0.subscribe();
        async move { changes.changed().await.unwrap() }
    }
}

fn route(target: Option<u8>) -> Chosen {
    Chosen(watch::Sender::new(target))
}

fn refused() -> Failure {
    Failure::NotSent("connection refused".into())
}

fn reset() -> Failure {
    Failure::Lost("connection reset".into())
}

/// Fails with each of `failures`, then succeeds. Also returns `is_repeat` of each attempt.
async fn run(hold: Hold, failures: Vec<Failure>) -> (Result<(), RpcError>, Vec<bool>) {
    let (mut failures, mut repeats) = (failures.into_iter(), Vec::new());
    let attempt = |_, attempt: Attempt| {
        repeats.push(attempt.is_repeat);
        ready(failures.next().map_or(Ok(()), Err))
    };
    (hold.run(&route(Some(1)), attempt).await, repeats)
}

fn write() -> Hold {
    Hold::new(Effect::Deduplicated, TIMEOUT)
}

#[tokio::test(start_paused = true)]
async fn retries_every_transient_cause() {
    let deposed = RpcError::NotLeader { leader: "10.0.0.2:8300".into() };
    let unknown = RpcError::OutcomeUnknown("shutting down".into());
    let failures =
        vec![refused(), RpcError::NoLeader.into(), deposed.into(), reset(), unknown.into()];
    let repeats = vec![false, false, false, false, true, true];
    assert_eq!(run(write(), failures).await, (Ok(()), repeats));
}

#[tokio::test(start_paused = true)]
async fn reports_no_leader_only_if_nothing_was_sent() {
    let rejections = || std::iter::repeat_with(refused).take(1_000);
    assert_eq!(run(write(), rejections().collect()).await.0, Err(RpcError::NoLeader));
    let lost_first = || [reset()].into_iter().chain(rejections()).collect();
    let text = "No cluster leader; the write may or may not have been applied: connection reset";
    assert_eq!(run(write(), lost_first()).await.0, Err(RpcError::OutcomeUnknown(text.into())));
    let read = Hold::new(Effect::None, TIMEOUT);
    assert_eq!(run(read, lost_first()).await.0, Err(RpcError::NoLeader));
}

#[tokio::test(start_paused = true)]
async fn overload_after_a_lost_response_is_not_retry_safe() {
    let busy = || RpcError::RateLimited("busy".into());
    assert_eq!(run(write(), vec![busy().into()]).await, (Err(busy()), vec![false]));
    let error = run(write(), vec![reset(), busy().into()]).await.0.unwrap_err();
    assert!(matches!(error, RpcError::OutcomeUnknown(_)), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn unrepeatable_request_is_resent_only_if_unsent() {
    let hold = Hold::new(Effect::Unrepeatable, TIMEOUT);
    let (result, attempts) = run(hold, vec![refused(), reset()]).await;
    assert!(matches!(result, Err(RpcError::OutcomeUnknown(_))) && attempts.len() == 2);
}

#[tokio::test(start_paused = true)]
async fn single_attempt_tells_unsent_from_lost() {
    let once = |failure| run(write().without_retries(), vec![failure]);
    assert_eq!(once(refused()).await, (Err(RpcError::NoLeader), vec![false]));
    let unknown = RpcError::OutcomeUnknown("connection reset".into());
    assert_eq!(once(reset()).await, (Err(unknown), vec![false]));
}

#[tokio::test(start_paused = true)]
async fn abandons_a_silent_target_for_its_successor() {
    let route = route(Some(1));
    let attempt = |target, attempt: Attempt| match target {
        1 => pending().boxed(),
        _ => ready(Ok(attempt.is_repeat)).boxed(),
    };
    let election = async {
        for target in [None, Some(2)] {
            rt::sleep(Duration::from_secs(1)).await;
            route.0.send_replace(target);
        }
    };
    assert_eq!(tokio::join!(write().run(&route, attempt), election).0, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn waits_for_a_slow_target_only_while_it_is_preferred() {
    let slow = |_, _| rt::sleep(TIMEOUT * 3).map(Ok);
    let route = route(Some(1));
    assert_eq!(write().run(&route, slow).await, Ok(()));
    let lose_target = async { route.0.send_replace(None) };
    let (result, _) = tokio::join!(biased; write().run(&route, slow), lose_target);
    assert!(matches!(result, Err(RpcError::OutcomeUnknown(_))), "{result:?}");
    assert_eq!(write().run(&route, slow).await, Err(RpcError::NoLeader));
}
