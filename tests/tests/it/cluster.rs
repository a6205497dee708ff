//! Clusters of several servers and client agents.

mod peering;
