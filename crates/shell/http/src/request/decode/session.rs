//! The body of `PUT /v1/session/create`. Unlike other request bodies, this body may contain unknown
//! keys.

use std::time::Duration;

use model::{
    NodeName, Nullable, Session, Str, Tenancy,
    catalog::SERF_HEALTH,
    session::{Behavior, DEFAULT_LOCK_DELAY, ServiceCheck},
};
use syntax::{decoder::Fields, duration::GoDuration};

use crate::{error::HttpError, request::tenancy::BodyTenancy};

/// Threshold below which a numeric `LockDelay` is interpreted as seconds rather than nanoseconds.
const LOCK_DELAY_SECONDS_THRESHOLD: i64 = 1_000;

/// The body of a session creation request. Absent fields take their default values.
#[derive(Debug, Default)]
pub(crate) struct Body {
    partition: Str,
    namespace: Str,
    name: Str,
    node: NodeName,
    lock_delay: Option<GoDuration>,
    behavior: Str,
    ttl: Str,
    checks: Option<Vec<Str>>,
    node_checks: Option<Vec<Str>>,
    /// `true` if `Checks` or `NodeChecks` is `null`. A `null` list disables the default
    /// `serfHealth` check.
    has_null_checks: bool,
    service_checks: Nullable<Vec<ServiceCheck>>,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    let body = Body {
        has_null_checks: fields.is_null("Checks") || fields.is_null("NodeChecks"),
        partition: fields.text("Partition"),
        namespace: fields.text("Namespace"),
        name: fields.text("Name"),
        node: fields.text("Node").into(),
        lock_delay: fields.duration("LockDelay"),
        behavior: fields.text("Behavior"),
        ttl: fields.text("TTL"),
        checks: fields.optional_strings("Checks"),
        node_checks: fields.optional_strings("NodeChecks"),
        service_checks: Nullable::read(fields, "ServiceChecks", |fields, name| {
            fields.objects(name, |check| ServiceCheck {
                id: check.text("ID"),
                namespace: check.text("Namespace"),
            })
        }),
    };
    fields.ignore_remaining();
    body
}

impl Body {
    /// Validates the body and builds the session. The node defaults to `local_node`.
    pub(crate) fn validate(
        self,
        local_node: &NodeName,
        tenancy: impl FnOnce(&[BodyTenancy<'_>]) -> Result<Tenancy, HttpError>,
    ) -> Result<Session, HttpError> {
        let Tenancy { partition, namespace } =
            tenancy(&[BodyTenancy::new(&self.partition, &self.namespace)])?;
        let behavior = Behavior::parse(&self.behavior).ok_or_else(|| {
            HttpError::internal(format!("Invalid Behavior setting '{}'", self.behavior))
        })?;
        let (checks, node_checks) = if self.has_null_checks {
            // If one list is `null`, Consul also discards the other list. Proconsul keeps the other
            // list, so that the session is invalidated when a listed check fails.
            (self.checks.unwrap_or_default(), self.node_checks.unwrap_or_default())
        } else {
            reconcile_checks(self.checks, self.node_checks)
        };
        let delay = self.lock_delay.map_or(DEFAULT_LOCK_DELAY, |delay| {
            let seconds = || GoDuration::from_secs(delay.0);
            let delay = if delay.0 < LOCK_DELAY_SECONDS_THRESHOLD { seconds() } else { delay };
            delay.to_std().unwrap_or(Duration::ZERO)
        });
        Ok(Session {
            id: "".into(),
            name: self.name,
            node: if self.node.is_empty() { local_node.clone() } else { self.node },
            lock_delay: u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX),
            behavior,
            ttl: self.ttl,
            node_checks,
            service_checks: self.service_checks,
            checks,
            partition,
            namespace,
            create_index: 0,
            modify_index: 0,
        })
    }
}

/// Reconciles the `Checks` and `NodeChecks` fields of a session. Clients before Consul 1.7 send
/// only `Checks`, and newer clients send only `NodeChecks`. An empty list in either field means no
/// checks.
fn reconcile_checks(
    checks: Option<Vec<Str>>,
    node_checks: Option<Vec<Str>>,
) -> (Vec<Str>, Vec<Str>) {
    let default = || vec![Str::from(SERF_HEALTH)];
    let node_checks = node_checks.unwrap_or_else(default);
    match checks {
        Some(checks) if checks.is_empty() => (Vec::new(), Vec::new()),
        Some(checks) if checks != default() && !node_checks.is_empty() => (checks, node_checks),
        _ => (Vec::new(), node_checks),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::body::decode;

    fn parse(json: &str) -> Result<Session, (u16, String)> {
        let body = decode(json.as_bytes(), read).map_err(|error| (400, error.to_string()))?;
        body.validate(&"here".into(), |_| Ok(Tenancy::default()))
            .map_err(|failure| (failure.status.as_u16(), failure.text))
    }

    fn checks(json: &str) -> [Vec<String>; 2] {
        let Session { checks, node_checks, .. } = parse(json).unwrap();
        [checks, node_checks].map(|ids| ids.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn absent_fields_get_defaults() {
        let session = parse(r#"{"Colour": "blue"}"#).unwrap();
        assert_eq!((&*session.node, session.behavior), ("here", Behavior::Release));
        assert_eq!(session.lock_delay().as_secs(), 15);
    }

    #[test]
    fn small_lock_delay_is_in_seconds() {
        let delay = |json: &str| parse(json).unwrap().lock_delay;
        assert_eq!(delay(r#"{"LockDelay": 20}"#), 20_000_000_000);
        assert_eq!(delay(r#"{"LockDelay": 20000000000}"#), 20_000_000_000);
        assert_eq!(delay(r#"{"LockDelay": "20000ms"}"#), 20_000_000_000);
        assert_eq!(delay(r#"{"lock_delay": "0s"}"#), 0);
    }

    #[test]
    fn reconciles_checks_and_node_checks() {
        let (none, serf) = (Vec::<String>::new(), vec![SERF_HEALTH.to_owned()]);
        assert_eq!(checks("{}"), [none.clone(), serf.clone()]);
        for empty in [r#"{"Checks": []}"#, r#"{"NodeChecks": []}"#] {
            assert_eq!(checks(empty), [none.clone(), none.clone()], "{empty}");
        }
        let old = r#"{"Checks": ["web"]}"#;
        assert_eq!(checks(old), [vec!["web".to_owned()], serf]);
        assert_eq!(checks(r#"{"NodeChecks": ["web"]}"#), [none, vec!["web".to_owned()]]);
    }

    #[test]
    fn null_disables_default_check_but_keeps_named_checks() {
        let (none, web) = (Vec::<String>::new(), vec!["web".to_owned()]);
        for null in [r#"{"Checks": null}"#, r#"{"node_checks": null}"#] {
            assert_eq!(checks(null), [none.clone(), none.clone()], "{null}");
        }
        let named = r#"{"Checks": null, "NodeChecks": ["web"]}"#;
        assert_eq!(checks(named), [none.clone(), web.clone()]);
        assert_eq!(checks(r#"{"Checks": ["web"], "NodeChecks": null}"#), [web, none]);
        assert_eq!(checks(r#"{"ServiceChecks": null}"#)[1], [SERF_HEALTH]);
    }

    #[test]
    fn rejects_unknown_behavior() {
        let rejection = (500, "Invalid Behavior setting 'keep'".to_owned());
        assert_eq!(parse(r#"{"Behavior": "keep"}"#), Err(rejection));
    }
}
