//! The facts of one node: what runs on it, and how its checks stand.

use std::sync::Arc;

use model::{HealthCheck, Node as Row, NodeService, Session, Str};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use crate::place::Place;

/// A node of this cluster or of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The node itself.
    pub node: Arc<Row>,
    /// The instances on it.
    pub services: Vec<Arc<NodeService>>,
    /// Its checks and those of its instances.
    pub checks: Vec<Arc<HealthCheck>>,
    /// The sessions that end with it; a peer's are not known.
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
