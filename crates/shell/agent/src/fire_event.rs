//! Fires user events. The firing agent authorizes an event, because gossip carries no token.

use model::{Caller, UserEvent};
use server::RpcError;
use uuid::Uuid;

use crate::{
    Agent, AgentAction,
    agent::event_delivery::{matches_filters, receive},
    events,
};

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
