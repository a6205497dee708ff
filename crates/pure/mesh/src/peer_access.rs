//! Plans the exports and intentions that let services of a peer call local services.
//!
//! A plan only adds to the stored config entries, and is empty once it has been applied. It must be
//! computed without ACL filtering, because an intention that the token cannot read still restricts
//! calls.

mod names;

use model::{
    ConfigEntry, PeerName, QualifiedName, ServiceExport, Str, Tenancy, Timestamp,
    acl::{Access::Write, Permission, Required, Resource},
    config_entry::{
        Consumer, Entries, EntryTenancy, ExportedService, ExportedServices, GroupMember,
        ServiceIntentions,
    },
    intention::{Caller, IntentionChange, Service, expand_groups, matches_name},
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use state::{Command, Reader, Store};

use crate::rule::{Rule, rules};

pub use names::parse_names;

/// Services to export to a peer, and the peer's services that may call each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAccess {
    pub exports: Vec<QualifiedName>,
    pub callers: Vec<QualifiedName>,
}

/// The reason that the access cannot be granted, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AccessError(String);

/// One export or intention of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AccessStep {
    pub summary: String,
    /// `false` if the stored entries already provide it.
    pub is_change: bool,
}

/// The steps that concern one config entry.
#[derive(Debug)]
pub struct EntryPlan {
    pub steps: Vec<AccessStep>,
    /// The compare-and-set write of the entry, or `None` if the entry needs no change.
    pub command: Option<Command>,
    /// Intentions that still restrict the callers afterwards.
    pub restrictions: Vec<Rule>,
}

impl PeerAccess {
    /// Returns the permissions for every write, including those that turn out to be unnecessary.
    pub fn required_permissions(&self, partition: &str) -> Required {
        let mut required = Vec::new();
        if !self.exports.is_empty() {
            let tenancy = Tenancy::of_partition(partition);
            required.push(Permission::unnamed(Resource::Mesh, Write, &tenancy));
        }
        required.extend(self.destinations(partition).map(|Service { name, tenancy }| {
            Permission::named(Resource::Intention, Write, &tenancy, name.as_shared())
        }));
        Required::All(required)
    }

    /// Returns the writes in order, each of which succeeded on a copy of `store`. The export comes
    /// last, so that an interrupted plan exposes no further service.
    pub fn plan(
        &self,
        store: &Store,
        partition: &str,
        peer: &PeerName,
    ) -> Result<Vec<EntryPlan>, AccessError> {
        names::validate(&self.exports, &self.callers).map_err(AccessError)?;
        let reader = Reader::new(store);
        let mut plans = Vec::new();
        for destination in self.destinations(partition) {
            plans.push(self.plan_intentions(&reader, &destination, peer)?);
        }
        plans.push(self.plan_exports(&reader, partition, peer)?);
        let mut commands = plans.iter().filter_map(|plan| plan.command.as_ref());
        let error = commands.find_map(|command| state::config_write_error(store, command));
        error.map_or(Ok(plans), |error| Err(invalid(error)))
    }

    fn destinations(&self, partition: &str) -> impl Iterator<Item = Service> {
        let called = self.exports.iter().filter(|_| !self.callers.is_empty());
        called.map(move |service| in_partition(service, partition))
    }

    fn plan_exports(
        &self,
        reader: &Reader<'_>,
        partition: &str,
        peer: &PeerName,
    ) -> Result<EntryPlan, AccessError> {
        let tenancy = Tenancy::of_partition(partition);
        let stored = reader.exported_services(partition).cloned();
        let mut entry = stored.unwrap_or_else(|| ExportedServices {
            name: partition.into(),
            services: Vec::new(),
            meta: [].into(),
            tenancy: EntryTenancy::from_tenancy(&tenancy),
            create_index: 0,
            modify_index: 0,
        });
        let mut exported = reader.exports(partition).peers_by_pattern();
        exported.retain(|_, peers| peers.contains(peer));
        let mut steps = Vec::new();
        for service in &self.exports {
            let is_change = !exported.keys().any(|pattern| covers(pattern, service));
            steps.push(AccessStep { summary: format!("Export {service} to {peer}"), is_change });
            if is_change {
                add_consumer(&mut entry, service, peer);
            }
        }
        if !steps.iter().any(|step| step.is_change) {
            return Ok(EntryPlan { steps, command: None, restrictions: Vec::new() });
        }
        if ServiceExport::is_managed(&entry) {
            return Err(invalid(
                "the exported-services entry is generated from ExportedServices resources, which \
                 would undo the change; add the export to one of those first",
            ));
        }
        let cas = Some(entry.modify_index);
        let mut entry = ConfigEntry::ExportedServices(entry);
        entry.normalize().map_err(invalid)?;
        let command = Some(Command::ConfigPut { tenancy, entry, cas });
        Ok(EntryPlan { steps, command, restrictions: Vec::new() })
    }

