//! Names the server on which a filter depends, for the calls that fail because of it.

use mesh::{
    jwt::{Keys, Provider, RemoteKeys},
    plan::{FilterChain, Forwarding, Listener, Plan},
};
use model::mesh::traffic::Reason;

use super::entry::{Entry, MAX_KEY_SETS};

/// Returns the JWT providers of a chain, or `None` if it has no filter that verifies tokens.
pub(crate) fn providers(chain: &FilterChain) -> Option<&[Provider]> {
    let Forwarding::Http(http) = &chain.forwarding else { return None };
    let of_intentions = chain.authorization.as_ref().map(|it| it.jwt_providers.as_slice());
    of_intentions.filter(|it| !it.is_empty()).or(http.jwt_providers.as_deref())
}

/// Returns the remote key sets by provider, in the order in which an entry lists their failures.
pub(crate) fn key_sets(chain: &FilterChain) -> impl Iterator<Item = (&str, &RemoteKeys)> {
    let all = providers(chain).into_iter().flatten();
    let remote = all.filter_map(|provider| match &provider.keys {
        Keys::Remote(remote) => Some((&*provider.name, &**remote)),
        _ => None,
    });
    remote.take(MAX_KEY_SETS)
}

/// Describes the dependency that has failed the call of `entry` for `reason`, if there is one.
pub(super) fn describe(
    entry: &Entry<'_>,
    reason: Reason,
    plan: &Plan,
    listener: &Listener,
    chain: &FilterChain,
) -> Option<String> {
    let server = |name: &str| {
        let applied = plan.extensions.iter().filter(|it| it.resources.contains(&listener.name));
        let clusters = applied.filter(|it| &*it.name == name).map(|it| it.change.filter_cluster());
        let known = clusters.filter_map(|cluster| Some(&*plan.clusters.get(cluster?)?.description));
        Some(known.collect::<Vec<_>>().join(" or ")).filter(|it| !it.is_empty())
    };
    match reason {
        Reason::KeySet => {
            // Omit the URI's path and query, which may hold a secret.
            let (provider, remote) = key_sets(chain).nth(entry.failed_key_set()?)?;
            let RemoteKeys { host, port, .. } = remote;
            Some(format!("jwt-provider {provider} gets no key set from {host}, port {port}"))
        }
        Reason::AuthorizationServer => Some(format!(
            "builtin/ext-authz gets no decision from {}",
            server("builtin/ext-authz")?
        )),
        Reason::Wasm => {
            let source =
                server("builtin/wasm").map(|it| format!(", which is downloaded from {it},"));
            Some(format!("the module of builtin/wasm{} does not run", source.unwrap_or_default()))
        }
        _ => None,
    }
}
