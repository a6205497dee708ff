//! The translation of a plan into Envoy's resources.
//!
//! Envoy drains the connections of a filter chain whose configuration changes. Everything that
//! changes in normal operation is therefore a resource of its own, which listeners and clusters
//! refer to by a stable name:
//!
//! | Part of the plan | Resource |
//! | --- | --- |
//! | Leaf certificates and CA roots | Secret (SDS) |
//! | Intentions and removed hosts | Extension (ECDS) |
//! | Routes | Route (RDS) |
//! | Endpoints with IP addresses | Endpoints (EDS) |
//!
//! The exception is a change that takes access from a caller: see `revocations` and `removals`.
//!
//! Envoy keeps the previous version of a resource that it rejects. So user input that Envoy would
//! reject is never passed on: it is replaced by a configuration that fails closed, with a warning.

mod access_log;
mod caller_header;
mod cel;
mod certificate;
mod chain_match;
mod client_cert;
mod closed;
mod cluster;
mod extension;
mod format;
mod gateway_certificate;
mod http;
mod inputs;
mod jwt;
mod limits;
mod listener;
mod matcher;
mod older;
mod output;
mod patch;
mod rbac;
mod removals;
mod revocations;
mod route;
mod route_jwt;
mod secrets;
mod tls;
mod tracing;
mod traffic;
mod traffic_clusters;

use std::{collections::BTreeMap, sync::Arc};

use mesh::plan::{Discovery, EndpointsQuery, Plan, Update};
use model::Str;

pub(crate) use access_log::DEFAULT_ACCESS_LOG_FORMAT;
use inputs::Inputs;
use output::Output;
use removals::Removals;
use revocations::Revocations;
use secrets::Secrets;

use crate::{
    proto::{Bytes, DeltaDiscoveryRequest},
    release::Release,
    resource::{Changes, Resource, ResourceType, Resources, Version},
    traffic::Reporting,
};

/// The current resources of one proxy.
///
/// Besides the encoded resources, a renderer holds only shared references to its inputs.
#[derive(Debug, Default)]
pub struct Renderer {
    envoy: Release,
    plan: Option<Arc<Plan>>,
    inputs: Inputs,
    secrets: Secrets,
    /// Names of the clusters that use each query.
    clusters_by_query: BTreeMap<EndpointsQuery, Vec<Str>>,
    resources: Resources,
    revocations: Revocations,
    removals: Removals,
    reporting: Option<Reporting>,
    warnings: Vec<String>,
}

impl Renderer {
    /// `seed` must be random, so that the IDs of revocations differ from those of earlier streams.
    pub fn new(seed: u64) -> Self {
        Self { revocations: Revocations::new(seed), ..Self::default() }
    }

    /// Makes a new renderer use only the features of `envoy`.
    pub fn for_release(self, envoy: Release) -> Self {
        Self { envoy, ..self }
    }

    /// Adopts the revocations of an earlier stream from Envoy's first request for extensions, and
    /// drains the filter chains whose intentions changed while Envoy was disconnected.
    pub fn resume(&mut self, request: &DeltaDiscoveryRequest) -> Changes {
        let kind = ResourceType::Extension;
        let mut has_difference = false;
        // Envoy may still be draining for a removal, or be about to, and does not say so.
        if request.type_url == ResourceType::Listener.type_url()
            && !request.initial_resource_versions.is_empty()
            && self.removals.has_marks()
        {
            self.revocations.count_drain();
        }
        if request.type_url != kind.type_url() || self.plan.is_none() {
            return Changes::new();
        }
        for (name, version) in &request.initial_resource_versions {
            let reported = Version::parse(version);
            let current = self.resources.get(kind, name);
            if let Some(current) = current.filter(|it| Some(it.version) != reported) {
                self.revocations.resume(current, reported);
                has_difference = true;
            }
        }
        if has_difference { self.render_all() } else { Changes::new() }
    }

    /// Keeps using Envoy's existing secret for each leaf certificate that the stream's `first`
    /// update does not mention. If Envoy lacks that secret, the connections that need it fail.
    pub fn keep_omitted_leaves(&mut self, first: &Update) {
        let identities = first.plan.iter().flat_map(|plan| plan.identities());
        self.inputs.leaves.extend(identities.map(|identity| (identity.clone(), None)));
    }

    /// Applies an update. If it has no plan, only the resources that use its endpoints and
    /// certificates are rendered again, unless it affects others too.
    pub fn apply(&mut self, update: &Update) -> Changes {
        let mut affects_others = self.inputs.merge(update);
        if let Some(hosts) = &update.removed_hosts {
            affects_others |= self.removals.set_hosts(hosts);
        }
        if let Some(plan) = &update.plan {
            // Open connections keep the previous extensions until Envoy has drained them.
            if self.plan.as_ref().is_some_and(|old| extension::drains(old, plan)) {
                self.revocations.count_drain();
            }
            self.plan = Some(Arc::clone(plan));
            self.inputs.denies_all = false;
        }
        if update.plan.is_some() || affects_others {
            self.render_all()
        } else {
            self.render_parts(update)
        }
    }

    /// Sets how Envoy reports its calls, if the plan allows it. Only a change from or to `None`
    /// changes listeners.
    pub fn set_reporting(&mut self, reporting: Option<&Reporting>) -> Changes {
        let mut changes = Changes::new();
        if self.reporting.as_ref() == reporting {
            return changes;
        }
        let previous = std::mem::replace(&mut self.reporting, reporting.cloned());
        let is_allowed = self.plan.as_ref().is_some_and(|plan| plan.destinations.is_some());
        match previous.zip(reporting) {
            Some((old, new)) if is_allowed && old.sampling == new.sampling => {
                let mut output = Output::new(self.envoy);
                traffic_clusters::render(new, Some(&old), &mut output);
                self.store(&output, &mut changes);
                changes
            }
            _ => self.render_all(),
        }
    }

