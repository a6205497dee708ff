//! The registry's side of proxy configuration: registrations to watch, and the check that reports a
//! broken configuration.

use std::sync::Arc;

use checks::Outcome;
use model::{
    CheckStatus, HealthCheck, NodeService, Str,
    agent::ScopedId,
    catalog::{CONNECT_PROXY, ExposePath, GATEWAY_KINDS},
    mesh::proxy_status::WithdrawnProxy,
};
use tokio::sync::watch;

use super::{
    Local, Source,
    registry::{ChangeTime, CheckEntry, NewCheck, PROXY_CHECK_PREFIX, Registry},
};

/// The definition of a local proxy.
#[derive(Debug)]
pub(crate) struct ProxyRegistration {
    /// The instance as registered, without central configuration.
    pub(crate) service: Arc<NodeService>,
    pub(crate) exposed_checks: Vec<ExposePath>,
    /// Closes when one of the other fields may have changed.
    pub(crate) changed: watch::Receiver<()>,
}

pub(super) fn is_proxy(service: &NodeService) -> bool {
    *service.kind == *CONNECT_PROXY || GATEWAY_KINDS.contains(&&*service.kind)
}

pub(super) fn problem_check_id(proxy: &ScopedId) -> ScopedId {
    ScopedId::new(&proxy.namespace, &format!("{PROXY_CHECK_PREFIX}{}", proxy.id))
}

impl Local {
    /// Returns the definition of a sidecar or gateway; `None` if `id` is neither.
    pub(crate) fn watch_proxy(&self, id: &ScopedId) -> Option<ProxyRegistration> {
        self.shared.with_registry(|state| {
            let service = Arc::clone(state.proxy(id)?);
            let exposed = state.exposed.values().filter(|exposure| exposure.proxy == *id);
            let exposed_checks = exposed.map(|exposure| exposure.path.clone()).collect();
            let changed = state.proxy_watchers.entry(id.clone()).or_default().subscribe();
            Some(ProxyRegistration { service, exposed_checks, changed })
        })
    }

    pub(crate) fn has_proxy(&self, id: &ScopedId) -> bool {
        self.shared.with_registry(|state| state.proxy(id).is_some())
    }

    pub(crate) fn proxy_ids(&self) -> Vec<ScopedId> {
        self.shared.with_registry(|state| {
            let proxies = state.services.iter().filter(|(_, entry)| is_proxy(&entry.row));
            proxies.map(|(id, _)| id.clone()).collect()
        })
    }

    /// Records the fingerprint of the token with which a proxy has received its configuration.
    pub(crate) fn set_proxy_token(&self, id: &ScopedId, token: &Str) {
        self.shared.with_registry(|state| {
            if state.proxy(id).is_some() && state.proxy_tokens.get(id) != Some(token) {
                state.proxy_tokens.insert(id.clone(), token.clone());
                state.bump_version();
            }
        });
    }

    pub(crate) fn is_proxy_token(&self, id: &ScopedId, token: &Str) -> bool {
        self.shared.with_registry(|state| state.proxy_tokens.get(id) == Some(token))
    }

    /// Sets the proxy's configuration check, or removes it. Returns `true` if that changed it.
    pub(crate) fn set_proxy_problem(&self, id: &ScopedId, problem: Option<Outcome>) -> bool {
        let change_time = self.shared.change_time();
        self.shared.with_registry(|state| state.set_proxy_problem(id, problem, change_time))
    }

    pub(crate) fn proxy_problem(&self, id: &ScopedId) -> Option<String> {
        self.shared.with_registry(|state| Some(state.problem_check(id)?.row.output.to_string()))
    }

    pub(crate) fn is_proxy_broken(&self, id: &ScopedId) -> bool {
        self.shared.with_registry(|state| state.critical_problem(id).is_some())
    }

    pub(crate) fn withdrawn_proxy(&self, id: &ScopedId) -> Option<WithdrawnProxy> {
        self.shared.with_registry(|state| {
            state.critical_problem(id)?;
            let row = state.proxy(id).filter(|_| state.withdrawn.contains(id))?;
            let is_sidecar = *row.kind == *CONNECT_PROXY;
            let service =
                if is_sidecar { &row.proxy.destination_service_name } else { &row.service };
            let [name, kind, service] = [&row.service, &row.kind, service].map(ToString::to_string);
            Some(WithdrawnProxy { name, kind, service })
        })
    }

    /// Runs the failing checks of a proxy, and those that go through it, without waiting for their
    /// intervals.
    pub(crate) fn check_proxy_now(&self, id: &ScopedId) {
        let failing: Vec<ScopedId> = self.shared.with_registry(|state| {
            let exposed = state.exposed.iter().filter(|(_, exposure)| exposure.proxy == *id);
            let own = state.by_service.get(id).into_iter().flatten();
            let is_failing = |check: &&ScopedId| {
                let status = state.checks.get(*check).map(|entry| &*entry.row.status);
                status != Some(CheckStatus::Passing.as_str())
            };
            own.chain(exposed.map(|(check, _)| check)).filter(is_failing).cloned().collect()
        });
        failing.iter().for_each(|check| self.shared.runners.wake(check));
    }
}

impl Registry {
    fn proxy(&self, id: &ScopedId) -> Option<&Arc<NodeService>> {
        self.services.get(id).map(|entry| &entry.row).filter(|row| is_proxy(row))
    }

    pub(super) fn problem_check(&self, proxy: &ScopedId) -> Option<&CheckEntry> {
        self.checks.get(&problem_check_id(proxy)).filter(|entry| entry.definition.is_none())
    }

    fn critical_problem(&self, proxy: &ScopedId) -> Option<&CheckEntry> {
        self.problem_check(proxy).filter(|it| *it.row.status == *CheckStatus::Critical.as_str())
    }

    pub(super) fn set_proxy_problem(
        &mut self,
        proxy: &ScopedId,
        problem: Option<Outcome>,
        change_time: ChangeTime,
    ) -> bool {
        let existing = self.problem_check(proxy).map(|entry| Arc::clone(&entry.row));
        let Some(Outcome { status, output }) = problem else {
            return existing.is_some() && self.remove_check(&problem_check_id(proxy), change_time);
        };
        let is_same = |row: &HealthCheck| *row.status == *status.as_str() && *row.output == *output;
        let Some(service) =
            self.proxy(proxy).filter(|_| !existing.is_some_and(|row| is_same(&row)))
        else {
            return false;
        };
        let id = problem_check_id(proxy);
        let row = HealthCheck {
            name: "Proxy Configuration".into(),
            kind: "proxy-config".into(),
            status: status.as_str().into(),
            output: output.into(),
            service_id: service.id.clone(),
            service_name: service.service.clone(),
            service_tags: service.tags.clone(),
            partition: service.partition.clone(),
            namespace: service.namespace.clone(),
            ..HealthCheck::new(self.node_name.clone(), id.id.clone())
        };
        // A replaced check would keep its status.
        self.remove_check(&id, change_time);
        let check = NewCheck { row, definition: None, source: Source::File, token: None };
        self.put_check(check, None, change_time);
        true
    }
}
