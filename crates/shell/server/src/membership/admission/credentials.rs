//! The challenge on the secrets in a server's configuration.

use std::net::SocketAddr;

use model::{
    Caller, Secret, Tenancy,
    acl::{Access, Names, Permission, Resource, fingerprint},
};
use rpc::{Mac, Nonce};
use serde::{Deserialize, Serialize};

use crate::{ServerOptions, acl::AclResolver, replica::Replica};

/// Number of hexadecimal digits of a token's fingerprint that are sent. The whole fingerprint would
/// suffice to read the token.
const HINT_DIGITS: usize = 8;
/// Limit on the offers of one server, and on the tokens that are tried for one offer.
const MAX_ATTEMPTS: usize = 16;

/// A challenge to the server at `address`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Challenge {
    pub(super) address: SocketAddr,
    pub(super) nonce: Nonce,
}

/// The response for one credential.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    /// The start of the fingerprint, if the credential is a token.
    hint: Option<String>,
    response: Mac,
}

impl Challenge {
    pub(super) fn respond(self, secret: impl AsRef<[u8]>) -> Mac {
        Mac::new(secret.as_ref(), "admission", self.address, &[self.nonce])
    }

    /// Returns a response to the challenge for each credential of this server: its management
    /// token, its agent token and its gossip keys.
    pub(super) fn offers(self, options: &ServerOptions) -> Vec<Offer> {
        let tokens = [options.acl.initial_management.clone(), options.links.agent_token()];
        let tokens = tokens.into_iter().flatten().map(|token| Offer {
            hint: Some(fingerprint(token.expose()).chars().take(HINT_DIGITS).collect()),
            response: self.respond(token.expose()),
        });
        let keys = options.links.gossip.keys().into_iter();
        let keys = keys.map(|key| Offer { hint: None, response: self.respond(key.expose_bytes()) });
        tokens.chain(keys).take(MAX_ATTEMPTS).collect()
    }

    /// Returns the name of a credential that admits the server which made `offers`.
    pub(super) fn verify(
        self,
        offers: &[Offer],
        replica: &Replica,
        acl: &AclResolver,
    ) -> Option<&'static str> {
        let options = replica.options();
        let keys = options.links.gossip.keys();
        offers.iter().take(MAX_ATTEMPTS).find_map(|offer| {
            let Some(hint) = &offer.hint else {
                let mut expected = keys.iter().map(|key| self.respond(key.expose_bytes()));
                return expected.any(|mac| mac == offer.response).then_some("the gossip key");
            };
            let is_offered =
                |token: &Secret<String>| self.respond(token.expose()) == offer.response;
            if options.acl.initial_management.as_ref().is_some_and(is_offered) {
                return Some("the initial management token");
            }
            let tokens = state::query::tokens_by_fingerprint(&replica.store(), hint, MAX_ATTEMPTS);
            let token = tokens.iter().find(|token| is_offered(&token.secret_id))?;
            is_operator(acl, &token.secret_id).then_some("a token with operator:write")
        })
    }
}

fn is_operator(acl: &AclResolver, token: &Secret<String>) -> bool {
    let permission = Permission {
        resource: Resource::Operator,
        access: Access::Write,
        names: Names::Unnamed,
        tenancy: Tenancy::default(),
    };
    // Require `identity.token()`, which is `None` for the anonymous token. That token's secret is
    // public, so it must not admit a server.
    acl.resolve(&Caller::Client(Some(token.clone())))
        .is_ok_and(|identity| identity.token().is_some() && identity.allows(&permission))
}
