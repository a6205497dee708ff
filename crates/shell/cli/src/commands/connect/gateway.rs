//! The gateway flags that `connect envoy` and `connect proxy` share, and the registration that
//! `-register` makes from them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use config::Interface;
use serde_json::{Value, json};

use super::lookup::{explain_absence, local_services};
use crate::client::Client;
use crate::goflag::FlagSet;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

pub(super) const DEFAULT_PORT: u16 = 8443;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GatewayKind {
    Mesh,
    Terminating,
    Ingress,
    Api,
}

impl GatewayKind {
    /// Returns the `Kind` of the service registration, which is also the default service name.
    pub(super) const fn service_kind(self) -> &'static str {
        match self {
            Self::Mesh => "mesh-gateway",
            Self::Terminating => "terminating-gateway",
            Self::Ingress => "ingress-gateway",
            Self::Api => "api-gateway",
        }
    }
}

/// An advertised or bound address. An empty host stands for the node's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GatewayAddress {
    pub(super) host: String,
    pub(super) port: u16,
}

impl GatewayAddress {
    /// Parses `HOST:PORT`, `:PORT` or `IP`, after expanding address templates.
    pub(super) fn parse(input: &str, interfaces: &[Interface]) -> Result<Self, String> {
        let text = config::expand_address_template(input, interfaces).map_err(|e| e.to_string())?;
        if input.contains("{{") && text.rsplit_once(':').map_or(&*text, |(host, _)| host).is_empty()
        {
            return Err(format!("{input:?} matches no address of this host"));
        }
        if text.is_empty() || text.parse::<IpAddr>().is_ok() {
            return Ok(Self { host: text, port: DEFAULT_PORT });
        }
        let invalid = || format!("{text:?} is not an IP address, HOST:PORT or [IPV6]:PORT");
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(host) => host,
            None if host.contains([':', ' ']) => return Err(invalid()),
            None => host,
        };
        let port = match port {
            "" => DEFAULT_PORT,
            port => port.parse().ok().filter(|port| *port != 0).ok_or_else(invalid)?,
        };
        Ok(Self { host: host.to_owned(), port })
    }

    /// Returns the address at which the local agent reaches the gateway.
    pub(super) fn or_loopback(&self) -> Self {
        let host = if self.host.is_empty() { "127.0.0.1" } else { &self.host };
        Self { host: host.to_owned(), port: self.port }
    }

    pub(super) fn is_local(&self, interfaces: &[Interface]) -> bool {
        let is_assigned = |ip: IpAddr| interfaces.iter().any(|interface| interface.ip == ip);
        self.host.parse().is_ok_and(is_assigned)
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"Address": self.host, "Port": self.port})
    }
}

impl fmt::Display for GatewayAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Raw values of the gateway flags.
pub(super) struct GatewayFlags {
    gateway: String,
    mesh_gateway: bool,
    address: String,
    wan_address: String,
    bind_addresses: BTreeMap<String, String>,
    expose_servers: bool,
    deregister_after: String,
}

impl Default for GatewayFlags {
    fn default() -> Self {
        Self {
            gateway: String::new(),
            mesh_gateway: false,
            address: String::new(),
            wan_address: String::new(),
            bind_addresses: BTreeMap::new(),
            expose_servers: false,
            deregister_after: "6h".to_owned(),
        }
    }
}

/// Values of the flags that each command defines itself, because they also apply to sidecars.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct GatewayName<'a> {
    pub(super) service: &'a str,
    pub(super) proxy_id: &'a str,
    pub(super) register: bool,
}

