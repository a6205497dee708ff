//! Validates gateway entries against their services and against other gateways.

use super::{Links, change::keeps_chains_valid};
use crate::{
    Str, Tenancy,
    config_entry::{
        Entries, EntryKind, IngressGateway, IngressListener, InvalidEntry, ServiceRouter,
        ServiceSplitter, refuse,
    },
    mesh::discovery_chain::{ServiceId, chain_of},
};

/// Rejects a gateway entry if a gateway of kind `other` has the same name.
pub(super) fn check_clash(
    entries: &impl Entries,
    gateway: &ServiceId,
    kind: &str,
    other: &str,
) -> Result<(), InvalidEntry> {
    let name = &*gateway.name;
    if entries.entry(&gateway.tenancy, other, name).is_none() {
        return Ok(());
    }
    refuse(format!(
        "cannot create a {kind:?} config entry with name {name:?}, a {other:?} config entry with that name already exists"
    ))
}

/// Checks that each service's protocol matches its listener's.
pub(super) fn check_listeners(
    entries: &impl Entries,
    gateway: &IngressGateway,
) -> Result<(), InvalidEntry> {
    for (listener, service) in behind(gateway) {
        let spoken = chain_of(entries, &service)?.protocol;
        if spoken != listener.protocol {
            return refuse(mismatch(&service, &spoken, listener));
        }
    }
    Ok(())
}

/// Checks the ingress gateways of services whose protocol may have changed with the entry
/// `kind`/`name`. Mismatches that already exist in `before` are tolerated.
///
/// # Errors
/// Returns the first new mismatch between a service and its listener.
pub fn check_ingress(
    before: &impl Entries,
    after: &impl Links,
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
            let own = ServiceId { tenancy: tenancy.clone(), name: name.clone() };
            after.leading_to(IngressGateway::KIND, &own)
        }
        _ => return Ok(()),
    };
    let is_concerned = |service: &ServiceId| match kind {
        "proxy-defaults" => service.tenancy.partition == tenancy.partition,
        _ => service.tenancy == *tenancy && service.name.eq_ignore_ascii_case(name),
    };
    let mut behind = gateways.into_iter().filter_map(IngressGateway::of).flat_map(behind);
    let problem = behind.find_map(|(listener, service)| {
        let problem = is_concerned(&service).then(|| odd(after, &service, listener)).flatten()?;
        (odd(before, &service, listener).as_ref() != Some(&problem)).then_some(problem)
    });
    problem.map_or(Ok(()), refuse)
}

/// Iterates over a gateway's non-wildcard services, each with its listener.
fn behind(gateway: &IngressGateway) -> impl Iterator<Item = (&IngressListener, ServiceId)> {
    let own = ServiceId::beside(&gateway.tenancy, &gateway.name);
    let named = gateway
        .listeners
        .iter()
        .flat_map(|listener| listener.services.iter().map(move |service| (listener, service)));
    named.filter(|(_, service)| &*service.name != "*").map(move |(listener, service)| {
        (listener, own.or(&service.partition, &service.namespace, &service.name))
    })
}

/// Returns an error message if an existing listener cannot serve `service`. A `tcp` listener
/// accepts any service without a router or splitter.
fn odd(entries: &impl Entries, service: &ServiceId, listener: &IngressListener) -> Option<String> {
    let ServiceId { tenancy, name } = service;
    let spoken = chain_of(entries, service).ok()?.protocol;
    let is_plain = || {
        entries.one::<ServiceRouter>(tenancy, name).is_none()
            && entries.one::<ServiceSplitter>(tenancy, name).is_none()
    };
    let goes = spoken == listener.protocol || (&*listener.protocol == "tcp" && is_plain());
    (!goes).then(|| mismatch(service, &spoken, listener))
}

fn mismatch(service: &ServiceId, spoken: &str, listener: &IngressListener) -> String {
    let (text, expected) = (service.to_string(), &*listener.protocol);
    format!(
        "service {text:?} has protocol {spoken:?}, which does not match defined listener protocol {expected:?}"
    )
}
