//! Service and check definitions registered with an agent, and the agent API's views of them.
//!
//! Configuration files and HTTP request bodies decode into the same types, [`ServiceDefinition`]
//! and [`CheckDefinition`]. A validated definition is converted into the catalog rows that the
//! agent syncs, plus a sidecar definition if it requests one. [`AgentService`] and
//! [`AgentServiceHealth`] are the response shapes of the `/v1/agent` endpoints.

mod problems;
mod row_id;

mod check_definition;
mod check_kind;
mod check_row;
mod stored_check;

mod service_definition;

mod proxy_rules;
mod service_rules;

mod instance;
mod sidecar;

mod agent_proxy;
mod agent_service;
mod content_hash;
mod service_health;

pub use agent_proxy::{AgentProxy, AgentUpstream};
pub use agent_service::{AgentConnect, AgentLocality, AgentService};
pub use check_definition::CheckDefinition;
pub use check_kind::{CheckKind, InvalidCheck};
pub use check_row::CheckRegistrationError;
pub use content_hash::content_hash;
pub use instance::PlannedCheck;
pub use problems::MultiError;
pub use proxy_rules::mesh_ports_problem;
pub use row_id::ScopedId;
pub use service_definition::{ConnectDefinition, RawWeights, ServiceDefinition};
pub use service_health::{AgentCheck, AgentServiceHealth, aggregated_status};
pub use service_rules::{
    DefinitionError, TaggedAddressError, validate_instance, validate_instance_meta,
};
pub use sidecar::{SIDECAR_LISTENING_CHECK_NAME, default_sidecar_checks};