impl GatewayFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(
            &mut self.gateway,
            "gateway",
            "Run a gateway of this kind instead of a sidecar: mesh, terminating, ingress or api. \
             Ingress and API gateways require Envoy.",
        );
        set.switch(&mut self.mesh_gateway, "mesh-gateway", "Deprecated form of -gateway=mesh.");
        set.string(
            &mut self.address,
            "address",
            "LAN address of the gateway, as host:port or an address template. An ingress gateway \
             serves its readiness check there. Default: the node's address and port 8443.",
        );
        set.string(
            &mut self.wan_address,
            "wan-address",
            "Address at which peers reach the gateway, as host:port or an address template.",
        );
        set.pairs(
            &mut self.bind_addresses,
            "bind-address",
            "Address on which the gateway listens, as NAME=IP:PORT, instead of -address and \
             -wan-address. Can be repeated.",
        );
        set.switch(
            &mut self.expose_servers,
            "expose-servers",
            "Mark a mesh gateway for WAN federation, which is not supported. To peer through \
             gateways, set PeerThroughMeshGateways in the mesh config entry.",
        );
        set.string(
            &mut self.deregister_after,
            "deregister-after-critical",
            "Time for which the check of a gateway may fail before the gateway is deregistered.",
        );
    }

    /// Validates the flags and prints a warning for each that has no effect. Returns `None` if the
    /// proxy is not a gateway.
    pub(super) fn resolve(
        &self,
        name: GatewayName<'_>,
        call: &mut Invocation<'_>,
    ) -> Result<Option<Gateway>, Failure> {
        let gateway = self.parse(name, &(call.environment.list_interfaces)())?;
        let is_registering = name.register && gateway.is_some();
        let is_ingress = gateway.as_ref().is_some_and(|found| found.kind == GatewayKind::Ingress);
        for (flag, is_set) in [
            ("address", !self.address.is_empty() && !is_ingress),
            ("wan-address", !self.wan_address.is_empty()),
            ("bind-address", !self.bind_addresses.is_empty()),
        ] {
            if is_set && !is_registering {
                let text = format!("Warning: -{flag} has no effect without -gateway and -register");
                call.print_stderr(&text);
            }
        }
        if is_registering && self.wan_address.starts_with(':') {
            call.print_stderr("Warning: -wan-address has no effect without a host; give HOST:PORT");
        }
        if self.expose_servers {
            call.print_stderr(
                "Warning: -expose-servers has no effect, because WAN federation is not supported; \
                 to peer through gateways, set PeerThroughMeshGateways in the mesh config entry",
            );
        }
        Ok(gateway)
    }

    fn kind(&self) -> Result<Option<GatewayKind>, Failure> {
        match (&*self.gateway, self.mesh_gateway) {
            ("", false) => Ok(None),
            ("", true) | ("mesh", false) => Ok(Some(GatewayKind::Mesh)),
            (_, true) => Err(Failure::new("Only one of -gateway and -mesh-gateway can be given")),
            ("terminating", _) => Ok(Some(GatewayKind::Terminating)),
            ("ingress", _) => Ok(Some(GatewayKind::Ingress)),
            ("api", _) => Ok(Some(GatewayKind::Api)),
            _ => Err(Failure::new("-gateway must be mesh, terminating, ingress or api")),
        }
    }

    fn parse(
        &self,
        name: GatewayName<'_>,
        interfaces: &[Interface],
    ) -> Result<Option<Gateway>, Failure> {
        let kind = self.kind()?;
        if self.expose_servers && (kind != Some(GatewayKind::Mesh) || !name.register) {
            return Err(Failure::new("-expose-servers requires -gateway=mesh and -register"));
        }
        let Some(kind) = kind else { return Ok(None) };
        let service = if name.service.is_empty() { kind.service_kind() } else { name.service };
        let id = if name.proxy_id.is_empty() && name.register { service } else { name.proxy_id };
        let address =
            GatewayAddress::parse(&self.address, interfaces).context("Invalid -address")?;
        let service = service.to_owned();
        let id = id.to_owned();
        let mut gateway = Gateway { kind, address, service, id, registration: None };
        if name.register {
            gateway.registration = Some(self.registration(&gateway, interfaces)?);
        }
        Ok(Some(gateway))
    }

    fn registration(&self, gateway: &Gateway, interfaces: &[Interface]) -> Result<Value, Failure> {
        let kind = gateway.kind.service_kind();
        let lan = &gateway.address;
        let wan = GatewayAddress::parse(&self.wan_address, interfaces);
        let wan = wan.context("Invalid -wan-address")?;
        let tagged = [("lan", lan), ("wan", &wan)].into_iter();
        let tagged = tagged.filter(|(_, address)| !address.host.is_empty());
        let mut body = json!({
            "Kind": kind, "ID": gateway.id, "Name": gateway.service,
            "Address": lan.host, "Port": lan.port,
            "TaggedAddresses": tagged.map(|(tag, address)| (tag, address.to_json())).collect::<Value>(),
        });
        // Give an API gateway no TCP check, because it listens only on the ports of its config
        // entry and not on the registered port.
        if gateway.kind != GatewayKind::Api {
            body["Check"] = json!({
                "Name": format!("{kind} listening"),
                "TCP": lan.or_loopback().to_string(),
                "Interval": "10s",
                "DeregisterCriticalServiceAfter": self.deregister_after,
            });
        }
        if self.expose_servers {
            body["Meta"] = json!({"consul-wan-federation": "1"});
        }
        let (key, value) = if !self.bind_addresses.is_empty() {
            let parse = |(name, input): (&String, &String)| {
                let address = GatewayAddress::parse(input, interfaces);
                Ok((name.clone(), address.context("Invalid -bind-address")?.to_json()))
            };
            let addresses: Result<Value, Failure> = self.bind_addresses.iter().map(parse).collect();
            ("envoy_gateway_bind_addresses", addresses?)
        } else if lan.is_local(interfaces) && wan.is_local(interfaces) {
            ("envoy_gateway_bind_tagged_addresses", json!(true))
        } else if lan.host.is_empty() || lan.is_local(interfaces) {
            return Ok(body);
        } else {
            return Err(Failure::new(format!(
                "The gateway cannot listen on -address {lan}, which is not an IP address of this \
                 host; change it, or add -bind-address NAME=IP:PORT"
            )));
        };
        body["Proxy"] = json!({"Config": {"envoy_gateway_no_default_bind": true, key: value}});
        Ok(body)
    }
}

/// The gateway that the flags describe.
#[derive(Debug)]
pub(super) struct Gateway {
    pub(super) kind: GatewayKind,
    /// Value of `-address`, or its default.
    pub(super) address: GatewayAddress,
    pub(super) service: String,
    /// Service ID, or empty if it has to be looked up.
    id: String,
    /// Request body for `-register`.
    registration: Option<Value>,
}

