//! Derives endpoints from instances, and keeps them current at a cost proportional to the change.

use std::{fmt, mem, sync::Arc};

use imbl::OrdMap;
use model::{
    CheckServiceNode, CheckStatus, ServiceKind, ServiceName, Str,
    acl::Authorizer,
    catalog::{Locality, PeerMeta, selectors::InstanceFilter},
    mesh::port,
    prepared_query::PreparedQueryService,
};
use state::{
    Reader, ServiceQuery, feed::InstanceSet, matches_criteria, query::AclVisible, spelling,
};

use super::endpoint_list::{Endpoint, EndpointList, Health};

/// Maximum length of a TLS server name, in bytes.
const MAX_SNI_LEN: usize = 255;

/// The state from which a server refreshes the result of an endpoints query.
#[derive(Clone, Default)]
pub(crate) struct Basis {
    pub(crate) visible: Lookups,
    /// The lookups of `visible`, without ACL filtering. They are updated only when the result has
    /// an error, to find out whether ACLs are its cause.
    pub(crate) unfiltered: Lookups,
}

#[derive(Clone, Default)]
pub(crate) struct Lookups {
    pub(crate) main: Projection,
    /// The instances of the service itself, if `main` contains terminating gateways that forward to
    /// it.
    pub(crate) linked: Projection,
}

impl Basis {
    pub(super) fn adds_only_visible_rows(
        &self,
        old: Option<&Self>,
        authorizer: &Authorizer,
    ) -> bool {
        let is_visible = |row: &CheckServiceNode| row.is_visible_to(authorizer);
        let check = |new: &Projection, old: Option<&Projection>| {
            let Some(new) = &new.instances else { return true };
            match old.and_then(|old| old.instances.as_ref()) {
                Some(old) => {
                    new.changes_from(old).into_iter().filter_map(|(_, row)| row).all(is_visible)
                }
                None => new.iter().all(is_visible),
            }
        };
        check(&self.visible.main, old.map(|old| &old.visible.main))
            && check(&self.visible.linked, old.map(|old| &old.visible.linked))
    }

    pub(crate) fn instance_count(&self) -> usize {
        let sets =
            [&self.visible, &self.unfiltered].map(|it| [&it.main.instances, &it.linked.instances]);
        sets.into_iter().flatten().flatten().map(|set| set.len() + set.hidden_count()).sum()
    }
}

impl fmt::Debug for Basis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Basis").finish_non_exhaustive()
    }
}

/// Everything besides an instance that determines its endpoint.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) is_imported: bool,
    pub(crate) filter: Str,
    pub(crate) only_passing: bool,
    pub(crate) prepared: Option<PreparedQueryService>,
    /// If set, the proxies that do not list this port are omitted.
    pub(crate) port: Option<Str>,
    /// If set, instances whose service name differs from this one in case are omitted.
    pub(crate) exact_name: Option<ServiceName>,
    /// `true` if the service behind the terminating gateways has no healthy instance. The gateways
    /// are then taken out of service.
    pub(crate) is_linked_down: bool,
}

/// Counts over all instances of a lookup, from which its [`Selection`] is derived.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) exact_spellings: isize,
    pub(crate) terminating_gateways: isize,
    /// The instances that do not list the selected port, if there is one.
    without_port: isize,
}

/// Address, port, health, weight and locality. Of the instances at one address and port, the first
/// in this order is listed, so a healthy one is preferred.
type Rank = (Str, u16, Health, u16, Option<Arc<Locality>>);

/// The endpoints of one lookup.
#[derive(Clone, Default)]
pub(crate) struct Projection {
    instances: Option<InstanceSet>,
    counts: Counts,
    selection: Selection,
    endpoints: UniqueEndpoints,
    /// Number of instances for which the filter takes too many steps.
    too_costly: usize,
}

/// A list with one endpoint for each address and port.
#[derive(Clone, Default)]
pub(crate) struct UniqueEndpoints {
    pub(crate) list: EndpointList,
    /// The endpoints that `list` omits because it has their address and port, with the number of
    /// copies of each. If a listed endpoint is removed, one of its duplicates takes its place.
    duplicates: OrdMap<Rank, usize>,
}

struct TooCostly;

impl Projection {
    pub(crate) fn is_filtered_by_acls(&self) -> bool {
        self.instances.as_ref().is_some_and(|set| set.hidden_count() > 0)
    }

