//! Sessions, which hold KV locks. A session is invalidated when its node or one of its checks
//! fails, or when its TTL expires without renewal.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syntax::duration::{DurationError, GoDuration};

use crate::{NodeName, Nullable, Str, Tenancy, shape, tenancy::default_name};

/// Default time for which keys cannot be reacquired after their session is invalidated.
pub const DEFAULT_LOCK_DELAY: Duration = Duration::from_secs(15);
/// Maximum effective lock delay.
const MAX_LOCK_DELAY: Duration = Duration::from_secs(60);
/// Maximum session TTL.
const MAX_TTL: GoDuration = GoDuration::from_secs(24 * 60 * 60);

/// The action applied to the keys locked by a session when the session is invalidated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Behavior {
    /// Releases the session's locks without deleting the keys.
    #[default]
    Release,
    /// Deletes the keys locked by the session.
    Delete,
}

impl Behavior {
    /// Parses a behavior name. The empty string selects the default.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "" | "release" => Some(Self::Release),
            "delete" => Some(Self::Delete),
            _ => None,
        }
    }
}

/// A session, which holds KV locks and is tied to a node's health checks or a TTL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Session {
    #[serde(rename = "ID")]
    pub id: Str,
    #[serde(default)]
    pub name: Str,
    /// The node that the session is bound to.
    pub node: NodeName,
    /// Requested lock delay, in nanoseconds. See [`Self::lock_delay`].
    #[serde(default)]
    pub lock_delay: u64,
    #[serde(default)]
    pub behavior: Behavior,
    /// The TTL as a Go duration string, or empty for none. See [`Self::ttl`].
    #[serde(rename = "TTL", default)]
    pub ttl: Str,
    /// IDs of node checks.
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub node_checks: Vec<Str>,
    /// Checks of service instances on the node.
    #[serde(default)]
    pub service_checks: Nullable<Vec<ServiceCheck>>,
    /// IDs of node checks. This legacy field is used by clients written for Consul versions before
    /// 1.7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Str>,
    /// Partition of the session. Omitted from JSON if it is `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Namespace of the session. Omitted from JSON if it is `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Equals `create_index`, because sessions are immutable.
    #[serde(default)]
    pub modify_index: u64,
}

/// A service check that a session depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceCheck {
    #[serde(rename = "ID")]
    pub id: Str,
    /// Namespace of the check. Defaults to the session's namespace.
    #[serde(default)]
    pub namespace: Str,
}

/// An invalid session TTL. The messages match Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TtlError {
    /// The TTL is not a valid duration.
    #[error("Session TTL '{text}' invalid: {cause}")]
    Malformed { text: Str, cause: DurationError },
    /// The TTL is too short or too long.
    #[error("Invalid Session TTL '{}', must be between [{min_ttl}={MAX_TTL}]", .ttl.0)]
    OutOfRange {
        ttl: GoDuration,
        /// The configured `session_ttl_min`.
        min_ttl: GoDuration,
    },
}

impl Session {
    pub fn tenancy(&self) -> Tenancy {
        Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() }
    }

    /// Returns the TTL, or `None` if the session needs no renewal.
    pub fn ttl(&self) -> Option<Duration> {
        let ttl: GoDuration = self.ttl.parse().ok()?;
        ttl.to_std().filter(|ttl| !ttl.is_zero())
    }

    /// Validates the TTL of a new session.
    pub fn check_ttl(&self, min_ttl: Duration) -> Result<(), TtlError> {
        if self.ttl.is_empty() {
            return Ok(());
        }
        let malformed = |cause| TtlError::Malformed { text: self.ttl.clone(), cause };
        let ttl: GoDuration = self.ttl.parse().map_err(malformed)?;
        let min_ttl = GoDuration::from_std(min_ttl);
        if ttl == GoDuration::ZERO || (min_ttl..=MAX_TTL).contains(&ttl) {
            return Ok(());
        }
        Err(TtlError::OutOfRange { ttl, min_ttl })
    }

    /// Returns the lock delay, capped at one minute. After the session is invalidated, its locks
    /// cannot be reacquired for this long, which gives the former holder time to notice and stop.
    pub fn lock_delay(&self) -> Duration {
        Duration::from_nanos(self.lock_delay).min(MAX_LOCK_DELAY)
    }

    /// Iterates over all checks the session depends on, as namespace and ID.
    pub fn all_checks(&self) -> impl Iterator<Item = (Str, &Str)> {
        let node_checks = self.node_checks.iter().chain(&self.checks);
        let service_checks = self.service_checks.iter().map(|check| {
            let is_inherited = check.namespace.is_empty();
            (if is_inherited { &self.namespace } else { &check.namespace }.clone(), &check.id)
        });
        node_checks.map(|id| (default_name(), id)).chain(service_checks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(json: &str) -> Session {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn json_matches_consul() {
        let json = r#"{"ID":"1","Name":"","Node":"n","LockDelay":15000000000,"Behavior":"release","TTL":"","NodeChecks":["serfHealth"],"ServiceChecks":null,"CreateIndex":7,"ModifyIndex":7}"#;
        assert_eq!(serde_json::to_string(&session(json)).unwrap(), json);
        let none = serde_json::to_string(&session(r#"{"ID":"1","Node":"n"}"#)).unwrap();
        assert!(none.contains(r#""NodeChecks":[]"#) && !none.contains(r#""Checks""#), "{none}");
    }

    #[test]
    fn ttl_is_bounded_and_zero_means_none() {
        let min_ttl = Duration::from_secs(10);
        let checked = |ttl: &str| {
            let session = Session { ttl: ttl.into(), ..session(r#"{"ID":"1","Node":"n"}"#) };
            session.check_ttl(min_ttl).map(|()| session.ttl()).map_err(|error| error.to_string())
        };
        assert_eq!(checked("10s"), Ok(Some(Duration::from_secs(10))));
        assert_eq!((checked(""), checked("0s")), (Ok(None), Ok(None)));
        let error = "Invalid Session TTL '9000000000', must be between [10s=24h0m0s]";
        assert_eq!(checked("9s"), Err(error.to_owned()));
        assert!(checked("24h1s").is_err() && checked("-1s").is_err());
        let text = "Session TTL 'soon' invalid: time: invalid duration \"soon\"";
        assert_eq!(checked("soon"), Err(text.to_owned()));
    }

    #[test]
    fn lock_delay_is_capped_at_one_minute() {
        let delay = |nanoseconds| {
            let session = session(r#"{"ID":"1","Node":"n"}"#);
            Session { lock_delay: nanoseconds, ..session }.lock_delay().as_secs()
        };
        assert_eq!([0, 15_000_000_000, 3_600_000_000_000].map(delay), [0, 15, 60]);
    }

    #[test]
    fn service_checks_default_to_session_namespace() {
        let session = session(
            r#"{"ID":"1","Node":"n","Namespace":"blue","NodeChecks":["a"],"Checks":["b"],
                "ServiceChecks":[{"ID":"c"},{"ID":"d","Namespace":"red"}]}"#,
        );
        let checks: Vec<String> =
            session.all_checks().map(|(namespace, id)| format!("{namespace}/{id}")).collect();
        assert_eq!(checks, ["default/a", "default/b", "blue/c", "red/d"]);
    }
}
