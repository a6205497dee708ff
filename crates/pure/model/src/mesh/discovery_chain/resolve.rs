//! Resolves a service to its targets by following redirects, default subsets and failover.

use std::collections::BTreeSet;

use syntax::duration::GoDuration;

use super::{
    ServiceId,
    compile::{Compiler, Purpose},
    graph::{ChainFailover, ChainNode, ChainResolver, ChainTarget},
    protocol,
    step::Step,
    target::{Rewrite, Target},
};
use crate::{
    Str, Tenancy,
    catalog::{MeshGatewayConfig, TransparentProxy},
    config_entry::{
        Entries, Failover, FailoverPolicy, GroupMember, InvalidEntry, SamenessGroup,
        ServiceDefaults, ServiceResolver, reject,
    },
    connect::{self, service_sni},
};

/// Default timeout for new connections.
const DEFAULT_CONNECT_TIMEOUT: GoDuration = GoDuration::from_secs(5);

impl<'e, E: Entries> Compiler<'e, E> {
    /// Builds the resolver node for `step` and returns its key.
    pub(super) fn resolver_node(&mut self, step: &Step) -> Result<Str, InvalidEntry> {
        let target = self.follow_redirects(Target::new(step, self.request))?;
        let id = Str::from(self.id_of(&target));
        let key = Str::from(format!("resolver:{id}"));
        if self.nodes.contains_key(&key) {
            return Ok(key);
        }
        let entry = self.resolver_for(&target.service);
        let mut targets = self.record_targets(&target)?;
        targets.extend(self.resolve_failover(&target, entry)?);
        let mut targets = targets.into_iter();
        let primary = targets.next().unwrap_or_else(|| id.clone());
        let targets: Vec<Str> = targets.collect();
        let resolver = ChainResolver {
            connect_timeout: self.connect_timeout(entry),
            is_default: entry.is_default() && targets.is_empty(),
            request_timeout: entry.request_timeout,
            target: primary,
            failover: (!targets.is_empty())
                .then(|| ChainFailover { targets, policy: self.failover_policy(&target, entry) }),
        };
        let load_balancer = entry.load_balancer.as_ref().filter(|_| self.is_complete()).cloned();
        let policy = resolver.failover.as_ref().map(|failover| &failover.policy);
        self.charge(&(&key, &id, &load_balancer, policy))?;
        self.nodes.insert(key.clone(), ChainNode::Resolver { name: id, resolver, load_balancer });
        Ok(key)
    }

    /// Returns `true` if the chain gets everything that a proxy needs.
    const fn is_complete(&self) -> bool {
        !matches!(self.purpose, Purpose::Validation)
    }

    fn id_of(&self, target: &Target) -> String {
        if self.is_complete() { target.id() } else { target.short_id() }
    }

    /// Follows default subsets and redirects, except those to a sameness group.
    fn follow_redirects(&mut self, mut target: Target) -> Result<Target, InvalidEntry> {
        let mut path = Vec::new();
        let mut visited = BTreeSet::new();
        loop {
            if target.peer.is_local() {
                self.record_protocol(&target.service)?;
            } else if self.is_complete() {
                // The redirect or default subset of a local namesake would lead back from the peer.
                return Ok(target);
            }
            let resolver = self.resolver_for(&target.service);
            let id = self.id_of(&target);
            path.push(target.clone());
            if !visited.insert(id.clone()) {
                let path = path.iter().map(Target::id).collect::<Vec<_>>().join(" -> ");
                return reject(format!("detected circular resolver redirect: [{path}]"));
            }
            if let Some(redirect) = &resolver.redirect
                && redirect.sameness_group.is_empty()
            {
                let other = target.rewritten(&Rewrite::from(redirect), self.request);
                if self.id_of(&other) != id {
                    self.count_failovers_and_redirects(1)?;
                    target = other;
                    continue;
                }
            }
            if target.subset.is_empty() && !resolver.default_subset.is_empty() {
                let subset = resolver.default_subset.clone();
                target = target.rewritten(&Rewrite { subset, ..Rewrite::default() }, self.request);
                continue;
            }
            let service = &*target.service.name;
            let subset = &*target.subset;
            if !subset.is_empty() && !resolver.subsets.contains_key(subset) {
                return reject(format!(
                    "service {service:?} does not have a subset named {subset:?}"
                ));
            }
            return Ok(target);
        }
    }