    /// Replaces the bytes of the listeners among `changes` by the equal bytes that `share` returns,
    /// so that several renderers can hold one copy.
    pub fn share_listeners(&mut self, changes: &Changes, share: &dyn Fn(&Resource) -> Bytes) {
        for (kind, name) in changes.iter().filter(|(kind, _)| *kind == ResourceType::Listener) {
            if let Some(listener) = self.resources.get_mut(*kind, name) {
                listener.encoded = share(listener);
            }
        }
    }

    /// Replaces all intentions by a denial, until the next update with a plan.
    pub fn deny_all(&mut self) -> Changes {
        self.inputs.denies_all = true;
        self.render_all()
    }

    /// Like [`Self::deny_all`], for the extensions that an Envoy has from an earlier stream. It
    /// needs no plan, which a revoked token cannot read.
    pub fn deny_all_named(&mut self, extension_names: &[String]) -> Changes {
        let mut output = Output::new(self.envoy);
        let mut changes = Changes::new();
        for name in extension_names {
            rbac::add_denial(name, &mut output);
            // The next stream with a valid token then drains the listener.
            self.revocations.revoke(&name.as_str().into());
        }
        self.revocations.apply_to_versions(&mut output.resources);
        self.store(&output, &mut changes);
        changes
    }

    /// Returns a number that changes whenever a filter chain drains because a caller has lost
    /// access, a host was removed, or an extension has changed.
    pub const fn last_revocation(&self) -> u64 {
        self.revocations.last_id()
    }

    /// Returns the Raft index up to which the resources reflect the removals of hosts.
    pub fn removals_index(&self) -> u64 {
        self.removals.hosts().index
    }

    pub const fn resources(&self) -> &Resources {
        &self.resources
    }

    /// Returns the settings of the plan that Envoy cannot be given, with the consequence of each.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    fn render_all(&mut self) -> Changes {
        let Some(plan) = self.plan.clone() else { return Changes::new() };

        // Index the clusters, so that a later update of endpoints renders only those that it
        // affects.
        self.clusters_by_query.clear();
        for (name, cluster) in &plan.clusters {
            if let Discovery::Query(query) = &cluster.discovery {
                let names = self.clusters_by_query.entry(query.clone());
                names.or_insert_with(|| Vec::with_capacity(1)).push(name.clone());
            }
        }
        self.inputs.find_fallbacks(&plan);

        // Drop the inputs that the plan no longer names.
        let identities = plan.identities();
        self.inputs.endpoints.retain(|query, _| self.clusters_by_query.contains_key(query));
        self.inputs.leaves.retain(|identity, _| identities.contains(identity));

        // Secrets come first, because clusters and listeners may refer only to those that exist.
        let mut output = Output::new(self.envoy);
        self.secrets = Secrets::render(&plan, &self.inputs, &mut output);
        for (name, cluster) in &plan.clusters {
            cluster::render(name, cluster, &plan, &self.inputs, &self.secrets, &mut output);
        }
        let denies_all = self.inputs.denies_all;
        let revocations = &mut self.revocations;
        let reporting = self.reporting.as_ref().filter(|_| plan.destinations.is_some());
        if let Some(reporting) = reporting {
            traffic_clusters::render(reporting, None, &mut output);
        }
        let removals = &mut self.removals;
        listener::render_all(
            &plan,
            &self.secrets,
            denies_all,
            revocations,
            removals,
            reporting,
            &mut output,
        );
        if removals.finish() {
            revocations.count_drain();
        }
        revocations.apply_to_versions(&mut output.resources);
        older::adapt(&mut output);
        extension::apply_all(&plan, &mut output);

        // Remove the resources that were not rendered again, and store the new and changed ones.
        let mut changes = Changes::new();
        for kind in ResourceType::ALL {
            let names = self.resources.of(kind).keys();
            let stale = names.filter(|name| output.resources.get(kind, name).is_none());
            changes.extend(stale.map(|name| (kind, name.clone())));
        }
        for (kind, name) in &changes {
            self.resources.remove(*kind, name);
        }
        self.store(&output, &mut changes);
        self.warnings = output.warnings.into_iter().collect();
        changes
    }

    fn render_parts(&mut self, update: &Update) -> Changes {
        let mut changes = Changes::new();
        let Some(plan) = &self.plan else { return changes };
        let mut output = Output::new(self.envoy);
        for (identity, _) in &update.leaves {
            self.secrets.render_leaf(identity, &self.inputs, &mut output);
        }
        let affected_clusters =
            update.endpoints.iter().filter_map(|(query, _)| self.clusters_by_query.get(query));
        for name in affected_clusters.flatten() {
            let Some(cluster) = plan.clusters.get(name) else { continue };
            cluster::render(name, cluster, plan, &self.inputs, &self.secrets, &mut output);
            // A cluster that gains a host name has its endpoints inline.
            let kind = ResourceType::Endpoints;
            if output.resources.get(kind, name).is_none() && self.resources.remove(kind, name) {
                changes.insert((kind, name.clone()));
            }
        }
        extension::apply_all(plan, &mut output);
        self.store(&output, &mut changes);
        changes
    }

    fn store(&mut self, output: &Output, changes: &mut Changes) {
        for kind in ResourceType::ALL {
            for (name, resource) in output.resources.of(kind) {
                if self.resources.insert(kind, resource.clone()) {
                    changes.insert((kind, name.clone()));
                }
            }
        }
    }
}
