//! Lists the references of config entries, prepared queries and upstreams.

use model::{
    ConfigEntry, PeerName, PreparedQuery, QualifiedName, Scope, ServiceName, Str, Tenancy,
    catalog::Upstream,
    config_entry::{
        Action, ApiGateway, EntryKind, ExportedServices, HttpRouteRule, JwtIssuer, JwtRequirement,
        ResourceReference, SamenessGroup, ServiceIntentions, ServiceResolver,
    },
    intention::Service,
    tenancy::ALL_NAMESPACES,
};
use serde::{Deserialize, Serialize};

/// An object that stored configuration names, with all defaults applied.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Reference {
    /// A local or imported service. `subset` may be empty.
    Service {
        scope: Scope,
        service: QualifiedName,
        subset: Str,
    },
    /// A peering. The consumer of an export must match its name in case too.
    Peer {
        scope: Scope,
        is_exact: bool,
    },
    /// A partition, and a namespace unless that is the wildcard.
    Tenancy(Tenancy),
    /// A sameness group, JWT provider, certificate or API gateway.
    Entry {
        tenancy: Tenancy,
        kind: Str,
        name: Str,
    },
    /// A listener of an API gateway.
    Listener {
        tenancy: Tenancy,
        gateway: Str,
        name: Str,
    },
    /// A service at any member of a sameness group other than the group's own partition.
    GroupService {
        group: Str,
        service: Service,
    },
    PreparedQuery {
        partition: Str,
        name: Str,
    },
    /// A local service that need not be registered, such as the source of an intention. It counts
    /// as missing only if it looks like a misspelling of one that is.
    OptionalService(Service),
}

/// Collects the references of one object, whose own tenancy fills in empty names.
struct List {
    home: Tenancy,
    all: Vec<Reference>,
}

fn or(name: &Str, default: &Str) -> Str {
    if name.is_empty() { default } else { name }.clone()
}

pub(super) fn tenancy_of(entry: &ConfigEntry) -> Tenancy {
    let tenancy = entry.tenancy();
    Tenancy { partition: tenancy.partition().clone(), namespace: tenancy.namespace().clone() }
}

/// Returns the tenancy of the entry to which an entry in `home` refers.
pub(super) fn referenced_tenancy(home: &Tenancy, to: &ResourceReference) -> Tenancy {
    let partition = or(&to.partition, &home.partition);
    Tenancy { partition, namespace: or(&to.namespace, &home.namespace) }
}

impl Reference {
    /// Lists the references of a normalized entry.
    pub fn of_entry(entry: &ConfigEntry) -> Vec<Self> {
        let mut list = List { home: tenancy_of(entry), all: Vec::new() };
        let own = ServiceName::from(entry.name());
        let named = |name: &ServiceName| if name.is_empty() { own.clone() } else { name.clone() };
        let none = &Str::default();
        match entry {
            ConfigEntry::ServiceResolver(resolver) => list.resolver(resolver),
            ConfigEntry::ServiceRouter(router) => {
                for to in router.routes.iter().filter_map(|route| route.destination.as_ref()) {
                    let tenancy = list.tenancy(&to.partition, &to.namespace);
                    list.service("", tenancy, named(&to.service), &to.service_subset);
                }
            }
            ConfigEntry::ServiceSplitter(splitter) => {
                for to in &splitter.splits {
                    let tenancy = list.tenancy(&to.partition, &to.namespace);
                    list.service("", tenancy, named(&to.service), &to.service_subset);
                }
            }
            ConfigEntry::ServiceDefaults(defaults) => {
                for upstream in defaults.upstream_config.iter().flat_map(|it| &it.overrides) {
                    list.member(none, &upstream.peer, false);
                }
            }
            ConfigEntry::ServiceIntentions(intentions) => list.intentions(intentions),
            ConfigEntry::ExportedServices(exports) => list.exports(exports),
            ConfigEntry::SamenessGroup(group) => {
                group.members.iter().for_each(|it| list.member(&it.partition, &it.peer, false));
            }
            ConfigEntry::IngressGateway(gateway) => {
                for to in gateway.listeners.iter().flat_map(|it| it.services.iter()) {
                    list.backend(&to.partition, &to.namespace, &to.name);
                }
                list.optional(list.home.clone(), &own);
            }
            ConfigEntry::TerminatingGateway(gateway) => {
                for to in gateway.services.iter() {
                    list.backend(&to.partition, &to.namespace, &to.name);
                }
                list.optional(list.home.clone(), &own);
            }
            ConfigEntry::ApiGateway(gateway) => {
                for listener in gateway.listeners.iter() {
                    listener.tls.certificates.iter().for_each(|it| list.entry(it));
                    listener.jwt_requirements().for_each(|it| list.providers(it));
                }
                list.optional(list.home.clone(), &own);
            }
            ConfigEntry::HttpRoute(route) => {
                list.parents(&route.parents);
                let required = route.rules.iter().flat_map(HttpRouteRule::jwt_requirements);
                required.for_each(|it| list.providers(it));
                for to in route.rules.iter().flat_map(|rule| rule.services.iter()) {
                    list.backend(&to.partition, &to.namespace, &to.name);
                }
            }
            ConfigEntry::TcpRoute(route) => {
                list.parents(&route.parents);
                for to in route.services.iter() {
                    list.backend(&to.partition, &to.namespace, &to.name);
                }
            }
            ConfigEntry::FileSystemCertificate(_)
            | ConfigEntry::InlineCertificate(_)
            | ConfigEntry::JwtIssuer(_)
            | ConfigEntry::Mesh(_)
            | ConfigEntry::ProxyDefaults(_) => {}
        }
        list.all
    }

