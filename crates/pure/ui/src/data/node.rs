//! Data for the node page: instances, checks and sessions.

use std::sync::Arc;

use model::{HealthCheck, Node as Row, NodeName, NodeService};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::SessionRow;
use crate::location::PageLocation;

/// A local or imported node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub node: Arc<Row>,
    pub services: Vec<Arc<NodeService>>,
    /// Node checks and the checks of the node's service instances.
    pub checks: Vec<Arc<HealthCheck>>,
    /// Sessions bound to the node; always empty for an imported node.
    pub sessions: Vec<SessionRow>,
}

impl Node {
    pub(super) fn read(
        reader: &Reader<'_>,
        location: &PageLocation,
        name: &NodeName,
    ) -> Option<Self> {
        let (scope, namespace) = (location.scope(), location.tenancy.namespace.clone());
        let node_query = query::NodeServices {
            scope: scope.clone(),
            namespace: namespace.clone(),
            node: name.clone(),
        };
        let (node, services) = reader.query(&node_query)?;
        let checks_query = query::NodeChecks { scope, namespace, node: name.clone() };
        let checks = reader.query(&checks_query);
        let sessions_query =
            query::NodeSessions { tenancy: location.tenancy.clone(), node: name.clone() };
        let mut sessions = reader.query(&sessions_query);
        sessions.retain(|_| location.peer.is_local());
        let sessions = sessions.into_iter().map(|row| SessionRow::read(reader, row)).collect();
        Some(Self { node, services, checks, sessions })
    }
}
