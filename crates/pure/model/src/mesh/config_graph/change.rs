//! Validates the write or deletion of an entry against all other entries.
//!
//! Entries can already violate an invariant: after a namespace deletion, an import from Consul, or
//! a change several redirects away. Such a fault must not block a write that removes access, so
//! only what a write adds to its entry is checked.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    exports::{Exports, check_added_exports, check_exported_chain},
    gateways::{check_listeners, check_name_conflict},
    groups::{
        check_group_is_unused, check_groups_exist, check_members_are_unique, dependent_chains,
        only_removes_fallbacks,
    },
    links::{CHAIN_KINDS, ReverseLookup, entry_service_id, linked_services, transitive_referrers},
};
use crate::{
    ConfigEntry, Protocol, Str, Tenancy,
    config_entry::{
        Entries, EntryKind, ExportedServices, IngressGateway, InvalidEntry, Mesh, SamenessGroup,
        ServiceIntentions, ServiceResolver, reject, reject_all,
    },
    mesh::discovery_chain::{ServiceId, compile_for_validation, protocol},
};

/// Validates a change to the entry identified by `kind` and `name`. `before` and `after` must
/// differ only in that entry. On creation the entry is absent from `before`, and on deletion it is
/// absent from `after`.
///
/// # Errors
/// Returns the first invariant that the change violates.
pub fn check_change(
    before: &impl Entries,
    after: &impl ReverseLookup,
    tenancy: &Tenancy,
    kind: &str,
    name: &Str,
) -> Result<(), InvalidEntry> {
    let partition = &*tenancy.partition;
    let new = after.entry(tenancy, kind, name);
    let old = before.entry(tenancy, kind, name);
    check_mutual_tls_mode(old, new, after.mesh(partition))?;
    if keeps_chains_valid(before, after, tenancy, kind, name) {
        return Ok(());
    }
    let is_tolerant = after.tolerates_old_faults();
    let stored = old.filter(|_| is_tolerant);
    if let Some(entry @ (ConfigEntry::ServiceIntentions(_) | ConfigEntry::ServiceResolver(_))) = new
    {
        check_groups_exist(entry, stored, after)?;
    }
    let changed = ServiceId { tenancy: tenancy.clone(), name: name.into() };
    let mut chains: Vec<ServiceId> = Vec::new();
    let intentions = match (kind, new) {
        ("exported-services", Some(ConfigEntry::ExportedServices(entry))) => {
            return check_added_exports(after, entry, stored.and_then(ExportedServices::of));
        }
        ("service-intentions", Some(ConfigEntry::ServiceIntentions(entry))) => {
            let stored = stored.and_then(ServiceIntentions::of);
            check_jwt_providers(entry, stored, after)?;
            // Only the first L7 permission needs the chain, whose size could exhaust the budget.
            let needs_chain = has_l7_permissions(entry) && !stored.is_some_and(has_l7_permissions);
            if is_tolerant && !needs_chain {
                return Ok(());
            }
            vec![entry]
        }
        ("ingress-gateway", Some(ConfigEntry::IngressGateway(entry))) => {
            if stored.is_none() {
                check_name_conflict(after, &changed, kind, "terminating-gateway")?;
            }
            return check_listeners(after, entry, stored.and_then(IngressGateway::of));
        }
        ("terminating-gateway", Some(_)) if stored.is_none() => {
            return check_name_conflict(after, &changed, kind, "ingress-gateway");
        }
        ("jwt-provider", None) => return check_provider_is_unused(name, after, partition),
        ("sameness-group", None) => return check_group_is_unused(after, partition, name),
        ("sameness-group", Some(ConfigEntry::SamenessGroup(group))) => {
            let stored = stored.and_then(SamenessGroup::of);
            if stored.is_some_and(|stored| only_removes_fallbacks(group, stored)) {
                return Ok(());
            }
            check_members_are_unique(group, stored, after)?;
            chains.extend(dependent_chains(group, after));
            Vec::new()
        }
        ("proxy-defaults", _) => {
            let all = CHAIN_KINDS.iter().flat_map(|kind| after.entries(kind)).map(entry_service_id);
            chains.extend(all.filter(|service| *service.tenancy.partition == *partition));
            after.service_intentions(partition)
        }
        ("service-defaults" | "service-resolver" | "service-router" | "service-splitter", _) => {
            // Entry names are case-insensitive.
            let is_changed = |other: &ServiceId| {
                other.tenancy == changed.tenancy && other.name.matches_ascii(&changed.name)
            };
            let linked =
                CHAIN_KINDS.iter().flat_map(|kind| after.entries_referencing(kind, &changed));
            let linked = linked
                .filter(|entry| linked_services(entry).iter().any(is_changed))
                .map(entry_service_id);
            // Check the chain of the changed service first, because an error in that chain is the
            // most relevant to the user.
            chains.extend([changed.clone()].into_iter().chain(linked));
            affected_intentions(&changed, after)
        }
        _ => return Ok(()),
    };
    let exact = intentions.iter().filter(|entry| &*entry.name != "*");
    chains.extend(exact.map(|entry| ServiceId::from(*entry)));
    let written = (new.is_some() || !is_tolerant).then_some(&changed);
    let protocols = check_chains(before, after, written, chains)?;
    intentions.into_iter().try_for_each(|entry| check_l7_permissions(before, entry, &protocols))
}

