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
        self.broadcast_event(caller, UserEvent { id: Uuid::new_v4().to_string().into(), ..event })
    }

    /// Broadcasts an event that one of Consul's client agents has encoded. The name that is
    /// authorized is the one in the payload, because receivers act on that one.
    ///
    /// # Errors
    /// See [`Self::fire_event`].
    pub fn fire_encoded_event(&self, caller: &Caller, payload: &[u8]) -> Result<(), RpcError> {
        let event = events::decode_payload(payload, 0).ok_or_else(|| {
            RpcError::InvalidRequest("the user event is malformed or too large".into())
        })?;
        self.broadcast_event(caller, event).map(drop)
    }

    fn broadcast_event(&self, caller: &Caller, event: UserEvent) -> Result<UserEvent, RpcError> {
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
