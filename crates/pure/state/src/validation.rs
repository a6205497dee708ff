//! Validation of the commands and transactions that clients submit, over any transport.
//!
//! The leader validates a request before it authorizes and proposes it. The agent that received the
//! request validates it too, because a leader of an earlier release checks less.
//!
//! These rules do not read the store, and never run on a log entry, so changing one needs no apply
//! version. They must accept everything that agents of the previous release send, within the limits
//! of [`free_form`]. Rules that [`crate::Store::apply`] enforces are part of the log's meaning, and
//! stay there.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, KvEntry, Scope, Str, TxnOperation,
    agent::{validate_instance, validate_instance_meta},
    catalog::Registration,
    envoy_extension::validate_arguments,
    free_form,
    peering::validate_group,
    txn::{CatalogVerb, KvVerb, MAX_OPERATIONS},
};
use serde::Serialize;

use crate::{AclCommand, Command, msgpack, service_copies};

/// Maximum number of peerings whose tunnels one mesh gateway holds.
const MAX_SITES: usize = 10_000;
/// Length of a UUID.
const MAX_PEERING_ID_BYTES: usize = 36;

/// The reason why a request is not proposed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    #[error("{0}")]
    Invalid(String),
    /// A value or a transaction exceeds its size limit.
    #[error("{0}")]
    TooLarge(String),
}

impl Command {
    /// Validates a command that a client submitted, normalizes its config entry, if any, and drops
    /// large data that the store would overwrite. Repeating the call changes nothing.
    ///
    /// `max_value_size` is the servers' limit for a KV value in bytes, if the caller knows it.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    #[allow(clippy::match_same_arms, reason = "each group has its own reason to have no rule")]
    pub fn validate(&mut self, max_value_size: Option<usize>) -> Result<(), ValidationError> {
        match self {
            Self::Register(registration) => {
                service_copies::omit_from_registration(registration);
                validate_registration(registration)
            }
            Self::Deregister(deregistration) => {
                require_local(&deregistration.scope)?;
                require_field("node", &deregistration.node)
            }
            Self::KvPut { entry, .. } | Self::KvAcquire { entry } | Self::KvRelease { entry } => {
                validate_kv_entry(entry, max_value_size)
            }
            Self::KvDelete { key, recurse: false, .. } => require_field("key", key),
            Self::CoordinatesPut(rows) => {
                rows.iter().try_for_each(|row| row.coord.validate().map_err(invalid))
            }
            Self::ConfigPut { tenancy, entry, .. } => {
                entry.set_tenancy(tenancy);
                entry.normalize().map_err(invalid)?;
                validate_storable(&*entry)?;
                validate_extensions(entry)
            }
            Self::ServiceExportPut { export, .. } => {
                validate_resource_name(&export.name)?;
                // Among other problems, an export without services would require no permission.
                reject(export.problem())
            }
            Self::PartitionPut { partition, .. } => partition.validate().map_err(invalid),
            Self::NamespacePut { namespace, .. } => {
                namespace.validate().map_err(invalid)?;
                validate_storable(&*namespace)?;
                reject(namespace.acl_problem())
            }
            // The leader builds these commands itself. As plain commands they would bypass the
            // filtering of a transaction's results and the checks of an operation.
            Self::Txn(_) | Self::SessionCreate(_) | Self::PeeringDelete { .. } => {
                Err(invalid(format_args!("{} cannot be sent as a plain command", self.name())))
            }
            Self::ImportQuotaPut { config, .. } => config.validate().map_err(invalid),
            Self::PeeringTermsPut { terms, .. } => terms.validate().map_err(invalid),
            Self::PeerGroupPut { group, .. } => validate_membership(group.as_deref()),
            Self::GatewayTunnelsPut { peerings, .. } => validate_sites(peerings.as_ref()),
            // Any autopilot setting is allowed, and addresses are checked when they are applied.
            Self::AutopilotPut { .. } | Self::VirtualAddressesPut { .. } => Ok(()),
            // These commands only select stored rows, and a malformed name selects none.
            Self::KvDelete { recurse: true, .. }
            | Self::SessionDestroy { .. }
            | Self::PreparedQueryDelete { .. }
            | Self::ConfigDelete { .. }
            | Self::ConfigHistoryPurge { .. }
            | Self::GatewayVerify(_)
            | Self::ServiceExportDelete { .. }
            | Self::PartitionDelete { .. }
            | Self::NamespaceDelete { .. }
            | Self::NodeForceLeave { .. }
            | Self::JoinTokenRevoke { .. }
            | Self::Acl(
                AclCommand::PolicyDelete { .. }
                | AclCommand::RoleDelete { .. }
                | AclCommand::TokenDelete { .. }
                | AclCommand::Logout { .. }
                | AclCommand::AuthMethodDelete { .. }
                | AclCommand::BindingRuleDelete { .. },
            ) => Ok(()),
            // Authorization denies these commands to every client. The operation or leader task
            // that builds one validates its own input.
            Self::SessionsExpire { .. }
            | Self::PreparedQueryPut { .. }
            | Self::RouteVerdictPut { .. }
            | Self::GatewayRegister(_)
            | Self::TenancyCleanup { .. }
            | Self::CaInitialise(_)
            | Self::CaReplace { .. }
            | Self::PeeringGenerate { .. }
            | Self::PeeringExchange { .. }
            | Self::PeeringPromote { .. }
            | Self::PeeringRoute { .. }
            | Self::AgentCa(_)
            | Self::GossipKeyring(_)
            | Self::PeeringOutages { .. }
            | Self::Freeze(_)
            | Self::PeeringDialer { .. }
            | Self::PeeringTunnel { .. }
            | Self::PeeringEstablish { .. }
            | Self::PeeringTerminate { .. }
            | Self::PeeringCleanup { .. }
            | Self::TrustBundlePut { .. }
            | Self::PeerRemovalsPut { .. }
            | Self::HostTokensRotate(_)
            | Self::PeeringAddresses { .. }
            | Self::ImportBegin { .. }
            | Self::ReplaceImported { .. }
            | Self::StageImported { .. }
            | Self::PatchImported { .. }
            | Self::RetainImported { .. }
            | Self::ReapTombstones { .. }
            | Self::CompareState { .. }
            | Self::RestorePart { .. }
            | Self::Restore { .. }
            | Self::NodesAwait { .. }
            | Self::NodesExpire
            | Self::JoinTokenPut(_)
            | Self::HostJoin { .. }
            | Self::HostRemove { .. }
            | Self::HostService { .. }
            | Self::Removal(_)
            | Self::RaiseApplyVersion { .. }
            | Self::Acl(
                AclCommand::PolicyPut { .. }
                | AclCommand::RolePut { .. }
                | AclCommand::TokenPut { .. }
                | AclCommand::Bootstrap { .. }
                | AclCommand::Expire
                | AclCommand::AuthMethodPut(_)
                | AclCommand::BindingRulePut { .. },
            ) => Ok(()),
        }
    }
}