/// Returns `true` if the change is to a `proxy-defaults` or `service-defaults` entry and leaves the
/// protocol and external status unchanged. Such a change cannot affect any discovery chain, so no
/// chain needs to be checked.
pub(super) fn keeps_chains_valid(
    before: &impl Entries,
    after: &impl Entries,
    tenancy: &Tenancy,
    kind: &str,
    name: &str,
) -> bool {
    /// Returns the effective protocol and a flag that is `true` if the service has an external SNI.
    fn chain_inputs(
        entries: &impl Entries,
        tenancy: &Tenancy,
        name: Option<&str>,
    ) -> (Protocol, bool) {
        let service_defaults = name.and_then(|name| entries.service_defaults(tenancy, name));
        let is_external = service_defaults
            .is_some_and(|service_defaults| !service_defaults.external_sni.is_empty());
        (protocol(service_defaults, entries.proxy_defaults(&tenancy.partition)), is_external)
    }
    let name = match kind {
        "proxy-defaults" => None,
        "service-defaults" => Some(name),
        _ => return false,
    };
    chain_inputs(before, tenancy, name) == chain_inputs(after, tenancy, name)
}

/// Returns the services whose discovery chain fails to compile, each with its error. Only services
/// that have a resolver, splitter or router are checked.
pub fn find_broken_chains(entries: &impl Entries) -> Vec<(ServiceId, InvalidEntry)> {
    let services: BTreeSet<ServiceId> =
        CHAIN_KINDS.iter().flat_map(|kind| entries.entries(kind)).map(entry_service_id).collect();
    let broken =
        |service| compile_for_validation(entries, &service).err().map(|problem| (service, problem));
    services.into_iter().filter_map(broken).collect()
}

/// Returns the `service-intentions` entries that a change to the config of `service` can affect.
/// These are the entries for `service` and for the services in the same partition whose resolvers
/// can lead to `service`.
fn affected_intentions<'e>(
    service: &ServiceId,
    entries: &'e impl ReverseLookup,
) -> Vec<&'e ServiceIntentions> {
    let referrers = transitive_referrers(service, &[ServiceResolver::KIND], entries);
    let in_partition =
        referrers.iter().filter(|id| id.tenancy.partition == service.tenancy.partition);
    in_partition.filter_map(|ServiceId { tenancy, name }| entries.entry_as(tenancy, name)).collect()
}

/// Validates the discovery chains of `services` and returns the protocol of each valid chain.
///
/// Deleting a namespace removes its entries even if others refer to them, so a chain may already be
/// broken. Such a chain does not block the change, with one exception: the write is rejected if the
/// chain of the service whose entry is `written` fails with a different error than before.
fn check_chains(
    before: &impl Entries,
    after: &impl Entries,
    written: Option<&ServiceId>,
    services: Vec<ServiceId>,
) -> Result<BTreeMap<ServiceId, Protocol>, InvalidEntry> {
    let mut protocols = BTreeMap::new();
    let mut exports = ExportsByPartition::default();
    let mut exports_before = ExportsByPartition::default();
    for service in services {
        if protocols.contains_key(&service) {
            continue;
        }
        match check_chain(before, after, &service, &mut exports) {
            Ok(protocol) => {
                protocols.insert(service, protocol);
            }
            Err(problem) => {
                // Checking `before` against itself yields the error that existed before the change.
                let old = check_chain(before, before, &service, &mut exports_before);
                let stays_broken = || {
                    compile_for_validation(before, &service).is_err()
                        && compile_for_validation(after, &service).is_err()
                };
                if old.as_ref() != Err(&problem) && (written == Some(&service) || !stays_broken()) {
                    return Err(problem);
                }
            }
        }
    }
    Ok(protocols)
}

