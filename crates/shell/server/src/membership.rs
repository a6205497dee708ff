//! The cluster's members (docs/internals/membership.md).
//!
//! Servers form a cluster through [`bootstrap`] or [`recovery`], join it through [`admission`] and
//! [`autopilot`], and leave it through [`departure`]. [`self_registration`] and [`catalog`] keep
//! the catalog rows of this server and of the other members. A server with damaged files gives them
//! up only after a [`quorum_check`].

pub(crate) mod admission;
pub(crate) mod autopilot;
pub(crate) mod bootstrap;
pub(crate) mod catalog;
pub(crate) mod departure;
pub(crate) mod quorum_check;
pub(crate) mod recovery;
pub(crate) mod self_registration;
pub(crate) mod server_probe;

#[cfg(test)]
mod tests;
