//! Limits on how often something happens.
//!
//! - [`Backoff`] spaces the retries of a failing operation, and [`jitter`] spreads them out.
//! - [`TokenBucket`] limits the rate of requests.
//! - [`LogThrottle`] and [`KeyedLogThrottle`] limit repeated log messages.
//!
//! Callers pass the time and the randomness, and do the waiting and the logging. A time is anything
//! that converts to [`std::time::Instant`], so Tokio's virtual clock works too.

mod backoff;
mod log;
mod token_bucket;

pub use backoff::{Backoff, jitter};
pub use log::{KeyedLogThrottle, LogThrottle};
pub use token_bucket::TokenBucket;
