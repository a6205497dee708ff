//! Finds the references whose object does not exist.
//!
//! An object is reported as missing only to a caller that could read it if it existed. For other
//! callers, the result is marked as filtered by ACLs.

use std::collections::BTreeMap;

use model::{
    ConfigEntry, QualifiedName, Scope, ServiceKind, Str, Tenancy,
    acl::{Access::Read, Authorizer, Permission, Required, Resource},
    catalog::CONSUL_SERVICE_NAME,
    config_entry::{
        ApiGateway, Entries, EntryKind, ExportedServices, GroupMember, SamenessGroup,
        permissions::required_to_read,
    },
    intention::Service,
    peering::{referenced_group, validate_name},
    sanitize_name,
    tenancy::{ALL_NAMESPACES, DEFAULT},
};
use serde::{Deserialize, Serialize};
use syntax::spelling::closest;

use super::{
    certificates::{StoredCertificate, stored_certificates},
    list::{Reference, tenancy_of},
    partition_exports::{PartitionExport, exports_of},
};
use crate::{
    Key, Reader,
    keys::name_prefix,
    query::{self, KeyListPolicy, LeaderView, Query, is_allowed},
};

/// Maximum number of missing objects of one kind in a result.
const MAX_MISSING: usize = 100;
/// Maximum number of referrers that are named for one missing object.
const MAX_REFERRERS: usize = 3;
/// Maximum number of searches for a similar name in one query. Each reads all names of its kind.
const MAX_SUGGESTIONS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MissingKind {
    Peer,
    /// A partition or namespace.
    Tenancy,
    /// A config entry, a part of one, or a prepared query.
    Entry,
    /// A service of a peer, or of a sameness group's members.
    Import,
    Service,
}

/// An object that is referred to, but does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    pub kind: MissingKind,
    /// A clause such as `there is no peering "wset"; did you mean west?`.
    pub problem: String,
    /// The first objects that refer to it, such as `service-resolver "db"`.
    pub referrers: Vec<Str>,
    /// The partition and the peer of a missing import, unless a sameness group should provide it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<Scope>,
}

/// Query for the missing objects among some references, in their order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckReferences {
    pub references: Vec<Reference>,
}

/// Query for the missing objects and the stored certificates.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckConfiguration {
    /// `None` selects all partitions.
    pub partition: Option<Str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigurationFacts {
    pub missing: Vec<Missing>,
    /// Number of missing objects of each kind, including those that `missing` omits.
    pub totals: Vec<(MissingKind, usize)>,
    pub certificates: Vec<StoredCertificate>,
    /// The exports to a partition that was created after them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newer_consumers: Vec<PartitionExport>,
}

