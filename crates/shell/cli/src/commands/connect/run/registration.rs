//! Registers a service with its checks and its sidecar, unless a different registration exists.

use std::net::TcpListener;

use model::catalog::SIDECAR_SUFFIX;
use serde_json::Value;
use troubleshoot::report::{Code, Finding};

use super::protocol::{self, ProtocolChange};
use super::settings::{Change, ORIGIN, ORIGIN_KEY, Ports, are_unedited, requests_caller_header};
use super::upstream::{Upstream, check_ports};
use crate::client::{Client, ClientError};
use crate::commands::connect::named_ports;
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

pub(super) fn sidecar_id(name: &str) -> String {
    format!("{name}{SIDECAR_SUFFIX}")
}

pub(super) struct Request<'a> {
    pub(super) name: &'a str,
    pub(super) change: Change,
    /// The value of `-protocol`.
    pub(super) protocol: Option<&'a str>,
    /// `true` if the omitted flags keep their registered values.
    pub(super) merges: bool,
    pub(super) replace: bool,
    /// `true` if another process runs the sidecar, and holds its registered ports.
    pub(super) is_running: bool,
}

impl Request<'_> {
    /// Registers the service and sets its protocol if necessary, and returns the ports that are
    /// then registered. All checks precede the first change.
    pub(super) async fn apply(
        self,
        client: &Client,
        outcome: &mut Outcome,
    ) -> Result<Ports, Failure> {
        let name = self.name;
        let mut protocol = match self.protocol {
            Some(it) => Some(ProtocolChange::plan(client, name, it, self.replace).await?),
            None => None,
        };
        let context = &format!("Error registering {name}");
        let services: Value = client.get("/v1/agent/services").fetch().await.context(context)?;
        let service = &services[name];
        let sidecar = &services[sidecar_id(name)];
        let current = Ports::registered(service, sidecar).context(context)?;
        let is_complete =
            service["Service"] == name && sidecar["Proxy"]["DestinationServiceName"] == name;
        let keeps = is_complete && (self.merges || self.change == Change::default());
        let ports = self.change.apply_to(if keeps { current.clone() } else { Ports::default() })?;
        let is_same = is_complete && ports == current;
        require_application(&ports)?;
        if !is_same && ports == Ports::default() {
            let cause =
                if is_complete { "would do nothing" } else { "has no sidecar on this agent" };
            return Err(Failure::new(format!(
                "{name} {cause}; add -port PORT to accept calls, or -upstream SERVICE:PORT to make \
                 them"
            )));
        }
        for label in &self.change.removed {
            if !current.upstreams.iter().any(|upstream| upstream.has_label(label)) {
                let summary = format!("{name} has no upstream {label} to remove");
                outcome.finding(Finding::new(Code::SetupUpstreamAbsent, summary));
            }
        }
        let exists = !service.is_null() || !sidecar.is_null();
        let is_own = are_unedited(service, sidecar);
        let may_change = self.replace || (self.merges && is_complete && is_own);
        if exists && !is_same && !may_change {
            let sidecar = if is_complete { "" } else { ", no sidecar" };
            return Err(Failure::new(format!(
                "{name} is already registered with other settings ({current}{sidecar}); add \
                 -replace to replace that registration and its checks"
            )));
        }
        // `-port` replaces the whole list, unlike `-upstream`, which adds to one.
        let dropped = current.application.names_missing_from(&ports.application).join(", ");
        if !dropped.is_empty() && !self.replace {
            return Err(Failure::new(format!(
                "{name} has the {}; give each in -port, or add -replace to remove {dropped}",
                current.application
            )));
        }
        if !is_same && !ports.accepts_calls() {
            let instances = instances(client, name).await.context(context)?;
            let serving = instances.iter().filter(|it| it["ServicePort"] != 0).count();
            // Do not count the registration that is being replaced, if it has a port.
            if serving > usize::from(current.accepts_calls()) {
                return Err(Failure::new(format!(
                    "Other instances of {name} accept calls, and one without a port would fail its \
                     share of them; add -port PORT, or run the caller under another name"
                )));
            }
        }
        self.require_free_addresses(&ports, &current)?;
        require_agent_support(client, &ports).await?;
        check_ports(client, name, &ports.application, &ports.upstreams, &current.upstreams).await?;
        protocol::check(client, name, self.protocol, &ports, outcome).await?;
        if let Some(warning) = ports.check_warning(name) {
            outcome.finding(warning);
        }
        // A sidecar with the header closes its listener while the protocol is `tcp`. But older
        // servers reject a first named port, which must not leave the protocol changed.
        let may_be_rejected = ports.has_named_port() && !current.has_named_port();
        if let Some(protocol) = protocol.take_if(|_| ports.caller_header && !may_be_rejected) {
            protocol.apply(client, outcome).await?;
        }
        // Register again even if nothing changed, because the agent syncs a service with the token
        // that registered it, which may have been replaced since. Skip that if an operator has
        // edited the registration, whose added settings would be lost.
        let renews = is_own && !outcome.is_dry_run();
        if outcome.step(!is_same, format!("Register {name} ({ports})")) || renews {
            let sidecar_port = sidecar["Port"].as_u64().unwrap_or(0);
            register(client, name, &ports, sidecar_port, !is_same).await.context(context)?;
        }
        if !is_same && !ports.caller_header && requests_caller_header(sidecar) {
            let summary = "Let callers send their own X-Consul-Caller, unless proxy-defaults sets \
                           caller_header";
            outcome.step(true, summary);
        }
        if let Some(protocol) = protocol {
            protocol.apply(client, outcome).await?;
        }
        let names = ports.application.named().iter().map(|port| port.name.to_string());
        if let Some(summary) = named_ports::coverage(name, &names.collect()) {
            outcome.finding(Finding::new(Code::Export, summary));
        }
        Ok(ports)
    }

    fn require_free_addresses(&self, ports: &Ports, current: &Ports) -> Result<(), Failure> {
        let held: Vec<_> = current.upstreams.iter().map(Upstream::address).collect();
        for upstream in &ports.upstreams {
            let address = upstream.address();
            if !(self.is_running && held.contains(&address))
                && let Err(error) = TcpListener::bind(&address)
            {
                return Err(Failure::new(format!(
                    "The sidecar cannot listen on {address} for {}: {error}; choose another port \
                     in -upstream",
                    upstream.label()
                )));
            }
        }
        Ok(())
    }
}

