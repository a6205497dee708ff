//! Finds the registered sidecar proxy of a service instance.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::client::Client;
use crate::report::{Failure, ResultExt};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    #[serde(rename = "ID")]
    id: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    proxy: Option<Proxy>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Proxy {
    #[serde(rename = "DestinationServiceID", default)]
    instance: String,
}

/// Returns the service ID of the sidecar proxy for `instance`. Fails unless exactly one such
/// sidecar is registered.
pub(super) async fn find_sidecar(client: &Client, instance: &str) -> Result<String, Failure> {
    let context = format!("Failed looking up sidecar proxy info for {instance}");
    let services: BTreeMap<String, Service> =
        client.get("/v1/agent/services").fetch().await.context(&context)?;
    let is_sidecar = |service: &Service| {
        let destination = service.proxy.as_ref().map(|proxy| &*proxy.instance).unwrap_or_default();
        service.kind == "connect-proxy" && destination.eq_ignore_ascii_case(instance)
    };
    let ids: Vec<String> =
        services.into_values().filter(is_sidecar).map(|service| service.id).collect();
    match ids.as_slice() {
        [id] => Ok(id.clone()),
        [] => Err(Failure::new(format!("{context}: No sidecar proxy registered for {instance}"))),
        several => Err(Failure::new(format!(
            "{context}: More than one sidecar proxy registered for {instance}.\n    \
             Start proxy with -proxy-id and one of the following IDs: {}",
            several.join(", ")
        ))),
    }
}
