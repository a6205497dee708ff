//! Consul's gossip protocols, memberlist and Serf, as state machines without I/O.
//!
//! - [`codec`]: the wire format, from labels and encryption down to single messages.
//! - `memberlist`: failure detection and dissemination (SWIM with Lifeguard). It treats tags as
//!   opaque bytes.
//! - `serf`: intents, user events, queries, coordinates and the rules for joining.
//!
//! [`Pool`] combines them. The caller feeds it packets, stream messages and the time, which is a
//! `Duration` since any fixed instant, and carries out each [`Output`]. Randomness comes from a
//! seed, and the caller provides the [`codec::Cipher`]. See `docs/internals/gossip.md`.

mod broadcasts;
pub mod codec;
mod config;
mod memberlist;
mod output;
mod serf;

pub use config::{Config, MAX_MEMBERS, Tags, Timing, WAN_TAG};
pub use output::{Dial, IncomingQuery, Notice, Output, QueryResult, UserEvent};
pub use serf::{
    admission::{Holder, Rejection},
    exchange::Admission,
    interface::{ConfigError, EventTooLarge, ForceLeaveError, PoolState, QueryError, Stats},
    keys::{KeyOperation, KeyReport, KeyResponse, KeyUsage},
    pool::Pool,
    queries::QueryOptions,
};
