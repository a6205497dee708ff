//! The `limits` and `performance` sections, and the settings for leaving the cluster on a signal.

use std::time::Duration;

use super::request_limits::RequestLimits;
use crate::error::ConfigError;
use crate::read::{duration, duration_at_least, is_enabled, non_negative_int};
use crate::settings::Settings;

/// Upper bound for the configurable value size, in bytes. A value must fit in one Raft log entry.
const MAX_VALUE_SIZE: u64 = 32 << 20;

/// Default limit for a request's headers. A filter expression alone can be 64 KiB.
const DEFAULT_HEADER_BYTES: u32 = 128 << 10;
/// Minimum of `http_config.max_header_bytes`, because hyper accepts no smaller read buffer.
const MIN_HEADER_BYTES: i64 = 8 << 10;
const MAX_HEADER_BYTES: i64 = 16 << 20;

/// Default minimum session TTL.
const DEFAULT_SESSION_TTL_MIN: Duration = Duration::from_secs(10);

/// `limits`: limits on request size (in bytes), handshake time, connections and request rate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// `limits.kv_max_value_size`: maximum size of a KV value, in bytes; 512 KiB by default and at
    /// most 32 MiB.
    pub kv_max_value_size: u64,
    /// `limits.txn_max_req_len`: maximum size of a transaction request, in bytes; at least
    /// `kv_max_value_size` and at most 32 MiB.
    pub txn_max_req_len: u64,
    /// `limits.max_write_cost`: maximum memory for one write, in bytes; 32 MiB by default.
    pub max_write_cost: Option<usize>,
    /// `http_config.max_header_bytes`.
    pub http_max_header_bytes: u32,
    /// `session_ttl_min`: minimum TTL of a session; 10 s by default.
    pub session_ttl_min: Duration,
    /// `limits.https_handshake_timeout`: TLS handshake timeout for HTTPS connections; 5 s by
    /// default. Zero disables the timeout.
    pub https_handshake_timeout: Duration,
    /// `limits.http_max_conns_per_client`: maximum number of HTTP and HTTPS connections per client;
    /// 200 by default. A configured value below 1 means unlimited.
    pub http_max_conns_per_client: usize,
    /// `limits.rpc_handshake_timeout`: time that an incoming RPC connection has for its handshake;
    /// 5 s by default. Zero disables the timeout.
    pub rpc_handshake_timeout: Duration,
    /// `limits.rpc_max_conns_per_client`: maximum number of RPC connections from one IP address;
    /// 100 by default. Zero means unlimited.
    pub rpc_max_conns_per_client: usize,
    /// `limits.request_limits`: server-side rate limits.
    pub requests: RequestLimits,
}

/// Settings from the `performance` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Performance {
    /// `raft_multiplier`: factor for Raft's heartbeat and election timeouts, from 1 to 10.
    pub raft_multiplier: u32,
    /// `leave_drain_time`: maximum time that a leaving server serves the requests in progress.
    pub leave_drain_time: Duration,
    /// `rpc_hold_timeout`: maximum time a request waits for a leader; 7 s by default.
    pub rpc_hold_timeout: Duration,
    /// `grpc_keepalive_interval`: idle time before a gRPC keepalive ping; at least 1 s, 30 s by
    /// default.
    pub grpc_keepalive_interval: Duration,
    /// `grpc_keepalive_timeout`: time to wait for the ping's acknowledgement; at least 1 s, 20 s by
    /// default.
    pub grpc_keepalive_timeout: Duration,
    pub enable_xds_load_balancing: bool,
}

/// Graceful-leave behavior on SIGTERM and SIGINT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaveConfig {
    /// `leave_on_terminate`: leaves the cluster gracefully on SIGTERM. Defaults to `true` on
    /// clients and `false` on servers.
    pub on_terminate: bool,
    /// `skip_leave_on_interrupt`: stops without leaving the cluster on SIGINT. Defaults to `true`
    /// on servers and `false` on clients.
    pub skip_on_interrupt: bool,
}

impl Limits {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let size = |key| non_negative_int(settings, key).map(|size| MAX_VALUE_SIZE.min(size));
        let kv_max_value_size = size("limits.kv_max_value_size")?;
        Ok(Self {
            kv_max_value_size,
            http_max_header_bytes: match settings.int("http_config.max_header_bytes") {
                Some(bytes @ 1..) => bytes.clamp(MIN_HEADER_BYTES, MAX_HEADER_BYTES) as u32,
                _ => DEFAULT_HEADER_BYTES,
            },
            txn_max_req_len: kv_max_value_size.max(size("limits.txn_max_req_len")?),
            max_write_cost: Some(non_negative_int::<usize>(settings, "limits.max_write_cost")?)
                .filter(|limit| *limit > 0),
            session_ttl_min: Some(duration(settings, "session_ttl_min")?)
                .filter(|ttl| !ttl.is_zero())
                .unwrap_or(DEFAULT_SESSION_TTL_MIN),
            https_handshake_timeout: duration(settings, "limits.https_handshake_timeout")?,
            http_max_conns_per_client: settings
                .int("limits.http_max_conns_per_client")
                .and_then(|limit| usize::try_from(limit).ok())
                .filter(|limit| *limit > 0)
                .unwrap_or(usize::MAX),
            rpc_handshake_timeout: duration(settings, "limits.rpc_handshake_timeout")?,
            rpc_max_conns_per_client: settings
                .int("limits.rpc_max_conns_per_client")
                .and_then(|limit| usize::try_from(limit).ok())
                .unwrap_or(0),
            requests: RequestLimits::build(settings)?,
        })
    }
}

impl Performance {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        const SECOND: Duration = Duration::from_secs(1);
        let multiplier = settings.int("performance.raft_multiplier").unwrap_or(0);
        let Ok(raft_multiplier @ 1..=10) = u32::try_from(multiplier) else {
            return Err(ConfigError::RaftMultiplier(multiplier));
        };
        let keepalive = |key| duration_at_least(settings, key, SECOND, "1s");
        Ok(Self {
            raft_multiplier,
            leave_drain_time: duration(settings, "performance.leave_drain_time")?,
            rpc_hold_timeout: duration(settings, "performance.rpc_hold_timeout")?,
            grpc_keepalive_interval: keepalive("performance.grpc_keepalive_interval")?,
            grpc_keepalive_timeout: keepalive("performance.grpc_keepalive_timeout")?,
            enable_xds_load_balancing: is_enabled(
                settings,
                "performance.enable_xds_load_balancing",
            ),
        })
    }
}

impl LeaveConfig {
    pub(super) fn build(settings: &Settings, server: bool) -> Self {
        Self {
            on_terminate: settings.bool("leave_on_terminate").unwrap_or(!server),
            skip_on_interrupt: settings.bool("skip_leave_on_interrupt").unwrap_or(server),
        }
    }
}
