//! Membership and failure detection: SWIM with the Lifeguard extensions, as in HashiCorp's
//! memberlist.
//!
//! Each member probes one other per interval. Without an ack it asks three others to probe and
//! tries TCP, and then broadcasts a suspicion. A suspect that does not refute in time, by raising
//! its incarnation, is declared dead. A member that misses nacks or has to refute presumes that it
//! is slow itself, and probes more slowly.

mod detector;
mod probe;
mod suspicion;
mod table;

pub(crate) use detector::{Event, Memberlist};
