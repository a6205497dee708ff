//! Finds the registered sidecar proxy of a service instance.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::client::Client;
use crate::report::{Doing, Failure};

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

/// Returns the ID of the instance's sidecar. Fails unless there is exactly one.
pub(super) async fn sidecar_of(client: &Client, instance: &str) -> Result<String, Failure> {
    let doing = format!("Failed looking up sidecar proxy info for {instance}");
    let services: BTreeMap<String, Service> =
        client.get("/v1/agent/services").fetch().await.doing(&doing)?;
    let stands_beside = |service: &Service| {
        let beside = service.proxy.as_ref().map(|proxy| &*proxy.instance).unwrap_or_default();
        service.kind == "connect-proxy" && beside.eq_ignore_ascii_case(instance)
    };
    let found: Vec<String> =
        services.into_values().filter(stands_beside).map(|service| service.id).collect();
    match found.as_slice() {
        [one] => Ok(one.clone()),
        [] => Err(Failure::new(format!("{doing}: No sidecar proxy registered for {instance}"))),
        several => Err(Failure::new(format!(
            "{doing}: More than one sidecar proxy registered for {instance}.\n    \
             Start proxy with -proxy-id and one of the following IDs: {}",
            several.join(", ")
        ))),
    }
}
