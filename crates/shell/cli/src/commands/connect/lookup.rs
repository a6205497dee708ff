//! Finds and reads the registration of a sidecar proxy or gateway.

use std::collections::BTreeMap;
use std::time::Duration;

use model::catalog::{Expose, TransparentProxy};
use model::{ProxyMode, ServiceKind, ServiceName, Tenancy};
use serde::Deserialize;
use serde_json::{Map, Value};
use syntax::strconv::quote;

use crate::client::{Client, ClientError};
use crate::report::{Failure, ResultExt};

/// Maximum delay of a proxy's start by an agent that has no server.
const TENANCY_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the tenancy that the agent selects for an unregistered proxy of `service`, if the token
/// has no access in `assumed`. A proxy that can run in `assumed` must keep that identity.
pub(super) async fn token_tenancy(
    client: &Client,
    service: &str,
    assumed: &Tenancy,
) -> Option<Tenancy> {
    if !client.has_token() {
        return None;
    }
    let path = format!("/v1/discovery-chain/{service}");
    let probe = client.get(&path).override_query("partition", &assumed.partition);
    let probe = probe.override_query("ns", &assumed.namespace).send();
    if tokio::time::timeout(TENANCY_TIMEOUT, probe).await.ok()?.ok()?.status != 403 {
        return None;
    }
    let response: Value = client.get(&path).fetch().await.ok()?;
    let partition = response["Chain"]["Partition"].as_str()?.into();
    let namespace = response["Chain"]["Namespace"].as_str()?.into();
    Some(Tenancy { partition, namespace })
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct RegisteredProxy {
    pub(super) service: String,
    pub(super) port: u16,
    pub(super) namespace: String,
    pub(super) partition: String,
    pub(super) datacenter: String,
    pub(super) proxy: ProxySettings,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ProxySettings {
    pub(super) destination_service_name: String,
    pub(super) config: Option<Map<String, Value>>,
    pub(super) mode: ProxyMode,
    pub(super) transparent_proxy: Option<TransparentProxy>,
    pub(super) expose: Option<Expose>,
}

/// An element of `/v1/agent/services`, without the fields that a lookup does not need, so that an
/// unrelated registration cannot make it fail.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct LocalService {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) service: ServiceName,
    kind: ServiceKind,
    proxy: Option<ProxyDestination>,
}

#[derive(Deserialize)]
struct ProxyDestination {
    #[serde(rename = "DestinationServiceID", default)]
    destination_service_id: String,
}

/// Returns the agent's services of one kind.
pub(super) async fn local_services(
    client: &Client,
    kind: &ServiceKind,
) -> Result<Vec<LocalService>, ClientError> {
    let services: BTreeMap<String, LocalService> = client.get("/v1/agent/services").fetch().await?;
    Ok(services.into_values().filter(|service| service.kind == *kind).collect())
}

/// Returns the error about a registration that was not found: `missing`, unless an outage hides it.
pub(super) async fn explain_absence(client: &Client, missing: String) -> String {
    let Ok(response) = client.get("/v1/agent/services").send_ok().await else { return missing };
    // An agent that cannot resolve the token hides every service, and does not say so.
    let may_be_unresolved = client.has_token()
        && client.acl_notice(&response).is_none()
        && response.header("x-consul-default-acl-policy") == Some("deny")
        && response.json::<Map<String, Value>>().is_ok_and(|services| services.is_empty());
    if may_be_unresolved && let Err(error) = client.get("/v1/acl/token/self").send_ok().await {
        return format!(
            "Registrations are hidden, because the agent cannot verify the token: {error}\n\
             Repeat the command once the agent reaches a server; `consul doctor` checks that."
        );
    }
    match client.acl_notice(&response) {
        Some(notice) => format!("{missing}\n{notice}"),
        None => missing,
    }
}

/// Returns the service ID of the sidecar proxy for `instance`. Fails unless exactly one such
/// sidecar is registered.
pub(crate) async fn find_sidecar(client: &Client, instance: &str) -> Result<String, Failure> {
    let context = format!("Failed looking up sidecar proxy info for {instance}");
    let mut proxies = local_services(client, &ServiceKind::ConnectProxy).await.context(&context)?;
    proxies.retain(|service| {
        service
            .proxy
            .as_ref()
            .is_some_and(|proxy| proxy.destination_service_id.eq_ignore_ascii_case(instance))
    });
    let ids: Vec<&str> = proxies.iter().map(|service| &*service.id).collect();
    match ids.as_slice() {
        [id] => Ok((*id).to_owned()),
        [] => {
            let missing = format!("No sidecar proxy registered for {instance}");
            let cause = explain_absence(client, missing).await;
            Err(Failure::new(format!("{context}: {cause}")))
        }
        several => Err(Failure::new(format!(
            "{context}: More than one sidecar proxy registered for {instance}.\n    \
             Start proxy with -proxy-id and one of the following IDs: {}",
            several.join(", ")
        ))),
    }
}

/// Reads a proxy's registration, merged with the central configuration: from the agent, or from
/// the catalog if `node` is not empty.
pub(super) async fn fetch_proxy(
    client: &Client,
    id: &str,
    node: &str,
) -> Result<RegisteredProxy, Failure> {
    let context = format!("Failed to fetch the registration of proxy {id:?}");
    let mut service: Value = if node.is_empty() {
        client.get(&format!("/v1/agent/service/{id}")).fetch().await.context(&context)?
    } else {
        let request = client.get(&format!("/v1/catalog/node-services/{node}"));
        let request = request.query("filter", format!("ID == {}", quote(id)));
        let list: Value =
            request.query("merge-central-config", "").fetch().await.context(&context)?;
        let service = list["Services"][0].as_object().cloned();
        let mut service = service.ok_or("the node has no such service").context(&context)?;
        service.insert("Datacenter".to_owned(), list["Node"]["Datacenter"].clone());
        service.into()
    };
    if service["Kind"].as_str().is_none_or(str::is_empty) {
        return Err(Failure::new(format!(
            "{id:?}: service is not a Connect proxy or gateway; use the ID of its sidecar"
        )));
    }
    if let Some(fields) = service.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    serde_json::from_value(service).context(&context)
}
