//! Registers a service with its check and its sidecar, unless a different registration exists.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, TcpListener};

use mesh::BindAddress;
use model::Tenancy;
use model::catalog::SIDECAR_SUFFIX;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::{Client, ClientError};
use crate::commands::connect::proxy::from_flags::parse_upstream;
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

const LOOPBACK: &str = "127.0.0.1";
/// Key of the service metadata that marks a registration made by this command, which sets nothing
/// besides its [`Ports`].
const ORIGIN_KEY: &str = "registered-by";
const ORIGIN: &str = "connect-run";

pub(super) fn sidecar_id(name: &str) -> String {
    format!("{name}{SIDECAR_SUFFIX}")
}

/// The fields of an upstream that `-upstream` sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Upstream {
    pub(super) destination_name: String,
    pub(super) destination_peer: String,
    destination_type: String,
    local_bind_address: String,
    pub(super) local_bind_port: u16,
}

impl Upstream {
    fn parse(input: &str) -> Result<Self, Failure> {
        let spec = parse_upstream(input, &Tenancy::default()).context("Invalid -upstream")?;
        let is_loopback = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match &spec.listen {
            BindAddress::Tcp(listen) if is_loopback(&listen.address) => Ok(Self {
                destination_name: spec.name.to_string(),
                destination_peer: spec.peer.to_string(),
                destination_type: if spec.is_query { "prepared_query" } else { "service" }.into(),
                local_bind_address: listen.address.to_string(),
                local_bind_port: listen.port,
            }),
            _ => Err(Failure::new(format!(
                "Invalid -upstream {input}: the address is not a loopback IP address, so other \
                 hosts could call as this service; give only the port"
            ))),
        }
    }

    pub(super) fn is_service(&self) -> bool {
        self.destination_type != "prepared_query"
    }

    /// Returns the destination as `consul troubleshoot call` accepts it.
    pub(super) fn destination(&self) -> String {
        match (&*self.destination_peer, &self.destination_name) {
            ("", name) if !self.is_service() => format!("{name}.query"),
            ("", name) => name.clone(),
            (peer, name) => format!("peer:{peer}/{name}"),
        }
    }

    pub(super) fn address(&self) -> String {
        let address = self.local_bind_address.as_str().into();
        mesh::HostPort { address, port: self.local_bind_port }.to_string()
    }
}

/// The part of a registration that the flags decide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ports {
    /// 0 for an application that only makes calls.
    pub(super) application: u16,
    pub(super) upstreams: BTreeSet<Upstream>,
}

impl Ports {
    pub(super) fn parse(port: Option<u64>, upstreams: &[String]) -> Result<Self, Failure> {
        let application = match port.map(u16::try_from) {
            None => 0,
            Some(Ok(port @ 1..)) => port,
            Some(_) => return Err(Failure::new("-port must be between 1 and 65535")),
        };
        let upstreams = upstreams.iter().map(|input| Upstream::parse(input));
        let upstreams: BTreeSet<_> = upstreams.collect::<Result<_, _>>()?;
        let mut used = BTreeSet::from([format!("{LOOPBACK}:{application}")]);
        if let Some(address) =
            upstreams.iter().map(Upstream::address).find_map(|it| used.replace(it))
        {
            return Err(Failure::new(format!(
                "{address} is given twice; -port and each -upstream need a port of their own"
            )));
        }
        Ok(Self { application, upstreams })
    }

    fn registered(service: &Value, sidecar: &Value) -> serde_json::Result<Self> {
        let upstreams = Option::<Vec<Upstream>>::deserialize(&sidecar["Proxy"]["Upstreams"])?;
        let mut upstreams = upstreams.unwrap_or_default();
        for upstream in upstreams.iter_mut().filter(|it| it.local_bind_address.is_empty()) {
            upstream.local_bind_address = LOOPBACK.to_owned();
        }
        let application = Option::<u16>::deserialize(&service["Port"])?.unwrap_or(0);
        Ok(Self { application, upstreams: upstreams.into_iter().collect() })
    }

    /// Returns the body of the registration. It has no address, so that the sidecar listens on
    /// every interface and uses the node's address, while the application needs only loopback.
    fn definition(&self, name: &str, sidecar_port: u64) -> Value {
        let sidecar = json!({"Port": sidecar_port, "Proxy": {"Upstreams": self.upstreams}});
        let mut body = json!({
            "Name": name, "Port": self.application, "Meta": {ORIGIN_KEY: ORIGIN},
            "Connect": {"SidecarService": sidecar},
        });
        if self.application != 0 {
            let target = format!("{LOOPBACK}:{}", self.application);
            body["Check"] =
                json!({"Name": format!("{name} listening"), "TCP": target, "Interval": "2s"});
        }
        body
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.application {
            0 => f.write_str("no port")?,
            port => write!(f, "port {port}")?,
        }
        self.upstreams.iter().try_for_each(|upstream| {
            write!(f, ", upstream {} at {}", upstream.destination(), upstream.address())
        })
    }
}

