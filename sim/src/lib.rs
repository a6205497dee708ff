//! Deterministic simulation of a cluster's servers.
