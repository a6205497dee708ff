//! The settings of a registration that the flags decide, and their form in the agent's API.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use model::agent::SIDECAR_LISTENING_CHECK_NAME;
use model::mesh::caller_header;
use serde_json::{Value, json};
use syntax::shell::quoted;
use troubleshoot::report::{Code, Finding};

use super::application_ports::ApplicationPorts;
use super::upstream::{LOOPBACK, Upstream};
use crate::report::Failure;

/// Key of the service metadata that marks a registration made by this command, which sets nothing
/// besides its [`Ports`].
pub(super) const ORIGIN_KEY: &str = "registered-by";
pub(super) const ORIGIN: &str = "connect-run";
/// Keys of the service metadata that record the flags of the application for a repeated command.
const ADDRESS_KEY: &str = "application-address";
const CHECK_PATH_KEY: &str = "check-path";
const NO_CHECK_KEY: &str = "no-check";
const CALLER_HEADER_KEY: &str = "caller-header";
const MYSQL_PORT: u16 = 3306;

/// The flags that describe a registration. `None` stands for a flag that was omitted.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Change {
    port: Option<ApplicationPorts>,
    address: Option<String>,
    check_path: Option<String>,
    omits_check: Option<bool>,
    caller_header: Option<bool>,
    upstreams: BTreeSet<Upstream>,
    /// Labels of the upstreams to remove.
    pub(super) removed: Vec<String>,
}

