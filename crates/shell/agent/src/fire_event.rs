//! Fires and delivers user events. The firing agent authorizes an event, because gossip carries no
//! token; every agent applies the filters to its own node and services.

use model::{Caller, UserEvent, event::REMOTE_EXEC_EVENT, tenancy::ALL_NAMESPACES};
use server::RpcError;
use tokio::sync::broadcast::error::RecvError;
use uuid::Uuid;

use crate::{Agent, AgentAction, events, remote_exec};

const NEW_LEADER_EVENT: &str = "consul:new-leader";

impl Agent {
    /// Assigns the event an ID and broadcasts it. This agent has received it on return.
    ///
    /// # Errors
    /// [`RpcError::InvalidRequest`] if the event is invalid, and [`RpcError::PermissionDenied`] if
    /// the caller lacks `event:write` on its name.
    pub fn fire_event(&self, caller: &Caller, event: UserEvent) -> Result<UserEvent, RpcError> {
        let event = UserEvent { id: Uuid::new_v4().to_string().into(), ..event };
        // Authorize first, so that unauthorized callers cannot trigger regex compilation.
        self.authorize(caller, AgentAction::FireEvent(&event.name))?;
        matches_filters(self, &event).map_err(RpcError::InvalidRequest)?;
        let (name, payload) = events::encode(&event).map_err(RpcError::Internal)?;
        self.pool().serf().user_event(&name, &payload).map_err(|error| {
            RpcError::InvalidRequest(format!("error broadcasting event: {error}"))
        })?;
        receive(self);
        Ok(event)
    }
}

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

fn receive(agent: &Agent) {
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
fn matches_filters(agent: &Agent, event: &UserEvent) -> Result<bool, String> {
    let filters = event.compile_filters().map_err(|error| error.to_string())?;
    let services = agent.local().services(ALL_NAMESPACES);
    let services = services.values().map(|service| (&*service.service, &*service.tags));
    filters.matches_agent(&agent.local().node().node, services).map_err(|error| error.to_string())
}