    fn plan_intentions(
        &self,
        reader: &Reader<'_>,
        destination: &Service,
        peer: &PeerName,
    ) -> Result<EntryPlan, AccessError> {
        let Service { name, tenancy } = destination;
        let stored = reader.entry_as::<ServiceIntentions>(tenancy, name);
        let wildcards = [tenancy, &Tenancy::all_namespaces(&tenancy.partition)]
            .map(|tenancy| reader.entry_as::<ServiceIntentions>(tenancy, "*"));
        let rules_with = |own: Option<&ServiceIntentions>| {
            let entries = own.into_iter().chain(wildcards.into_iter().flatten());
            peer_rules(reader, entries, destination, peer)
        };
        let before = rules_with(stored);
        // A new intention is subject only to the JWT requirement of its own entry, so it would
        // exempt the caller from the requirement of a wildcard entry.
        let loses_jwt =
            wildcards.into_iter().flatten().any(requires_jwt) && !stored.is_some_and(requires_jwt);
        let service = QualifiedName { namespace: tenancy.namespace.clone(), name: name.clone() };
        let mut changed = None;
        let mut steps = Vec::new();
        for caller in &self.callers {
            let call = format!("{caller} in {peer} to call {service}");
            let conflict = |reason: &str| invalid(format!("cannot allow {call}: {reason}"));
            let is_change =
                needs_intention(&before, caller).map_err(|rule| conflict(&describe(rule)))?;
            if is_change && loses_jwt {
                return Err(conflict(
                    "that would bypass the JWT requirement of service-intentions \"*\"; add the \
                     caller to that entry, or require a JWT in the service's own entry",
                ));
            }
            if is_change {
                let change = allow(caller, peer, destination)?;
                // Pass a dummy timestamp, because only legacy intentions store one.
                let applied = change.apply(changed.as_ref().or(stored), Timestamp::default());
                changed = applied.map_err(invalid)?;
            }
            steps.push(AccessStep { summary: format!("Allow {call}"), is_change });
        }
        let after = rules_with(changed.as_ref().or(stored));
        let effective = self.callers.iter().flat_map(|caller| deciding_rules(&after, caller));
        let restrictions = effective.filter(|rule| !rule.allows()).cloned().collect();
        let command = changed.map(|entry| Command::ConfigPut {
            tenancy: tenancy.clone(),
            entry: ConfigEntry::ServiceIntentions(entry),
            cas: Some(stored.map_or(0, |entry| entry.modify_index)),
        });
        Ok(EntryPlan { steps, command, restrictions })
    }
}

fn add_consumer(entry: &mut ExportedServices, service: &QualifiedName, peer: &PeerName) {
    let QualifiedName { namespace, name } = service.clone();
    let consumer = Consumer { peer: peer.clone(), ..Consumer::default() };
    match entry.services.iter_mut().find(|it| it.namespace == namespace && it.name.matches(&name)) {
        Some(listed) => listed.consumers.push(consumer),
        None => entry.services.push(ExportedService { name, namespace, consumers: vec![consumer] }),
    }
}

fn allow(
    caller: &QualifiedName,
    peer: &PeerName,
    destination: &Service,
) -> Result<IntentionChange, AccessError> {
    let QualifiedName { namespace, name } = caller;
    let source = json!({"Name": name, "Namespace": namespace, "Peer": peer, "Action": "allow"});
    let source = serde_json::from_value(source).map_err(invalid)?;
    Ok(IntentionChange::Put { destination: destination.clone(), source, meta: [].into() })
}

