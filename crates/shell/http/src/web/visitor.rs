//! Identifies the client of a UI request.

use model::Caller;
use server::RpcError;
use ui::Visitor;

use super::Visit;
use crate::{request::token, uri::query::Params};

/// The caller for ACL checks, and its identity as shown on the page.
#[derive(Clone, Debug)]
pub(super) struct Guest {
    pub(super) caller: Caller,
    pub(super) visitor: Visitor,
}

impl Visit {
    /// Identifies the client from its headers. Tokens in the URL are ignored, because they would
    /// persist in browser histories and logs.
    pub(super) fn guest(&self) -> Guest {
        let (cluster, own) = (self.api.agent().cluster(), self.api.agent().own_tokens());
        let anonymous = |visitor| Guest { caller: own.caller(None), visitor };
        if !cluster.has_access_control() {
            return anonymous(Visitor::Anybody);
        }
        let Some(token) = token::find(&Params::default(), &self.headers) else {
            return anonymous(Visitor::Anonymous);
        };
        let caller = own.caller(Some(token.secret));
        let (accessor, name) = match cluster.identify(&caller) {
            Ok(identity) => {
                let name = identity.token().map(|token| token.description.clone());
                (identity.accessor().clone(), name.unwrap_or_default())
            }
            Err(RpcError::TokenNotFound { .. }) => return anonymous(Visitor::Former),
            // The page query reports the error.
            Err(_) => Default::default(),
        };
        Guest { caller, visitor: Visitor::Holder { name, accessor } }
    }
}
