//! Check types and validation of field combinations.

use std::fmt;

use syntax::duration::GoDuration;

use super::CheckDefinition;

/// The type of a check, as reported in `HealthCheck.Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckKind {
    /// A gRPC check, which calls the gRPC health service.
    Grpc,
    /// An HTTP check, which sends a request to a URL.
    Http,
    /// A TTL check, which is updated externally and becomes critical if its TTL expires.
    Ttl,
    /// A TCP check, which opens a connection.
    Tcp,
    /// A UDP check, which sends a datagram.
    Udp,
    /// An alias check, which mirrors the health of another service or node.
    Alias,
    /// A Docker check, which runs a command in a container.
    Docker,
    /// A script check, which runs an external command.
    Script,
    /// An H2PING check, which sends an HTTP/2 ping.
    H2Ping,
    /// An OS service check, which queries the operating system's service manager.
    OsService,
}

impl CheckKind {
    /// Returns the value of `HealthCheck.Type`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Http => "http",
            Self::Ttl => "ttl",
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Alias => "alias",
            Self::Docker => "docker",
            Self::Script => "script",
            Self::H2Ping => "h2ping",
            Self::OsService => "os_service",
        }
    }
}

impl fmt::Display for CheckKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Conflicting or missing fields in a check definition. The messages match those that Consul
/// appends to `Invalid check: `.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCheck {
    #[error("Interval and TTL cannot both be specified")]
    IntervalAndTtl,
    #[error("Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks")]
    MissingInterval,
    #[error("Interval cannot be set for Alias checks")]
    AliasWithProbe,
    #[error("TTL must be not be set for Alias checks")]
    AliasWithTtl,
    #[error("TTL must be > 0 for TTL checks")]
    MissingTtl,
    #[error("MaxOutputMaxSize must be positive")]
    NegativeOutputMaxSize,
    #[error("FailuresBeforeWarning can't be higher than FailuresBeforeCritical")]
    WarningAboveCritical,
}

impl CheckDefinition {
    /// Derives the check type from the fields. Returns `None` if they define no check.
    pub fn kind(&self) -> Option<CheckKind> {
        let has_interval = self.interval > GoDuration::ZERO;
        let script = !self.script_args.is_empty();
        // If several targets are set, the first match wins.
        let kinds = [
            (has_interval && !self.grpc.is_empty(), CheckKind::Grpc),
            (has_interval && !self.http.is_empty(), CheckKind::Http),
            (self.ttl > GoDuration::ZERO, CheckKind::Ttl),
            (has_interval && !self.tcp.is_empty(), CheckKind::Tcp),
            (has_interval && !self.udp.is_empty(), CheckKind::Udp),
            (self.is_alias(), CheckKind::Alias),
            (has_interval && script && !self.docker_container_id.is_empty(), CheckKind::Docker),
            (script, CheckKind::Script),
            (has_interval && !self.h2ping.is_empty(), CheckKind::H2Ping),
            (has_interval && !self.os_service.is_empty(), CheckKind::OsService),
        ];
        kinds.into_iter().find_map(|(matches, kind)| matches.then_some(kind))
    }

    /// Returns `true` if the check runs a program. The operator must explicitly enable such checks.
    pub fn is_script(&self) -> bool {
        !self.script_args.is_empty()
    }

    fn is_alias(&self) -> bool {
        !self.alias_node.is_empty() || !self.alias_service.is_empty()
    }

    fn has_probe_target(&self) -> bool {
        let targets =
            [&self.http, &self.tcp, &self.udp, &self.grpc, &self.h2ping, &self.os_service];
        self.is_script() || targets.iter().any(|target| !target.is_empty())
    }

    /// Checks that the fields are consistent, returning the first violation.
    pub fn validate(&self) -> Result<(), InvalidCheck> {
        let has_ttl = self.ttl > GoDuration::ZERO;
        let has_interval = self.interval > GoDuration::ZERO;
        let rules = [
            (has_interval && has_ttl, InvalidCheck::IntervalAndTtl),
            (self.has_probe_target() && !has_interval, InvalidCheck::MissingInterval),
            (self.has_probe_target() && self.is_alias(), InvalidCheck::AliasWithProbe),
            (self.is_alias() && has_ttl, InvalidCheck::AliasWithTtl),
            (!self.has_probe_target() && !self.is_alias() && !has_ttl, InvalidCheck::MissingTtl),
            (self.output_max_size < 0, InvalidCheck::NegativeOutputMaxSize),
            (
                self.failures_before_warning > self.failures_before_critical,
                InvalidCheck::WarningAboveCritical,
            ),
        ];
        rules.into_iter().find_map(|(violated, rule)| violated.then_some(rule)).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::agent::CheckDefinition;

    fn check(json: Value) -> CheckDefinition {
        CheckDefinition::decode(&json).unwrap()
    }

    #[test]
    fn derives_kind_from_fields() {
        let cases = [
            (json!({"TTL": "1s"}), Some(CheckKind::Ttl)),
            (json!({"HTTP": "http://x", "Interval": "1s"}), Some(CheckKind::Http)),
            (json!({"HTTP": "http://x"}), None),
            (json!({"TCP": "x:1", "Interval": "1s"}), Some(CheckKind::Tcp)),
            (json!({"TCP": "x:1", "GRPC": "x:2", "Interval": "1s"}), Some(CheckKind::Grpc)),
            (json!({"AliasService": "web"}), Some(CheckKind::Alias)),
            (json!({"Args": ["true"], "Interval": "1s"}), Some(CheckKind::Script)),
            (
                json!({"Args": ["true"], "Interval": "1s", "DockerContainerID": "c"}),
                Some(CheckKind::Docker),
            ),
            (json!({"UDP": "x:1", "Interval": "1s"}), Some(CheckKind::Udp)),
            (json!({"H2PING": "x:1", "Interval": "1s"}), Some(CheckKind::H2Ping)),
            (json!({"OSService": "x", "Interval": "1s"}), Some(CheckKind::OsService)),
            (json!({}), None),
        ];
        for (json, kind) in cases {
            assert_eq!(check(json.clone()).kind(), kind, "{json}");
        }
    }

    #[test]
    fn rejects_inconsistent_fields() {
        let cases = [
            (json!({"TTL": "1s"}), None),
            (json!({"TTL": "1s", "Interval": "1s"}), Some(InvalidCheck::IntervalAndTtl)),
            (json!({"HTTP": "http://x"}), Some(InvalidCheck::MissingInterval)),
            (
                json!({"TCP": "x:1", "Interval": "1s", "AliasService": "a"}),
                Some(InvalidCheck::AliasWithProbe),
            ),
            (json!({"AliasService": "a", "TTL": "1s"}), Some(InvalidCheck::AliasWithTtl)),
            (json!({"Name": "nothing"}), Some(InvalidCheck::MissingTtl)),
            (json!({"TTL": "1s", "OutputMaxSize": -1}), Some(InvalidCheck::NegativeOutputMaxSize)),
            (
                json!({"TTL": "1s", "FailuresBeforeWarning": 3, "FailuresBeforeCritical": 2}),
                Some(InvalidCheck::WarningAboveCritical),
            ),
        ];
        for (json, violated) in cases {
            assert_eq!(check(json.clone()).validate().err(), violated, "{json}");
        }
    }
}
