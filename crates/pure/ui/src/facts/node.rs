//! Data for the node page: instances, checks and sessions.

use std::sync::Arc;

use model::{HealthCheck, Node as Row, NodeService, Session, Str};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use crate::place::Place;

/// A local or imported node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub node: Arc<Row>,
    pub services: Vec<Arc<NodeService>>,
    /// Node checks and the checks of the node's service instances.
    pub checks: Vec<Arc<HealthCheck>>,
    /// Sessions bound to the node; always empty for an imported node.
    pub sessions: Vec<Arc<Session>>,
}

impl Node {
    pub(super) fn read(reader: &Reader<'_>, place: &Place, name: &Str) -> Option<Self> {
        let (scope, namespace) = (place.scope(), place.tenancy.namespace.clone());
        let of_node = query::NodeServices {
            scope: scope.clone(),
            namespace: namespace.clone(),
            node: name.clone(),
        };
        let (node, services) = reader.query(&of_node)?;
        let of_checks = query::NodeChecks { scope, namespace, node: name.clone() };
        let checks = reader.query(&of_checks);
        let of_sessions =
            query::NodeSessions { tenancy: place.tenancy.clone(), node: name.clone() };
        let mut sessions = reader.query(&of_sessions);
        sessions.retain(|_| place.peer.is_empty());
        Some(Self { node, services, checks, sessions })
    }
}
