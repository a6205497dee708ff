//! Validation of service definitions. The error messages and the order of validation match
//! Consul's.

use std::{collections::BTreeMap, net::IpAddr};

use super::{
    CheckDefinition, ConnectDefinition, InvalidCheck, MultiError, RawWeights, ServiceDefinition,
    check_row::validate_namespace,
    proxy_rules::{gateway_problems, mesh_ports_problem, proxy_problems},
};
use crate::{
    ServiceKind, Str,
    catalog::{Locality, MetaError, NodeService, ReservedCheckId, validate_meta, validate_ports},
    partitions::InvalidTenancyName,
};

/// Metadata key that mesh gateways may set despite its reserved prefix.
const WAN_FEDERATION_META_KEY: &str = "consul-wan-federation";

/// An invalid service definition. All variants are client errors (400), although Consul returns 500
/// for [`Self::TaggedAddress`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    #[error("Missing service name")]
    MissingName,
    /// The address is `0.0.0.0` or `::`.
    #[error("Invalid service address")]
    UnspecifiedAddress,
    /// DNS weights out of range.
    #[error("Invalid Weights: {0}")]
    Weights(&'static str),
    /// Invalid service metadata.
    #[error("Invalid Service Meta: {0}")]
    Meta(MetaError),
    /// Invalid proxy, gateway or Connect settings.
    #[error("Validation failed: {0}")]
    Service(MultiError),
    /// A check has inconsistent fields.
    #[error("Invalid check: {0}")]
    Check(InvalidCheck),
    /// A sidecar check has inconsistent fields.
    #[error("Invalid check in sidecar_service: {0}")]
    SidecarCheck(InvalidCheck),
    /// A check ID is reserved for the agent.
    #[error("Invalid check: {0}")]
    ReservedCheck(ReservedCheckId),
    /// A check has a status that clients may not set.
    #[error("Status for checks must 'passing', 'warning', 'critical'")]
    CheckStatus,
    /// Invalid sidecar metadata.
    #[error("Invalid SidecarService: {0}")]
    Sidecar(MetaError),
    /// The sidecar is invalid after defaults are applied.
    #[error("Failed Validation: {0}")]
    SidecarRules(MultiError),
    /// The namespace name is invalid.
    #[error("Invalid service: {0}")]
    Namespace(#[from] InvalidTenancyName),
    /// A tagged address does not belong to the IP family that its tag names.
    #[error(transparent)]
    TaggedAddress(#[from] TaggedAddressError),
}

/// An entry of `TaggedAddresses` that does not match the address family in its tag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Service tagged address \"{tag}\" must be a valid {family} address")]
pub struct TaggedAddressError {
    tag: &'static str,
    family: &'static str,
}

impl ServiceDefinition {
    /// Runs all validation that does not depend on agent state.
    ///
    /// # Errors
    /// Returns the first violation. Proxy, gateway and Connect violations are reported together.
    pub fn validate(&self) -> Result<(), DefinitionError> {
        if self.name.is_empty() {
            return Err(DefinitionError::MissingName);
        }
        if matches!(&*self.address, "0.0.0.0" | "::" | "[::]") {
            return Err(DefinitionError::UnspecifiedAddress);
        }
        validate_namespace(&self.namespace)?;
        if let Some(problem) = self.weights.and_then(weights_problem) {
            return Err(DefinitionError::Weights(problem));
        }
        validate_service_meta(&self.kind, &self.meta).map_err(DefinitionError::Meta)?;
        self.validate_row().map_err(DefinitionError::Service)?;
        validate_checks(&self.checks, DefinitionError::Check)?;
        validate_tagged_addresses(&self.tagged_addresses)?;
        self.validate_sidecar()
    }

    /// Validates the fields that a direct catalog registration also validates.
    fn validate_row(&self) -> Result<(), MultiError> {
        let mut problems: Vec<String> =
            self.locality.iter().filter_map(Locality::problem).map(str::to_owned).collect();
        if self.kind == ServiceKind::ConnectProxy && self.has_no_listener() {
            problems.push(format!("Port or SocketPath must be set for a {}", self.kind));
        }
        problems.extend(self.port_independent_problems());
        MultiError::check(problems)
    }

    fn validate_sidecar(&self) -> Result<(), DefinitionError> {
        let Some(raw_sidecar) = &self.connect.sidecar_service else { return Ok(()) };
        validate_checks(&raw_sidecar.checks, DefinitionError::SidecarCheck)?;
        validate_service_meta(&raw_sidecar.kind, &raw_sidecar.meta)
            .map_err(DefinitionError::Sidecar)?;
        if let Some(sidecar) = self.sidecar() {
            let problems = sidecar.port_independent_problems();
            MultiError::check(problems).map_err(DefinitionError::SidecarRules)?;
            validate_tagged_addresses(&sidecar.tagged_addresses)?;
        }
        Ok(())
    }

    fn has_no_listener(&self) -> bool {
        self.port == 0 && self.socket_path.is_empty()
    }

    fn ports_problem(&self) -> Option<String> {
        if self.ports.is_empty() || self.kind.is_typical() {
            return validate_ports(self.port, &self.ports).err().map(|error| error.to_string());
        }
        Some(if self.kind != ServiceKind::ConnectProxy {
            format!("Ports cannot be set for a {}; use Port", self.kind)
        } else if self.proxy.local_service_ports.is_empty() {
            "Ports cannot be set for a connect-proxy; use Port and Proxy.LocalServicePorts".into()
        } else {
            "Ports differs from Proxy.LocalServicePorts; omit Ports".into()
        })
    }

    /// Returns the validation errors that do not depend on an assigned port. These rules can
    /// therefore be applied to a sidecar before the agent assigns its port.
    fn port_independent_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        problems.extend(self.ports_problem());
        problems.extend(mesh_ports_problem(&self.kind, &self.proxy));
        if self.kind == ServiceKind::ConnectProxy {
            problems.extend(proxy_problems(self));
        }
        if self.kind.is_gateway() {
            problems.extend(gateway_problems(self));
        }
        if let Some(sidecar) = &self.connect.sidecar_service {
            if !sidecar.id.is_empty() {
                problems.push(
                    "A SidecarService cannot specify an ID as this is managed by the agent".into(),
                );
            }
            if sidecar.connect.sidecar_service.is_some() {
                problems.push("A SidecarService cannot have a nested SidecarService".into());
            }
        }
        if self.connect.native && self.has_no_listener() {
            problems.push("Port or SocketPath must be set for a Connect native service.".into());
        }
        problems
    }
}

/// Validates an instance registered directly in the catalog, returning all violations.
pub fn validate_instance(row: &NodeService) -> Result<(), MultiError> {
    let definition = ServiceDefinition {
        kind: row.kind.clone(),
        port: row.port,
        ports: row.ports.clone(),
        socket_path: row.socket_path.clone(),
        locality: row.locality.clone(),
        proxy: row.proxy.clone(),
        connect: ConnectDefinition { native: row.connect.native, ..ConnectDefinition::default() },
        partition: row.partition.clone(),
        ..ServiceDefinition::default()
    };
    definition.validate_row()
}

/// Validates the metadata of an instance written by a transaction.
///
/// # Errors
/// Returns Consul's message for the first invalid pair.
pub fn validate_instance_meta(node: &str, row: &NodeService) -> Result<(), String> {
    validate_service_meta(&row.kind, &row.meta).map_err(|error| {
        format!(
            "Invalid Service Meta for node {node} and serviceID {}: {error}",
            row.effective_id()
        )
    })
}

fn weights_problem(weights: RawWeights) -> Option<&'static str> {
    let max = i64::from(u16::MAX);
    if weights.passing < 1 {
        Some("Passing must be greater than 0")
    } else if weights.warning < 0 {
        Some("Warning must be greater or equal than 0")
    } else if weights.passing > max || weights.warning > max {
        Some("DNS Weight must be between 0 and 65535")
    } else {
        None
    }
}

