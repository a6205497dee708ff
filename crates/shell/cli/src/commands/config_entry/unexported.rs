//! Warns when an intention's source is a peer to which the destination service is not exported.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::{EntryKind, ExportedServices, ServiceIntentions},
    tenancy::DEFAULT,
};
use serde_json::Value;

use crate::client::Client;

/// Returns a warning for each source peer in the `written` intentions to which the destination
/// service is not exported.
///
/// `request_tenancy` supplies the partition and namespace if the entry omits them. If the exports
/// cannot be read, no warnings are returned, because the write has already succeeded.
pub(super) async fn export_warnings(
    client: &Client,
    written: &Value,
    request_tenancy: Tenancy,
) -> Vec<String> {
    let Ok(mut entry) = ConfigEntry::decode(written) else { return Vec::new() };
    if let Some(ServiceIntentions { tenancy, .. }) = ServiceIntentions::of(&entry) {
        let or_default =
            |value: &Str, fallback: Str| if value.is_empty() { fallback } else { value.clone() };
        entry.set_tenancy(&Tenancy {
            partition: or_default(tenancy.partition(), request_tenancy.partition),
            namespace: or_default(tenancy.namespace(), request_tenancy.namespace),
        });
    }
    let Some(intentions) = ServiceIntentions::of(&entry) else { return Vec::new() };
    let peers: BTreeSet<&Str> = intentions
        .sources
        .iter()
        .map(|source| &source.peer)
        .filter(|peer| !peer.is_empty())
        .collect();
    if peers.is_empty() || &*intentions.name == "*" {
        return Vec::new();
    }
    let partition = intentions.tenancy.partition();
    let request = client
        .get(&format!("/v1/config/exported-services/{partition}"))
        .override_query("partition", if &**partition == DEFAULT { "" } else { partition });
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
            && (&*service.name == "*" || service.name.eq_ignore_ascii_case(&intentions.name))
            // The members of a sameness group are not known here, so it may include the peer.
            && service.consumers.iter().any(|consumer| &*consumer.peer == peer || !consumer.sameness_group.is_empty())
    })
}

fn export_warning(
    exports: Option<&ExportedServices>,
    intentions: &ServiceIntentions,
    peer: &str,
) -> String {
    let (name, partition) = (&intentions.name, intentions.tenancy.partition());
    let reason = match exports {
        None => format!("config entry exported-services/{partition} does not exist"),
        Some(entry) => {
            let names: Vec<&str> = entry.services.iter().map(|service| &*service.name).collect();
            format!("exported-services/{partition} lists: {}", names.join(", "))
        }
    };
    format!("Warning: {name} is not exported to {peer} ({reason})")
}