/// Returns the rules for calls from `peer`, in precedence order. The peering need not exist yet.
fn peer_rules<'e>(
    reader: &Reader<'_>,
    entries: impl Iterator<Item = &'e ServiceIntentions>,
    destination: &Service,
    peer: &PeerName,
) -> Vec<Rule> {
    let own_group = state::peer_groups::group_of(reader, &destination.tenancy.partition, peer);
    let members = |group: &str| {
        if own_group.as_deref() == Some(group) { vec![peer.clone()] } else { Vec::new() }
    };
    let for_peer = |entry: &ServiceIntentions| {
        let expanded = expand_groups(entry, reader, members, || vec![GroupMember::peer(peer)]);
        let mut entry = expanded.unwrap_or_else(|| entry.clone());
        entry.sources.retain(|source| source.peer.matches(peer));
        ConfigEntry::ServiceIntentions(entry)
    };
    let entries: Vec<ConfigEntry> = entries.map(for_peer).collect();
    rules(&entries, destination)
}

/// Returns the rules that can decide a call from a service that matches the pattern `caller`. The
/// list ends with the first rule that covers the whole pattern, if any, because no later one
/// applies.
fn deciding_rules<'r>(rules: &'r [Rule], caller: &QualifiedName) -> Vec<&'r Rule> {
    let mut deciding = Vec::new();
    for rule in rules {
        let source = source_of(rule);
        if covers(&source, caller) {
            deciding.push(rule);
            break;
        }
        deciding.extend(covers(caller, &source).then_some(rule));
    }
    deciding
}

/// Returns `false` if an intention already allows `caller`. Fails with the restrictive rule that a
/// new intention would replace or outrank.
fn needs_intention<'r>(rules: &'r [Rule], caller: &QualifiedName) -> Result<bool, &'r Rule> {
    let deciding = deciding_rules(rules, caller);
    if let Some(&rule) = deciding.last().filter(|rule| covers(&source_of(rule), caller)) {
        return if rule.has_allow_action() { Ok(false) } else { Err(rule) };
    }
    // A new intention would outrank the rules for the destination `*`, even those with a more
    // specific source: `* => api` outranks `web => *`. None of those may be restrictive.
    let mut outranked = deciding.into_iter().filter(|rule| &*rule.destination == "*");
    outranked.find(|rule| !rule.allows()).map_or(Ok(true), Err)
}

fn describe(rule: &Rule) -> String {
    let kind = if !rule.source.permissions.is_empty() {
        "L7 permissions"
    } else if rule.has_allow_action() {
        "JWT requirement"
    } else {
        "denial"
    };
    format!(
        "that would override the {kind} of {}; edit service-intentions {:?}, where the source is \
         the peer, its peer group or its sameness group, or omit this caller",
        rule.short_name(),
        rule.destination
    )
}

impl Rule {
    /// Formats the source and the destination of a rule for a peer: `peer:west/web => api`.
    pub fn short_name(&self) -> String {
        let namespace = self.tenancy.namespace().clone();
        let destination = QualifiedName { namespace, name: (&self.destination).into() };
        let caller = source_of(self);
        let mut source = model::FullName::in_namespace(&caller.namespace, &caller.name);
        source.peer = &self.source.peer;
        format!("{} => {destination}", source.short())
    }
}

fn source_of(rule: &Rule) -> QualifiedName {
    let Service { name, tenancy } = Caller::from_source(&rule.source, &rule.tenancy).service;
    QualifiedName { namespace: tenancy.namespace, name }
}

/// Returns `true` if `pattern` matches every service that `other` matches.
fn covers(pattern: &QualifiedName, other: &QualifiedName) -> bool {
    namespace_matches(&pattern.namespace, &other.namespace)
        && matches_name(&pattern.name, &other.name)
}

fn requires_jwt(entry: &ServiceIntentions) -> bool {
    entry.jwt.as_ref().is_some_and(|jwt| !jwt.providers.is_empty())
}

fn in_partition(service: &QualifiedName, partition: &str) -> Service {
    let QualifiedName { namespace, name } = service.clone();
    Service { name, tenancy: Tenancy { partition: Str::from(partition), namespace } }
}

fn invalid(error: impl std::fmt::Display) -> AccessError {
    AccessError(error.to_string())
}
