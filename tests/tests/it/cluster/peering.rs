//! Peering between clusters of several servers.
