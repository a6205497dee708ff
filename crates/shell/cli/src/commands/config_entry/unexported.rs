//! Warns about intentions whose source is a peer to which the service is not exported.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::{EntryKind, ExportedServices, ServiceIntentions},
    tenancy::DEFAULT,
};
use serde_json::Value;

use crate::client::Client;

/// Returns one warning for each peer that is a source of the written intentions although the
/// service is not exported to it. Read failures yield no warnings, since the write has already
/// succeeded. `place` is the request's tenancy, used where the entry specifies none.
pub(super) async fn remarks(client: &Client, written: &Value, place: Tenancy) -> Vec<String> {
    let Ok(mut entry) = ConfigEntry::decode(written) else { return Vec::new() };
    if let Some(ServiceIntentions { tenancy, .. }) = ServiceIntentions::of(&entry) {
        let or = |own: &Str, else_: Str| if own.is_empty() { else_ } else { own.clone() };
        entry.set_tenancy(&Tenancy {
            partition: or(tenancy.partition(), place.partition),
            namespace: or(tenancy.namespace(), place.namespace),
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
        .instead("partition", if &**partition == DEFAULT { "" } else { partition });
    let exports = match request.find().await {
        Ok(Some(answer)) => match answer.json::<ConfigEntry>() {
            Ok(entry) => ExportedServices::of(&entry).cloned(),
            Err(_) => return Vec::new(),
        },
        Ok(None) => None,
        Err(_) => return Vec::new(),
    };
    let missing = peers.into_iter().filter(|peer| !sees(exports.as_ref(), intentions, peer));
    missing.map(|peer| remark(exports.as_ref(), intentions, peer)).collect()
}

fn sees(exports: Option<&ExportedServices>, wanted: &ServiceIntentions, peer: &str) -> bool {
    let namespace = wanted.tenancy.namespace();
    let mut services = exports.into_iter().flat_map(|entry| &entry.services);
    services.any(|service| {
        let own = if service.namespace.is_empty() { DEFAULT } else { &service.namespace };
        (own == "*" || own == &**namespace)
            && (&*service.name == "*" || service.name.eq_ignore_ascii_case(&wanted.name))
            && service.consumers.iter().any(|consumer| &*consumer.peer == peer)
    })
}

fn remark(exports: Option<&ExportedServices>, wanted: &ServiceIntentions, peer: &str) -> String {
    let (name, partition) = (&wanted.name, wanted.tenancy.partition());
    let reason = match exports {
        None => format!("there is no entry exported-services/{partition}"),
        Some(entry) => {
            let names: Vec<&str> = entry.services.iter().map(|service| &*service.name).collect();
            format!("exported-services/{partition} has: {}", names.join(", "))
        }
    };
    format!("Warning: {name} is not exported to {peer} ({reason})")
}