impl Gateway {
    /// Returns the gateway's service ID, after registering the gateway if `-register` was given.
    /// The registration outlives the process, as in Consul, until its check has failed for
    /// `-deregister-after-critical`.
    pub(super) async fn register_or_find(&self, client: &Client) -> Result<String, Failure> {
        if let Some(body) = &self.registration {
            let response = client.put("/v1/agent/service/register").json(body).send_ok().await;
            response.context(&format!("Error registering service {:?}", self.service))?;
        }
        if !self.id.is_empty() {
            return Ok(self.id.clone());
        }
        let kind = self.kind.service_kind();
        let services = local_services(client, &kind.into()).await;
        let mut services = services.context(&format!("Failed looking up {kind} instances"))?;
        if services.iter().any(|service| service.service == *self.service) {
            services.retain(|service| service.service == *self.service);
        }
        let ids: Vec<&str> = services.iter().map(|service| &*service.id).collect();
        match ids.as_slice() {
            [id] => Ok((*id).to_owned()),
            [] => {
                let missing =
                    format!("No {kind} services registered with this agent; add -register");
                Err(Failure::new(explain_absence(client, missing).await))
            }
            several => Err(Failure::new(format!(
                "More than one {kind} is registered with this agent; set -proxy-id to one of: {}",
                several.join(", ")
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use config::InterfaceFlags;

    use super::*;

    fn register(line: &str) -> Result<Value, String> {
        let interface = |name: &str, ip: &str| Interface {
            name: name.to_owned(),
            ip: ip.parse().unwrap(),
            prefix: 24,
            flags: InterfaceFlags { up: true, ..InterfaceFlags::default() },
            has_default_route: false,
        };
        let interfaces = [interface("eth0", "10.0.0.5"), interface("eth1", "fd00::5")];
        let mut flags = GatewayFlags::default();
        let mut set = FlagSet::default();
        flags.bind(&mut set);
        set.parse(line.split(' ').map(str::to_owned).collect()).unwrap();
        drop(set);
        let name = GatewayName { register: true, ..GatewayName::default() };
        let gateway = flags.parse(name, &interfaces).map_err(|failure| failure.to_string())?;
        Ok(gateway.unwrap().registration.unwrap())
    }

    #[test]
    fn defaults_to_the_kind_and_the_node_address() {
        let body = register("-mesh-gateway").unwrap();
        assert_eq!([&body["ID"], &body["Name"], &body["Kind"]], ["mesh-gateway"; 3]);
        assert_eq!((&body["Address"], &body["Port"]), (&json!(""), &json!(8443)));
        assert_eq!(body["Check"]["TCP"], "127.0.0.1:8443");
        assert_eq!((&body["TaggedAddresses"], &body["Proxy"]), (&json!({}), &Value::Null));
    }

    #[test]
    fn api_gateway_has_no_check_of_its_port() {
        let body = register("-gateway=api").unwrap();
        assert_eq!((&body["Kind"], &body["Check"]), (&json!("api-gateway"), &Value::Null));
    }

    #[test]
    fn binds_tagged_addresses_only_if_both_are_local() {
        let body = register("-gateway=mesh -address={{GetPrivateIP}}:1 -wan-address=[fd00::5]:2");
        let body = body.unwrap();
        assert_eq!(body["TaggedAddresses"]["lan"], json!({"Address": "10.0.0.5", "Port": 1}));
        assert_eq!(body["Proxy"]["Config"]["envoy_gateway_bind_tagged_addresses"], true);
        let body = register("-gateway=mesh -address=fd00::5 -wan-address=gw.example:443").unwrap();
        assert_eq!(body["TaggedAddresses"]["wan"], json!({"Address": "gw.example", "Port": 443}));
        assert_eq!(body["Check"]["TCP"], "[fd00::5]:8443");
        assert_eq!(body["Proxy"], Value::Null);
        let body = register("-gateway=mesh -address=10.9.9.9:1 -bind-address=all=0.0.0.0:3");
        let expected = json!({
            "envoy_gateway_no_default_bind": true,
            "envoy_gateway_bind_addresses": {"all": {"Address": "0.0.0.0", "Port": 3}},
        });
        assert_eq!(body.unwrap()["Proxy"]["Config"], expected);
    }

    #[test]
    fn rejects_invalid_flags_with_the_fix() {
        for (line, expected) in [
            ("-gateway=mesh -address=10.9.9.9:1", "add -bind-address"),
            ("-gateway=mesh -address=10.0.0.5:99999", "Invalid -address"),
            ("-gateway=mesh -wan-address=gw.example", "HOST:PORT"),
            ("-gateway=mesh -wan-address={{GetPublicIP}}:1", "matches no address"),
            ("-gateway=mesh -mesh-gateway", "Only one of"),
            ("-gateway=ingress -expose-servers", "requires -gateway=mesh"),
            ("-gateway=egress", "ingress or api"),
            ("-gateway=other", "must be mesh"),
        ] {
            let error = register(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
