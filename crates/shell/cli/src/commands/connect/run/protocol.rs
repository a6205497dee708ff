//! Sets the protocol of a service, which all its instances and callers share.

use serde_json::{Value, json};
use troubleshoot::report::{Code, Finding, Status};

use super::settings::Ports;
use crate::client::{Client, ClientError};
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

const CONTEXT: &str = "Error setting the service's protocol";

async fn current(client: &Client, name: &str) -> Result<String, ClientError> {
    let response = client.get(&format!("/v1/discovery-chain/{name}")).send_optional().await?;
    let chain = response.map_or(Ok(Value::Null), |it| it.value())?;
    Ok(chain["Chain"]["Protocol"].as_str().unwrap_or("tcp").to_owned())
}

/// Compares the settings with the protocol that the service will have: `given`, or its current one.
pub(super) async fn check(
    client: &Client,
    name: &str,
    given: Option<&str>,
    ports: &Ports,
    outcome: &mut Outcome,
) -> Result<(), Failure> {
    let grpc_port = ports.application.grpc_name();
    if !ports.caller_header && grpc_port.is_none() {
        return Ok(());
    }
    let protocol = match given {
        Some(protocol) => Ok(protocol.to_owned()),
        None => current(client, name).await,
    };
    let protocol = match protocol {
        Ok(protocol) => protocol,
        // A mere warning must not prevent a start while the servers are down.
        Err(_) if !ports.caller_header => return Ok(()),
        Err(error) => return Err(error).context("Error reading the service's protocol"),
    };
    if ports.caller_header && protocol == "tcp" {
        return Err(Failure::new(format!(
            "-caller-header needs HTTP, but the protocol of {name} would be tcp; use -protocol \
             http, http2 or grpc, or -caller-header=false"
        )));
    }
    if let Some(port) = grpc_port.filter(|_| protocol == "http") {
        let summary = format!(
            "gRPC can fail on the port {port}, because the protocol http means HTTP/1.1 for all \
             ports of {name}"
        );
        let otherwise = if ports.caller_header {
            "register the gRPC port as a service of its own"
        } else {
            "use -protocol tcp, which carries both"
        };
        outcome.finding(
            Finding::new(Code::TrafficProtocol, summary).with_status(Status::Warning).fix(format!(
                "If every port speaks HTTP/2, add -protocol http2 -replace. Otherwise {otherwise}."
            )),
        );
    }
    Ok(())
}

/// A checked request for a protocol.
pub(super) struct ProtocolChange {
    summary: String,
    /// The `service-defaults` entry to write, or `None` if the service has the protocol.
    entry: Option<Value>,
}

impl ProtocolChange {
    /// Fails without `replace` if an operator has chosen another protocol for the service, or if
    /// instances on other nodes use one.
    pub(super) async fn plan(
        client: &Client,
        name: &str,
        protocol: &str,
        replace: bool,
    ) -> Result<Self, Failure> {
        let summary = format!("Set the protocol of {name} to {protocol}, for all its instances");
        let read = async |path: String| -> Result<Value, Failure> {
            let response = client.get(&path).send_optional().await.context(CONTEXT)?;
            response.map_or(Ok(Value::Null), |it| it.value()).context(CONTEXT)
        };
        let mut entry = read(format!("/v1/config/service-defaults/{name}")).await?;
        let current = current(client, name).await.context(CONTEXT)?;
        if current == protocol {
            return Ok(Self { summary, entry: None });
        }
        let instances = read(format!("/v1/catalog/service/{name}")).await?;
        let own = usize::from(!read("/v1/agent/services".to_owned()).await?[name].is_null());
        let is_chosen = entry["Protocol"].as_str().is_some_and(|it| !it.is_empty());
        if !replace && (is_chosen || instances.as_array().is_some_and(|all| all.len() > own)) {
            return Err(Failure::new(format!(
                "The protocol of {name} is {current}, for all its instances and callers; add \
                 -replace to change it to {protocol} for all of them"
            )));
        }
        if !entry.is_object() {
            entry = json!({"Kind": "service-defaults", "Name": name});
        }
        entry["Protocol"] = json!(protocol);
        Ok(Self { summary, entry: Some(entry) })
    }

    pub(super) async fn apply(self, client: &Client, outcome: &mut Outcome) -> Result<(), Failure> {
        let is_needed = outcome.step(self.entry.is_some(), self.summary);
        let Some(entry) = self.entry.filter(|_| is_needed) else { return Ok(()) };
        let index = entry["ModifyIndex"].as_u64().unwrap_or(0);
        let request = client.put("/v1/config").query("cas", index.to_string()).json(&entry);
        if request.fetch::<bool>().await.context(CONTEXT)? {
            return Ok(());
        }
        Err("its service-defaults entry changed meanwhile; repeat the command").context(CONTEXT)
    }
}
