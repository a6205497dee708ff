//! Handlers for hosts and their credentials.

use model::{acl::Required, join::JoinRequest};
use state::Store;

use super::{Handled, Handler, OperationRouter, Origin};
use crate::{
    forward::Effect,
    operation::{
        AutoConfigure, ChangeOwnHost, CreateJoinToken, InspectRemoval, IssueHostTokens, RemoveHost,
        RotateHostTokens, auto_config::auto_configure, join,
    },
};

impl Handler for AutoConfigure {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        // The intro token is the credential.
        Required::Nothing
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        auto_configure(
            &leader.replica,
            &leader.logins,
            &leader.tokens,
            &leader.ca,
            origin.request,
            self,
        )
        .await
    }
}

impl Handler for CreateJoinToken {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        self.run(&leader.replica, origin.request).await
    }
}

impl Handler for JoinRequest {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        // The join token is the credential.
        Required::Nothing
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        join::join(&leader.replica, origin.request, self).await
    }
}

impl Handler for IssueHostTokens {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        self.run(&leader.replica, origin.request).await
    }
}

impl Handler for RemoveHost {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        self.required_permissions(store)
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        self.run(&leader.replica, &leader.autopilot, origin.request).await
    }
}

impl Handler for InspectRemoval {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        self.run(&leader.replica, &leader.proxies, &leader.peerings).await
    }
}

impl Handler for ChangeOwnHost {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        self.run(&leader.replica, &leader.autopilot, origin.request).await
    }
}

impl Handler for RotateHostTokens {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        self.run(&leader.replica, origin.request).await
    }
}
