//! Exposed checks: with `Expose.Checks`, a service's HTTP and gRPC checks go through a plaintext
//! listener of its sidecar, because the service itself may listen only on the sidecar's loopback.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use checks::exposable_path;
use failures::Failure;
use model::{NodeService, ServiceKind, Str, agent::ScopedId, catalog::ExposePath};

use crate::{
    Settings,
    registry::{Exposure, Registry},
};

impl Registry {
    /// Brings the exposed checks in line with the registrations and the central configuration. A
    /// check keeps its port for as long as it is exposed.
    pub(crate) fn update_exposed_checks(&mut self, settings: &Settings) {
        let mut next = self.wanted_exposures(settings);
        if self.is_restoring {
            // Configuration files may yet define the services of the restored checks.
            for (check, exposure) in &self.exposed {
                next.entry(check.clone()).or_insert_with(|| exposure.clone());
            }
        }
        self.assign_ports(&mut next, settings);
        let previous = std::mem::replace(&mut self.exposed, next);
        let mut has_changed_rows = false;
        for check in previous.keys().chain(self.exposed.keys()) {
            let before = previous.get(check);
            let after = self.exposed.get(check);
            for exposure in [before, after].into_iter().flatten().filter(|_| before != after) {
                self.proxy_watchers.remove(&exposure.proxy);
            }
            let port = after.map_or(0, |exposure| exposure.path.listener_port);
            if let Some(entry) = self.checks.get_mut(check)
                && entry.row.exposed_port != port
            {
                Arc::make_mut(&mut entry.row).exposed_port = port;
                has_changed_rows = true;
            }
        }
        if has_changed_rows {
            self.bump_version();
        }
    }

    /// Returns the checks to expose, with port 0.
    fn wanted_exposures(&self, settings: &Settings) -> BTreeMap<ScopedId, Exposure> {
        // Until central configuration has been read, it may be the reason for an exposure.
        let is_undecided = settings.central_config && self.central.is_none();
        let mut wanted = BTreeMap::new();
        for (proxy, entry) in self.services_with_kind() {
            if entry.row.kind != ServiceKind::ConnectProxy
                || entry.row.proxy.destination_service_id.is_empty()
            {
                continue;
            }
            let service = ScopedId::new(&proxy.namespace, &entry.row.proxy.destination_service_id);
            let path = |check: &ScopedId| {
                let path = exposable_path(self.checks.get(check)?.definition.as_deref()?)?;
                Some((check.clone(), path))
            };
            let paths: Vec<(ScopedId, ExposePath)> =
                self.by_service.get(&service).into_iter().flatten().filter_map(path).collect();
            let is_enabled = !paths.is_empty() && self.effective_service(entry).proxy.expose.checks;
            for (check, path) in paths {
                let was_exposed = self.exposed.get(&check).is_some_and(|old| old.proxy == *proxy);
                if is_enabled || is_undecided && was_exposed {
                    let host = proxy_host(&entry.row);
                    wanted.entry(check).or_insert_with(|| Exposure {
                        proxy: proxy.clone(),
                        host,
                        path,
                    });
                }
            }
        }
        wanted
    }

    /// Gives each check its previous port or the lowest unused one. A check without a port is not
    /// exposed.
    fn assign_ports(&mut self, next: &mut BTreeMap<ScopedId, Exposure>, settings: &Settings) {
        for (check, exposure) in next.iter_mut() {
            let previous = self.exposed.get(check);
            exposure.path.listener_port = previous.map_or(0, |old| old.path.listener_port);
        }
        if next.values().all(|exposure| exposure.path.listener_port != 0) {
            self.lacks_expose_ports = false;
            return;
        }
        let mut used: BTreeSet<u16> = next.values().map(|one| one.path.listener_port).collect();
        for row in self.services.values().map(|entry| &entry.row) {
            used.extend(row.port_numbers());
            used.extend(row.proxy.expose.paths.iter().map(|path| path.listener_port));
        }
        let range = settings.expose_ports.clone().into_iter().flatten();
        let mut free = range.filter(|port| !used.contains(port));
        next.retain(|check, Exposure { path, .. }| {
            if path.listener_port == 0 {
                path.listener_port = free.next().unwrap_or(0);
            }
            if path.listener_port == 0 && !std::mem::replace(&mut self.lacks_expose_ports, true) {
                failures::raise!(warn, Failure::Startup, "exposed", %check, "no port is left to expose the check, so it goes directly to the service; widen the range from ports.expose_min_port to ports.expose_max_port");
            }
            path.listener_port != 0
        });
    }
}

/// Returns the host at which the agent reaches a sidecar's exposed listeners.
fn proxy_host(proxy: &NodeService) -> Str {
    let bound = proxy.proxy.config.get("bind_address").and_then(|value| value.as_str());
    let hosts = [bound.unwrap_or_default(), &*proxy.address].into_iter();
    let mut specific = hosts.filter(|host| !matches!(*host, "" | "0.0.0.0" | "::"));
    specific.next().unwrap_or("127.0.0.1").into()
}
