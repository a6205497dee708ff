//! Handlers for ACL objects, tokens and logins.

use model::acl::Required;
use state::Store;

use super::{Handled, Handler, OperationRouter, Origin};
use crate::{
    acl::{BeginOidc, BootstrapAcl, LogIn, SetAclObject, SetToken},
    forward::Effect,
};

impl Handler for SetAclObject {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.acl_objects.set_acl_object(origin.request, self).await
    }
}

impl Handler for SetToken {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.tokens.set_token(origin.request, self).await
    }
}

impl Handler for BootstrapAcl {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        // Bootstrap succeeds only once.
        Required::Nothing
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.tokens.bootstrap_acl(origin.request, self).await
    }
}

impl Handler for LogIn {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        // The request carries its own credential.
        Required::Nothing
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        leader.logins.log_in(origin.request, self).await
    }
}

impl Handler for BeginOidc {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        // The identity provider authenticates the caller.
        Required::Nothing
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        leader.logins.begin_oidc(self).await
    }
}
