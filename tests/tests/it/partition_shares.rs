//! Partitions share what is bounded for the whole cluster.
