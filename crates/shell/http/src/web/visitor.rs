//! Identifies the client of a UI request.

use model::Caller;
use server::RpcError;
use ui::UserIdentity;

use super::UiRequest;
use crate::{request::token, uri::query::Params};

/// The client of a UI request: its ACL caller and the identity displayed on the page.
#[derive(Clone, Debug)]
pub(super) struct UiCaller {
    pub(super) caller: Caller,
    pub(super) visitor: UserIdentity,
}

impl UiRequest {
    /// Identifies the client from its headers. Tokens in the URL are ignored, because they would
    /// persist in browser histories and logs.
    pub(super) async fn ui_caller(&self) -> UiCaller {
        let (cluster, agent_tokens) = (self.api.agent().cluster(), self.api.agent().agent_tokens());
        let anonymous = |visitor| UiCaller { caller: agent_tokens.caller(None), visitor };
        if !cluster.acls_enabled() {
            return anonymous(UserIdentity::AclsDisabled);
        }
        let Some(token) = token::find(&Params::default(), &self.headers) else {
            return anonymous(UserIdentity::Anonymous);
        };
        let caller = agent_tokens.caller(Some(token.secret));
        cluster.prepare(&caller).await;
        let (accessor, name) = match cluster.identify(&caller) {
            Ok(identity) => {
                let name = identity.token().map(|token| token.description.clone());
                (identity.accessor().clone(), name.unwrap_or_default())
            }
            Err(RpcError::TokenNotFound { .. }) => return anonymous(UserIdentity::InvalidToken),
            // Ignore other errors, because the page's query fails with the same error and reports
            // it.
            Err(_) => Default::default(),
        };
        UiCaller { caller, visitor: UserIdentity::Authenticated { name, accessor } }
    }
}