    pub(crate) const fn has_instance_without_port(&self) -> bool {
        self.counts.without_port > 0
    }

    /// Reads `lookup` again and returns its endpoints, or `None` if the filter is invalid or too
    /// costly.
    ///
    /// Every call must have the same lookup, port and filter, because only the instances that
    /// changed are evaluated.
    pub(crate) fn update(
        &mut self,
        reader: &Reader<'_>,
        lookup: &ServiceQuery,
        port: Option<&str>,
        select: impl FnOnce(Counts) -> Selection,
    ) -> Option<EndpointList> {
        let current = state::query::dialable_instances(reader, lookup, self.instances.as_ref());
        let previous = self.instances.replace(current.clone());
        let changes = match &previous {
            Some(previous) => current.changes_from(previous),
            None => current.iter().map(|new| (None, Some(new))).collect(),
        };
        let removed = || changes.iter().filter_map(|(old, _)| *old);
        let added = || changes.iter().filter_map(|(_, new)| *new);
        removed().for_each(|old| self.counts.add(old, lookup, port, -1));
        added().for_each(|new| self.counts.add(new, lookup, port, 1));

        let earlier = mem::replace(&mut self.selection, select(self.counts));
        let text = &self.selection.filter;
        let filter = (!text.is_empty()).then(|| InstanceFilter::new(text)).transpose().ok()?;
        let evaluate = |it: &CheckServiceNode| self.selection.evaluate(it, filter.as_ref());
        if earlier != self.selection || changes.len() > current.len() / 4 {
            let all: Vec<_> = current.iter().filter_map(evaluate).collect();
            self.too_costly = all.iter().filter(|it| it.is_err()).count();
            self.endpoints = UniqueEndpoints::new(all.into_iter().flatten().collect());
        } else {
            for old in removed().filter_map(evaluate) {
                match old {
                    Ok(endpoint) => self.endpoints.remove(&endpoint),
                    Err(TooCostly) => self.too_costly -= 1,
                }
            }
            for new in added().filter_map(evaluate) {
                match new {
                    Ok(endpoint) => self.endpoints.insert(endpoint),
                    Err(TooCostly) => self.too_costly += 1,
                }
            }
        }
        (self.too_costly == 0).then(|| self.endpoints.list.clone())
    }
}

impl Counts {
    fn add(
        &mut self,
        instance: &CheckServiceNode,
        lookup: &ServiceQuery,
        port: Option<&str>,
        amount: isize,
    ) {
        let is_imported = !lookup.scope.is_local();
        let is_usable = !is_imported || peer_meta(instance).is_some();
        if is_usable && port.is_some_and(|it| !port::is_listed(&instance.service, is_imported, it))
        {
            self.without_port += amount;
        }
        if is_usable && *spelling::of_instance(instance) == lookup.name {
            self.exact_spellings += amount;
        }
        if instance.service.kind == ServiceKind::TerminatingGateway {
            self.terminating_gateways += amount;
        }
    }
}

impl Selection {
    /// Returns the endpoint of an instance, or `None` if the instance is not selected.
    fn evaluate(
        &self,
        instance: &CheckServiceNode,
        filter: Option<&InstanceFilter>,
    ) -> Option<Result<Endpoint, TooCostly>> {
        let spelled = spelling::of_instance(instance);
        let lists = |name: &Str| port::is_listed(&instance.service, self.is_imported, name);
        if (self.is_imported && peer_meta(instance).is_none())
            || !self.port.as_ref().is_none_or(lists)
            || self.exact_name.as_ref().is_some_and(|name| spelled != name && spelled.matches(name))
            || self.prepared.as_ref().is_some_and(|it| !matches_criteria(instance, it))
        {
            return None;
        }
        // Do not apply the filter to a terminating gateway, because the gateway itself applies it
        // to the instances behind it.
        let filter = filter.filter(|_| instance.service.kind != ServiceKind::TerminatingGateway);
        match filter.map_or(Some(true), |filter| filter.matches(instance)) {
            Some(true) => self.endpoint(instance).map(Ok),
            Some(false) => None,
            None => Some(Err(TooCostly)),
        }
    }

