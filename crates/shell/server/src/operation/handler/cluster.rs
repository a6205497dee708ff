//! Handlers for the servers and the rollback to Consul.

use model::acl::{Access::Write, Required, Resource};
use state::Store;

use super::{Handled, Handler, OperationRouter, Origin, cluster_permission};
use crate::{
    forward::Effect,
    membership::admission::ApproveServer,
    operation::servers::{
        CompareState, RemoveServer, TransferLeadership, compare_state, remove_server,
        transfer_leadership,
    },
    standby::{BeginRollback, CancelRollback},
};

fn required_to_roll_back() -> Required {
    let write = |resource| cluster_permission(resource, Write);
    Required::All(vec![write(Resource::Operator), write(Resource::Acl)])
}

impl Handler for ApproveServer {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Write)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        leader.admission.approve(self).await
    }
}

impl Handler for RemoveServer {
    // This changes Raft itself, where no reply is cached.
    const EFFECT: Effect = Effect::Unrepeatable;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Write)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        remove_server(&leader.replica, &leader.autopilot, &self).await
    }
}

impl Handler for TransferLeadership {
    // This changes Raft itself, where no reply is cached.
    const EFFECT: Effect = Effect::Unrepeatable;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Write)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        transfer_leadership(&leader.replica, &self).await
    }
}

impl Handler for CompareState {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        cluster_permission(Resource::Operator, Write)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        compare_state(&leader.replica).await
    }
}

impl Handler for BeginRollback {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        required_to_roll_back()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.standby.begin_rollback(origin.request, self).await
    }
}

impl Handler for CancelRollback {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        required_to_roll_back()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.standby.cancel_rollback(origin.request).await
    }
}
