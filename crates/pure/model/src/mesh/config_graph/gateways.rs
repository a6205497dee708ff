//! Validation of gateway entries against their services and against other gateways.

use std::collections::BTreeSet;

use super::{ReverseLookup, change::keeps_chains_valid};
use crate::{
    Protocol, Str, Tenancy,
    config_entry::{
        Entries, EntryKind, IngressGateway, IngressListener, InvalidEntry, ServiceRouter,
        ServiceSplitter, reject,
    },
    mesh::discovery_chain::{ServiceId, compile_for_validation},
};

/// Rejects a gateway entry if a gateway of kind `other` has the same name.
pub(super) fn check_name_conflict(
    entries: &impl Entries,
    gateway: &ServiceId,
    kind: &str,
    other: &str,
) -> Result<(), InvalidEntry> {
    let name = &*gateway.name;
    if entries.entry(&gateway.tenancy, other, name).is_none() {
        return Ok(());
    }
    reject(format!(
        "cannot create a {kind:?} config entry with name {name:?}, a {other:?} config entry with that name already exists"
    ))
}

/// Checks that the protocol of each service matches the protocol of its listener, unless `stored`
/// already has the service on that listener.
pub(super) fn check_listeners(
    entries: &impl Entries,
    gateway: &IngressGateway,
    stored: Option<&IngressGateway>,
) -> Result<(), InvalidEntry> {
    let exposed: BTreeSet<_> = stored
        .into_iter()
        .flat_map(listener_services)
        .map(|(listener, service)| (listener.port, listener.protocol.as_str(), service))
        .collect();
    for (listener, service) in listener_services(gateway) {
        if exposed.contains(&(listener.port, listener.protocol.as_str(), service.clone())) {
            continue;
        }
        let actual_protocol = compile_for_validation(entries, &service)?.protocol;
        if actual_protocol != listener.protocol {
            return reject(protocol_mismatch_message(&service, &actual_protocol, listener));
        }
    }
    Ok(())
}

/// Validates the ingress gateways that expose a service whose protocol depends on the entry
/// identified by `kind` and `name`. Protocol mismatches that already exist in `before` are
/// tolerated.
///
/// # Errors
///
/// Returns the first new mismatch between a service and its listener.
pub fn check_ingress(
    before: &impl Entries,
    after: &impl ReverseLookup,
    tenancy: &Tenancy,
    kind: &str,
    name: &Str,
) -> Result<(), InvalidEntry> {
    if keeps_chains_valid(before, after, tenancy, kind, name) {
        return Ok(());
    }
    let gateways = match kind {
        "proxy-defaults" => after.entries(IngressGateway::KIND),
        "service-defaults" | "service-resolver" | "service-router" | "service-splitter" => {
            let changed = ServiceId { tenancy: tenancy.clone(), name: name.into() };
            after.entries_referencing(IngressGateway::KIND, &changed)
        }
        _ => return Ok(()),
    };
    let is_affected = |service: &ServiceId| match kind {
        "proxy-defaults" => service.tenancy.partition == tenancy.partition,
        _ => service.tenancy == *tenancy && service.name.matches_ascii(name),
    };
    let mut services =
        gateways.into_iter().filter_map(IngressGateway::of).flat_map(listener_services);
    let problem = services.find_map(|(listener, service)| {
        let problem = is_affected(&service)
            .then(|| protocol_conflict(after, &service, listener))
            .flatten()?;
        (protocol_conflict(before, &service, listener).as_ref() != Some(&problem))
            .then_some(problem)
    });
    problem.map_or(Ok(()), reject)
}

/// Iterates over a gateway's non-wildcard services, each with its listener.
fn listener_services(
    gateway: &IngressGateway,
) -> impl Iterator<Item = (&IngressListener, ServiceId)> {
    let gateway_id = ServiceId::in_tenancy(&gateway.tenancy, &gateway.name);
    let pairs = gateway
        .listeners
        .iter()
        .flat_map(|listener| listener.services.iter().map(move |service| (listener, service)));
    pairs.filter(|(_, service)| &*service.name != "*").map(move |(listener, service)| {
        (listener, gateway_id.with_overrides(&service.partition, &service.namespace, &service.name))
    })
}

/// Returns an error message if an existing listener cannot serve `service`. A `tcp` listener
/// accepts any service without a router or splitter.
fn protocol_conflict(
    entries: &impl Entries,
    service: &ServiceId,
    listener: &IngressListener,
) -> Option<String> {
    let ServiceId { tenancy, name } = service;
    let actual_protocol = compile_for_validation(entries, service).ok()?.protocol;
    let has_no_l7_routing = || {
        entries.entry_as::<ServiceRouter>(tenancy, name).is_none()
            && entries.entry_as::<ServiceSplitter>(tenancy, name).is_none()
    };
    let is_compatible = actual_protocol == listener.protocol
        || (listener.protocol == Protocol::Tcp && has_no_l7_routing());
    (!is_compatible).then(|| protocol_mismatch_message(service, &actual_protocol, listener))
}

fn protocol_mismatch_message(
    service: &ServiceId,
    actual_protocol: &Protocol,
    listener: &IngressListener,
) -> String {
    let text = service.to_string();
    let expected = &listener.protocol;
    format!(
        "service {text:?} has protocol {actual_protocol:?}, which does not match defined listener protocol {expected:?}"
    )
}
