//! Delivers user events. Every agent applies an event's filters to its own node and services.

use model::{UserEvent, event::REMOTE_EXEC_EVENT, tenancy::ALL_NAMESPACES};
use tokio::sync::broadcast::error::RecvError;

use super::{Agent, remote_exec};

const NEW_LEADER_EVENT: &str = "consul:new-leader";

/// Delivers the events of other agents. Never returns.
pub(crate) async fn deliver_events(agent: &Agent) {
    let mut arrivals = agent.pool().serf().events();
    loop {
        receive(agent);
        match arrivals.recv().await {
            // After a restore or a recovery, the new leader's catalog may lack this node's
            // services.
            Ok(event) if &*event.name == NEW_LEADER_EVENT && !agent.pool().is_alone() => {
                agent.local().sync_control().request_full_sync();
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

pub(crate) fn receive(agent: &Agent) {
    agent.events().receive(|event| {
        tracing::debug!(event = &*event.name, id = &*event.id, "new event");
        let matches = matches_filters(agent, event).unwrap_or_else(|error| {
            tracing::warn!(event = &*event.name, error, "ignoring an invalid user event");
            false
        });
        let is_exec = &*event.name == REMOTE_EXEC_EVENT;
        if matches && is_exec {
            remote_exec::spawn(agent, event);
        }
        matches && !is_exec
    });
}

/// Validates the event, and returns `true` if its filters select this agent.
pub(crate) fn matches_filters(agent: &Agent, event: &UserEvent) -> Result<bool, String> {
    let filters = event.compile_filters().map_err(|error| error.to_string())?;
    let services = agent.local().services(ALL_NAMESPACES);
    let services = services.values().map(|service| (&*service.service, &*service.tags));
    filters.matches_agent(&agent.local().node().node, services).map_err(|error| error.to_string())
}
