//! Handlers for intentions, sessions, prepared queries and the reports of agents.

use model::acl::Required;
use state::Store;

use super::{Handled, Handler, OperationRouter, Origin};
use crate::{
    forward::Effect,
    operation::{
        ChangeIntention, SetPreparedQuery, UpdateCoordinate, intention::change_intention,
        prepared_query::set_prepared_query,
    },
    proxy_status::ReportProxies,
    sessions::{CreateSession, RenewSession},
};

impl Handler for ChangeIntention {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        self.required_permissions(store)
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        change_intention(&leader.replica, origin.request, self).await
    }
}

impl Handler for CreateSession {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.sessions.create_session(origin.request, self).await
    }
}

impl Handler for RenewSession {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, store: &Store) -> Required {
        self.required_permissions(store)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        leader.sessions.renew_session(self).await
    }
}

impl Handler for SetPreparedQuery {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        self.required_permissions(store)
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        set_prepared_query(&leader.replica, origin.request, self).await
    }
}

impl Handler for UpdateCoordinate {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.coordinates.update(&leader.replica, origin.request, self).await
    }
}

impl Handler for ReportProxies {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        leader.proxies.report(self)
    }
}
