//! The registry's side of proxy configuration: registrations to watch, and the check that reports a
//! broken configuration.

use std::{collections::BTreeSet, sync::Arc};

use checks::Outcome;
use model::{
    CheckStatus, HealthCheck, Node, NodeService, ServiceKind, Str, Tenancy, agent::ScopedId,
    intention::Service, mesh::proxy_status::WithdrawnProxy,
};
use proxy_config::{ProxyRegistration, ProxyRegistry};

use crate::{
    Local, Registrant, Source,
    registry::{ChangeTime, CheckEntry, NewCheck, PROXY_CHECK_PREFIX, Registry},
    shared::Shared,
};

/// Handle to the sidecars and gateways in the local registry.
#[derive(Debug)]
pub struct LocalProxies {
    shared: Arc<Shared>,
}

pub(crate) fn is_proxy(service: &NodeService) -> bool {
    service.kind == ServiceKind::ConnectProxy || service.kind.is_gateway()
}

pub(crate) fn problem_check_id(proxy: &ScopedId) -> ScopedId {
    ScopedId::new(&proxy.namespace, &format!("{PROXY_CHECK_PREFIX}{}", proxy.id))
}

impl Local {
    pub fn proxies(&self) -> LocalProxies {
        LocalProxies { shared: Arc::clone(&self.shared) }
    }
}

impl LocalProxies {
    pub fn ids(&self) -> Vec<ScopedId> {
        self.shared.with_registry(|state| {
            let proxies = state.services_with_kind().filter(|(_, entry)| is_proxy(&entry.row));
            proxies.map(|(id, _)| id.clone()).collect()
        })
    }

    /// Returns the services that a local instance belongs to or is the sidecar of.
    pub fn identities(&self) -> BTreeSet<Service> {
        let identity = |row: &NodeService| {
            let is_sidecar = row.kind == ServiceKind::ConnectProxy;
            let name = if is_sidecar { &row.proxy.destination_service_name } else { &row.service };
            let partition = self.shared.node.partition.clone();
            let tenancy = Tenancy { partition, namespace: row.namespace.clone() };
            Service { name: name.clone(), tenancy }
        };
        self.shared
            .with_registry(|state| state.services.values().map(|it| identity(&it.row)).collect())
    }

    /// Returns the distinct registrants of the local proxies and gateways.
    pub fn registrants(&self) -> Vec<Registrant> {
        self.shared.with_registry(|state| {
            let mut registrants = Vec::new();
            for (_, entry) in state.services_with_kind() {
                let registrant = Registrant { source: entry.source, token: entry.token.clone() };
                if !registrants.contains(&registrant) {
                    registrants.push(registrant);
                }
            }
            registrants
        })
    }
}

impl ProxyRegistry for LocalProxies {
    fn node(&self) -> &Arc<Node> {
        &self.shared.node
    }

    fn watch_proxy(&self, id: &ScopedId) -> Option<ProxyRegistration> {
        self.shared.with_registry(|state| {
            let service = state.with_central_caller_header(state.proxy(id)?);
            let exposed = state.exposed.values().filter(|exposure| exposure.proxy == *id);
            let exposed_checks = exposed.map(|exposure| exposure.path.clone()).collect();
            let changed = state.proxy_watchers.entry(id.clone()).or_default().subscribe();
            Some(ProxyRegistration { service, exposed_checks, changed })
        })
    }

    fn has_proxy(&self, id: &ScopedId) -> bool {
        self.shared.with_registry(|state| state.proxy(id).is_some())
    }

    fn set_proxy_token(&self, id: &ScopedId, token: &Str) {
        self.shared.with_registry(|state| {
            if state.proxy(id).is_some() && state.proxy_tokens.get(id) != Some(token) {
                state.proxy_tokens.insert(id.clone(), token.clone());
                state.bump_registration_version();
            }
        });
    }

    fn is_proxy_token(&self, id: &ScopedId, token: &Str) -> bool {
        self.shared.with_registry(|state| state.proxy_tokens.get(id) == Some(token))
    }

    fn set_proxy_problem(&self, id: &ScopedId, problem: Option<Outcome>) -> bool {
        let change_time = self.shared.change_time();
        self.shared.with_registry(|state| state.set_proxy_problem(id, problem, change_time))
    }

    fn proxy_problem(&self, id: &ScopedId) -> Option<String> {
        self.shared.with_registry(|state| Some(state.problem_check(id)?.row.output.to_string()))
    }

    fn is_proxy_broken(&self, id: &ScopedId) -> bool {
        self.shared.with_registry(|state| state.critical_problem(id).is_some())
    }

    fn withdrawn_proxy(&self, id: &ScopedId) -> Option<WithdrawnProxy> {
        self.shared.with_registry(|state| {
            state.critical_problem(id)?;
            let row = state.proxy(id).filter(|_| state.withdrawn.contains(id))?;
            let is_sidecar = row.kind == ServiceKind::ConnectProxy;
            let service =
                if is_sidecar { &row.proxy.destination_service_name } else { &row.service };
            Some(WithdrawnProxy {
                name: row.service.to_string(),
                kind: row.kind.to_string(),
                service: service.to_string(),
            })
        })
    }

    fn check_proxy_now(&self, id: &ScopedId) {
        let failing: Vec<ScopedId> = self.shared.with_registry(|state| {
            let exposed = state.exposed.iter().filter(|(_, exposure)| exposure.proxy == *id);
            let own = state.by_service.get(id).into_iter().flatten();
            let is_failing = |check: &&ScopedId| {
                state
                    .checks
                    .get(*check)
                    .is_none_or(|entry| entry.row.status != CheckStatus::Passing)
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

    pub(crate) fn problem_check(&self, proxy: &ScopedId) -> Option<&CheckEntry> {
        self.checks.get(&problem_check_id(proxy)).filter(|entry| entry.definition.is_none())
    }

    fn critical_problem(&self, proxy: &ScopedId) -> Option<&CheckEntry> {
        self.problem_check(proxy).filter(|it| it.row.status == CheckStatus::Critical)
    }

    pub(crate) fn set_proxy_problem(
        &mut self,
        proxy: &ScopedId,
        problem: Option<Outcome>,
        change_time: ChangeTime,
    ) -> bool {
        let existing = self.problem_check(proxy).map(|entry| Arc::clone(&entry.row));
        let Some(Outcome { status, output }) = problem else {
            return existing.is_some() && self.remove_check(&problem_check_id(proxy), change_time);
        };
        let is_same = |row: &HealthCheck| row.status == status && *row.output == *output;
        let Some(service) =
            self.proxy(proxy).filter(|_| !existing.is_some_and(|row| is_same(&row)))
        else {
            return false;
        };
        let id = problem_check_id(proxy);
        let row = HealthCheck {
            name: "Proxy Configuration".into(),
            kind: "proxy-config".into(),
            status: status.into(),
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
