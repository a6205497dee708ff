//! Limit and performance keys.

use crate::key::Kind::{Bool, Duration, Float, Int, String};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key(
        "limits.kv_max_value_size",
        Int,
        "Maximum size of a KV value, in bytes. The effective limit never exceeds 32 MiB.",
    )
    .default("524288"),
    key(
        "limits.txn_max_req_len",
        Int,
        "Maximum size of a transaction request, in bytes. The effective limit never exceeds 32 \
         MiB.",
    )
    .default("524288"),
    key(
        "limits.max_write_cost",
        Int,
        "Maximum memory that one write may need on a server, in bytes; 0 means unlimited. The \
         leader's value applies.",
    )
    .default("33554432"),
    key(
        "limits.http_max_conns_per_client",
        Int,
        "Maximum concurrent HTTP and HTTPS connections per client IP address; 0 means \
         unlimited.",
    )
    .default("200")
    .reloadable(),
    key("limits.https_handshake_timeout", Duration, "TLS handshake timeout of the HTTPS API.")
        .default("5s")
        .reloadable(),
    key(
        "limits.request_limits.mode",
        String,
        "Rate limiting mode: `disabled`, `permissive` (logs requests over the limit but serves \
         them) or `enforcing` (rejects them).",
    )
    .default("disabled")
    .reloadable(),
    key(
        "limits.request_limits.read_rate",
        Float,
        "Maximum reads per second on this server; -1 means unlimited.",
    )
    .default("-1")
    .reloadable(),
    key(
        "limits.request_limits.write_rate",
        Float,
        "Maximum writes per second on this server; -1 means unlimited.",
    )
    .default("-1")
    .reloadable(),
    key("limits.rpc_client_timeout", Duration, "Timeout for a client agent's non-blocking reads.")
        .default("60s")
        .reloadable(),
    key(
        "limits.rpc_handshake_timeout",
        Duration,
        "Handshake timeout for RPC connections between agents.",
    )
    .default("5s"),
    key("limits.rpc_max_burst", Int, "Maximum burst of RPCs from a client agent.")
        .default("1000")
        .reloadable(),
    key(
        "limits.rpc_max_conns_per_client",
        Int,
        "Maximum concurrent RPC connections to a server from one IP address; 0 means unlimited.",
    )
    .default("100")
    .reloadable(),
    key(
        "limits.rpc_rate",
        Float,
        "Maximum RPCs per second from a client agent; -1 means unlimited.",
    )
    .default("-1")
    .reloadable(),
    key(
        "performance.raft_multiplier",
        Int,
        "Multiplier for Raft timeouts, from 1 (fastest) to 10.",
    )
    .default("5")
    .dev("1"),
    key(
        "performance.leave_drain_time",
        Duration,
        "Maximum time that a leaving server continues to serve the requests in progress.",
    )
    .default("5s"),
    key(
        "performance.rpc_hold_timeout",
        Duration,
        "Maximum time that a request waits for a leader to be elected.",
    )
    .default("7s"),
    key(
        "performance.grpc_keepalive_interval",
        Duration,
        "Interval between keepalive pings on an idle gRPC connection. The minimum is 1s.",
    )
    .default("30s"),
    key(
        "performance.grpc_keepalive_timeout",
        Duration,
        "Time to wait for a gRPC keepalive acknowledgement. The minimum is 1s.",
    )
    .default("20s"),
    key(
        "performance.enable_xds_load_balancing",
        Bool,
        "Moves proxies without an agent away from a server that has more than its share of them.",
    )
    .default("true"),
];