    /// Records `target` or, if it redirects to a sameness group, the group's targets. Returns their
    /// IDs in order, of which there is at least one.
    fn record_targets(&mut self, target: &Target) -> Result<Vec<Str>, InvalidEntry> {
        let resolver = self.resolver_for(&target.service);
        let redirect = resolver.redirect.as_ref().filter(|_| target.peer.is_local());
        let Some(redirect) = redirect.filter(|redirect| !redirect.sameness_group.is_empty()) else {
            return Ok(vec![self.record_target(target, resolver)?]);
        };
        let group = self.find_group(target, &redirect.sameness_group)?;
        self.record_members(target, group, &Rewrite::from(redirect))
    }

    fn record_target(
        &mut self,
        target: &Target,
        resolver: &ServiceResolver,
    ) -> Result<Str, InvalidEntry> {
        let chain_target = self.build_target(target, resolver)?;
        let id = chain_target.id.clone();
        self.charge(&id)?;
        // Return the stored ID of a repeated target, so that its mentions share one text.
        let id = match self.targets.get_key_value(&id) {
            Some((stored, _)) => stored.clone(),
            None => self.charge(&(&id, &chain_target)).map(|()| id)?,
        };
        self.targets.insert(id.clone(), chain_target);
        Ok(id)
    }

