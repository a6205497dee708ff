//! Gathers the facts that `troubleshoot` evaluates, with queries, dials and RPCs.
//!
//! This is a module and not a crate, because it reads the agent's private `ClusterNode`.

pub(crate) mod call_names;
pub(crate) mod call_trace;
pub mod destination;
pub(crate) mod doctor;
pub(super) mod gateway_dials;
pub(crate) mod references;