pub(super) struct Request<'a> {
    pub(super) name: &'a str,
    pub(super) ports: Ports,
    pub(super) replace: bool,
    /// `true` if another process runs the sidecar, and holds its registered ports.
    pub(super) is_running: bool,
}

impl Request<'_> {
    /// Registers the service if necessary, and returns the ports that are then registered.
    pub(super) async fn apply(
        self,
        client: &Client,
        outcome: &mut Outcome,
    ) -> Result<Ports, Failure> {
        let name = self.name;
        let context = &format!("Error registering {name}");
        let services: Value = client.get("/v1/agent/services").fetch().await.context(context)?;
        let service = &services[name];
        let sidecar = &services[sidecar_id(name)];
        let current = Ports::registered(service, sidecar).context(context)?;
        let is_complete =
            service["Service"] == name && sidecar["Proxy"]["DestinationServiceName"] == name;
        let ports = match (self.ports == Ports::default(), is_complete) {
            (false, _) => self.ports,
            (true, true) => current.clone(),
            (true, false) => {
                return Err(Failure::new(format!(
                    "{name} has no sidecar on this agent; add -port PORT to accept calls, or \
                     -upstream SERVICE:PORT to make them"
                )));
            }
        };
        let is_same = is_complete && ports == current;
        let exists = !service.is_null() || !sidecar.is_null();
        if exists && !is_same && !self.replace {
            let sidecar = if is_complete { "" } else { ", no sidecar" };
            return Err(Failure::new(format!(
                "{name} is already registered with other settings ({current}{sidecar}); add \
                 -replace to replace that registration and its checks"
            )));
        }
        if !is_same && ports.application == 0 {
            let instances = instances(client, name).await.context(context)?;
            let serving = instances.iter().filter(|it| it["ServicePort"] != 0).count();
            // Do not count the registration that is being replaced, if it has a port.
            if serving > usize::from(current.application != 0) {
                return Err(Failure::new(format!(
                    "Other instances of {name} accept calls, and one without a port would fail its \
                     share of them; add -port PORT, or run the caller under another name"
                )));
            }
        }
        let held: Vec<_> = current.upstreams.iter().map(Upstream::address).collect();
        for upstream in &ports.upstreams {
            let address = upstream.address();
            if !(self.is_running && held.contains(&address))
                && let Err(error) = TcpListener::bind(&address)
            {
                return Err(Failure::new(format!(
                    "The sidecar cannot listen on {address} for {}: {error}; choose another port \
                     in -upstream",
                    upstream.destination()
                )));
            }
        }
        // Register again even if nothing changed, because the agent syncs a service with the token
        // that registered it, which may have been replaced since. Skip that if an operator has
        // edited the registration, whose added settings would be lost.
        let renews = is_unedited(service) && is_unedited(sidecar) && !outcome.is_dry_run();
        if outcome.step(!is_same, format!("Register {name} ({ports})")) || renews {
            let body = ports.definition(name, sidecar["Port"].as_u64().unwrap_or(0));
            let request = client.put("/v1/agent/service/register").json(&body);
            let request =
                request.query_if_set("replace-existing-checks", if is_same { "" } else { "true" });
            request.send_ok().await.context(context)?;
        }
        Ok(ports)
    }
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

/// Returns `true` if this command registered `instance`, and no operator has added a setting.
fn is_unedited(instance: &Value) -> bool {
    instance["Meta"] == json!({ORIGIN_KEY: ORIGIN})
        && instance["Weights"] == json!({"Passing": 1, "Warning": 1})
        && !has_other_settings(instance)
}

fn has_other_settings(value: &Value) -> bool {
    /// Fields that this command, the agent or the usual config entries set.
    const EXPECTED: &str = "Kind ID Service Meta Port Weights Datacenter Namespace Partition \
        Locality LocalServiceAddress LocalServicePort LocalBindAddress LocalBindPort \
        DestinationServiceName DestinationServiceID DestinationType DestinationPeer \
        DestinationName MeshGateway protocol consul-virtual";
    match value {
        Value::Object(fields) => fields.iter().any(|(key, value)| {
            !EXPECTED.split(' ').any(|it| it == key) && has_other_settings(value)
        }),
        Value::Array(items) => items.iter().any(has_other_settings),
        Value::String(text) => !text.is_empty(),
        Value::Null | Value::Bool(false) => false,
        Value::Bool(true) | Value::Number(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operators_setting_prevents_renewal() {
        let own = json!({
            "ID": "a", "Tags": [], "Address": "", "Meta": {ORIGIN_KEY: ORIGIN}, "Port": 1,
            "Weights": {"Passing": 1, "Warning": 1}, "Proxy": {"Config": {"protocol": "http"}},
        });
        assert!(is_unedited(&own));
        for (field, value) in [
            ("Tags", json!(["v2"])),
            ("Meta", json!({ORIGIN_KEY: ORIGIN, "team": "a"})),
            ("Proxy", json!({"Upstreams": [{"Config": {"connect_timeout_ms": 5}}]})),
        ] {
            let mut edited = own.clone();
            edited[field] = value;
            assert!(!is_unedited(&edited), "{field}");
        }
    }
}
