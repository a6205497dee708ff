//! Serves Consul's client agents by translating their RPC protocol to `ClusterClient`.