fn validate_service_meta(kind: &ServiceKind, meta: &BTreeMap<Str, Str>) -> Result<(), MetaError> {
    if *kind == ServiceKind::MeshGateway && meta.contains_key(WAN_FEDERATION_META_KEY) {
        let mut meta = meta.clone();
        meta.remove(WAN_FEDERATION_META_KEY);
        return validate_meta(&meta);
    }
    validate_meta(meta)
}

fn validate_checks(
    checks: &[CheckDefinition],
    wrap: fn(InvalidCheck) -> DefinitionError,
) -> Result<(), DefinitionError> {
    checks.iter().try_for_each(|check| check.validate().map_err(wrap))?;
    if let Some(reserved) = checks.iter().find_map(|check| ReservedCheckId::detect(&check.id)) {
        return Err(DefinitionError::ReservedCheck(reserved));
    }
    if checks.iter().all(CheckDefinition::has_settable_status) {
        Ok(())
    } else {
        Err(DefinitionError::CheckStatus)
    }
}

fn validate_tagged_addresses(
    addresses: &BTreeMap<Str, crate::catalog::ServiceAddress>,
) -> Result<(), TaggedAddressError> {
    for (tag, v4) in
        [("lan_ipv4", true), ("wan_ipv4", true), ("lan_ipv6", false), ("wan_ipv6", false)]
    {
        let Some(tagged) = addresses.get(tag) else { continue };
        let ip = tagged.address.parse::<IpAddr>().map(|ip| ip.to_canonical());
        if !ip.is_ok_and(|ip| ip.is_ipv4() == v4) {
            let family = if v4 { "ipv4" } else { "ipv6" };
            return Err(TaggedAddressError { tag, family });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
