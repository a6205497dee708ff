//! Runs the gossip state machine on UDP and TCP sockets.
//!
//! [`Serf`] is the handle. The state machine, a [`gossip::Pool`], sits behind one lock that is
//! never held across an `await`. One task reads packets and sleeps until the pool's next timer;
//! a member without peers has no timer. Each TCP exchange runs in a task of its own, within limits
//! on connections, bytes and time.

mod cipher;
mod driver;
mod error;
mod handle;
mod incoming;
mod keyring;
mod log;
mod options;
mod rejoin;
mod requests;
mod shared;
mod stream;
mod undecryptable;

pub use error::JoinError;
pub use gossip::{
    Config, ConfigError, EventTooLarge, ForceLeaveError, KeyOperation, KeyReport, KeyUsage,
    PoolState, QueryError, Stats, Tags, Timing, UserEvent, WAN_TAG,
};
pub use handle::Serf;
pub use log::reword_for_wan;
pub use options::{KeyringStore, KnownMember, SerfOptions, SharedKeys};
pub use requests::Responder;