    /// Lists the references of a prepared query, in the order in which it tries them.
    pub fn of_query(query: &PreparedQuery) -> Vec<Self> {
        let mut list = List { home: Tenancy::of_partition(&query.partition), all: Vec::new() };
        let lookup = &query.service;
        let none = &Str::default();
        let first = (&lookup.peer, list.tenancy(&lookup.partition, &lookup.namespace));
        let failover = lookup.failover.targets.iter().filter(|it| it.datacenter.is_empty());
        let failover = failover.map(|it| (&it.peer, list.tenancy(&it.partition, &it.namespace)));
        let targets: Vec<_> = [first.clone()].into_iter().chain(failover).collect();
        // The values of a template's variables are known only when it is executed.
        let is_fixed = |name: &str| !name.contains("${");
        for (peer, tenancy) in targets {
            if !(is_fixed(peer) && is_fixed(&tenancy.partition) && is_fixed(&tenancy.namespace)) {
                continue;
            }
            if is_fixed(&lookup.service) && lookup.sameness_group.is_empty() {
                list.service(peer, tenancy, lookup.service.clone(), none);
            } else {
                list.member(&tenancy.partition, peer, false);
            }
        }
        let group = &lookup.sameness_group;
        if is_fixed(group) && is_fixed(&lookup.service) && is_fixed(&lookup.namespace) {
            list.group_service(group, first.1, lookup.service.clone());
        } else if is_fixed(group) {
            list.shared_entry(SamenessGroup::KIND, group);
        }
        list.all
    }

    /// Lists the references of the upstreams of a sidecar in `home`.
    pub fn of_upstreams(home: &Tenancy, upstreams: &[Upstream]) -> Vec<Self> {
        let mut list = List { home: home.clone(), all: Vec::new() };
        for to in upstreams.iter().filter(|upstream| upstream.datacenter.is_empty()) {
            let tenancy = list.tenancy(&to.destination_partition, &to.destination_namespace);
            let name = to.destination_name.clone();
            if &*to.destination_type == "prepared_query" {
                let partition = tenancy.partition;
                list.all.push(Self::PreparedQuery { partition, name: name.into() });
            } else {
                list.service(&to.destination_peer, tenancy, name, &Str::default());
            }
        }
        list.all
    }
}

impl List {
    fn tenancy(&self, partition: &Str, namespace: &Str) -> Tenancy {
        let partition = or(partition, &self.home.partition);
        Tenancy { partition, namespace: or(namespace, &self.home.namespace) }
    }

    fn service(&mut self, peer: &str, tenancy: Tenancy, name: ServiceName, subset: &Str) {
        if name.is_wildcard() {
            self.all.extend(peer.is_empty().then_some(Reference::Tenancy(tenancy)));
        } else {
            let scope = Scope::peer(&tenancy.partition, peer);
            let service = QualifiedName { namespace: tenancy.namespace, name };
            self.all.push(Reference::Service { scope, service, subset: subset.clone() });
        }
    }

    fn backend(&mut self, partition: &Str, namespace: &Str, name: &ServiceName) {
        self.service("", self.tenancy(partition, namespace), name.clone(), &Str::default());
    }

    fn optional(&mut self, tenancy: Tenancy, name: &ServiceName) {
        self.all.push(if name.is_wildcard() || &*tenancy.namespace == ALL_NAMESPACES {
            Reference::Tenancy(tenancy)
        } else {
            Reference::OptionalService(Service { name: name.clone(), tenancy })
        });
    }

