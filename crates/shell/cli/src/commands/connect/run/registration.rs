//! Registers a service with its check and its sidecar, unless a different registration exists.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, TcpListener};

use mesh::BindAddress;
use model::agent::SIDECAR_LISTENING_CHECK_NAME;
use model::catalog::SIDECAR_SUFFIX;
use model::{FullName, Tenancy};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use syntax::shell::quoted;
use troubleshoot::report::{Code, Finding};

use crate::client::{Client, ClientError};
use crate::commands::connect::proxy::from_flags::parse_upstream;
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

const LOOPBACK: &str = "127.0.0.1";
/// Key of the service metadata that marks a registration made by this command, which sets nothing
/// besides its [`Ports`].
const ORIGIN_KEY: &str = "registered-by";
const ORIGIN: &str = "connect-run";
/// Keys of the service metadata that record the flags of the application for a repeated command.
const ADDRESS_KEY: &str = "application-address";
const CHECK_PATH_KEY: &str = "check-path";
const NO_CHECK_KEY: &str = "no-check";
const MYSQL_PORT: u16 = 3306;

pub(super) fn sidecar_id(name: &str) -> String {
    format!("{name}{SIDECAR_SUFFIX}")
}

/// The fields of an upstream that `-upstream` sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Upstream {
    pub(super) destination_name: String,
    pub(super) destination_peer: String,
    /// Empty for the caller's, like the namespace.
    #[serde(skip_serializing_if = "String::is_empty")]
    destination_partition: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) destination_namespace: String,
    destination_type: String,
    local_bind_address: String,
    pub(super) local_bind_port: u16,
}

impl Upstream {
    fn parse(input: &str) -> Result<Self, Failure> {
        let omitted = Tenancy { partition: "".into(), namespace: "".into() };
        let spec = parse_upstream(input, &omitted).context("Invalid -upstream")?;
        let is_loopback = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match &spec.listen {
            BindAddress::Tcp(listen) if is_loopback(&listen.address) => Ok(Self {
                destination_name: spec.name.to_string(),
                destination_peer: spec.peer.to_string(),
                destination_partition: spec.tenancy.partition.to_string(),
                destination_namespace: spec.tenancy.namespace.to_string(),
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

    /// Returns the value of `-upstream`, or `None` if the flag cannot express this upstream.
    pub(super) fn flag(&self) -> Option<String> {
        let is_default = self.local_bind_address == LOOPBACK;
        let listen = if is_default { self.local_bind_port.to_string() } else { self.address() };
        let text = format!("{}:{listen}", self.destination());
        // A slash in the service's own name would be read as the end of a namespace.
        (!self.destination_name.contains('/') && Self::parse(&text).is_ok()).then_some(text)
    }

    pub(super) fn is_service(&self) -> bool {
        self.destination_type != "prepared_query"
    }

    /// Returns the destination as `consul troubleshoot call` accepts it.
    pub(super) fn destination(&self) -> String {
        if self.is_service() {
            self.full_name().to_string()
        } else {
            format!("{}.query", self.destination_name)
        }
    }

    pub(super) fn full_name(&self) -> FullName<'_> {
        FullName {
            peer: &self.destination_peer,
            partition: &self.destination_partition,
            namespace: &self.destination_namespace,
            name: &self.destination_name,
        }
    }

    pub(super) fn address(&self) -> String {
        let address = self.local_bind_address.as_str().into();
        mesh::HostPort { address, port: self.local_bind_port }.to_string()
    }
}

/// The flags that describe a registration. `None` stands for a flag that was omitted.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Change {
    port: Option<u16>,
    address: Option<String>,
    check_path: Option<String>,
    omits_check: Option<bool>,
    upstreams: BTreeSet<Upstream>,
    /// Destinations of the upstreams to remove.
    removed: Vec<String>,
}

impl Change {
    pub(super) fn parse(
        port: Option<u64>,
        address: Option<&str>,
        check_path: Option<&str>,
        upstreams: &[String],
    ) -> Result<Self, Failure> {
        let port = match port.map(u16::try_from) {
            None => None,
            Some(Ok(port @ 1..)) => Some(port),
            Some(_) => return Err(Failure::new("-port must be between 1 and 65535")),
        };
        let address = match address.map(str::parse::<IpAddr>) {
            None => None,
            Some(Ok(ip)) if ip.to_string() == LOOPBACK => Some(String::new()),
            Some(Ok(ip)) if !ip.is_unspecified() => Some(ip.to_string()),
            Some(_) => {
                return Err(Failure::new("-address must be an IP address, such as 172.17.0.2"));
            }
        };
        let is_path = |it: &str| it.starts_with('/') && it.bytes().all(|it| it.is_ascii_graphic());
        if check_path.is_some_and(|path| !path.is_empty() && !is_path(path)) {
            return Err(Failure::new("-check-path must be the path of a URL, such as /health"));
        }
        let upstreams = upstreams.iter().map(|input| Upstream::parse(input));
        let change = Self {
            port,
            address,
            check_path: check_path.map(str::to_owned),
            omits_check: check_path.map(|_| false),
            upstreams: upstreams.collect::<Result<_, _>>()?,
            removed: Vec::new(),
        };
        change.apply_to(Ports::default())?;
        Ok(change)
    }

    /// Applies `-no-check`. It and `-check-path` each replace the other's registered value.
    pub(super) fn omitting_check(mut self, flag: Option<bool>) -> Result<Self, Failure> {
        if flag == Some(true) && self.check_path.replace(String::new()).is_some() {
            return Err(Failure::new("-no-check contradicts -check-path; omit one of them"));
        }
        Ok(Self { omits_check: flag.or(self.omits_check), ..self })
    }

    pub(super) fn removing(self, destinations: &[String]) -> Self {
        Self { removed: destinations.to_vec(), ..self }
    }

    /// Overrides the given parts of `ports`. An upstream replaces those with its destination.
    fn apply_to(&self, mut ports: Ports) -> Result<Ports, Failure> {
        ports.application = self.port.unwrap_or(ports.application);
        ports.address = self.address.clone().unwrap_or(ports.address);
        ports.check_path = self.check_path.clone().unwrap_or(ports.check_path);
        ports.omits_check = self.omits_check.unwrap_or(ports.omits_check);
        let replaced: Vec<String> = self.upstreams.iter().map(Upstream::destination).collect();
        ports.upstreams.retain(|upstream| {
            let destination = upstream.destination();
            !replaced.contains(&destination) && !self.removed.contains(&destination)
        });
        ports.upstreams.extend(self.upstreams.iter().cloned());
        let mut used = BTreeSet::from([ports.target()]);
        let addresses = ports.upstreams.iter().filter(|it| it.local_bind_port != 0);
        if let Some(address) = addresses.map(Upstream::address).find_map(|it| used.replace(it)) {
            return Err(Failure::new(format!(
                "{address} is given twice; -port and each -upstream need a port of their own"
            )));
        }
        Ok(ports)
    }
}

/// The part of a registration that the flags decide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ports {
    /// 0 for an application that only makes calls.
    pub(super) application: u16,
    /// The application's IP address. Empty for 127.0.0.1.
    address: String,
    /// Empty if the health check only connects.
    check_path: String,
    pub(super) omits_check: bool,
    pub(super) upstreams: BTreeSet<Upstream>,
}

impl Ports {
    /// Returns the address and the port of the application.
    pub(super) fn target(&self) -> String {
        let address = if self.address.is_empty() { LOOPBACK } else { &self.address };
        mesh::HostPort { address: address.into(), port: self.application }.to_string()
    }

