//! The interface to the proxies that are registered with the agent.

use std::{fmt::Debug, sync::Arc};

use checks::Outcome;
use model::{
    Node, NodeService, Str, agent::ScopedId, catalog::ExposePath,
    mesh::proxy_status::WithdrawnProxy,
};
use tokio::sync::watch;

/// The definition of a local proxy.
#[derive(Debug)]
pub struct ProxyRegistration {
    /// The instance as registered, without central configuration except `caller_header`.
    pub service: Arc<NodeService>,
    pub exposed_checks: Vec<ExposePath>,
    /// Closes when one of the other fields may have changed.
    pub changed: watch::Receiver<()>,
}

/// The registrations and checks of the local proxies. Methods are called under this crate's locks,
/// so they must neither block nor call back into it.
pub trait ProxyRegistry: Debug + Send + Sync {
    fn node(&self) -> &Arc<Node>;

    /// Returns the definition of a sidecar or gateway; `None` if `id` is neither.
    fn watch_proxy(&self, id: &ScopedId) -> Option<ProxyRegistration>;

    fn has_proxy(&self, id: &ScopedId) -> bool;

    /// Records the fingerprint of the token with which a proxy has received its configuration.
    fn set_proxy_token(&self, id: &ScopedId, token: &Str);

    fn is_proxy_token(&self, id: &ScopedId, token: &Str) -> bool;

    /// Sets the proxy's configuration check, or removes it. Returns `true` if that changed it.
    fn set_proxy_problem(&self, id: &ScopedId, problem: Option<Outcome>) -> bool;

    /// Returns the output of the proxy's configuration check, if it has one.
    fn proxy_problem(&self, id: &ScopedId) -> Option<String>;

    /// Returns `true` if the proxy's configuration check is critical.
    fn is_proxy_broken(&self, id: &ScopedId) -> bool;

    /// Describes a broken proxy that anti-entropy has withdrawn from the catalog.
    fn withdrawn_proxy(&self, id: &ScopedId) -> Option<WithdrawnProxy>;

    /// Runs the failing checks of a proxy, and those that go through it, without waiting for their
    /// intervals.
    fn check_proxy_now(&self, id: &ScopedId);
}
