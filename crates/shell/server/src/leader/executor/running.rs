//! Keeps two attempts of one request from running at the same time on the leader.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use state::RequestId;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::RpcError;

/// Maximum number of running requests. They outlive their connections, so nothing else bounds them.
const MAX_RUNNING: usize = 1_024;

/// The requests that are using a one-time credential, each with the signal of its end.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunningRequests(Arc<Mutex<BTreeMap<RequestId, CancellationToken>>>);

/// The permission to run a request, until it is dropped.
pub(super) struct Running {
    all: RunningRequests,
    request: RequestId,
    _end: DropGuard,
}

impl RunningRequests {
    /// Waits until no other attempt of `request` is running.
    pub(super) async fn enter(&self, request: RequestId) -> Result<Running, RpcError> {
        loop {
            let earlier = {
                let mut running = self.0.lock();
                match running.get(&request) {
                    Some(earlier) => earlier.clone(),
                    None if running.len() >= MAX_RUNNING => {
                        return Err(RpcError::RateLimited(format!(
                            "{MAX_RUNNING} logins and peerings are in progress; try again later"
                        )));
                    }
                    None => {
                        let end = running.entry(request).or_default().clone().drop_guard();
                        return Ok(Running { all: self.clone(), request, _end: end });
                    }
                }
            };
            earlier.cancelled().await;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.request);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn second_attempt_waits_for_the_first() {
        let requests = RunningRequests::default();
        let first = requests.enter(RequestId(1, 1)).await.unwrap();
        let mut second = Box::pin(requests.enter(RequestId(1, 1)));
        assert!((&mut second).now_or_never().is_none());
        assert!(requests.enter(RequestId(1, 2)).now_or_never().is_some());
        drop(first);
        drop(second.await.unwrap());
        assert!(requests.0.lock().is_empty());
    }
}
