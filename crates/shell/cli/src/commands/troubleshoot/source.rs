//! The source of the facts about one local proxy: Envoy's admin interface, or the proxy's agent.

use std::time::Duration;

use model::mesh::proxy_status::ProxyStatus;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;
use troubleshoot::proxies::envoy;
use troubleshoot::proxies::upstreams::Upstream;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientOptions, Request, flag_or_env};
use crate::commands::connect::lookup::find_sidecar;
use crate::goflag::FlagSet;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const DEFAULT_ADMIN_ADDRESS: &str = "localhost:19000";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct SourceFlags {
    pub(super) http: ClientFlags,
    admin_address: String,
    proxy_id: String,
    sidecar_for: String,
}

pub(super) enum Source {
    Envoy(EnvoyAdmin),
    /// The agent, and the ID of a proxy that is registered with it.
    Agent(Client, String),
}

pub(super) struct EnvoyAdmin {
    client: Client,
    address: String,
}

impl SourceFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.admin_address,
            "envoy-admin-endpoint",
            "Address of Envoy's admin interface, in the form host:port. Default: localhost:19000. \
             Environment: ENVOY_ADMIN_ENDPOINT.",
        );
        set.string(
            &mut self.proxy_id,
            "proxy-id",
            "Service ID of a proxy on the local agent. The agent is asked instead of Envoy's admin \
             interface, which also works for the built-in proxy.",
        );
        set.string(
            &mut self.sidecar_for,
            "sidecar-for",
            "Like -proxy-id, but takes the ID of the sidecar's service instance.",
        );
    }

    pub(super) async fn resolve(&self, call: &Invocation<'_>) -> Result<Source, Failure> {
        match (&*self.admin_address, &*self.proxy_id, &*self.sidecar_for) {
            (flag, "", "") => {
                let flag = Some(flag.to_owned());
                let address = flag_or_env(&flag, call.environment, "ENVOY_ADMIN_ENDPOINT");
                let address = address.unwrap_or_else(|| DEFAULT_ADMIN_ADDRESS.to_owned());
                if address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
                    let text = format!("Invalid Envoy Admin endpoint {address:?}: use host:port");
                    return Err(Failure::new(text));
                }
                let client = ClientOptions::external(&address).and_then(Client::new);
                let client = client.context("Invalid Envoy Admin endpoint")?;
                Ok(Source::Envoy(EnvoyAdmin { client, address }))
            }
            ("", id, "") => Ok(Source::Agent(call.client(&self.http)?, id.to_owned())),
            ("", "", instance) => {
                let client = call.client(&self.http)?;
                let id = find_sidecar(&client, instance).await?;
                Ok(Source::Agent(client, id))
            }
            _ => Err(Failure::new(
                "Only one of -envoy-admin-endpoint, -proxy-id and -sidecar-for can be given",
            )),
        }
    }
}

impl EnvoyAdmin {
    /// Returns the configuration dump, and the upstreams in it.
    pub(super) async fn upstreams(&self) -> Result<(Value, Vec<Upstream>), Failure> {
        let dump = self.page("/config_dump", "").await?;
        if envoy::proxy_id(&dump).is_none() {
            return Err(self.failure("its /config_dump names no proxy"));
        }
        let upstreams = envoy::upstreams(&dump, &self.page("/clusters", "").await?);
        Ok((dump, upstreams))
    }

    /// Reads a page as JSON. `filter` is empty, or a regular expression that selects statistics.
    pub(super) async fn page(&self, path: &str, filter: &str) -> Result<Value, Failure> {
        let request = self.client.get(path).query("format", "json").query_if_set("filter", filter);
        fetch(request).await.map_err(|reason| self.failure(&reason))
    }

    fn failure(&self, reason: &str) -> Failure {
        Failure::new(format!(
            "Error reading Envoy's admin interface at {}: {reason}; set -envoy-admin-endpoint, or \
             use -sidecar-for or -proxy-id for the built-in proxy",
            self.address
        ))
    }
}

/// Reads a local proxy's status. An empty `namespace` selects the client's.
pub(super) async fn agent_status(
    client: &Client,
    id: &str,
    namespace: &str,
) -> Result<ProxyStatus, String> {
    let request = client.get(&format!("/v1/agent/connect/proxy-status/{id}"));
    fetch(if namespace.is_empty() { request } else { request.override_query("ns", namespace) })
        .await
}

/// Returns `None` if the proxy is not connected to the agent.
pub(super) async fn agent_upstreams(
    client: &Client,
    id: &str,
) -> Result<Option<Vec<Upstream>>, Failure> {
    let request = client.get(&format!("/v1/agent/connect/proxy-upstreams/{id}"));
    fetch(request).await.context("Error reading the proxy's upstreams")
}

async fn fetch<T: DeserializeOwned>(request: Request<'_>) -> Result<T, String> {
    match timeout(REQUEST_TIMEOUT, Box::pin(request.fetch())).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {REQUEST_TIMEOUT:?}")),
    }
}