impl Query for CheckReferences {
    type Output = Vec<Missing>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Vec<Missing> {
        self.read(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(missing: &Vec<Missing>) -> usize {
        missing.len()
    }
}

impl CheckReferences {
    pub fn read(&self, reader: &Reader<'_>) -> Vec<Missing> {
        let mut checker = Checker::new(reader);
        for reference in &self.references {
            checker.add(reference, &[]);
        }
        checker.missing
    }
}

impl Query for CheckConfiguration {
    type Output = ConfigurationFacts;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> ConfigurationFacts {
        self.read(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(facts: &ConfigurationFacts) -> usize {
        facts.missing.len() + facts.certificates.len() + facts.newer_consumers.len()
    }
}

impl CheckConfiguration {
    pub fn read(&self, reader: &Reader<'_>) -> ConfigurationFacts {
        let mut all: BTreeMap<Reference, Vec<Str>> = BTreeMap::new();
        let mut add = |kind: &str, tenancy: &Tenancy, name: &str, references: Vec<Reference>| {
            let referrer = Str::from(format!("{kind} {}", quoted_in(tenancy, name)));
            for reference in references {
                add_referrer(all.entry(reference).or_default(), &referrer);
            }
        };
        let prefix = Key::of(self.partition.as_deref().as_slice());
        let entries = readable_entries(reader, &prefix);
        for entry in &entries {
            add(entry.kind(), &tenancy_of(entry), entry.name(), Reference::of_entry(entry));
        }
        // The list would mark the result as filtered because of partitions that were not asked for.
        let partitions: Vec<Str> = match &self.partition {
            Some(partition) => vec![partition.clone()],
            None => reader.query(&query::PartitionList).iter().map(|it| it.name.clone()).collect(),
        };
        for partition in &partitions {
            for row in reader.query(&query::PreparedQueryList { partition: partition.clone() }) {
                // The ID of an unnamed query is the permission to execute it.
                let name = if row.is_named() { &*row.name } else { "(unnamed)" };
                let tenancy = Tenancy::of_partition(partition);
                add("prepared query", &tenancy, name, Reference::of_query(&row));
            }
            let scope = Scope::local(partition);
            let kind = ServiceKind::ConnectProxy;
            for sidecar in reader.query(&query::InstancesOfKind { scope, kind }) {
                let proxy = &sidecar.service.proxy;
                let namespace = sidecar.service.namespace.clone();
                let home = Tenancy { partition: partition.clone(), namespace };
                let references = Reference::of_upstreams(&home, &proxy.upstreams);
                add("an upstream of", &home, &proxy.destination_service_name, references);
            }
        }
        let mut checker = Checker::new(reader);
        for (reference, referrers) in &all {
            checker.add(reference, referrers);
        }
        let exporters = entries.iter().filter(|entry| entry.kind() == ExportedServices::KIND);
        let exports = exporters.flat_map(|entry| exports_of(reader, entry.tenancy().partition()));
        ConfigurationFacts {
            newer_consumers: exports.filter(|it| it.is_consumer_newer).take(MAX_MISSING).collect(),
            missing: checker.missing,
            totals: checker.totals.into_iter().collect(),
            certificates: stored_certificates(reader, &prefix, &entries, |it| all.contains_key(it)),
        }
    }
}

fn readable_entries<'s>(reader: &Reader<'s>, prefix: &Key) -> Vec<&'s ConfigEntry> {
    let rows = reader.range(&reader.store.config, prefix).into_iter();
    let is_readable = |entry: &&ConfigEntry| {
        may(reader, &required_to_read(&tenancy_of(entry), entry.kind(), entry.name()))
    };
    rows.map(|(_, entry)| &**entry).filter(is_readable).collect()
}

/// Checks a permission, and marks the result as filtered if the reader lacks it.
fn may(reader: &Reader<'_>, required: &Required) -> bool {
    let is_missing = reader.missing_permission(required).is_some();
    reader.mark_filtered(is_missing);
    !is_missing
}

fn add_referrer(referrers: &mut Vec<Str>, referrer: &Str) {
    if referrers.len() < MAX_REFERRERS && !referrers.contains(referrer) {
        referrers.push(referrer.clone());
    }
}

/// Formats `"[[partition/]namespace/]name"`.
fn quoted_in(tenancy: &Tenancy, name: &str) -> String {
    quoted(&model::FullName::new("", tenancy, name).short().to_string())
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", sanitize_name(name))
}

fn in_partition(partition: &str) -> String {
    if partition == DEFAULT { String::new() } else { format!(" in {}", quoted(partition)) }
}

/// The reason why a check of a reference ends early.
enum Stop {
    Missing(MissingKind, String),
    /// The caller may not learn whether the object exists.
    Hidden,
}

struct Checker<'r, 's> {
    reader: &'r Reader<'s>,
    suggestions_left: usize,
    missing: Vec<Missing>,
    /// The position in `missing` of each problem without its suggestion. `None` beyond the limit.
    positions: BTreeMap<String, Option<usize>>,
    totals: BTreeMap<MissingKind, usize>,
    /// An existing name that resembles the one that is being reported.
    similar: Option<Str>,
}

impl<'r, 's> Checker<'r, 's> {
    fn new(reader: &'r Reader<'s>) -> Self {
        Self {
            reader,
            suggestions_left: MAX_SUGGESTIONS,
            missing: Vec::new(),
            positions: BTreeMap::new(),
            totals: BTreeMap::new(),
            similar: None,
        }
    }

    fn add(&mut self, reference: &Reference, referrers: &[Str]) {
        self.similar = None;
        let (kind, problem) = match self.check(reference) {
            Ok(()) => return,
            Err(Stop::Hidden) => return self.reader.mark_filtered(true),
            Err(Stop::Missing(kind, problem)) => (kind, problem),
        };
        let position = *self.positions.entry(problem).or_insert_with_key(|problem| {
            let total = self.totals.entry(kind).or_default();
            *total += 1;
            (*total <= MAX_MISSING).then(|| {
                let hint = self.similar.as_ref().map(|name| format!("; did you mean {name}?"));
                let problem = format!("{problem}{}", hint.unwrap_or_default());
                let peer = match (reference, kind) {
                    (Reference::Service { scope, .. }, MissingKind::Import) => Some(scope.clone()),
                    _ => None,
                };
                self.missing.push(Missing { kind, problem, referrers: Vec::new(), peer });
                self.missing.len() - 1
            })
        });
        if let Some(missing) = position.and_then(|at| self.missing.get_mut(at)) {
            referrers.iter().for_each(|it| add_referrer(&mut missing.referrers, it));
        }
    }

    fn check(&mut self, reference: &Reference) -> Result<(), Stop> {
        match reference {
            Reference::Service { scope, service, subset } if scope.is_local() => {
                let partition = scope.partition.clone();
                let tenancy = Tenancy { partition, namespace: service.namespace.clone() };
                self.tenancy(&tenancy)?;
                self.service(scope, service)?;
                self.subset(&tenancy, &service.name, subset)
            }
            Reference::Service { scope, service, .. } => {
                // Reading imports takes fewer permissions than reading the peering.
                if let Err(missing @ Stop::Missing(..)) = self.peer(scope, false) {
                    return Err(missing);
                }
                self.service(scope, service)
            }
            Reference::Peer { scope, is_exact } => {
                let name = if *is_exact { scope.peer.clone() } else { scope.peer.folded() };
                match referenced_group(&name) {
                    Some(group) => self.peer_group(&scope.partition, group),
                    None => self.peer(scope, *is_exact),
                }
            }
            Reference::Tenancy(tenancy) => self.tenancy(tenancy),
            Reference::Entry { tenancy, kind, name } => self.entry(tenancy, kind, name),
            Reference::Listener { tenancy, gateway, name } => self.listener(tenancy, gateway, name),
            Reference::GroupService { group, service } => self.group_service(group, service),
            Reference::PreparedQuery { partition, name } => {
                let tenancy = Tenancy::of_partition(partition);
                self.require(&Permission::named(Resource::Query, Read, &tenancy, name))?;
                let found = self.reader.resolve_prepared_query(partition, name);
                if matches!(found, Err(query::QueryLookupError::Unknown)) {
                    let problem = format!("there is no prepared query {}", quoted(name));
                    return Err(Stop::Missing(MissingKind::Entry, problem));
                }
                Ok(())
            }
            Reference::OptionalService(Service { name, tenancy }) => {
                self.tenancy(tenancy)?;
                let namespace = tenancy.namespace.clone();
                let service = QualifiedName { namespace, name: name.clone() };
                let checked = self.service(&Scope::local(&tenancy.partition), &service);
                // A name that differs only in its digits is another version, not a misspelling.
                let stem = |name: &str| name.replace(|it: char| it.is_ascii_digit(), "");
                let is_misspelled = self.similar.as_ref().is_some_and(|it| stem(it) != stem(name));
                match checked {
                    Err(Stop::Missing(..)) if !is_misspelled => Ok(()),
                    checked => checked,
                }
            }
        }
    }

    fn require(&self, required: &Required) -> Result<(), Stop> {
        self.reader.missing_permission(required).map_or(Ok(()), |_| Err(Stop::Hidden))
    }

    fn require_that(&self, check: impl FnOnce(&Authorizer) -> bool) -> Result<(), Stop> {
        if is_allowed(self.reader, check) { Ok(()) } else { Err(Stop::Hidden) }
    }

    /// Reports `name` as missing, and looks for a similar one among the readable `names`.
    fn absent(
        &mut self,
        kind: MissingKind,
        problem: String,
        name: &str,
        names: impl FnOnce(&Reader<'_>) -> Vec<Str>,
    ) -> Stop {
        if self.suggestions_left > 0 && !self.positions.contains_key(&problem) {
            self.suggestions_left -= 1;
            let names = names(self.reader);
            self.similar = closest(name, names.iter().map(|it| &**it)).map(Str::from);
        }
        Stop::Missing(kind, problem)
    }

    fn tenancy(&mut self, tenancy: &Tenancy) -> Result<(), Stop> {
        let Tenancy { partition, namespace } = tenancy;
        let operator = Permission::unnamed(Resource::Operator, Read, &Tenancy::default());
        let is_operator = self.require(&operator).is_ok();
        if &**partition != DEFAULT {
            self.require_that(|acl| is_operator || acl.has_rules_for(partition, None))?;
            if self.reader.query(&query::PartitionGet { name: partition.clone() }).is_none() {
                let problem = format!("there is no partition {}", quoted(partition));
                return Err(self.absent(MissingKind::Tenancy, problem, partition, |reader| {
                    reader.query(&query::PartitionList).iter().map(|it| it.name.clone()).collect()
                }));
            }
        }
        if matches!(&**namespace, DEFAULT | ALL_NAMESPACES) {
            return Ok(());
        }
        self.require_that(|acl| is_operator || acl.has_rules_for(partition, Some(&**namespace)))?;
        if self.reader.query_unfiltered(&query::NamespaceGet { tenancy: tenancy.clone() }).is_some()
        {
            return Ok(());
        }
        let problem = format!("there is no namespace {}", quoted(namespace));
        let problem = format!("{problem}{}", in_partition(partition));
        let all = query::NamespaceList { partition: partition.clone() };
        Err(self.absent(MissingKind::Tenancy, problem, namespace, |reader| {
            reader.query(&all).iter().map(|it| it.name.clone()).collect()
        }))
    }

    fn peer(&mut self, scope: &Scope, is_exact: bool) -> Result<(), Stop> {
        let Scope { partition, peer } = scope;
        let tenancy = Tenancy::of_partition(partition);
        self.require(&Permission::unnamed(Resource::Peering, Read, &tenancy))?;
        let row = self.reader.peering(partition, peer);
        if row.as_ref().is_some_and(|row| !is_exact || row.peering.name == *peer) {
            return Ok(());
        }
        let problem = format!("there is no peering {}{}", quoted(peer), in_partition(partition));
        let mut stop = self.absent(MissingKind::Peer, problem, peer, |reader| {
            reader.peerings(partition).iter().map(|row| row.peering.name.clone().into()).collect()
        });
        if let Stop::Missing(_, problem) = &mut stop
            && row.is_none()
            && validate_name(peer).is_err()
        {
            *problem += "; peering names may contain only lowercase letters, digits and dashes";
        }
        Err(stop)
    }

    fn peer_group(&mut self, partition: &str, group: &str) -> Result<(), Stop> {
        let tenancy = Tenancy::of_partition(partition);
        self.require(&Permission::unnamed(Resource::Peering, Read, &tenancy))?;
        let prefix = Key::of(&[partition, group]);
        if self.reader.has_rows(&self.reader.store.peer_group_members, &prefix) {
            return Ok(());
        }
        let problem =
            format!("the peer group {}{} has no members", quoted(group), in_partition(partition));
        Err(self.absent(MissingKind::Peer, problem, group, |reader| {
            let rows = reader.range(&reader.store.peer_groups, &Key::of(&[partition]));
            rows.into_iter().map(|(_, group)| (**group).clone()).collect()
        }))
    }

    fn service(&mut self, scope: &Scope, service: &QualifiedName) -> Result<(), Stop> {
        let QualifiedName { namespace, name } = service;
        self.require_that(|acl| acl.can_read_service(scope, namespace, name))?;
        if is_defined(self.reader, scope, service) {
            return Ok(());
        }
        let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
        let shown = quoted_in(&tenancy, name);
        let (kind, problem) = if scope.is_local() {
            (MissingKind::Service, format!("no service {shown} is registered"))
        } else {
            let peer = quoted(&scope.peer);
            let hint = self.literal_name_hint(scope, service).unwrap_or_default();
            (MissingKind::Import, format!("no service {shown} is imported from {peer}{hint}"))
        };
        let all = query::ServiceList { scope: scope.clone(), namespace: namespace.clone() };
        Err(self.absent(kind, problem, name, |reader| {
            let names = all.names(reader).into_iter().map(Str::from);
            names.filter(|name| &**name != CONSUL_SERVICE_NAME).collect()
        }))
    }

    /// Names the imported service `a/b` that may be meant by `b` in the namespace `a`.
    fn literal_name_hint(&self, scope: &Scope, service: &QualifiedName) -> Option<String> {
        let name = format!("{}/{}", service.namespace, service.name);
        let literal = QualifiedName { namespace: DEFAULT.into(), name: name.as_str().into() };
        let is_readable =
            |acl: &Authorizer| acl.can_read_service(scope, &literal.namespace, &literal.name);
        (is_allowed(self.reader, is_readable) && is_defined(self.reader, scope, &literal)).then(|| {
            format!(", but one whose own name has the slash is; write {} as the name, without a namespace", quoted(&name))
        })
    }

    fn subset(&mut self, tenancy: &Tenancy, service: &str, subset: &Str) -> Result<(), Stop> {
        if subset.is_empty() {
            return Ok(());
        }
        let resolver = self.reader.service_resolver(tenancy, service);
        if resolver.is_some_and(|it| it.redirect.is_some() || it.subsets.contains_key(subset)) {
            return Ok(());
        }
        let names = resolver.iter().flat_map(|it| it.subsets.keys()).cloned().collect();
        let service = quoted_in(tenancy, service);
        let problem = format!("the service {service} has no subset {}", quoted(subset));
        Err(self.absent(MissingKind::Entry, problem, subset, |_| names))
    }

    fn entry(&mut self, tenancy: &Tenancy, kind: &str, name: &Str) -> Result<(), Stop> {
        self.require(&required_to_read(tenancy, kind, name))?;
        if Entries::entry(self.reader, tenancy, kind, name).is_some() {
            return Ok(());
        }
        let label = if kind == SamenessGroup::KIND { "sameness group" } else { kind };
        let problem = format!("there is no {label} {}", quoted_in(tenancy, name));
        let all = query::ConfigEntryList { tenancy: tenancy.clone(), kind: kind.into() };
        Err(self.absent(MissingKind::Entry, problem, name, |reader| {
            reader.query(&all).iter().map(|entry| entry.name().clone()).collect()
        }))
    }

    fn listener(&mut self, tenancy: &Tenancy, gateway: &Str, name: &Str) -> Result<(), Stop> {
        self.entry(tenancy, ApiGateway::KIND, gateway)?;
        let entry = self.reader.entry_as::<ApiGateway>(tenancy, gateway);
        let listeners = entry.iter().flat_map(|it| it.listeners.iter());
        let names: Vec<Str> = listeners.map(|listener| listener.name.clone()).collect();
        if names.contains(name) {
            return Ok(());
        }
        let gateway = quoted_in(tenancy, gateway);
        let problem = format!("the api-gateway {gateway} has no listener {}", quoted(name));
        Err(self.absent(MissingKind::Entry, problem, name, |_| names))
    }

    fn group_service(&mut self, group: &Str, service: &Service) -> Result<(), Stop> {
        let Service { name, tenancy } = service;
        let home = &tenancy.partition;
        self.entry(&Tenancy::of_partition(home), SamenessGroup::KIND, group)?;
        let members = self.reader.sameness_group(home, group).map(SamenessGroup::all_members);
        let service = QualifiedName { namespace: tenancy.namespace.clone(), name: name.clone() };
        for GroupMember { partition, peer } in members.unwrap_or_default() {
            if peer.is_local() && partition == *home {
                continue;
            }
            let partition = if peer.is_local() { partition } else { home.clone() };
            let scope = Scope { partition, peer };
            self.require_that(|acl| acl.can_read_service(&scope, &service.namespace, name))?;
            if is_defined(self.reader, &scope, &service) {
                return Ok(());
            }
        }
        let problem = format!(
            "no other member of the sameness group {} provides the service {}",
            quoted(group),
            quoted_in(tenancy, name)
        );
        Err(Stop::Missing(MissingKind::Import, problem))
    }
}

/// Returns `true` if the service has an instance or a proxy, or config entries that send its calls
/// elsewhere. The references of those entries are checked separately.
fn is_defined(reader: &Reader<'_>, scope: &Scope, service: &QualifiedName) -> bool {
    let QualifiedName { namespace, name } = service;
    let prefix = name_prefix(scope, namespace, name);
    if reader.has_rows(&reader.store.services_by_name, &prefix)
        || reader.has_rows(&reader.store.services_by_destination, &prefix)
    {
        return true;
    }
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    let leads_elsewhere = |kind: &str| match Entries::entry(reader, &tenancy, kind, name) {
        Some(ConfigEntry::ServiceResolver(it)) => it.redirect.is_some() || !it.failover.is_empty(),
        Some(ConfigEntry::ServiceDefaults(it)) => it.destination.is_some(),
        Some(entry) => Reference::of_entry(entry)
            .iter()
            .any(|to| matches!(to, Reference::Service { service: other, .. } if other != service)),
        None => false,
    };
    let kinds = ["service-resolver", "service-splitter", "service-router", "service-defaults"];
    let has_default_failover = || {
        let groups = reader.sameness_groups(&scope.partition);
        let members = groups.iter().filter(|it| it.default_for_failover).flat_map(|it| &it.members);
        let mut peers = members.filter(|member| !member.peer.is_local());
        peers
            .any(|member| is_defined(reader, &Scope::peer(&scope.partition, &member.peer), service))
    };
    scope.is_local() && (kinds.into_iter().any(leads_elsewhere) || has_default_failover())
}