/// Applies the limits of [`free_form`] to every list and map in `value`. It encodes the value, so
/// frequent writes check their fields directly instead.
pub fn validate_storable(value: &impl Serialize) -> Result<(), ValidationError> {
    let bytes = msgpack::write(Vec::new(), value).map_err(invalid)?;
    msgpack::find_unstorable(&bytes).map_err(invalid)?.map_or(Ok(()), |it| Err(invalid(it)))
}

fn validate_registration(registration: &Registration) -> Result<(), ValidationError> {
    require_local(&registration.scope)?;
    check_free_form(registration).map_err(invalid)?;
    // Service metadata is not validated, because earlier releases accepted any metadata
    // and clients rely on that.
    registration.service.as_ref().map_or(Ok(()), validate_instance).map_err(invalid)
}

fn check_free_form(rows: &Registration) -> Result<(), free_form::Unstorable> {
    free_form::check_node(&rows.node)?;
    rows.service.as_ref().map_or(Ok(()), free_form::check_service)?;
    rows.checks.iter().try_for_each(free_form::check_health_check)
}

fn validate_membership(group: Option<&str>) -> Result<(), ValidationError> {
    group.map_or(Ok(()), validate_group).map_err(invalid)
}

fn validate_sites(ids: Option<&BTreeSet<Str>>) -> Result<(), ValidationError> {
    let Some(ids) = ids else { return Ok(()) };
    if ids.len() <= MAX_SITES && ids.iter().all(|id| id.len() <= MAX_PEERING_ID_BYTES) {
        return Ok(());
    }
    Err(invalid(format_args!("a mesh gateway can report at most {MAX_SITES} IDs of peerings")))
}