    /// Returns the flags that register these ports, quoted for a shell. An upstream that
    /// `-upstream` would reject is omitted.
    pub(super) fn flags(&self) -> String {
        let port = if self.application == 0 { String::new() } else { self.application.to_string() };
        let own = [
            ("port", port),
            ("address", self.address.clone()),
            ("check-path", self.check_path.clone()),
        ];
        let upstreams = self.upstreams.iter().filter_map(|it| Some(("upstream", it.flag()?)));
        let flags = own.into_iter().filter(|(_, value)| !value.is_empty()).chain(upstreams);
        let flags = flags.map(|(flag, value)| format!(" -{flag} {}", quoted(&value)));
        flags.chain(self.omits_check.then(|| " -no-check".to_owned())).collect()
    }

    /// Warns of a check on MySQL's port. That includes loopback, which MySQL exempts, because a
    /// container's published port receives the check from another address.
    fn check_warning(&self, name: &str) -> Option<Finding> {
        (self.application == MYSQL_PORT && !self.omits_check).then(|| {
            let summary = format!(
                "if {name} is MySQL or MariaDB in a container or at another address than \
                 {LOOPBACK}, it blocks this host after 100 health checks (max_connect_errors)"
            );
            Finding::new(Code::SetupCheckHarmful, summary)
                .fix("Repeat the command with -no-check and -replace.")
        })
    }

