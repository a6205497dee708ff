//! `bootstrap` and `bootstrap_expect`: conditions for the first leader election.

use std::time::Duration;

use crate::error::ConfigError;
use crate::read::{duration, is_enabled, non_negative_int};
use crate::settings::Settings;
use crate::warning::Warning;

const DEFAULT_SNAPSHOT_THRESHOLD: u64 = 16_384;
const DEFAULT_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(30);

/// The behaviour of a server whose Raft log is empty. It is irrelevant once the log has an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootstrapMode {
    /// The server elects itself as a cluster of one.
    Alone,
    /// The server forms a cluster with this many servers, unless it finds an existing cluster.
    Expect(u32),
    /// The server waits until the leader of an existing cluster adds it.
    Join,
}

/// Settings that determine how a server enters a Raft cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftConfig {
    pub mode: BootstrapMode,
    /// `read_replica`: the server is not promoted to voter.
    pub read_replica: bool,
    /// `server_rejoin_age_max`: maximum downtime after which a server may still start; zero for
    /// no limit.
    pub rejoin_age_max: Duration,
    /// `raft_max_apply_version`; `None` if unset or 0.
    pub max_apply_version: Option<u32>,
    /// `disable_server_admission`: other servers are admitted without a credential, even with ACLs.
    pub admits_any_server: bool,
    /// `raft_snapshot_threshold` and `raft_snapshot_interval`, if either is set.
    pub snapshot_trigger: Option<(u64, Duration)>,
    /// `raft_trailing_logs`; 0 if unset.
    pub trailing_logs: u64,
}

impl RaftConfig {
    pub(super) fn build(
        settings: &Settings,
        bootstrap: bool,
        expect: u32,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let joins = settings.strings("retry_join").iter().any(|value| !value.trim().is_empty());
        let read_replica = is_enabled(settings, "read_replica");
        let mode = if bootstrap || settings.is_dev() || (!joins && expect == 0) {
            BootstrapMode::Alone
        } else if expect > 0 && !read_replica {
            BootstrapMode::Expect(expect)
        } else {
            BootstrapMode::Join
        };
        if is_enabled(settings, "bootstrap") && joins {
            warnings.push(Warning::BootstrapWithJoin);
        }
        if expect > 0 && expect.is_multiple_of(2) {
            warnings.push(Warning::EvenBootstrapExpect { servers: expect });
        }
        if read_replica && (mode == BootstrapMode::Alone || !is_enabled(settings, "server")) {
            warnings.push(Warning::ReadReplicaIgnored);
        }
        let max_apply_version: u32 = non_negative_int(settings, "raft_max_apply_version")?;
        // As in Consul, zero selects the default.
        let count = |key| {
            let value = settings.int(key).filter(|it| *it > 0 && settings.is_explicit(key));
            value.map(i64::unsigned_abs)
        };
        let threshold = count("raft_snapshot_threshold");
        let interval = Some(duration(settings, "raft_snapshot_interval")?)
            .filter(|it| !it.is_zero() && settings.is_explicit("raft_snapshot_interval"));
        let trigger = (
            threshold.unwrap_or(DEFAULT_SNAPSHOT_THRESHOLD),
            interval.unwrap_or(DEFAULT_SNAPSHOT_INTERVAL),
        );
        // With an agent CA, a server that was replaced meanwhile is refused anyway, and the limit
        // would only keep a cluster that was off from starting.
        let limits_downtime = settings.is_explicit("server_rejoin_age_max")
            || !is_enabled(settings, "agent_ca.enabled");
        let rejoin_age_max = duration(settings, "server_rejoin_age_max")?;
        Ok(Self {
            snapshot_trigger: (threshold.is_some() || interval.is_some()).then_some(trigger),
            trailing_logs: count("raft_trailing_logs").unwrap_or(0),
            mode,
            read_replica,
            rejoin_age_max: if limits_downtime { rejoin_age_max } else { Duration::ZERO },
            max_apply_version: Some(max_apply_version).filter(|version| *version > 0),
            admits_any_server: is_enabled(settings, "disable_server_admission"),
        })
    }
}

/// Returns the validated `(bootstrap, bootstrap_expect)` pair. `bootstrap_expect = 1` is equivalent
/// to `bootstrap`.
pub(super) fn build(settings: &Settings, server: bool) -> Result<(bool, u32), ConfigError> {
    const BOOTSTRAP_EXPECT_KEY: &str = "bootstrap_expect";
    let mut bootstrap = is_enabled(settings, "bootstrap");
    let mut expect = settings.int(BOOTSTRAP_EXPECT_KEY).unwrap_or(0);
    if expect == 1 {
        (bootstrap, expect) = (true, 0);
    }
    if bootstrap && !server {
        return Err(ConfigError::BootstrapOnClient);
    }
    if expect < 0 {
        return Err(ConfigError::Negative { key: BOOTSTRAP_EXPECT_KEY, value: expect });
    }
    if expect > 0 && !server {
        return Err(ConfigError::BootstrapExpectOnClient);
    }
    if expect > 0 && settings.is_dev() {
        return Err(ConfigError::BootstrapExpectInDevMode);
    }
    if expect > 0 && bootstrap {
        return Err(ConfigError::BootstrapExpectWithBootstrap);
    }
    let servers = u32::try_from(expect)
        .map_err(|_| ConfigError::TooLarge { key: BOOTSTRAP_EXPECT_KEY, value: expect })?;
    Ok((bootstrap, servers))
}
