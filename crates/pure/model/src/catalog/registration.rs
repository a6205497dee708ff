//! Catalog registrations and deregistrations, and their validation.

use serde::{Deserialize, Serialize};

use super::{HealthCheck, Locality, Node, NodeService};
use crate::{NodeName, Scope, StoredStatus, Str};

/// A node, an optional service instance and any number of checks, written as one Raft log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// Partition and peer that the rows belong to.
    pub scope: Scope,
    /// The node to register. If `skip_node_update` is set and the node already exists, only the
    /// node's name is used.
    pub node: Node,
    /// Skips updating the node if it already exists.
    #[serde(default)]
    pub skip_node_update: bool,
    #[serde(default)]
    pub service: Option<NodeService>,
    /// Checks of the node or of its instances.
    #[serde(default)]
    pub checks: Vec<HealthCheck>,
}

/// An atomic removal of a check, an instance with its checks, or a node with all its rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deregistration {
    /// Partition and peer that the rows belong to.
    pub scope: Scope,
    pub node: NodeName,
    /// Namespace of the instance.
    pub namespace: Str,
    /// ID of the instance to remove. Empty if the request does not name an instance.
    #[serde(default)]
    pub service_id: Str,
    /// ID of the check to remove. Empty if the request does not name a check.
    #[serde(default)]
    pub check_id: Str,
}

/// A validation error in a catalog registration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistrationError {
    #[error("Must provide node")]
    MissingNode,
    /// The node ID is not a UUID.
    #[error("Bad node ID: {0}")]
    BadNodeId(&'static str),
    /// The address is missing and `SkipNodeUpdate` is not set.
    #[error("Must provide address if SkipNodeUpdate is not set")]
    MissingAddress,
    /// The instance's locality has a zone but no region.
    #[error("1 error occurred:\n\t* {0}\n\n")]
    Locality(&'static str),
    /// The instance has an ID but no service name.
    #[error("Must provide service name (Service.Service) when service ID is provided")]
    MissingServiceName,
    /// A check refers to a different node.
    #[error("check node \"{check}\" does not match node \"{node}\"")]
    NodeMismatch {
        /// The node named by the check.
        check: Str,
        /// The node being registered.
        node: Str,
    },
    /// The instance's address is `0.0.0.0` or `::`.
    #[error("Invalid service address")]
    UnspecifiedAddress,
}

impl Registration {
    /// Fills in defaults and validates the registration. Missing service and check IDs default to
    /// the names, and checks without a node get the registration's node.
    ///
    /// # Errors
    /// Returns an error for the first missing or invalid field.
    pub fn normalize(&mut self) -> Result<(), RegistrationError> {
        if self.node.node.is_empty() {
            return Err(RegistrationError::MissingNode);
        }
        // Node IDs imported from a peer are not validated.
        if let (true, Some(problem)) = (self.scope.peer.is_local(), uuid_problem(&self.node.id)) {
            return Err(RegistrationError::BadNodeId(problem));
        }
        if self.node.address.is_empty() && !self.skip_node_update {
            return Err(RegistrationError::MissingAddress);
        }
        self.node.partition = self.scope.partition.clone();
        self.node.peer_name = self.scope.peer.clone();
        if let Some(service) = &mut self.service {
            let locality = service.locality.as_ref().and_then(Locality::problem);
            if let (true, Some(problem)) = (self.scope.peer.is_local(), locality) {
                return Err(RegistrationError::Locality(problem));
            }
            if service.service.is_empty() {
                return Err(RegistrationError::MissingServiceName);
            }
            if matches!(&*service.address, "0.0.0.0" | "::" | "[::]") {
                return Err(RegistrationError::UnspecifiedAddress);
            }
            service.id = service.effective_id().clone();
            if service.weights.passing == 0 {
                service.weights = super::Weights::default();
            }
            service.partition = self.scope.partition.clone();
            service.peer_name = self.scope.peer.clone();
        }
        for check in &mut self.checks {
            check.check_id = check.effective_id().clone();
            if check.node.is_empty() {
                check.node = self.node.node.clone();
            }
            if !check.node.matches_ascii(&self.node.node) {
                return Err(RegistrationError::NodeMismatch {
                    check: check.node.clone().into(),
                    node: self.node.node.clone().into(),
                });
            }
            if check.status.is_empty() {
                check.status = StoredStatus::Critical;
            }
            check.partition = self.scope.partition.clone();
            check.peer_name = self.scope.peer.clone();
        }
        Ok(())
    }
}

/// Returns an error message if `id` is neither empty nor a UUID.
fn uuid_problem(id: &str) -> Option<&'static str> {
    const HYPHEN_OFFSETS: [usize; 4] = [8, 13, 18, 23];
    let is_valid = |(index, byte): (usize, u8)| {
        if HYPHEN_OFFSETS.contains(&index) { byte == b'-' } else { byte.is_ascii_hexdigit() }
    };
    match id.len() {
        0 => None,
        36 if id.bytes().enumerate().all(is_valid) => None,
        36 => Some("uuid is improperly formatted"),
        _ => Some("uuid string is wrong length"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_id_is_uuid_or_empty() {
        assert_eq!(uuid_problem(""), None);
        assert_eq!(uuid_problem("11111111-aAbB-1111-1111-111111111111"), None);
        assert_eq!(uuid_problem("11111111"), Some("uuid string is wrong length"));
        let dotted = "11111111.1111-1111-1111-111111111111";
        assert_eq!(uuid_problem(dotted), Some("uuid is improperly formatted"));
    }
}
