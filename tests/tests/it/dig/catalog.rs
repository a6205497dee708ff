//! Catalog fixture for the `dig` tests. Addresses and ports are randomized per run so that
//! hard-coded answers cannot pass.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use product_tests::agent::Agent;
use product_tests::random::Random;
use serde_json::{Value, json};

/// Catalog fixture whose addresses and ports are derived from a random IP network and base port.
#[derive(Debug, Clone)]
pub(super) struct Catalog {
    network: u8,
    port: u16,
}

/// A service instance. The fields are the node name, node address, service name, service address
/// (or empty), tags, health status and weights. Each address is either a placeholder such as `n1`
/// or a host name.
struct Instance(
    &'static str,
    &'static str,
    &'static str,
    &'static str,
    &'static [&'static str],
    &'static str,
    [u16; 2],
);

const INSTANCES: &[Instance] = &[
    Instance("n1", "n1", "web", "", &["v1", "Prime", "a.b"], "passing", [1, 1]),
    Instance("n2", "n2", "web", "web2", &["v2"], "passing", [7, 3]),
    Instance("n3", "n3", "web", "", &["v2"], "warning", [7, 3]),
    Instance("n4", "n4", "web", "", &["v1"], "critical", [1, 1]),
    Instance("n1", "n1", "down", "", &[], "critical", [1, 1]),
    Instance("n6", "n6", "six", "", &[], "passing", [1, 1]),
    Instance("n1", "n1", "six-own", "six2", &[], "passing", [1, 1]),
    Instance("Node-Mixed", "mixed", "MixedCase", "", &["TAG"], "passing", [1, 1]),
    Instance("dotted.node", "dotted", "on-dotted", "", &[], "passing", [1, 1]),
    Instance("host-node", "node.example", "on-host", "", &[], "passing", [1, 1]),
    Instance("n1", "n1", "ext", "svc.example", &[], "passing", [1, 1]),
    Instance("n1", "n1", "ext-alias", "alias.example.", &[], "passing", [1, 1]),
    Instance("n1", "n1", "ext-unknown", "unknown.example", &[], "passing", [1, 1]),
    Instance("n1", "n1", "inside", "n2.node.consul", &[], "passing", [1, 1]),
    Instance("n1", "n1", "itself", "itself.service.consul", &[], "passing", [1, 1]),
    Instance("n1", "n1", "loop-a", "loop-b.service.consul", &[], "passing", [1, 1]),
    Instance("n1", "n1", "loop-b", "loop-a.service.consul", &[], "passing", [1, 1]),
    Instance("inner-node", "n1.node.consul", "on-inner", "", &[], "passing", [1, 1]),
];

/// Returns the offset of an instance's port from the base port. The tables of expected responses
/// refer to the port as `{port OFFSET}`.
fn port_offset(service: &str, node: &str) -> u16 {
    match (service, node) {
        ("web", "n1") => 1,
        ("web", "n2") => 2,
        ("web", "n3") => 3,
        ("six", _) => 6,
        _ => 9,
    }
}

impl Catalog {
    pub(super) fn randomized() -> Self {
        let mut random = Random::seeded(Random::fresh_seed());
        let network = 1 + random.below(250) as u8;
        Self { network, port: 2_000 + random.below(30_000) as u16 }
    }

    /// Returns this run's IP address for a placeholder such as `n1`, or `None` if the placeholder
    /// is unknown.
    fn resolve_address(&self, placeholder: &str) -> Option<IpAddr> {
        let ipv4 = |third, last| Ipv4Addr::new(10, self.network, third, last).into();
        let ipv6 =
            |last| Ipv6Addr::new(0x2001, 0xdb8, self.network.into(), 0, 0, 0, 1, last).into();
        Some(match placeholder {
            "n1" => ipv4(0, 1),
            "n2" => ipv4(0, 2),
            "n3" => ipv4(0, 3),
            "n4" => ipv4(0, 4),
            "mixed" => ipv4(0, 7),
            "dotted" => ipv4(0, 8),
            "web2" => ipv4(1, 2),
            "nobody" => ipv4(9, 9),
            "n6" => ipv6(6),
            "six2" => ipv6(0x66),
            "nobody6" => ipv6(0x99),
            _ => return None,
        })
    }