fn require_application(ports: &Ports) -> Result<(), Failure> {
    let subject = if ports.accepts_calls() {
        return Ok(());
    } else if !(ports.address.is_empty() && ports.check_path.is_empty()) {
        "-address and -check-path describe"
    } else if ports.omits_check {
        "-no-check describes"
    } else if ports.caller_header {
        "-caller-header describes"
    } else {
        return Ok(());
    };
    Err(Failure::new(format!("{subject} an application; add -port")))
}

/// Fails if the agent would reject a setting of `ports`, or store it without effect.
pub(super) async fn require_agent_support(client: &Client, ports: &Ports) -> Result<(), Failure> {
    const CONTEXT: &str = "Error reading the agent's version";
    let Some(setting) = ports.recent_setting() else { return Ok(()) };
    // A service's token cannot read `/v1/agent/self`. Consul and 0.6.0 omit `Product`.
    let response = client.get("/v1/agent/version").query("details", "").send_optional().await;
    let version = response.context(CONTEXT)?.map(|it| it.value()).transpose().context(CONTEXT)?;
    if version.is_some_and(|version| version["Product"].is_string()) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{setting} needs an agent of Proconsul 0.7 or later, and nothing was changed; upgrade and \
         restart this host's agent"
    )))
}

/// Registers the service. `sidecar_port` is 0 if the agent has yet to assign it.
async fn register(
    client: &Client,
    name: &str,
    ports: &Ports,
    mut sidecar_port: u64,
    replaces_checks: bool,
) -> Result<(), ClientError> {
    let send = async |body: Value| {
        let request = client.put("/v1/agent/service/register").json(&body);
        let flag = if replaces_checks { "true" } else { "" };
        request.query_if_set("replace-existing-checks", flag).send_ok().await.map(drop)
    };
    // With an address, the definition must name the sidecar's port, so obtain one first.
    if sidecar_port == 0 && !ports.address.is_empty() {
        send(Ports { address: String::new(), ..ports.clone() }.definition(name, 0)).await?;
        let services: Value = client.get("/v1/agent/services").fetch().await?;
        sidecar_port = services[sidecar_id(name)]["Port"].as_u64().unwrap_or(0);
    }
    send(ports.definition(name, sidecar_port)).await
}

async fn instances(client: &Client, name: &str) -> Result<Vec<Value>, ClientError> {
    client.get(&format!("/v1/catalog/service/{name}")).fetch().await
}

/// Returns a node on which this command registered `name` without `-port`, if other instances of
/// the service have a port. That node's instance would fail its share of the calls.
pub(super) async fn node_without_port(client: &Client, name: &str) -> Option<String> {
    let all = instances(client, name).await.ok()?;
    all.iter().find(|it| it["ServicePort"] != 0)?;
    let lacks_port =
        |it: &&Value| it["ServicePort"] == 0 && it["ServiceMeta"][ORIGIN_KEY] == ORIGIN;
    Some(all.iter().find(lacks_port)?["Node"].as_str()?.to_owned())
}
