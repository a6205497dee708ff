//! Cluster set-up with join tokens, on hosts in network namespaces.