impl Change {
    pub(super) fn parse(
        ports: &[String],
        address: Option<&str>,
        check_path: Option<&str>,
        upstreams: &[String],
    ) -> Result<Self, Failure> {
        let port = ApplicationPorts::parse(ports)?;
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
            caller_header: None,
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

    pub(super) fn with_caller_header(self, caller_header: Option<bool>) -> Self {
        Self { caller_header, ..self }
    }

    pub(super) fn removing(self, labels: &[String]) -> Self {
        Self { removed: labels.to_vec(), ..self }
    }

    /// Overrides the given parts of `ports`. An upstream replaces those with its label.
    pub(super) fn apply_to(&self, mut ports: Ports) -> Result<Ports, Failure> {
        ports.application = self.port.clone().unwrap_or(ports.application);
        ports.address = self.address.clone().unwrap_or(ports.address);
        ports.check_path = self.check_path.clone().unwrap_or(ports.check_path);
        ports.omits_check = self.omits_check.unwrap_or(ports.omits_check);
        ports.caller_header = self.caller_header.unwrap_or(ports.caller_header);
        let replaced: Vec<String> = self.upstreams.iter().map(Upstream::label).collect();
        let labels = || replaced.iter().chain(&self.removed);
        ports.upstreams.retain(|upstream| !labels().any(|label| upstream.has_label(label)));
        ports.upstreams.extend(self.upstreams.iter().cloned());
        let targets = ports.application.numbers().into_iter().map(|port| ports.target(port));
        let mut used: BTreeSet<String> = targets.collect();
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
    pub(super) application: ApplicationPorts,
    /// The application's IP address. Empty for 127.0.0.1.
    pub(super) address: String,
    /// Empty if the health check of the default port only connects, like those of the other ports.
    pub(super) check_path: String,
    pub(super) omits_check: bool,
    pub(super) caller_header: bool,
    pub(super) upstreams: BTreeSet<Upstream>,
}

impl Ports {
    pub(super) const fn accepts_calls(&self) -> bool {
        self.application.default != 0
    }

    /// Returns the application's address with `port`.
    pub(super) fn target(&self, port: u16) -> String {
        let address = if self.address.is_empty() { LOOPBACK } else { &self.address };
        mesh::HostPort { address: address.into(), port }.to_string()
    }

    /// Returns the name of the health check of one of the application's ports.
    pub(super) fn check_name(&self, service: &str, port: u16) -> String {
        if port == self.application.default {
            format!("{service} listening")
        } else {
            format!("{service} listening on {port}")
        }
    }

    /// Names a setting that needs an agent of 0.7.0 or later.
    pub(super) fn recent_setting(&self) -> Option<&'static str> {
        if self.caller_header {
            Some("-caller-header")
        } else {
            self.has_named_port().then_some("A named port")
        }
    }

    pub(super) fn has_named_port(&self) -> bool {
        !self.application.named().is_empty()
            || self.upstreams.iter().any(|upstream| !upstream.destination_port.is_empty())
    }

    /// Returns the flags that register these ports, quoted for a shell. An upstream that
    /// `-upstream` would reject is omitted.
    pub(super) fn flags(&self) -> String {
        let ports = self.application.flags().into_iter().map(|port| ("port", port));
        let own = [("address", self.address.clone()), ("check-path", self.check_path.clone())];
        let upstreams = self.upstreams.iter().filter_map(|it| Some(("upstream", it.flag()?)));
        let flags = ports.chain(own).filter(|(_, value)| !value.is_empty()).chain(upstreams);
        let flags = flags.map(|(flag, value)| format!(" -{flag} {}", quoted(&value)));
        let switches = [(self.omits_check, " -no-check"), (self.caller_header, " -caller-header")];
        flags.chain(switches.iter().filter(|it| it.0).map(|it| it.1.to_owned())).collect()
    }

    /// Warns of a check on MySQL's port. That includes loopback, which MySQL exempts, because a
    /// container's published port receives the check from another address.
    pub(super) fn check_warning(&self, name: &str) -> Option<Finding> {
        (self.application.numbers().contains(&MYSQL_PORT) && !self.omits_check).then(|| {
            let summary = format!(
                "if {name} is MySQL or MariaDB in a container or at another address than \
                 {LOOPBACK}, it blocks this host after 100 health checks (max_connect_errors)"
            );
            Finding::new(Code::SetupCheckHarmful, summary)
                .fix("Repeat the command with -no-check and -replace.")
        })
    }

    pub(super) fn registered(service: &Value, sidecar: &Value) -> serde_json::Result<Self> {
        let meta = |key: &str| service["Meta"][key].as_str().unwrap_or_default().to_owned();
        // The agent merges `proxy-defaults` into `Config`, so this command records its own flag.
        let caller_header = requests_caller_header(sidecar)
            && (meta(ORIGIN_KEY) != ORIGIN || meta(CALLER_HEADER_KEY) == "true");
        Ok(Self {
            application: ApplicationPorts::registered(service, sidecar)?,
            address: meta(ADDRESS_KEY),
            check_path: meta(CHECK_PATH_KEY),
            omits_check: meta(NO_CHECK_KEY) == "true",
            caller_header,
            upstreams: Upstream::registered(sidecar)?,
        })
    }

    /// Returns the body of the registration. It has no address, so that the sidecar listens on
    /// every interface and uses the node's address, while the application needs only loopback.
    pub(super) fn definition(&self, name: &str, sidecar_port: u64) -> Value {
        let mut sidecar = json!({"Port": sidecar_port, "Proxy": {"Upstreams": self.upstreams}});
        let port = self.application.default;
        let mut body = json!({"Name": name, "Port": port, "Meta": {ORIGIN_KEY: ORIGIN}});
        let named = self.application.named();
        if !named.is_empty() {
            body["Ports"] = json!(named);
            sidecar["Proxy"]["LocalServicePorts"] = json!(named);
        }
        if self.caller_header {
            body["Meta"][CALLER_HEADER_KEY] = json!("true");
            sidecar["Proxy"]["Config"] = json!({caller_header::KEY: true});
        }
        if !self.check_path.is_empty() {
            body["Meta"][CHECK_PATH_KEY] = json!(self.check_path);
        }
        if self.omits_check {
            body["Meta"][NO_CHECK_KEY] = json!("true");
        } else {
            // The ports share the instance's health, so a caller of any of them avoids an instance
            // on which that port is closed.
            let numbers = self.application.numbers();
            let checks: Vec<Value> = numbers.iter().map(|port| self.check(name, *port)).collect();
            match checks.as_slice() {
                [] => {}
                [check] => body["Check"] = check.clone(),
                several => body["Checks"] = json!(several),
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

    fn check(&self, name: &str, port: u16) -> Value {
        let mut check = json!({"Name": self.check_name(name, port), "Interval": "2s"});
        if port == self.application.default && !self.check_path.is_empty() {
            check["HTTP"] = json!(format!("http://{}{}", self.target(port), self.check_path));
        } else {
            check["TCP"] = json!(self.target(port));
        }
        check
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let application = &self.application;
        if self.address.is_empty() || !self.accepts_calls() {
            write!(f, "{application}")?;
        } else if application.named().is_empty() {
            f.write_str(&self.target(application.default))?;
        } else {
            write!(f, "{application} at {}", self.address)?;
        }
        if !self.check_path.is_empty() {
            write!(f, ", check {}", self.check_path)?;
        }
        if self.omits_check {
            f.write_str(", no check")?;
        }
        if self.caller_header {
            f.write_str(", caller header")?;
        }
        self.upstreams.iter().try_for_each(|upstream| {
            write!(f, ", upstream {} at {}", upstream.label(), upstream.address())
        })
    }
}

pub(super) fn requests_caller_header(sidecar: &Value) -> bool {
    let config = sidecar["Proxy"]["Config"].as_object();
    config.is_some_and(|config| caller_header::is_requested(config) == Ok(true))
}

/// Returns `true` if this command registered both instances, and no operator has added a setting.
pub(super) fn are_unedited(service: &Value, sidecar: &Value) -> bool {
    let ports = |list: &Value| list.as_array().filter(|list| !list.is_empty()).cloned();
    let header =
        sidecar["Proxy"]["Config"].as_object().map_or(Ok(false), caller_header::is_requested);
    let has_flag = service["Meta"][CALLER_HEADER_KEY] == "true";
    is_unedited(service)
        && is_unedited(sidecar)
        && ports(&service["Ports"]) == ports(&sidecar["Proxy"]["LocalServicePorts"])
        && header == Ok(has_flag)
        // The command writes only a boolean. The string "false" overrides `proxy-defaults`.
        && !sidecar["Proxy"]["Config"][caller_header::KEY].is_string()
}

fn is_unedited(instance: &Value) -> bool {
    let is_own = |key: &String| {
        [ORIGIN_KEY, ADDRESS_KEY, CHECK_PATH_KEY, NO_CHECK_KEY, CALLER_HEADER_KEY]
            .contains(&key.as_str())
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
        DestinationPartition DestinationNamespace DestinationName DestinationPort \
        Ports LocalServicePorts MeshGateway AccessLogs protocol caller_header consul-virtual";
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

    fn strings(words: &[&str]) -> Vec<String> {
        words.iter().map(ToString::to_string).collect()
    }

    /// Returns the service and the sidecar, as the agent would list them.
    fn instances(ports: &Ports) -> [Value; 2] {
        let mut service = ports.definition("api", 0);
        let mut sidecar = service["Connect"]["SidecarService"].take();
        sidecar["Meta"] = service["Meta"].clone();
        for field in ["Name", "Check", "Checks"] {
            service[field].take();
        }
        [service, sidecar].map(|mut instance| {
            instance["Weights"] = json!({"Passing": 1, "Warning": 1});
            instance
        })
    }

    fn named() -> Ports {
        let ports = strings(&["http=80", "grpc=81"]);
        let upstreams = strings(&["db:1", "db:2:admin"]);
        let change = Change::parse(&ports, None, Some("/up"), &upstreams).unwrap();
        change.with_caller_header(Some(true)).apply_to(Ports::default()).unwrap()
    }

    #[test]
    fn named_ports_and_the_header_are_read_back_as_their_flags() {
        let [service, sidecar] = instances(&named());
        assert!(are_unedited(&service, &sidecar));
        assert_eq!(
            Ports::registered(&service, &sidecar).unwrap().flags(),
            " -port http=80 -port grpc=81 -check-path /up -upstream db:1 -upstream db:2:admin \
             -caller-header"
        );
        let mut edited = sidecar;
        edited["Proxy"]["Config"].take();
        assert!(!are_unedited(&service, &edited));
        assert!(!Ports::registered(&service, &edited).unwrap().caller_header);
        let checks = &named().definition("api", 0)["Checks"];
        assert_eq!(checks[0]["HTTP"], "http://127.0.0.1:80/up");
        assert_eq!(checks[1]["TCP"], "127.0.0.1:81");
    }

    #[test]
    fn upstreams_to_different_ports_change_separately() {
        let apply = |upstreams: &[&str], removed: &[&str]| {
            let change = Change::parse(&[], None, None, &strings(upstreams)).unwrap();
            let ports = change.removing(&strings(removed)).apply_to(named()).ok()?;
            ports.upstreams.iter().map(Upstream::flag).collect::<Option<Vec<_>>>()
        };
        assert_eq!(apply(&["db:3:Admin"], &[]).unwrap(), ["db:1", "db:3:admin"]);
        assert_eq!(apply(&[], &["db"]).unwrap(), ["db:2:admin"]);
        assert_eq!(apply(&[], &["db:Admin"]).unwrap(), ["db:1"]);
        assert_eq!(apply(&["cache:81"], &[]), None, "the application's second port");
    }

    #[test]
    fn ports_and_a_header_that_an_operator_added_are_edits() {
        let plain = Change::parse(&strings(&["80"]), None, None, &[]).unwrap();
        let [service, sidecar] = instances(&plain.apply_to(Ports::default()).unwrap());
        assert!(are_unedited(&service, &sidecar));
        let mut with_ports = service.clone();
        with_ports["Ports"] = json!([{"Name": "admin", "Port": 80, "Default": true}]);
        assert!(!are_unedited(&with_ports, &sidecar));
        assert_eq!(Ports::registered(&with_ports, &sidecar).unwrap().flags(), " -port 80");
        let mut with_header = sidecar;
        with_header["Proxy"]["Config"] = json!({"caller_header": "false"});
        assert!(!are_unedited(&service, &with_header));
        with_header["Proxy"]["Config"] = json!({"caller_header": true});
        assert!(!are_unedited(&service, &with_header));
        assert!(Ports::registered(&json!({"Port": 80}), &with_header).unwrap().caller_header);
    }

    #[test]
    fn change_keeps_what_its_flags_do_not_name() {
        let change = |ports: &[&str], path, upstreams: &[&str]| {
            Change::parse(&strings(ports), None, path, &strings(upstreams)).unwrap()
        };
        let first = change(&["80"], Some("/up"), &["a:1", "b:2", "peer:p/b:3"]);
        let ports = first.apply_to(Ports::default()).unwrap();
        let second = change(&[], None, &["b:4"]).removing(&["a".to_owned()]);
        assert_eq!(
            second.apply_to(ports.clone()).unwrap().to_string(),
            "port 80, check /up, upstream b at 127.0.0.1:4, upstream peer:p/b at 127.0.0.1:3"
        );
        assert!(change(&[], None, &["c:1"]).apply_to(ports).is_err(), "the port is in use");
    }

    #[test]
    fn omitted_check_stays_omitted_until_a_flag_restores_it() {
        let change =
            |path, flag| Change::parse(&strings(&["3306"]), None, path, &[])?.omitting_check(flag);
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
        assert!(named().check_warning("db").is_none());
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