/// Validates a transaction. See [`Command::validate`] for `max_value_size`.
pub fn validate_txn(
    operations: &[TxnOperation],
    max_value_size: Option<usize>,
) -> Result<(), ValidationError> {
    validate_txn_len(operations.len())?;
    operations.iter().try_for_each(|operation| validate_txn_operation(operation, max_value_size))
}

/// Validates the number of operations, which a transport can do before it decodes them.
pub fn validate_txn_len(count: usize) -> Result<(), ValidationError> {
    if count <= MAX_OPERATIONS {
        return Ok(());
    }
    Err(ValidationError::TooLarge(format!(
        "Transaction contains too many operations ({count} > {MAX_OPERATIONS})"
    )))
}

/// Validates one operation, for a transport that reports an error for each.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
pub fn validate_txn_operation(
    operation: &TxnOperation,
    max_value_size: Option<usize>,
) -> Result<(), ValidationError> {
    use CatalogVerb::{Cas, Delete, DeleteCas, Get, Set};
    match operation {
        // Do not validate the key of a `DeleteTree`: it is a prefix, and may be empty to select
        // all.
        TxnOperation::Kv(KvVerb::DeleteTree, entry) => validate_value_size(entry, max_value_size),
        TxnOperation::Kv(_, entry) => validate_kv_entry(entry, max_value_size),
        TxnOperation::Service(Set | Cas, node, service) => {
            free_form::check_service(service).map_err(invalid)?;
            validate_instance(service).map_err(invalid)?;
            validate_instance_meta(node, service).map_err(ValidationError::Invalid)
        }
        TxnOperation::DestroySession(_, id) => require_field("ID", id),
        // These operations select a stored row, or are checked when they are applied. Even a row
        // that only selects is written to the log.
        TxnOperation::Service(Get | Delete | DeleteCas, _, service) => {
            free_form::check_service(service).map_err(invalid)
        }
        TxnOperation::Node(Get | Set | Cas | Delete | DeleteCas, node) => {
            free_form::check_node(node).map_err(invalid)
        }
        TxnOperation::Check(Get | Set | Cas | Delete | DeleteCas, check) => {
            free_form::check_health_check(check).map_err(invalid)
        }
    }
}

/// Validates the name of a v2 API resource. The rules are stricter than those for other names.
pub fn validate_resource_name(name: &str) -> Result<(), ValidationError> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if name.len() < 64
        && name.bytes().all(is_allowed)
        && !name.starts_with('-')
        && !name.ends_with('-')
    {
        return Ok(());
    }
    Err(invalid(format_args!(
        "resource.id.name invalid: a resource name must consist of lower case alphanumeric \
         characters or '-', must start and end with an alphanumeric character and be less than 64 \
         characters, got: {name:?}"
    )))
}

fn validate_kv_entry(entry: &KvEntry, max_size: Option<usize>) -> Result<(), ValidationError> {
    require_field("key", &entry.key)?;
    validate_value_size(entry, max_size)
}

fn validate_value_size(entry: &KvEntry, max_size: Option<usize>) -> Result<(), ValidationError> {
    let size = entry.value.len();
    match max_size {
        Some(limit) if size > limit => Err(ValidationError::TooLarge(format!(
            "the value is too large ({size} > {limit} bytes); raise limits.kv_max_value_size on \
             the servers"
        ))),
        _ => Ok(()),
    }
}

/// Rejects a peer's scope: permissions on a local name must not extend to imported rows.
fn require_local(scope: &Scope) -> Result<(), ValidationError> {
    if scope.is_local() {
        Ok(())
    } else {
        Err(invalid("data imported from a peer cannot be modified"))
    }
}

fn require_field(label: &str, value: &str) -> Result<(), ValidationError> {
    if value.is_empty() { Err(invalid(format_args!("Must provide {label}"))) } else { Ok(()) }
}

fn reject(problem: Option<String>) -> Result<(), ValidationError> {
    problem.map_or(Ok(()), |text| Err(ValidationError::Invalid(text)))
}

fn validate_extensions(entry: &ConfigEntry) -> Result<(), ValidationError> {
    let extensions = match entry {
        ConfigEntry::ProxyDefaults(defaults) => &defaults.envoy_extensions,
        ConfigEntry::ServiceDefaults(defaults) => &defaults.envoy_extensions,
        _ => return Ok(()),
    };
    validate_arguments(extensions).map_err(invalid)
}

fn invalid(error: impl std::fmt::Display) -> ValidationError {
    ValidationError::Invalid(error.to_string())
}
