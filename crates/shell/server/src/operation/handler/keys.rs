//! Handlers for certificate authorities and gossip keys.

use model::acl::{
    Access::{Read, Write},
    Required, Resource,
};
use state::Store;

use super::{Handled, Handler, OperationRouter, Origin, cluster_permission};
use crate::{
    agent_ca::{self, InspectAgentCa, RotateAgentCa},
    ca::{SetCa, SetVaultCa, SignLeaf},
    forward::Effect,
    keyring::ChangeKeyring,
};

impl Handler for SetCa {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Write)
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.ca.set_ca(origin.request, self).await
    }
}

impl Handler for SetVaultCa {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        self.required_permissions(store.ca_state().as_deref())
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.ca.set_ca(origin.request, self.0).await
    }
}

impl Handler for InspectAgentCa {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Read)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        agent_ca::inspect(&leader.replica).await
    }
}

impl Handler for RotateAgentCa {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Write)
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        agent_ca::rotate(&leader.replica, origin.request).await
    }
}

impl Handler for ChangeKeyring {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Keyring, Write)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        Box::pin(self.run(&leader.replica)).await
    }
}

impl Handler for SignLeaf {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.ca.sign_leaf(self, origin.host).await
    }
}
