//! Limits on the live update streams of UI pages, which prevent a single client from exhausting the
//! available streams.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use http::StatusCode;
use model::Str;
use parking_lot::Mutex;

use crate::error::HttpError;

/// Maximum number of open live update streams per listener.
const MAX_STREAMS: usize = 1000;
/// Maximum number of open streams per token, or per IP address for clients without a token. Equal
/// to the default of `limits.http_max_conns_per_client`.
const MAX_PER_CLIENT: usize = 200;
/// Maximum total number of streams without a token while ACLs are enabled. The remaining capacity
/// is reserved for clients with a token, even if anonymous clients use many addresses.
const MAX_ANONYMOUS: usize = MAX_STREAMS / 2;

/// A limit that a stream counts against.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QuotaScope {
    /// A token, identified by its accessor ID.
    Token(Str),
    /// The streams without a token from this IP address. The address is `None` for a Unix socket.
    Address(Option<IpAddr>),
    /// All streams opened without a token while ACLs are enabled.
    Anonymous,
    /// All streams of the listener.
    Listener,
}

/// The number of open streams in each quota scope. Scopes without streams are removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamQuota(Arc<Mutex<BTreeMap<QuotaScope, usize>>>);

/// A permit for one stream, released on drop.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    quota: StreamQuota,
    scopes: Vec<QuotaScope>,
}

impl QuotaScope {
    const fn limit(&self) -> usize {
        match self {
            Self::Token(_) | Self::Address(_) => MAX_PER_CLIENT,
            Self::Anonymous => MAX_ANONYMOUS,
            Self::Listener => MAX_STREAMS,
        }
    }

    fn limit_error(&self) -> HttpError {
        let too_many = StatusCode::TOO_MANY_REQUESTS;
        let (status, scope, remedy) = match self {
            Self::Token(_) => (too_many, "with this token", "close some pages"),
            Self::Address(_) => (too_many, "from this address", "close some pages"),
            Self::Anonymous => (too_many, "without a token", "log in"),
            Self::Listener => (StatusCode::SERVICE_UNAVAILABLE, "on this agent", "try again later"),
        };
        let limit = self.limit();
        HttpError::new(
            status,
            format!("too many pages are open {scope} (maximum {limit}); {remedy}"),
        )
    }
}

impl StreamQuota {
    /// Counts a stream against the given scopes and the listener's limit.
    ///
    /// # Errors
    /// Fails with the first limit that is exhausted.
    pub(crate) fn acquire(&self, mut scopes: Vec<QuotaScope>) -> Result<StreamPermit, HttpError> {
        scopes.push(QuotaScope::Listener);
        let mut open = self.0.lock();
        let is_full =
            |scope: &&QuotaScope| open.get(*scope).is_some_and(|open| *open >= scope.limit());
        if let Some(scope) = scopes.iter().find(is_full) {
            return Err(scope.limit_error());
        }
        for scope in &scopes {
            *open.entry(scope.clone()).or_default() += 1;
        }
        Ok(StreamPermit { quota: self.clone(), scopes })
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut open = self.quota.0.lock();
        for scope in &self.scopes {
            match open.get_mut(scope) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(open.remove(scope)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acquire_until_full(quota: &StreamQuota, scopes: &[QuotaScope]) -> Vec<StreamPermit> {
        std::iter::from_fn(|| quota.acquire(scopes.to_vec()).ok()).collect()
    }

    #[test]
    fn anonymous_clients_leave_half_of_the_streams_to_tokens() {
        let quota = StreamQuota::default();
        let from =
            |host: u8| [QuotaScope::Address(Some([127, 0, 0, host].into())), QuotaScope::Anonymous];
        let anonymous = [1, 2, 3, 4].map(|host| acquire_until_full(&quota, &from(host)));
        assert_eq!(anonymous.each_ref().map(Vec::len), [200, 200, 100, 0]);
        let tokens =
            ["a", "b", "c"].map(|id| acquire_until_full(&quota, &[QuotaScope::Token(id.into())]));
        assert_eq!(tokens.each_ref().map(Vec::len), [200, 200, 100]);
        let full = quota.acquire(vec![QuotaScope::Token("d".into())]).unwrap_err();
        assert_eq!(full.status, StatusCode::SERVICE_UNAVAILABLE);
        drop((anonymous, tokens));
        assert!(quota.0.lock().is_empty());
    }
}
