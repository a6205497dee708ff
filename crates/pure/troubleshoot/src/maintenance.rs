//! Maintenance checks, and the commands that end maintenance on the agent that the CLI talks to.

use model::{
    HealthCheck,
    catalog::{NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX},
    tenancy::DEFAULT,
};
use syntax::shell::quoted;

pub(crate) const END_FOR_NODE: &str = "consul maint -disable";

pub(crate) fn end_for_service(namespace: &str, id: &str) -> String {
    // `consul maint` has no flag for the namespace.
    let environment = match namespace {
        "" | DEFAULT => String::new(),
        namespace => format!("CONSUL_NAMESPACE={} ", quoted(namespace)),
    };
    format!("{environment}{END_FOR_NODE} -service {}", quoted(id))
}

pub(crate) fn is_maintenance(check: &HealthCheck) -> bool {
    check.check_id.starts_with(SERVICE_MAINTENANCE_PREFIX) || &*check.check_id == NODE_MAINTENANCE
}