/// Exported services, keyed by partition name.
type ExportsByPartition<'e> = BTreeMap<Str, Exports<'e>>;

/// Validates one chain and returns its protocol. `exports` caches the exports of `after` by
/// partition.
fn check_chain<'e>(
    before: &impl Entries,
    after: &'e impl Entries,
    service: &ServiceId,
    exports: &mut ExportsByPartition<'e>,
) -> Result<Protocol, InvalidEntry> {
    let chain = compile_for_validation(after, service)?;
    let partition = &service.tenancy.partition;
    let exports = exports.entry(partition.clone()).or_insert_with(|| {
        after.exported_services(partition).map(Exports::new).unwrap_or_default()
    });
    if exports.contains(service, after) {
        check_exported_chain(before, after, service, &chain)?;
    }
    Ok(chain.protocol)
}

/// Rejects switching `MutualTLSMode` to `permissive` unless the `mesh` entry allows it. An entry
/// that is already permissive may remain permissive.
fn check_mutual_tls_mode(
    old: Option<&ConfigEntry>,
    new: Option<&ConfigEntry>,
    mesh: Option<&Mesh>,
) -> Result<(), InvalidEntry> {
    let is_permissive = |entry: Option<&ConfigEntry>| match entry {
        Some(ConfigEntry::ProxyDefaults(entry)) => entry.proxy.is_permissive(),
        Some(ConfigEntry::ServiceDefaults(entry)) => entry.proxy.is_permissive(),
        _ => false,
    };
    let is_allowed = mesh.is_some_and(|mesh| mesh.allow_enabling_permissive_mutual_tls);
    if !is_permissive(new) || is_permissive(old) || is_allowed {
        return Ok(());
    }
    reject(
        "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry",
    )
}

fn check_jwt_providers(
    entry: &ServiceIntentions,
    stored: Option<&ServiceIntentions>,
    entries: &impl Entries,
) -> Result<(), InvalidEntry> {
    let known: BTreeSet<&Str> =
        stored.into_iter().flat_map(ServiceIntentions::jwt_providers).collect();
    let tenancy = Tenancy::of_partition(entry.tenancy.partition());
    let is_absent = |name: &&Str| entries.entry(&tenancy, "jwt-provider", name).is_none();
    let absent =
        entry.jwt_providers().into_iter().filter(|it| !known.contains(it)).filter(is_absent);
    let problems: Vec<String> = absent
        .map(|name| format!("Referenced JWT Provider does not exist. Provider Name: {name}"))
        .collect();
    reject_all(&problems)
}

fn check_provider_is_unused(
    provider_name: &str,
    entries: &impl Entries,
    partition: &str,
) -> Result<(), InvalidEntry> {
    let intentions = entries.service_intentions(partition);
    let uses_provider = |entry: &&&ServiceIntentions| {
        entry.jwt_providers().iter().any(|provider| ***provider == *provider_name)
    };
    let Some(entry) = intentions.iter().find(uses_provider) else { return Ok(()) };
    let name = &*entry.name;
    reject(format!(
        "cannot delete jwt provider config entry referenced by an intention. Provider name: {provider_name}, intention name: {name}"
    ))
}

/// Checks that L7 permissions are used only with HTTP-like protocols. A violation that existed
/// before the change is tolerated.
fn check_l7_permissions(
    before: &impl Entries,
    entry: &ServiceIntentions,
    protocols: &BTreeMap<ServiceId, Protocol>,
) -> Result<(), InvalidEntry> {
    let service = ServiceId::from(entry);
    let Some(protocol) = protocols.get(&service) else { return Ok(()) };
    if !has_l7_permissions(entry) || protocol.is_http_like() {
        return Ok(());
    }
    let old = before.entry(&service.tenancy, "service-intentions", &service.name);
    let had_permissions =
        matches!(old, Some(ConfigEntry::ServiceIntentions(old)) if has_l7_permissions(old));
    if had_permissions
        && compile_for_validation(before, &service).is_ok_and(|old| old.protocol == *protocol)
    {
        return Ok(());
    }
    let text = service.to_string();
    reject(format!(
        "service {text:?} has protocol {protocol:?}, which is incompatible with L7 intentions \
         permissions; set Protocol to http in its service-defaults, or remove the Permissions"
    ))
}

fn has_l7_permissions(entry: &ServiceIntentions) -> bool {
    entry.sources.iter().any(|source| !source.permissions.is_empty())
}
