//! Limits the memory that one client's in-flight large request bodies can use. Most permissions
//! depend on the body's content, so they cannot be checked before the body is read.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Weak},
};

use http::StatusCode;
use model::Str;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::HttpError;

/// Maximum total size of one client's in-flight large bodies, in bytes. This fits 250 bodies of the
/// default maximum size, one for each concurrent request on an HTTP/2 connection.
const MAX_BYTES_PER_CLIENT: usize = 256 << 20;

/// A client's IP address and its token's accessor ID. Either may be absent.
pub(crate) type ClientKey = (Option<IpAddr>, Option<Str>);

/// Per-client memory budgets for in-flight large request bodies.
#[derive(Debug, Default)]
pub(crate) struct BodyBudgets(Mutex<HashMap<ClientKey, Weak<Semaphore>>>);

impl BodyBudgets {
    /// Reserves `size` bytes of the client's budget until the permit is dropped.
    ///
    /// Fails instead of waiting if the budget is exhausted. While a request waited, its unread
    /// HTTP/2 body would fill the connection's flow control window and stall the requests that hold
    /// the budget.
    pub(crate) fn reserve(
        &self,
        client: ClientKey,
        size: usize,
    ) -> Result<OwnedSemaphorePermit, HttpError> {
        let mut budgets = self.0.lock();
        let budget = budgets.get(&client).and_then(Weak::upgrade).unwrap_or_else(|| {
            budgets.retain(|_, budget| budget.strong_count() > 0);
            let budget = Arc::new(Semaphore::new(MAX_BYTES_PER_CLIENT));
            budgets.insert(client, Arc::downgrade(&budget));
            budget
        });
        budget.try_acquire_many_owned(u32::try_from(size).unwrap_or(u32::MAX)).map_err(|_| {
            let text = format!(
                "this client has more than {} MiB of request bodies in flight; retry after some requests complete",
                MAX_BYTES_PER_CLIENT >> 20
            );
            HttpError::new(StatusCode::TOO_MANY_REQUESTS, text)
        })
    }
}
