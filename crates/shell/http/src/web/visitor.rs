//! Who asks for a page.

use model::Caller;
use server::RpcError;
use ui::Visitor;

use super::Visit;
use crate::{request::token, uri::query::Params};

/// Whose rights count, and what the page says of them.
#[derive(Clone, Debug)]
pub(super) struct Guest {
    pub(super) caller: Caller,
    pub(super) visitor: Visitor,
}

impl Visit {
    /// A token counts in a header only. In an address it would stay in histories and logs, and so
    /// pages take none from there.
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
            // What is wrong is said in place of the page.
            Err(_) => Default::default(),
        };
        Guest { caller, visitor: Visitor::Holder { name, accessor } }
    }
}
