//! Responses of `/v1/agent/health/service/id/…` and `…/name/…`.

use serde::Serialize;
use serde_json::{Value, json};

use super::AgentService;
use crate::{
    CheckStatus, HealthCheck, NodeName, ServiceName, StoredStatus, Str,
    catalog::{NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX},
};

/// A service instance with its checks and their aggregated status.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentServiceHealth {
    /// The worst status among `checks`.
    #[serde(serialize_with = "word")]
    pub aggregated_status: CheckStatus,
    pub service: AgentService,
    /// The instance's checks and the node checks, ordered by check ID.
    pub checks: Vec<AgentCheck>,
}

fn word<S: serde::Serializer>(status: &CheckStatus, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(status.as_str())
}

impl AgentServiceHealth {
    /// Builds the health status of `service` from `checks`, which must include both node and
    /// instance checks.
    pub fn new<'a>(service: AgentService, checks: impl Iterator<Item = &'a HealthCheck>) -> Self {
        let checks: Vec<&HealthCheck> = checks.collect();
        Self {
            aggregated_status: aggregated_status(checks.iter().copied()),
            service,
            checks: checks.into_iter().map(AgentCheck::from).collect(),
        }
    }

    /// Serializes `ServiceTags` as `[]` instead of `null`, for an instance registered with `"Tags":
    /// []`.
    #[must_use]
    pub fn with_empty_tags(mut self) -> Self {
        for check in self.checks.iter_mut().filter(|check| !check.service_id.is_empty()) {
            check.service_tags.get_or_insert_default();
        }
        self
    }
}

/// Returns the worst status among `checks`, or passing if there are none. A maintenance check
/// outranks all others.
pub fn aggregated_status<'a>(checks: impl Iterator<Item = &'a HealthCheck>) -> CheckStatus {
    checks.map(effective_status).max().unwrap_or(CheckStatus::Passing)
}

fn effective_status(check: &HealthCheck) -> CheckStatus {
    let id = &check.check_id;
    if &**id == NODE_MAINTENANCE || id.starts_with(SERVICE_MAINTENANCE_PREFIX) {
        return CheckStatus::Maintenance;
    }
    check.status.or_critical()
}

/// A check as returned by the `/v1/agent/health/service` endpoints. As in Consul, the type,
/// definition and indexes are always empty.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentCheck {
    pub node: NodeName,
    #[serde(rename = "CheckID")]
    pub check_id: Str,
    pub name: Str,
    pub status: StoredStatus,
    pub notes: Str,
    pub output: Str,
    #[serde(rename = "ServiceID")]
    pub service_id: Str,
    pub service_name: ServiceName,
    pub service_tags: Option<crate::catalog::Tags>,
    #[serde(rename = "Type")]
    pub kind: Str,
    pub exposed_port: u16,
    pub definition: Value,
    pub create_index: u64,
    pub modify_index: u64,
}

impl From<&HealthCheck> for AgentCheck {
    fn from(check: &HealthCheck) -> Self {
        Self {
            node: check.node.clone(),
            check_id: check.check_id.clone(),
            name: check.name.clone(),
            status: check.status.clone(),
            notes: check.notes.clone(),
            output: check.output.clone(),
            service_id: check.service_id.clone(),
            service_name: check.service_name.clone(),
            service_tags: Some(check.service_tags.clone()).filter(|tags| !tags.is_empty()),
            kind: "".into(),
            exposed_port: 0,
            definition: empty_definition(),
            create_index: 0,
            modify_index: 0,
        }
    }
}

fn empty_definition() -> Value {
    json!({
        "Interval": "0s", "Timeout": "0s", "DeregisterCriticalServiceAfter": "0s", "HTTP": "", "Header": null,
        "Method": "", "Body": "", "TLSServerName": "", "TLSSkipVerify": false, "TCP": "", "TCPUseTLS": false,
        "UDP": "", "GRPC": "", "OSService": "", "GRPCUseTLS": false,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::agent::ServiceDefinition;

    fn check(id: &str, status: &str) -> HealthCheck {
        let mut check = HealthCheck::new("n".into(), id.into());
        check.status = status.into();
        check
    }

    #[test]
    fn aggregates_to_worst_status() {
        let worst = |checks: &[HealthCheck]| aggregated_status(checks.iter()).as_str();
        assert_eq!(worst(&[]), "passing");
        assert_eq!(worst(&[check("a", "passing"), check("b", "warning")]), "warning");
        assert_eq!(worst(&[check("a", "critical"), check("b", "warning")]), "critical");
        let in_maintenance = [check("a", "passing"), check("_service_maintenance:web", "critical")];
        assert_eq!(worst(&in_maintenance), "maintenance");
    }

    /// Recorded from Consul 1.22: `/v1/agent/health/service/name/backend-service`.
    #[test]
    fn json_matches_consul() {
        let definition = ServiceDefinition::decode(&json!({
            "Name": "backend-service", "ID": "backend-2", "Port": 9002, "Address": "127.0.0.1", "Tags": ["v2"],
            "Check": {"TTL": "10m", "Status": "critical", "Notes": "kept failing"},
        }));
        let definition = definition.unwrap();
        let instance = definition.instance();
        let planned = definition.planned_checks("alpha-node", &instance);
        let rows = planned.iter().map(|check| &check.row);
        let health = AgentServiceHealth::new(AgentService::new(&instance, &"dc1".into()), rows);
        let text = serde_json::to_string(&health).unwrap();
        let tail = concat!(
            r#""Checks":[{"Node":"alpha-node","CheckID":"service:backend-2","#,
            r#""Name":"Service 'backend-service' check","Status":"critical","Notes":"kept failing","#,
            r#""Output":"","ServiceID":"backend-2","ServiceName":"backend-service","ServiceTags":["v2"],"#,
            r#""Type":"","ExposedPort":0,"Definition":{"Interval":"0s","Timeout":"0s","#,
            r#""DeregisterCriticalServiceAfter":"0s","HTTP":"","Header":null,"Method":"","Body":"","#,
            r#""TLSServerName":"","TLSSkipVerify":false,"TCP":"","TCPUseTLS":false,"UDP":"","GRPC":"","#,
            r#""OSService":"","GRPCUseTLS":false},"CreateIndex":0,"ModifyIndex":0}]}"#,
        );
        assert!(
            text.starts_with(r#"{"AggregatedStatus":"critical","Service":{"ID":"backend-2","#),
            "{text}"
        );
        assert!(text.ends_with(tail), "{text}");
    }
}