    fn find_group(&self, target: &Target, name: &str) -> Result<&'e SamenessGroup, InvalidEntry> {
        let ServiceId { tenancy, name: service } = &target.service;
        let entries: &'e E = self.entries;
        match entries.sameness_group(&tenancy.partition, name) {
            Some(group) if !group.all_members().is_empty() => Ok(group),
            _ => reject(format!(
                "service {:?} refers to the sameness group {name:?}, which does not exist",
                &**service
            )),
        }
    }

    /// Records the counterpart of `target` in each member of `group`, and returns their IDs. A
    /// member's own redirect to a sameness group is not followed.
    fn record_members(
        &mut self,
        target: &Target,
        group: &SamenessGroup,
        base: &Rewrite,
    ) -> Result<Vec<Str>, InvalidEntry> {
        let members = group.all_members();
        self.count_failovers_and_redirects(members.len())?;
        let mut ids = Vec::new();
        for GroupMember { partition, peer } in members {
            // Members have the same namespaces, whereas other peer targets default to `default`.
            let namespace = if base.namespace.is_empty() {
                target.service.tenancy.namespace.clone()
            } else {
                base.namespace.clone()
            };
            let rewrite = Rewrite { partition, peer, namespace, ..base.clone() };
            let mut other = target.rewritten(&rewrite, self.request);
            if !other.peer.is_local() || other.service != target.service {
                other.subset = Str::default();
            }
            let mut resolver = self.resolver_for(&target.service);
            if other.peer.is_local() {
                other = self.follow_redirects(other)?;
                resolver = self.resolver_for(&other.service);
            }
            ids.push(self.record_target(&other, resolver)?);
        }
        Ok(ids)
    }

    /// Returns the group with `DefaultForFailover` that applies to a target without a resolver.
    /// Partitions in which the service has another protocol are omitted, because a default must not
    /// make a chain invalid.
    fn default_group(&self, target: &Target) -> Option<SamenessGroup> {
        let ServiceId { tenancy, name } = &target.service;
        let is_local = target.peer.is_local()
            && target.datacenter == self.request.datacenter
            && tenancy.partition == self.request.service.tenancy.partition;
        if !is_local || self.resolvers.get(&target.service).is_some_and(Option::is_some) {
            return None;
        }
        let groups = self.entries.sameness_groups(&tenancy.partition);
        let mut group = groups.into_iter().find(|group| group.default_for_failover)?.clone();
        let defaults = self.entries.service_defaults(tenancy, name);
        if defaults.is_some_and(|defaults| !defaults.external_sni.is_empty()) {
            return None;
        }
        group.members.retain(|GroupMember { partition, peer }| {
            let tenancy = Tenancy { partition: partition.clone(), ..tenancy.clone() };
            let member_protocol = || {
                let defaults = self.entries.service_defaults(&tenancy, name);
                protocol(defaults, self.entries.proxy_defaults(partition))
            };
            !peer.is_local() || Some(member_protocol()) == self.protocol
        });
        Some(group)
    }

    fn count_failovers_and_redirects(&mut self, count: usize) -> Result<(), InvalidEntry> {
        self.failover_and_redirect_count += count;
        let limit = self.entries.max_failovers_and_redirects();
        if self.failover_and_redirect_count <= limit {
            return Ok(());
        }
        reject(format!(
            "discovery chain {:?} has more than {limit} failover targets and redirects, counted once per referenced subset; use fewer subsets or targets",
            &*self.request.service.name,
        ))
    }

    fn resolver_for(&self, service: &ServiceId) -> &'e ServiceResolver {
        self.resolvers.get(service).copied().flatten().unwrap_or(self.default_resolver)
    }

    fn connect_timeout(&mut self, resolver: &ServiceResolver) -> GoDuration {
        let configured = match resolver.connect_timeout {
            GoDuration::ZERO => DEFAULT_CONNECT_TIMEOUT,
            timeout => timeout,
        };
        match self.request.overrides.connect_timeout() {
            Some(requested) if requested != configured => {
                self.effective_overrides.connect_timeout = requested.0;
                requested
            }
            _ => configured,
        }
    }

    /// Records the protocol of `service`. Fails if it differs from the protocol of the services
    /// already in the chain.
    pub(super) fn record_protocol(&mut self, service: &ServiceId) -> Result<(), InvalidEntry> {
        let service_defaults = self.entries.service_defaults(&service.tenancy, &service.name);
        let service_protocol =
            protocol(service_defaults, self.entries.proxy_defaults(&service.tenancy.partition));
        let text = service.to_string();
        match &self.protocol {
            Some(common) if *common != service_protocol => reject(format!(
                "discovery chain {:?} uses inconsistent protocols; service {text:?} has {service_protocol:?} which is not {common:?}",
                &*self.request.service.name,
            )),
            _ => {
                self.protocol = Some(service_protocol);
                Ok(())
            }
        }
    }

    /// Builds the [`ChainTarget`] for `target`.
    fn build_target(
        &mut self,
        target: &Target,
        resolver: &ServiceResolver,
    ) -> Result<ChainTarget, InvalidEntry> {
        let Target { service: ServiceId { tenancy, name }, subset, datacenter, peer } = target;
        let defaults = self
            .entries
            .service_defaults(tenancy, name)
            .filter(|_| self.resolvers.contains_key(&target.service));
        let external = defaults.filter(|defaults| !defaults.external_sni.is_empty());
        if external.is_some() {
            check_external(name, resolver)?;
        }
        let global = self.entries.proxy_defaults(&tenancy.partition);
        let is_local =
            peer.is_local() && tenancy.partition == self.request.service.tenancy.partition;
        let preference = resolver.prioritize_by_locality.as_ref();
        let preference =
            preference.or_else(|| global.and_then(|global| global.prioritize_by_locality.as_ref()));
        let internal_sni = self.internal_sni(target);
        let (mesh_gateway, transparent_proxy) = match external {
            Some(_) => Default::default(),
            None => self.dial_settings(defaults, target),
        };
        Ok(ChainTarget {
            connect_timeout: self.connect_timeout(resolver),
            id: self.id_of(target).into(),
            service: name.clone(),
            service_subset: subset.clone(),
            namespace: tenancy.namespace.clone(),
            partition: tenancy.partition.clone(),
            datacenter: datacenter.clone(),
            peer: peer.clone(),
            mesh_gateway,
            subset: resolver.subsets.get(subset).cloned().unwrap_or_default(),
            transparent_proxy,
            external: external.is_some(),
            sni: external
                .map_or_else(|| internal_sni.clone(), |defaults| defaults.external_sni.clone()),
            name: internal_sni,
            prioritize_by_locality: preference.filter(|_| is_local).cloned(),
        })
    }

    /// Returns the mesh-internal SNI of a local target. Returns an empty string for a peer target,
    /// because each imported instance carries the SNI to use.
    fn internal_sni(&self, target: &Target) -> Str {
        let Target { service: ServiceId { tenancy, name }, subset, datacenter, peer } = target;
        if !peer.is_local() || !self.is_complete() {
            return "".into();
        }
        let sni = service_sni(&connect::ServiceId {
            host: self.trust_domain.clone(),
            partition: tenancy.partition.clone(),
            namespace: tenancy.namespace.clone(),
            datacenter: datacenter.clone(),
            name: name.clone().into(),
        });
        if subset.is_empty() { sni.into() } else { format!("{subset}.{sni}").into() }
    }

    /// Returns the mesh gateway mode and transparent proxy settings of a target.
    fn dial_settings(
        &mut self,
        defaults: Option<&ServiceDefaults>,
        target: &Target,
    ) -> (MeshGatewayConfig, TransparentProxy) {
        let service_defaults = defaults.map(|defaults| &defaults.proxy);
        let global = self.entries.proxy_defaults(&target.service.tenancy.partition);
        let layers = || service_defaults.into_iter().chain(global.map(|global| &global.proxy));
        let mut modes = layers().map(|settings| &settings.mesh_gateway.mode);
        let mut mode = modes.find(|mode| !mode.is_empty()).cloned().unwrap_or_default();
        let requested = &self.request.overrides.mesh_gateway;
        if !requested.is_empty() && *requested != mode {
            mode = requested.clone();
            self.effective_overrides.mesh_gateway = requested.clone();
        }
        let dialed_directly = layers().any(|settings| settings.transparent_proxy.dialed_directly);
        let transparent_proxy = TransparentProxy { dialed_directly, ..Default::default() };
        (MeshGatewayConfig { mode }, transparent_proxy)
    }

    /// Resolves the failover targets of `target`, and returns their IDs.
    fn resolve_failover(
        &mut self,
        target: &Target,
        resolver: &ServiceResolver,
    ) -> Result<Vec<Str>, InvalidEntry> {
        let id = self.id_of(target);
        let mut members = match failover_of(target, resolver) {
            None => match self.default_group(target) {
                Some(group) => self.record_members(target, &group, &Rewrite::default())?,
                None => Vec::new(),
            },
            Some(failover) if !failover.sameness_group.is_empty() => {
                let group = self.find_group(target, &failover.sameness_group)?;
                let service = failover.service.clone();
                let namespace = failover.namespace.clone();
                let base = Rewrite { service, namespace, ..Rewrite::default() };
                self.record_members(target, group, &base)?
            }
            Some(failover) => {
                let mut targets = Vec::new();
                let rewrites = Rewrite::from_failover(failover);
                self.count_failovers_and_redirects(rewrites.len())?;
                for rewrite in rewrites {
                    let other = target.rewritten(&rewrite, self.request);
                    if self.id_of(&other) != id {
                        let other = self.follow_redirects(other)?;
                        targets.extend(self.record_targets(&other)?);
                    }
                }
                return Ok(targets);
            }
        };
        members.retain(|member| **member != *id);
        Ok(members)
    }

    fn failover_policy(
        &self,
        target: &Target,
        resolver: &ServiceResolver,
    ) -> Option<FailoverPolicy> {
        if !self.is_complete() {
            return None;
        }
        let global = self.entries.proxy_defaults(&target.service.tenancy.partition);
        let policy = failover_of(target, resolver).and_then(|failover| failover.policy.clone());
        policy.or_else(|| global?.failover_policy.clone())
    }
}

fn failover_of<'r>(target: &Target, resolver: &'r ServiceResolver) -> Option<&'r Failover> {
    resolver.failover.get(&*target.subset).or_else(|| resolver.failover.get("*"))
}

/// Rejects redirects, subsets and failover on a service with an external SNI.
fn check_external(name: &str, resolver: &ServiceResolver) -> Result<(), InvalidEntry> {
    let feature = if resolver.redirect.is_some() {
        "redirects"
    } else if !resolver.subsets.is_empty() {
        "subsets"
    } else if !resolver.failover.is_empty() {
        "failover"
    } else {
        return Ok(());
    };
    reject(format!(
        "service {name:?} has an external SNI set; cannot define {feature} for external services"
    ))
}
