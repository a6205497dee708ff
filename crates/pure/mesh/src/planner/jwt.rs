//! Gives each filter chain the JWT providers that its intentions name.

use std::{collections::BTreeSet, mem};

use super::builder::Builder;
use crate::{
    inbound::jwt_providers_for,
    plan::{FilterChain, Forwarding},
};

/// Sets the providers, and closes the chains whose requirements cannot be enforced.
pub(super) fn apply(builder: &mut Builder<'_>) {
    let mut listeners = mem::take(&mut builder.plan.listeners);
    for listener in &mut listeners {
        let chains = &mut listener.filter_chains;
        let mut requires_jwt = false;
        for chain in chains.iter_mut() {
            requires_jwt |= apply_to_chain(builder, chain);
        }
        if requires_jwt && chains.iter().any(|chain| chain.authorization.is_none()) {
            chains.retain(|chain| chain.authorization.is_some());
            let warning = "MutualTLSMode=permissive has no effect: an intention requires a JWT";
            builder.warn(warning.to_owned());
        }
    }
    builder.plan.listeners = listeners;
}

/// Returns `true` if an intention of the chain requires a JWT.
fn apply_to_chain(builder: &mut Builder<'_>, chain: &mut FilterChain) -> bool {
    let Some(authorization) = &mut chain.authorization else { return false };
    let is_http = !matches!(chain.forwarding, Forwarding::Tcp { .. });
    let service = &authorization.destination;
    match jwt_providers_for(builder.reader, service, &authorization.rules, is_http) {
        Ok(providers) => authorization.jwt_providers = providers,
        Err(reason) => {
            chain.forwarding = Forwarding::Closed { reason };
            return true;
        }
    }
    let mut seen = BTreeSet::new();
    for name in authorization.jwt_providers.iter().filter_map(|it| it.payload_header.as_ref()) {
        if !seen.insert(name) {
            builder.warn(format!(
                "several JWT providers use the header {name:?}, and Envoy sets it only for the \
                 last one: give each its own Forwarding.HeaderName"
            ));
        }
    }
    !authorization.jwt_providers.is_empty()
}
