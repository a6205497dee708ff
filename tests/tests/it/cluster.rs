//! Clusters of several servers and client agents.

mod forwarding;
mod gossip;
mod peering;