    pub(super) fn registered(service: &Value, sidecar: &Value) -> serde_json::Result<Self> {
        let upstreams = Option::<Vec<Upstream>>::deserialize(&sidecar["Proxy"]["Upstreams"])?;
        let mut upstreams = upstreams.unwrap_or_default();
        for upstream in upstreams.iter_mut().filter(|it| it.local_bind_address.is_empty()) {
            upstream.local_bind_address = LOOPBACK.to_owned();
        }
        let application = Option::<u16>::deserialize(&service["Port"])?.unwrap_or(0);
        let meta = |key: &str| service["Meta"][key].as_str().unwrap_or_default().to_owned();
        Ok(Self {
            application,
            address: meta(ADDRESS_KEY),
            check_path: meta(CHECK_PATH_KEY),
            omits_check: meta(NO_CHECK_KEY) == "true",
            upstreams: upstreams.into_iter().collect(),
        })
    }

    /// Returns the body of the registration. It has no address, so that the sidecar listens on
    /// every interface and uses the node's address, while the application needs only loopback.
    fn definition(&self, name: &str, sidecar_port: u64) -> Value {
        let mut sidecar = json!({"Port": sidecar_port, "Proxy": {"Upstreams": self.upstreams}});
        let mut body =
            json!({"Name": name, "Port": self.application, "Meta": {ORIGIN_KEY: ORIGIN}});
        if self.omits_check {
            body["Meta"][NO_CHECK_KEY] = json!("true");
        } else if self.application != 0 {
            body["Check"] = json!({"Name": format!("{name} listening"), "Interval": "2s"});
            if self.check_path.is_empty() {
                body["Check"]["TCP"] = json!(self.target());
            } else {
                body["Check"]["HTTP"] =
                    json!(format!("http://{}{}", self.target(), self.check_path));
                body["Meta"][CHECK_PATH_KEY] = json!(self.check_path);
            }
        }
        if !self.address.is_empty() {
            body["Meta"][ADDRESS_KEY] = json!(self.address);
            sidecar["Proxy"]["LocalServiceAddress"] = json!(self.address);
            // The default check would look for the sidecar at the application's address.
            let listener = format!("{LOOPBACK}:{sidecar_port}");
            sidecar["Checks"] = json!([
                {"Name": SIDECAR_LISTENING_CHECK_NAME, "TCP": listener, "Interval": "2s"},
                {"Name": format!("Connect Sidecar Aliasing {name}"), "AliasService": name},
            ]);
        }
        body["Connect"] = json!({"SidecarService": sidecar});
        body
    }

