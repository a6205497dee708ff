//! Names the restored objects that depend on WAN federation.

use std::collections::{BTreeMap, BTreeSet};

use model::{ConfigEntry, Str, sanitize_name};

use super::SnapshotImport;
use crate::{Key, table_view::Tables};

impl SnapshotImport<'_> {
    /// Warns about each resolver, prepared query and upstream that names another datacenter.
    pub(super) fn warn_about_other_datacenters(&mut self) {
        let tables = Tables::of(&self.store);
        let nodes = tables.nodes.below(&Key::of(&[model::tenancy::DEFAULT, ""]));
        let local: BTreeSet<String> =
            nodes.iter().map(|node| node.datacenter.to_lowercase()).collect();
        let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let mut note = |kind: &str, name: &str, datacenter: &Str| {
            if !datacenter.is_empty() && !local.contains(&datacenter.to_lowercase()) {
                let object = format!("{kind} \"{}\"", sanitize_name(name));
                found.entry(object).or_default().insert(sanitize_name(datacenter));
            }
        };
        for entry in tables.config.rows() {
            let ConfigEntry::ServiceResolver(resolver) = entry else { continue };
            let redirect = resolver.redirect.iter().map(|redirect| &redirect.datacenter);
            let failover = resolver.failover.values().flat_map(|failover| {
                failover
                    .targets
                    .iter()
                    .map(|target| &target.datacenter)
                    .chain(&failover.datacenters)
            });
            redirect
                .chain(failover)
                .for_each(|name| note("the service-resolver", &resolver.name, name));
        }
        for query in tables.prepared_queries.rows() {
            // Name an unnamed query by its service, because its ID is a credential.
            let (kind, name) = if query.name.is_empty() {
                ("an unnamed prepared query for", query.service.service.as_str())
            } else {
                ("the prepared query", &*query.name)
            };
            let failover = &query.service.failover;
            let nearest = (failover.nearest_n > 0).then(|| Str::from("NearestN"));
            let targets = failover.targets.iter().map(|target| &target.datacenter);
            targets
                .chain(&failover.datacenters)
                .chain(&nearest)
                .for_each(|datacenter| note(kind, name, datacenter));
        }
        for service in tables.services.rows().filter(|service| service.peer_name.is_local()) {
            for upstream in &service.proxy.upstreams {
                note(
                    "an upstream of",
                    &service.proxy.destination_service_name,
                    &upstream.datacenter,
                );
            }
        }
        for (object, datacenters) in found {
            let names = Vec::from_iter(datacenters).join(", ");
            self.warn(&format!(
                "{object} refers to another datacenter ({names}), which needs WAN federation; refer to a peer instead"
            ));
        }
    }
}
