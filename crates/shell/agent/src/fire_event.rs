//! Authorization and local delivery of user events.

use model::{Caller, Str, UserEvent, event::REMOTE_EXEC_EVENT, tenancy::ALL_NAMESPACES};
use server::RpcError;
use uuid::Uuid;

use crate::{Agent, AgentAction, remote_exec};

impl Agent {
    /// Assigns the event an ID and fires it.
    ///
    /// # Errors
    /// [`RpcError::InvalidRequest`] if the event is invalid, and [`RpcError::PermissionDenied`] if
    /// the caller lacks `event:write` on its name.
    pub fn fire_event(&self, caller: &Caller, event: UserEvent) -> Result<UserEvent, RpcError> {
        let event = UserEvent { id: Uuid::new_v4().to_string().into(), ..event };
        // Authorize first, so that unauthorized callers cannot trigger regex compilation.
        self.authorize(caller, AgentAction::FireEvent(&event.name))?;
        let audience =
            event.compile_filters().map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        let services = self.local().services(ALL_NAMESPACES);
        let services = services.values().map(|service| (&*service.service, &*service.tags));
        let matches_agent = audience.matches_agent(&self.local().node().node, services);
        let matches_agent =
            matches_agent.map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        tracing::debug!(event = &*event.name, id = &*event.id, "new event");
        if &*event.name == REMOTE_EXEC_EVENT {
            self.events().record(event.clone(), false);
            if matches_agent {
                self.handle_remote_exec(&event.payload, &event.id);
            }
        } else {
            self.events().record(event.clone(), matches_agent);
        }
        Ok(event)
    }

    /// Handles a `consul exec` event, unless remote exec is disabled.
    fn handle_remote_exec(&self, payload: &[u8], id: &Str) {
        if self.startup_config().disable_remote_exec {
            tracing::info!(%id, "ignoring remote exec event, disabled.");
            return;
        }
        let (agent, payload) = (self.clone(), payload.to_vec());
        self.spawn(async move {
            let work = Box::pin(remote_exec::run(&agent, &payload));
            // Shutdown kills a running command.
            if let Some(Err(error)) = agent.stopping().run_until_cancelled(work).await {
                tracing::error!(%error, "remote exec failed");
            }
        });
    }
}
