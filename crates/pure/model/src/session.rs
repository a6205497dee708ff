//! Sessions: what holds locks. A session lives as long as its node and its checks do, and, if it
//! has a time to live, as long as somebody renews it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syntax::duration::{DurationError, GoDuration};

use crate::{Nullable, Str, Tenancy, shape, tenancy::default_name};

/// Time for which keys stay locked after their session has ended, unless it says another.
pub const LOCK_DELAY: Duration = Duration::from_secs(15);
/// The longest such time that has an effect.
const LONGEST_LOCK_DELAY: Duration = Duration::from_secs(60);
/// The longest time to live.
const LONGEST_TTL: GoDuration = GoDuration::from_secs(24 * 60 * 60);

/// What becomes of the keys that a session holds when it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Behavior {
    /// They stay, unlocked.
    #[default]
    Release,
    /// They are deleted.
    Delete,
}

impl Behavior {
    /// Reads the word; none means the default.
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "" | "release" => Some(Self::Release),
            "delete" => Some(Self::Delete),
            _ => None,
        }
    }
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Session {
    /// A UUID.
    #[serde(rename = "ID")]
    pub id: Str,
    /// A label for people.
    #[serde(default)]
    pub name: Str,
    /// The node whose end is the session's end.
    pub node: Str,
    /// How long its keys stay locked when it ends, in nanoseconds; see [`Self::lock_delay`].
    #[serde(default)]
    pub lock_delay: u64,
    /// What becomes of its keys then.
    #[serde(default)]
    pub behavior: Behavior,
    /// A Go duration as its maker wrote it; empty for none. See [`Self::ttl`].
    #[serde(rename = "TTL", default)]
    pub ttl: Str,
    /// Ids of checks of the node.
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub node_checks: Vec<Str>,
    /// Checks of instances on the node.
    #[serde(default)]
    pub service_checks: Nullable<Vec<ServiceCheck>>,
    /// Checks of the node, as clients name them that were made for releases before 1.7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Str>,
    /// Printed when not `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Printed when not `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// Index of its creation.
    #[serde(default)]
    pub create_index: u64,
    /// The same: a session never changes.
    #[serde(default)]
    pub modify_index: u64,
}

/// A check of an instance that a session depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceCheck {
    /// The check's id.
    #[serde(rename = "ID")]
    pub id: Str,
    /// The instance's namespace; empty for that of the session.
    #[serde(default)]
    pub namespace: Str,
}

/// A time to live that no session may have. The texts are the official ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TtlError {
    /// No duration.
    #[error("Session TTL '{text}' invalid: {cause}")]
    Unreadable {
        /// As it was written.
        text: Str,
        /// What is wrong with it.
        cause: DurationError,
    },
    /// Too short or too long.
    #[error("Invalid Session TTL '{}', must be between [{shortest}={LONGEST_TTL}]", .ttl.0)]
    OutOfRange {
        /// As it was meant.
        ttl: GoDuration,
        /// `session_ttl_min`
        shortest: GoDuration,
    },
}

impl Session {
    /// Where it is.
    pub fn tenancy(&self) -> Tenancy {
        Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() }
    }

    /// How long it lives without being renewed; `None` if it need not be.
    pub fn ttl(&self) -> Option<Duration> {
        let ttl: GoDuration = self.ttl.parse().ok()?;
        ttl.to_std().filter(|ttl| !ttl.is_zero())
    }

    /// Checks the time to live, for a session that is to be made.
    ///
    /// # Errors
    /// See [`TtlError`].
    pub fn check_ttl(&self, shortest: Duration) -> Result<(), TtlError> {
        if self.ttl.is_empty() {
            return Ok(());
        }
        let unreadable = |cause| TtlError::Unreadable { text: self.ttl.clone(), cause };
        let ttl: GoDuration = self.ttl.parse().map_err(unreadable)?;
        let shortest = GoDuration::from_std(shortest);
        if ttl == GoDuration::ZERO || (shortest..=LONGEST_TTL).contains(&ttl) {
            return Ok(());
        }
        Err(TtlError::OutOfRange { ttl, shortest })
    }

    /// How long nobody may lock its keys after its end, in which a holder that does not know yet
    /// can finish.
    pub fn lock_delay(&self) -> Duration {
        Duration::from_nanos(self.lock_delay).min(LONGEST_LOCK_DELAY)
    }

    /// The checks that it depends on: the namespace of each, and its id.
    pub fn all_checks(&self) -> impl Iterator<Item = (Str, &Str)> {
        let of_node = self.node_checks.iter().chain(&self.checks);
        let of_services = self.service_checks.iter().map(|check| {
            let own = check.namespace.is_empty();
            (if own { &self.namespace } else { &check.namespace }.clone(), &check.id)
        });
        of_node.map(|id| (default_name(), id)).chain(of_services)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(json: &str) -> Session {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn json_is_the_official_shape() {
        let json = r#"{"ID":"1","Name":"","Node":"n","LockDelay":15000000000,"Behavior":"release","TTL":"","NodeChecks":["serfHealth"],"ServiceChecks":null,"CreateIndex":7,"ModifyIndex":7}"#;
        assert_eq!(serde_json::to_string(&session(json)).unwrap(), json);
        let none = serde_json::to_string(&session(r#"{"ID":"1","Node":"n"}"#)).unwrap();
        assert!(none.contains(r#""NodeChecks":[]"#) && !none.contains(r#""Checks""#), "{none}");
    }

    #[test]
    fn a_time_to_live_has_bounds_and_zero_means_none() {
        let shortest = Duration::from_secs(10);
        let checked = |ttl: &str| {
            let session = Session { ttl: ttl.into(), ..session(r#"{"ID":"1","Node":"n"}"#) };
            session.check_ttl(shortest).map(|()| session.ttl()).map_err(|error| error.to_string())
        };
        assert_eq!(checked("10s"), Ok(Some(Duration::from_secs(10))));
        assert_eq!((checked(""), checked("0s")), (Ok(None), Ok(None)));
        let refused = "Invalid Session TTL '9000000000', must be between [10s=24h0m0s]";
        assert_eq!(checked("9s"), Err(refused.to_owned()));
        assert!(checked("24h1s").is_err() && checked("-1s").is_err());
        let text = "Session TTL 'soon' invalid: time: invalid duration \"soon\"";
        assert_eq!(checked("soon"), Err(text.to_owned()));
    }

    #[test]
    fn locks_are_kept_for_a_minute_at_most() {
        let delay = |nanoseconds| {
            let session = session(r#"{"ID":"1","Node":"n"}"#);
            Session { lock_delay: nanoseconds, ..session }.lock_delay().as_secs()
        };
        assert_eq!([0, 15_000_000_000, 3_600_000_000_000].map(delay), [0, 15, 60]);
    }

    #[test]
    fn checks_of_services_are_in_the_sessions_namespace_unless_they_say_another() {
        let session = session(
            r#"{"ID":"1","Node":"n","Namespace":"blue","NodeChecks":["a"],"Checks":["b"],
                "ServiceChecks":[{"ID":"c"},{"ID":"d","Namespace":"red"}]}"#,
        );
        let checks: Vec<String> =
            session.all_checks().map(|(namespace, id)| format!("{namespace}/{id}")).collect();
        assert_eq!(checks, ["default/a", "default/b", "blue/c", "red/d"]);
    }
}
