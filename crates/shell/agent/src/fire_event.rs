//! Firing an event: who may, and what becomes of it here.

use model::{Caller, Str, UserEvent, event::REMOTE_EXEC, tenancy::ALL_NAMESPACES};
use server::RpcError;
use uuid::Uuid;

use crate::{Act, Agent, remote_exec};

impl Agent {
    /// Fires an event. It gets its id here.
    ///
    /// # Errors
    /// [`RpcError::InvalidRequest`] when there cannot be such an event, and
    /// [`RpcError::PermissionDenied`] when the caller lacks the right to its name.
    pub fn fire(&self, caller: &Caller, event: UserEvent) -> Result<UserEvent, RpcError> {
        let event = UserEvent { id: Uuid::new_v4().to_string().into(), ..event };
        // First, so that only a caller with permission has patterns compiled.
        self.permit(caller, Act::Fire(&event.name))?;
        let audience =
            event.audience().map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        let services = self.local().services(ALL_NAMESPACES);
        let services = services.values().map(|service| (&*service.service, &*service.tags));
        let is_ours = audience.includes(&self.local().node().node, services);
        let is_ours = is_ours.map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        tracing::debug!(event = &*event.name, id = &*event.id, "new event");
        if &*event.name == REMOTE_EXEC {
            self.events().take(event.clone(), false);
            if is_ours {
                self.run_remotely(&event.payload, &event.id);
            }
        } else {
            self.events().take(event.clone(), is_ours);
        }
        Ok(event)
    }

    /// Does what `consul exec` asks for, if that is allowed here.
    fn run_remotely(&self, payload: &[u8], id: &Str) {
        if self.first_config().disable_remote_exec {
            tracing::info!(%id, "ignoring remote exec event, disabled.");
            return;
        }
        let (agent, payload) = (self.clone(), payload.to_vec());
        self.spawn(async move {
            let work = Box::pin(remote_exec::run(&agent, &payload));
            // A program that runs when the agent stops is ended with it.
            if let Some(Err(error)) = agent.stopping().run_until_cancelled(work).await {
                tracing::error!(%error, "remote exec failed");
            }
        });
    }
}
