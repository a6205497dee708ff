//! Warns when an intention's source is a peer to which the destination service is not exported.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, PeerName,
    config_entry::{EntryKind, ExportedServices, ServiceIntentions},
    peering::referenced_group,
    tenancy::DEFAULT,
};
use serde_json::Value;

use crate::client::Client;

/// Returns a warning for each source peer in the `written` intentions to which the destination
/// service is not exported.
///
/// If the entries cannot be read, no warnings are returned, because the write has already
/// succeeded.
pub(super) async fn export_warnings(client: &Client, written: &Value) -> Vec<String> {
    let Ok(entry) = ConfigEntry::decode(written) else { return Vec::new() };
    let Some(written) = ServiceIntentions::of(&entry) else { return Vec::new() };
    let peers: BTreeSet<&PeerName> =
        written.sources.iter().map(|source| &source.peer).filter(|peer| !peer.is_local()).collect();
    if peers.is_empty() || &*written.name == "*" {
        return Vec::new();
    }
    let Some(stored) = read_back(client, written).await else { return Vec::new() };
    let Some(intentions) = ServiceIntentions::of(&stored) else { return Vec::new() };
    let request = client
        .get(&format!("/v1/config/exported-services/{}", intentions.tenancy.partition()))
        .override_query("partition", written.tenancy.partition());
    let exports = match request.send_optional().await {
        Ok(Some(response)) => match response.json::<ConfigEntry>() {
            Ok(entry) => ExportedServices::of(&entry).cloned(),
            Err(_) => return Vec::new(),
        },
        Ok(None) => None,
        Err(_) => return Vec::new(),
    };
    let missing =
        peers.into_iter().filter(|peer| !is_exported_to(exports.as_ref(), intentions, peer));
    missing.map(|peer| export_warning(exports.as_ref(), intentions, peer)).collect()
}

/// Reads the stored entry, whose tenancy may have come from a flag, the token or the agent.
async fn read_back(client: &Client, written: &ServiceIntentions) -> Option<ConfigEntry> {
    let request = client
        .get(&format!("/v1/config/service-intentions/{}", written.name))
        .override_query("partition", written.tenancy.partition())
        .override_query("ns", written.tenancy.namespace());
    request.send_ok().await.ok()?.json().ok()
}

fn is_exported_to(
    exports: Option<&ExportedServices>,
    intentions: &ServiceIntentions,
    peer: &str,
) -> bool {
    let namespace = intentions.tenancy.namespace();
    let mut services = exports.into_iter().flat_map(|entry| &entry.services);
    services.any(|service| {
        let service_namespace =
            if service.namespace.is_empty() { DEFAULT } else { &service.namespace };
        (service_namespace == "*" || service_namespace == &**namespace)
            && (service.name.is_wildcard() || service.name.matches_ascii(&intentions.name))
            // The members of a group are not known here, so it may include the peer.
            && service.consumers.iter().any(|consumer| {
                &*consumer.peer == peer
                    || !consumer.sameness_group.is_empty()
                    || (referenced_group(&consumer.peer).is_some()
                        && referenced_group(peer).is_none())
            })
    })
}

fn export_warning(
    exports: Option<&ExportedServices>,
    intentions: &ServiceIntentions,
    peer: &str,
) -> String {
    let name = &intentions.name;
    let partition = intentions.tenancy.partition();
    let reason = match exports {
        None => format!("config entry exported-services/{partition} does not exist"),
        Some(entry) => {
            let names: Vec<&str> = entry.services.iter().map(|service| &*service.name).collect();
            format!("exported-services/{partition} lists: {}", names.join(", "))
        }
    };
    format!("Warning: {name} is not exported to {peer} ({reason})")
}
