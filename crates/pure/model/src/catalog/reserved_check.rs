//! Check IDs reserved for agents and servers.

use super::{NODE_MAINTENANCE, SERF_HEALTH, SERVICE_MAINTENANCE_PREFIX};
use crate::Str;

/// A check ID that clients may not register at an agent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReservedCheckId {
    /// The ID is `serfHealth`, the liveness check that sessions depend on by default.
    #[error("check ID {0:?} is reserved for the node's liveness check; choose another ID")]
    Liveness(Str),
    /// `_node_maintenance`, or an ID that starts with `_service_maintenance`.
    #[error(
        "check ID {0:?} is reserved for maintenance mode; choose another ID, or use `consul maint`"
    )]
    Maintenance(Str),
}

impl ReservedCheckId {
    /// Returns `Some` if `id` is reserved. Case is ignored, as in catalog keys.
    pub fn detect(id: &str) -> Option<Self> {
        let folded = id.to_lowercase();
        if folded.eq_ignore_ascii_case(SERF_HEALTH) {
            return Some(Self::Liveness(id.into()));
        }
        (folded == NODE_MAINTENANCE || folded.starts_with(SERVICE_MAINTENANCE_PREFIX))
            .then(|| Self::Maintenance(id.into()))
    }

    /// Returns `true` if `id` is reserved for the node or for an instance other than `service_id`.
    /// Writing such a check requires `node:write`, even if the check does not exist yet.
    pub fn requires_node_write(id: &str, service_id: &str) -> bool {
        let maintenance_id = || format!("{SERVICE_MAINTENANCE_PREFIX}:{service_id}").to_lowercase();
        Self::detect(id).is_some() && id.to_lowercase() != maintenance_id()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::agent::{CheckDefinition, ServiceDefinition};

    #[test]
    fn definitions_reject_reserved_ids() {
        for id in ["serfHealth", "SERFHEALTH", "_Node_Maintenance", "_service_maintenance:db"] {
            let check = json!({"CheckID": id, "Name": "c", "TTL": "1s"});
            let validate_service = |body| ServiceDefinition::decode(&body).unwrap().validate();
            let validate_check =
                |body| CheckDefinition::decode(&body).unwrap().validate_registration();
            let sidecar = json!({"SidecarService": {"Checks": [check]}});
            for error in [
                validate_service(json!({"Name": "web", "Check": check})).unwrap_err().to_string(),
                validate_service(json!({"Name": "web", "Connect": sidecar}))
                    .unwrap_err()
                    .to_string(),
                validate_check(check.clone()).unwrap_err().to_string(),
                validate_check(json!({"Name": id, "TTL": "1s"})).unwrap_err().to_string(),
            ] {
                assert!(error.contains(&format!("check ID \"{id}\" is reserved")), "{error}");
            }
        }
        assert_eq!(ReservedCheckId::detect("serfHealth2"), None);
    }

    #[test]
    fn instance_owns_only_its_maintenance_id() {
        assert!(!ReservedCheckId::requires_node_write("_service_maintenance:web", "Web"));
        assert!(!ReservedCheckId::requires_node_write("service:db", "web"));
        for id in ["_service_maintenance:db", "_node_maintenance", "serfHealth"] {
            assert!(ReservedCheckId::requires_node_write(id, "web"), "{id}");
        }
    }
}
