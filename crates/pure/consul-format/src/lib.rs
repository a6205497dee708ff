//! Consul's msgpack structures, as its snapshots and its RPC protocol hold them.