    /// Adds a peer or else a partition. Both may be empty.
    fn member(&mut self, partition: &Str, peer: &PeerName, is_exact: bool) {
        if !peer.is_local() {
            let scope = Scope { partition: self.home.partition.clone(), peer: peer.clone() };
            self.all.push(Reference::Peer { scope, is_exact });
        } else if !partition.is_empty() {
            let namespace = ALL_NAMESPACES.into();
            self.all.push(Reference::Tenancy(Tenancy { partition: partition.clone(), namespace }));
        }
    }

    /// Adds a partition-wide entry, unless `name` is empty.
    fn shared_entry(&mut self, kind: &str, name: &Str) {
        if !name.is_empty() {
            let tenancy = Tenancy::of_partition(&self.home.partition);
            self.all.push(Reference::Entry { tenancy, kind: kind.into(), name: name.clone() });
        }
    }

    fn group_service(&mut self, group: &Str, tenancy: Tenancy, name: ServiceName) {
        if !group.is_empty() {
            let service = Service { name, tenancy };
            self.all.push(Reference::GroupService { group: group.clone(), service });
        }
    }

    fn providers(&mut self, jwt: &JwtRequirement) {
        jwt.providers.iter().for_each(|it| self.shared_entry(JwtIssuer::KIND, &it.name));
    }

    fn entry(&mut self, to: &ResourceReference) {
        let tenancy = referenced_tenancy(&self.home, to);
        let name = to.name.clone();
        self.all.push(if &*to.kind == ApiGateway::KIND && !to.section_name.is_empty() {
            Reference::Listener { tenancy, gateway: name, name: to.section_name.clone() }
        } else {
            Reference::Entry { tenancy, kind: to.kind.clone(), name }
        });
    }

    fn parents(&mut self, parents: &[ResourceReference]) {
        for parent in parents {
            // A parent in another partition has no effect, which the entry itself warns of.
            if parent.partition.is_empty() || parent.partition == self.home.partition {
                self.entry(parent);
            }
        }
    }

    fn resolver(&mut self, resolver: &ServiceResolver) {
        let own = ServiceName::from(&resolver.name);
        let named = |name: &ServiceName| if name.is_empty() { own.clone() } else { name.clone() };
        if let Some(to) = resolver.redirect.as_ref().filter(|it| it.datacenter.is_empty()) {
            let tenancy = self.tenancy(&to.partition, &to.namespace);
            if to.sameness_group.is_empty() {
                self.service(&to.peer, tenancy, named(&to.service), &to.service_subset);
            } else {
                self.group_service(&to.sameness_group, tenancy, named(&to.service));
            }
        }
        for failover in resolver.failover.values() {
            let tenancy = self.tenancy(&Str::default(), &failover.namespace);
            let name = named(&failover.service);
            if !failover.sameness_group.is_empty() {
                self.group_service(&failover.sameness_group, tenancy, name);
            } else if failover.targets.is_empty() && failover.datacenters.is_empty() {
                self.service("", tenancy, name, &failover.service_subset);
            }
            for to in failover.targets.iter().filter(|target| target.datacenter.is_empty()) {
                let tenancy = self.tenancy(&to.partition, &to.namespace);
                self.service(&to.peer, tenancy, named(&to.service), &to.service_subset);
            }
        }
    }

    fn intentions(&mut self, intentions: &ServiceIntentions) {
        for source in &intentions.sources {
            self.shared_entry(SamenessGroup::KIND, &source.sameness_group);
            if !source.peer.is_local() {
                self.member(&source.partition, &source.peer, false);
            } else if source.sameness_group.is_empty() && source.action != Some(Action::Deny) {
                self.optional(self.tenancy(&source.partition, &source.namespace), &source.name);
            }
        }
        for provider in intentions.jwt_providers() {
            self.shared_entry(JwtIssuer::KIND, provider);
        }
        self.optional(self.home.clone(), &ServiceName::from(&intentions.name));
    }

    fn exports(&mut self, exports: &ExportedServices) {
        for export in &exports.services {
            if !export.name.is_consul() {
                self.backend(&Str::default(), &export.namespace, &export.name);
            }
            for consumer in &export.consumers {
                self.member(&consumer.partition, &consumer.peer, true);
                self.shared_entry(SamenessGroup::KIND, &consumer.sameness_group);
            }
        }
    }
}