    /// Replaces placeholders such as `{n1}`, `{hex n1}`, `{HEX n1}`, `{reverse n1}` and `{port 1}`
    /// in `text` with this run's addresses and ports.
    pub(super) fn expand(&self, text: &str) -> String {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            let (placeholder, after) = after.split_once('}').expect("a closing brace");
            expanded += before;
            expanded += &self
                .resolve_placeholder(placeholder)
                .unwrap_or_else(|| panic!("unknown placeholder {{{placeholder}}}"));
            rest = after;
        }
        expanded + rest
    }

    fn resolve_placeholder(&self, placeholder: &str) -> Option<String> {
        let Some((form, placeholder)) = placeholder.split_once(' ') else {
            return self.resolve_address(placeholder).map(|ip| ip.to_string());
        };
        match form {
            "port" => placeholder.parse::<u16>().ok().map(|n| (self.port + n).to_string()),
            "hex" => self.resolve_address(placeholder).map(to_hex),
            "HEX" => self.resolve_address(placeholder).map(|ip| to_hex(ip).to_uppercase()),
            "reverse" => self.resolve_address(placeholder).map(reverse_name),
            _ => None,
        }
    }

    /// Registers all instances in the agent's catalog.
    pub(super) fn register(&self, agent: &Agent) {
        for instance in INSTANCES {
            self.put_registration(agent, self.build_registration(instance));
        }
        let meta = json!({ "os": "linux", "a=b": "c`d", "rfc1035-raw": "as it = is" });
        let node = json!({ "Node": "n3", "Address": self.address_or_host("n3"), "NodeMeta": meta });
        self.put_registration(agent, node);
    }

    /// Registers `count` instances on separate nodes. If `service_address` is `true`, each instance
    /// has a service address that differs from its node address.
    pub(super) fn register_many(
        &self,
        agent: &Agent,
        service: &str,
        count: u8,
        service_address: bool,
    ) {
        for n in 1..=count {
            let address = |third: u8| format!("10.{}.{third}.{n}", self.network);
            let service_address = if service_address { address(201) } else { String::new() };
            let service =
                json!({ "Service": service, "Port": self.port, "Address": service_address });
            let node = format!("many-{n}");
            let body = json!({ "Node": node, "Address": address(200), "Service": service });
            self.put_registration(agent, body);
        }
    }

    /// Registers `web` in the given partition and namespace, with port offset `number`.
    pub(super) fn register_in(&self, agent: &Agent, tenancy: [&str; 2], node: &str, number: u16) {
        let address = self.address_or_host(node);
        let service = json!({ "Service": "web", "Tags": ["v1"], "Port": self.port + number });
        let body = json!({ "Node": node, "Address": address, "Service": service });
        let [partition, namespace] = tenancy;
        let path = format!("/v1/catalog/register?partition={partition}&ns={namespace}");
        let result = agent.request_json("PUT", &path, &body.to_string());
        assert_eq!(result, Ok(Value::Bool(true)), "{path} {body}");
    }

    fn address_or_host(&self, placeholder: &str) -> String {
        self.resolve_address(placeholder)
            .map_or_else(|| placeholder.to_owned(), |ip| ip.to_string())
    }

    fn build_registration(&self, instance: &Instance) -> Value {
        let Instance(node, address, service, service_address, tags, status, [passing, warning]) =
            instance;
        json!({
            "Node": node,
            "Address": self.address_or_host(address),
            "Service": {
                "Service": service,
                "Address": self.address_or_host(service_address),
                "Port": self.port + port_offset(service, node),
                "Tags": tags,
                "Weights": { "Passing": passing, "Warning": warning },
            },
            "Check": {
                "CheckID": format!("{service}-on-{node}"),
                "Name": "alive",
                "ServiceID": service,
                "Status": status,
            },
        })
    }

    fn put_registration(&self, agent: &Agent, body: Value) {
        let result = agent.request_json("PUT", "/v1/catalog/register", &body.to_string());
        assert_eq!(result, Ok(Value::Bool(true)), "{body}");
    }
}

fn to_hex(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    }
}

/// Returns the PTR name of `ip`, without the trailing dot.
fn reverse_name(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => {
            let [a, b, c, d] = ip.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(_) => {
            let digits: Vec<String> =
                to_hex(ip).chars().rev().map(|digit| digit.to_string()).collect();
            format!("{}.ip6.arpa", digits.join("."))
        }
    }
}
