//! Selects the address to return for a service instance or node.

use std::net::IpAddr;

use model::{CheckServiceNode, Node};

use crate::{DomainName, RecordType, Zone};

/// A catalog address: an IP address or a host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Ip(IpAddr),
    Name(DomainName),
}

/// Host and port at which an instance is reachable.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) host: Host,
    /// `true` if this is the node's main address, so the node's DNS name resolves to it.
    pub(crate) is_node_address: bool,
    pub(crate) port: u16,
}

impl Host {
    fn parse(text: &str) -> Option<Self> {
        match text.parse() {
            Ok(ip) => Some(Self::Ip(ip)),
            Err(_) if text.is_empty() || text == "." => None,
            Err(_) => DomainName::parse(text).map(Self::Name),
        }
    }
}

/// The addresses that an answer can use: the main address, and the tagged address for each IP
/// family.
struct AddressCandidates<'a> {
    main: &'a str,
    ipv4: &'a str,
    ipv6: &'a str,
}

impl<'a> AddressCandidates<'a> {
    /// Collects the candidate addresses, using `tagged` to look up tagged addresses. If `wan` is
    /// `true`, WAN addresses take precedence over LAN addresses.
    fn new(main: &'a str, wan: bool, tagged: impl Fn(&str) -> Option<&'a str>) -> Self {
        let pick = |wan_tag: &str, local: &str| {
            wan.then(|| tagged(wan_tag)).flatten().or_else(|| tagged(local)).unwrap_or("")
        };
        Self {
            main: wan.then(|| tagged("wan")).flatten().unwrap_or(main),
            ipv4: pick("wan_ipv4", "lan_ipv4"),
            ipv6: pick("wan_ipv6", "lan_ipv6"),
        }
    }

    /// Returns the address to use for a record type, or an empty string if there is none. Addresses
    /// tagged for an IP family take precedence over the main address.
    fn choose(&self, kind: RecordType) -> &'a str {
        let order = match kind {
            RecordType::A => [self.ipv4, self.main, ""],
            RecordType::Aaaa => [self.ipv6, self.main, ""],
            _ => [self.ipv6, self.ipv4, self.main],
        };
        order.into_iter().find(|address| !address.is_empty()).unwrap_or("")
    }
}

fn node_address<'n>(zone: &Zone, node: &'n Node, kind: RecordType) -> &'n str {
    let wan = zone.translate_wan && !node.datacenter.eq_ignore_ascii_case(&zone.datacenter);
    let tagged = |tag: &str| node.tagged_addresses.get(tag).map(|address| &**address);
    AddressCandidates::new(&node.address, wan, tagged).choose(kind)
}

/// Returns the node's address, or `None` if it is empty or invalid.
pub(crate) fn node_host(zone: &Zone, node: &Node, kind: RecordType) -> Option<Host> {
    Host::parse(node_address(zone, node, kind))
}

/// Returns the host and port of an instance. The host is the service address if one is set, and
/// otherwise the node address.
pub(crate) fn instance_endpoint(
    zone: &Zone,
    instance: &CheckServiceNode,
    imported: bool,
    kind: RecordType,
    question: &DomainName,
) -> Option<Endpoint> {
    let service = &instance.service;
    let wan = zone.translate_wan && imported;
    let tagged = |tag: &str| service.tagged_addresses.get(tag);
    let address = |tag: &str| tagged(tag).map(|tagged| &*tagged.address);
    let port = match tagged("wan") {
        Some(wan_address) if wan && wan_address.port != 0 => wan_address.port,
        _ => service.port,
    };
    let service_address = AddressCandidates::new(&service.address, wan, address).choose(kind);
    let is_node_address = || {
        let text = node_address(zone, &instance.node, kind);
        let is_node_address = *text == *instance.node.address;
        Some(Endpoint { host: Host::parse(text)?, is_node_address, port })
    };
    if service_address.is_empty() {
        return is_node_address();
    }
    let host = Host::parse(service_address)?;
    match &host {
        // A CNAME that points to the queried name would create a loop.
        Host::Name(name) if name.eq_ignore_case(question) => {
            is_node_address().filter(|endpoint| matches!(endpoint.host, Host::Ip(_)))
        }
        _ => Some(Endpoint { host, is_node_address: false, port }),
    }
}