    /// Registers the service. `sidecar_port` is 0 if the agent has yet to assign it.
    async fn register(
        &self,
        client: &Client,
        name: &str,
        mut sidecar_port: u64,
        replaces_checks: bool,
    ) -> Result<(), ClientError> {
        let send = async |body: Value| {
            let request = client.put("/v1/agent/service/register").json(&body);
            let flag = if replaces_checks { "true" } else { "" };
            request.query_if_set("replace-existing-checks", flag).send_ok().await.map(drop)
        };
        // With an address, the definition must name the sidecar's port, so obtain one first.
        if sidecar_port == 0 && !self.address.is_empty() {
            send(Self { address: String::new(), ..self.clone() }.definition(name, 0)).await?;
            let services: Value = client.get("/v1/agent/services").fetch().await?;
            sidecar_port = services[sidecar_id(name)]["Port"].as_u64().unwrap_or(0);
        }
        send(self.definition(name, sidecar_port)).await
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.application {
            0 => f.write_str("no port")?,
            port if self.address.is_empty() => write!(f, "port {port}")?,
            _ => f.write_str(&self.target())?,
        }
        if !self.check_path.is_empty() {
            write!(f, ", check {}", self.check_path)?;
        }
        if self.omits_check {
            f.write_str(", no check")?;
        }
        self.upstreams.iter().try_for_each(|upstream| {
            write!(f, ", upstream {} at {}", upstream.destination(), upstream.address())
        })
    }
}

pub(super) struct Request<'a> {
    pub(super) name: &'a str,
    pub(super) change: Change,
    /// `true` if the omitted flags keep their registered values.
    pub(super) merges: bool,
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
        let keeps = is_complete && (self.merges || self.change == Change::default());
        let ports = self.change.apply_to(if keeps { current.clone() } else { Ports::default() })?;
        let is_same = is_complete && ports == current;
        if ports.application == 0 && !(ports.address.is_empty() && ports.check_path.is_empty()) {
            return Err(Failure::new(
                "-address and -check-path describe an application; add -port",
            ));
        }
        if ports.application == 0 && ports.omits_check {
            return Err(Failure::new("-no-check describes an application; add -port"));
        }
        if !is_same && ports == Ports::default() {
            let cause =
                if is_complete { "would do nothing" } else { "has no sidecar on this agent" };
            return Err(Failure::new(format!(
                "{name} {cause}; add -port PORT to accept calls, or -upstream SERVICE:PORT to make \
                 them"
            )));
        }
        for destination in &self.change.removed {
            if current.upstreams.iter().all(|upstream| upstream.destination() != *destination) {
                let summary = format!("{name} has no upstream {destination} to remove");
                outcome.finding(Finding::new(Code::SetupUpstreamAbsent, summary));
            }
        }
        let exists = !service.is_null() || !sidecar.is_null();
        let is_own = is_unedited(service) && is_unedited(sidecar);
        let may_change = self.replace || (self.merges && is_complete && is_own);
        if exists && !is_same && !may_change {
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
        if let Some(warning) = ports.check_warning(name) {
            outcome.finding(warning);
        }
        // Register again even if nothing changed, because the agent syncs a service with the token
        // that registered it, which may have been replaced since. Skip that if an operator has
        // edited the registration, whose added settings would be lost.
        let renews = is_own && !outcome.is_dry_run();
        if outcome.step(!is_same, format!("Register {name} ({ports})")) || renews {
            let sidecar_port = sidecar["Port"].as_u64().unwrap_or(0);
            ports.register(client, name, sidecar_port, !is_same).await.context(context)?;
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
pub(super) fn is_unedited(instance: &Value) -> bool {
    let is_own = |key: &String| {
        [ORIGIN_KEY, ADDRESS_KEY, CHECK_PATH_KEY, NO_CHECK_KEY].contains(&key.as_str())
    };
    instance["Meta"][ORIGIN_KEY] == ORIGIN
        && instance["Meta"].as_object().is_some_and(|meta| meta.keys().all(is_own))
        && instance["Weights"] == json!({"Passing": 1, "Warning": 1})
        && !has_other_settings(instance)
}

fn has_other_settings(value: &Value) -> bool {
    /// Fields that this command, the agent or the usual config entries set.
    const EXPECTED: &str = "Kind ID Service Meta Port Weights Datacenter Namespace Partition \
        Locality LocalServiceAddress LocalServicePort LocalBindAddress LocalBindPort \
        DestinationServiceName DestinationServiceID DestinationType DestinationPeer \
        DestinationPartition DestinationNamespace DestinationName \
        MeshGateway AccessLogs protocol consul-virtual";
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
    fn change_keeps_what_its_flags_do_not_name() {
        let change = |port, path, upstreams: &[&str]| {
            let upstreams: Vec<String> = upstreams.iter().map(ToString::to_string).collect();
            Change::parse(port, None, path, &upstreams).unwrap()
        };
        let first = change(Some(80), Some("/up"), &["a:1", "b:2", "peer:p/b:3"]);
        let ports = first.apply_to(Ports::default()).unwrap();
        let second = change(None, None, &["b:4"]).removing(&["a".to_owned()]);
        assert_eq!(
            second.apply_to(ports.clone()).unwrap().to_string(),
            "port 80, check /up, upstream b at 127.0.0.1:4, upstream peer:p/b at 127.0.0.1:3"
        );
        assert!(change(None, None, &["c:1"]).apply_to(ports).is_err(), "the port is in use");
    }

    #[test]
    fn omitted_check_stays_omitted_until_a_flag_restores_it() {
        let change = |path, flag| Change::parse(Some(3306), None, path, &[])?.omitting_check(flag);
        assert!(change(Some("/up"), Some(true)).is_err());
        let mut ports = Ports::default();
        for (path, flag, expected) in [
            (Some("/up"), None, " -check-path /up"),
            (None, Some(true), " -no-check"),
            (None, None, " -no-check"),
            (None, Some(false), ""),
            (None, Some(true), " -no-check"),
            (Some(""), None, ""),
        ] {
            let body = change(path, flag).unwrap().apply_to(ports).unwrap().definition("db", 0);
            ports = Ports::registered(&body, &Value::Null).unwrap();
            assert_eq!(ports.flags(), format!(" -port 3306{expected}"));
            let has_check = expected != " -no-check";
            assert_eq!(body["Check"].is_object(), has_check);
            assert_eq!(ports.check_warning("db").is_some(), has_check);
        }
        assert!(Ports { application: 5432, ..ports }.check_warning("db").is_none());
    }

    #[test]
    fn registration_keeps_the_tenancy_of_an_upstream_as_written() {
        for flag in ["a:1", "default/a:1", "p/n/a:1", "peer:e/a:1", "peer:e/default/a:1"] {
            let sidecar = json!({"Proxy": {"Upstreams": [Upstream::parse(flag).unwrap()]}});
            let ports = Ports::registered(&Value::Null, &sidecar).unwrap();
            assert_eq!(ports.flags(), format!(" -upstream {flag}"));
            assert!(!has_other_settings(&sidecar), "{flag}");
        }
    }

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