    /// Returns the endpoint of an instance, or `None` if the instance lacks an address or a port.
    pub(crate) fn endpoint(&self, instance: &CheckServiceNode) -> Option<Endpoint> {
        let (address, port) = instance.dial_address(self.is_imported);
        let weight = self.weight(instance);
        let health = if weight == 0 { Health::Unhealthy } else { Health::Healthy };
        let locality = Locality::inherited(
            instance.service.locality.as_ref(),
            instance.node.locality.as_ref(),
        );
        (port != 0 && !address.is_empty()).then(|| Endpoint {
            address: address.clone(),
            port,
            weight: weight.max(1),
            health,
            locality: locality.filter(|_| !self.is_imported).cloned().map(Arc::new),
        })
    }

    /// Returns the load balancing weight of an instance, which is 0 if it must get no traffic.
    fn weight(&self, instance: &CheckServiceNode) -> u16 {
        let service = &instance.service;
        match instance.status() {
            _ if self.is_linked_down && service.kind == ServiceKind::TerminatingGateway => 0,
            CheckStatus::Passing => service.weights.passing,
            CheckStatus::Warning if !self.only_passing => service.weights.warning,
            // Treat every instance of a prepared query as passing. The query has already filtered
            // by health, and may ignore a failing check on purpose.
            _ if self.prepared.is_some() => service.weights.passing,
            CheckStatus::Warning | CheckStatus::Critical | CheckStatus::Maintenance => 0,
        }
    }
}

impl UniqueEndpoints {
    /// Sorts endpoints, so that the order of rows does not matter.
    pub(crate) fn new(mut endpoints: Vec<Endpoint>) -> Self {
        let mut unique = Self::default();
        endpoints.sort_by(|a, b| {
            (a.key(), a.health, a.weight, &a.locality).cmp(&(
                b.key(),
                b.health,
                b.weight,
                &b.locality,
            ))
        });
        endpoints.dedup_by(|next, listed| {
            let is_duplicate = next.key() == listed.key();
            if is_duplicate {
                unique.add_duplicate(rank(next));
            }
            is_duplicate
        });
        unique.list = endpoints.into();
        unique
    }

    fn insert(&mut self, endpoint: Endpoint) {
        match self.list.get(endpoint.key()).map(rank) {
            Some(listed) if listed <= rank(&endpoint) => {
                return self.add_duplicate(rank(&endpoint));
            }
            Some(listed) => self.add_duplicate(listed),
            None => {}
        }
        self.list.set(endpoint.key(), Some(endpoint.clone()));
    }

    fn remove(&mut self, endpoint: &Endpoint) {
        let removed = rank(endpoint);
        if self.take_duplicate(&removed) {
            return;
        }
        let next = self.duplicates.get_next(&removed).map(|(next, _)| next.clone());
        let next = next.filter(|(address, port, ..)| (&**address, *port) == endpoint.key());
        if let Some(next) = &next {
            self.take_duplicate(next);
        }
        let next = next.map(|(address, port, health, weight, locality)| Endpoint {
            address,
            port,
            weight,
            health,
            locality,
        });
        self.list.set(endpoint.key(), next);
    }

    fn add_duplicate(&mut self, rank: Rank) {
        *self.duplicates.entry(rank).or_insert(0) += 1;
    }

    /// Removes one duplicate with this rank. Returns `false` if there is none.
    fn take_duplicate(&mut self, rank: &Rank) -> bool {
        let Some(count) = self.duplicates.remove(rank) else { return false };
        if count > 1 {
            self.duplicates.insert(rank.clone(), count - 1);
        }
        true
    }
}

fn rank(endpoint: &Endpoint) -> Rank {
    (
        endpoint.address.clone(),
        endpoint.port,
        endpoint.health,
        endpoint.weight,
        endpoint.locality.clone(),
    )
}

/// Returns an imported instance's metadata, if it suffices to verify the instance.
pub(crate) fn peer_meta(instance: &CheckServiceNode) -> Option<&PeerMeta> {
    let meta = instance.service.connect.peer_meta.as_ref();
    // Validate the server names, because the peer chooses them, and one invalid name would make
    // Envoy reject the whole update.
    let is_sni = |sni: &Str| {
        (1..=MAX_SNI_LEN).contains(&sni.len()) && !sni.contains(|letter: char| letter.is_control())
    };
    let has_ids = |ids: &[Str]| !ids.is_empty() && ids.iter().all(|id| !id.is_empty());
    meta.filter(|meta| meta.sni.first().is_some_and(is_sni) && has_ids(&meta.spiffe_id))
}
