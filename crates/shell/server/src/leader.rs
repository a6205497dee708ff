//! The leader's work: the [`executor`] runs each [`request`] that an agent sends, and the [`tasks`]
//! run in the background for one Raft term.

pub(crate) mod executor;
pub(crate) mod preview;
pub(crate) mod request;
pub(crate) mod tasks;
pub(crate) mod tunnel_reports;
