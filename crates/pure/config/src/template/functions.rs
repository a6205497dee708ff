//! Built-in functions of address templates.

use std::cmp::Ordering;
use std::net::IpAddr;

use syntax::pattern::Pattern;
use syntax::spelling::closest;

use super::TemplateError;
use crate::interface::Interface;
use crate::network::{self, ip_to_u128, is_forwardable, is_special, wrapping_add};

/// An argument or result of a template function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Interfaces(Vec<Interface>),
    Text(String),
    Number(i64),
}

/// Function names, each with a usage example.
const FUNCTIONS: &[(&str, &str)] = &[
    ("GetPrivateIP", "GetPrivateIP"),
    ("GetPrivateIPs", "GetPrivateIPs"),
    ("GetPublicIP", "GetPublicIP"),
    ("GetPublicIPs", "GetPublicIPs"),
    ("GetInterfaceIP", "GetInterfaceIP \"eth0\""),
    ("GetInterfaceIPs", "GetInterfaceIPs \"eth0\""),
    ("GetAllInterfaces", "GetAllInterfaces"),
    ("GetDefaultInterfaces", "GetDefaultInterfaces"),
    ("GetPrivateInterfaces", "GetPrivateInterfaces"),
    ("GetPublicInterfaces", "GetPublicInterfaces"),
    ("include", "GetAllInterfaces | include \"name\" \"^eth\""),
    ("exclude", "GetAllInterfaces | exclude \"name\" \"^docker\""),
    ("sort", "GetAllInterfaces | sort \"default,size\""),
    ("unique", "GetAllInterfaces | unique \"name\""),
    ("limit", "GetAllInterfaces | limit 1"),
    ("offset", "GetAllInterfaces | offset 1"),
    ("math", "GetAllInterfaces | math \"network\" \"+2\""),
    ("attr", "GetAllInterfaces | attr \"address\""),
    ("join", "GetAllInterfaces | join \"address\" \" \""),
];

pub(super) fn call(
    function: &str,
    arguments: Vec<Value>,
    interfaces: &[Interface],
) -> Result<Value, TemplateError> {
    use Value::{Interfaces, Number, Text};
    let all = || interfaces.to_vec();
    let first = |found: Vec<Interface>| Ok(Text(ip_string(found.first())));
    let join_all = |found: Vec<Interface>| join(&found, "address", " ").map(Text);
    match (function, arguments.as_slice()) {
        ("GetPrivateIP", []) => first(routable_interfaces(interfaces, true)),
        ("GetPublicIP", []) => first(routable_interfaces(interfaces, false)),
        ("GetPrivateIPs", []) => {
            join_all(sort_by_size(filter_interfaces(all(), |iface| is_reachable(iface, true))))
        }
        ("GetPublicIPs", []) => {
            join_all(sort_by_size(filter_interfaces(all(), |iface| is_reachable(iface, false))))
        }
        ("GetInterfaceIP", [Text(name)]) => {
            let named = filter_by_criterion(all(), "name", name, true)?;
            first(sort_by_size(filter_interfaces(named, |iface| is_forwardable(iface.ip))))
        }
        ("GetInterfaceIPs", [Text(name)]) => {
            join_all(sort_by_size(filter_by_criterion(all(), "name", name, true)?))
        }
        ("GetAllInterfaces", []) => Ok(Interfaces(all())),
        ("GetDefaultInterfaces", []) => {
            Ok(Interfaces(filter_interfaces(all(), |iface| iface.has_default_route)))
        }
        ("GetPrivateInterfaces", []) => Ok(Interfaces(routable_interfaces(interfaces, true))),
        ("GetPublicInterfaces", []) => Ok(Interfaces(routable_interfaces(interfaces, false))),
        ("include" | "exclude", [Text(criterion), Text(operand), Interfaces(list)]) => {
            Ok(Interfaces(filter_by_criterion(
                list.clone(),
                criterion,
                operand,
                function == "include",
            )?))
        }
        ("sort", [Text(criterion), Interfaces(list)]) => {
            Ok(Interfaces(sort_by_criteria(list.clone(), criterion)?))
        }
        ("unique", [Text(criterion), Interfaces(list)]) => {
            let mut list = list.clone();
            match criterion.to_lowercase().as_str() {
                "address" => list.dedup_by_key(|iface| network::format(iface.network())),
                "name" => list.dedup_by_key(|iface| iface.name.clone()),
                _ => return Err(invalid_choice(criterion, &["address", "name"])),
            }
            Ok(Interfaces(list))
        }
        ("limit", [Number(limit), Interfaces(list)]) => {
            let limit = usize::try_from(*limit).unwrap_or(0);
            Ok(Interfaces(list.iter().take(limit).cloned().collect()))
        }
        ("offset", [offset, Interfaces(list)]) => Ok(Interfaces(apply_offset(list, offset)?)),
        ("math", [Text(operand), Text(change), Interfaces(list)]) => {
            let changed = list.iter().map(|iface| apply_math(iface, operand, change));
            changed.collect::<Result<_, _>>().map(Interfaces)
        }
        ("attr" | "Attr", [Text(name), Interfaces(list)]) => {
            list.first().map_or(Ok(String::new()), |iface| attribute(iface, name)).map(Text)
        }
        ("join", [Text(name), Text(separator), Interfaces(list)]) => {
            join(list, name, separator).map(Text)
        }
        _ => Err(usage_error(function)),
    }
}

fn usage_error(function: &str) -> TemplateError {
    if let Some((_, usage)) = FUNCTIONS.iter().find(|(name, _)| *name == function) {
        return TemplateError::new(format!(
            "wrong arguments for {function}; usage: {{{{ {usage} }}}}"
        ));
    }
    TemplateError::new(match closest(function, FUNCTIONS.iter().map(|(name, _)| *name)) {
        Some(suggestion) => format!("unknown function {function}; did you mean {suggestion}?"),
        None => format!("unknown function {function}"),
    })
}

fn invalid_choice(value: &str, choices: &[&str]) -> TemplateError {
    TemplateError::new(format!("{value:?} is not one of {}", choices.join(", ")))
}

fn ip_string(found: Option<&Interface>) -> String {
    found.map(|iface| iface.ip.to_string()).unwrap_or_default()
}

fn filter_interfaces(
    mut list: Vec<Interface>,
    predicate: impl Fn(&Interface) -> bool,
) -> Vec<Interface> {
    list.retain(predicate);
    list
}

fn is_reachable(iface: &Interface, private: bool) -> bool {
    is_forwardable(iface.ip) && is_special(iface.ip) == private
}

/// Returns the routable private or public addresses, best candidate first.
fn routable_interfaces(interfaces: &[Interface], private: bool) -> Vec<Interface> {
    let mut found = filter_interfaces(interfaces.to_vec(), |iface| {
        iface.flags.up && is_reachable(iface, private)
    });
    found.sort_by_key(|iface| (!iface.has_default_route, iface.ip.is_ipv6(), iface.prefix));
    found
}

fn sort_by_size(mut list: Vec<Interface>) -> Vec<Interface> {
    list.sort_by_key(|iface| (iface.ip.is_ipv6(), iface.prefix));
    list
}

/// Sorts by comma-separated criteria, most significant first. A `-` prefix reverses a criterion.
fn sort_by_criteria(
    mut list: Vec<Interface>,
    criteria: &str,
) -> Result<Vec<Interface>, TemplateError> {
    const CHOICES: &[&str] = &["address", "default", "name", "port", "private", "size", "type"];
    let mut orders = Vec::new();
    for criterion in criteria.split(',').map(|name| name.trim().to_lowercase()) {
        let (name, reversed) = match criterion.strip_prefix('-') {
            Some(name) => (name, true),
            None => (criterion.strip_prefix('+').unwrap_or(&criterion), false),
        };
        let matched = CHOICES.iter().find(|matched| **matched == name);
        orders.push((*matched.ok_or_else(|| invalid_choice(name, CHOICES))?, reversed));
    }
    list.sort_by(|left, right| {
        orders.iter().fold(Ordering::Equal, |order, (criterion, reversed)| {
            let next = || compare(left, right, criterion);
            order.then_with(|| if *reversed { next().reverse() } else { next() })
        })
    });
    Ok(list)
}

fn compare(left: &Interface, right: &Interface, criterion: &str) -> Ordering {
    let by = |sort_key: &dyn Fn(&Interface) -> u128| sort_key(left).cmp(&sort_key(right));
    let family = by(&|iface| iface.ip.is_ipv6().into());
    match criterion {
        "address" => left.ip.cmp(&right.ip),
        "default" => by(&|iface| (!iface.has_default_route).into()),
        "name" => left.name.cmp(&right.name),
        "private" => by(&|iface| (!is_special(iface.ip)).into()),
        "size" => family.then(by(&|iface| iface.prefix.into())),
        "type" => family,
        // The only other criterion is `port`. Interface addresses have no port, so they all compare
        // equal.
        _ => Ordering::Equal,
    }
}

/// Returns the interfaces that match the criterion. If `include` is `false`, returns the interfaces
/// that do not match instead.
fn filter_by_criterion(
    list: Vec<Interface>,
    criterion: &str,
    value: &str,
    include: bool,
) -> Result<Vec<Interface>, TemplateError> {
    const CHOICES: &[&str] = &["address", "flag", "name", "network", "port", "rfc", "size", "type"];
    let invalid = |what: &str| TemplateError::new(format!("{value:?} is not a valid {what}"));
    let pattern = || Pattern::new(value).map_err(|_| invalid("regular expression"));
    let parts = || value.split('|').map(str::trim);
    let lower = value.to_lowercase();
    Ok(match criterion.to_lowercase().as_str() {
        "address" => {
            let pattern = pattern()?;
            filter_interfaces(list, |iface| {
                pattern.is_match(&iface.network().to_string()) == include
            })
        }
        "name" => {
            let pattern = pattern()?;
            filter_interfaces(list, |iface| pattern.is_match(&iface.name) == include)
        }
        "port" => {
            let pattern = pattern()?;
            filter_interfaces(list, |_| pattern.is_match("0") == include)
        }
        "network" => {
            let networks: Option<Vec<_>> = parts().map(network::parse).collect();
            let networks = networks.ok_or_else(|| invalid("network such as 10.0.0.0/8"))?;
            filter_interfaces(list, |iface| {
                networks.iter().any(|n| n.contains(&iface.network())) == include
            })
        }
        "rfc" | "rfcs" => {
            let ranges: Option<Vec<_>> = parts().map(network::rfc_ranges).collect();
            let expected = "RFC; supported: 1122, 1918, 3927, 4193, 6598, 6890";
            let ranges = ranges.ok_or_else(|| invalid(expected))?.concat();
            filter_interfaces(list, |iface| {
                ranges.iter().any(|range| range.contains(&iface.network())) == include
            })
        }
        "size" => {
            let size: u8 = value.parse().map_err(|_| invalid("prefix length"))?;
            filter_interfaces(list, |iface| (iface.prefix == size) == include)
        }
        "type" => {
            const TYPES: &[&str] = &["ip", "ipv4", "ipv6", "unix"];
            let types: Vec<&str> = lower.split('|').collect();
            if let Some(other) = types.iter().find(|type_name| !TYPES.contains(type_name)) {
                return Err(invalid_choice(other, TYPES));
            }
            let family = |iface: &Interface| if iface.ip.is_ipv4() { "ipv4" } else { "ipv6" };
            filter_interfaces(list, |iface| {
                (types.contains(&"ip") || types.contains(&family(iface))) == include
            })
        }
        "flag" | "flags" => {
            let flags: Vec<&str> = lower.split('|').collect();
            if let Some(other) = flags.iter().find(|flag| !FLAGS.contains(flag)) {
                return Err(invalid_choice(other, FLAGS));
            }
            filter_interfaces(list, |iface| has_flags(iface, &flags) == include)
        }
        _ => return Err(invalid_choice(criterion, CHOICES)),
    })
}

const FLAGS: &[&str] = &[
    "broadcast",
    "down",
    "forwardable",
    "global unicast",
    "link-local unicast",
    "loopback",
    "multicast",
    "point-to-point",
    "up",
];

/// Returns `true` if the interface has all the listed interface flags, or if its address has any of
/// the listed address flags. Existing templates rely on this asymmetry.
fn has_flags(iface: &Interface, flags: &[&str]) -> bool {
    let interface_flag = |flag: &&str| match *flag {
        "broadcast" => Some(iface.flags.broadcast),
        "down" => Some(!iface.flags.up),
        "loopback" => Some(iface.flags.loopback),
        "multicast" => Some(iface.flags.multicast),
        "point-to-point" => Some(iface.flags.point_to_point),
        "up" => Some(iface.flags.up),
        _ => None,
    };
    let link_local = match iface.ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let address_flag = |flag: &&str| match *flag {
        "forwardable" => is_forwardable(iface.ip),
        "global unicast" => !iface.ip.is_loopback() && !link_local,
        "link-local unicast" => link_local,
        "loopback" => iface.ip.is_loopback(),
        _ => false,
    };
    let mut named = flags.iter().filter_map(interface_flag).peekable();
    let has_all = named.peek().is_some() && named.all(|is_set| is_set);
    has_all || flags.iter().any(address_flag)
}

/// Skips the first `offset` interfaces. A negative offset `-n` keeps only the last `n` interfaces.
fn apply_offset(list: &[Interface], offset: &Value) -> Result<Vec<Interface>, TemplateError> {
    let offset = match offset {
        Value::Number(offset) => Some(*offset),
        Value::Text(text) => text.parse().ok(),
        Value::Interfaces(_) => None,
    };
    let offset = offset.ok_or_else(|| usage_error("offset"))?;
    let count = usize::try_from(offset.unsigned_abs()).unwrap_or(usize::MAX);
    let start = if offset < 0 { list.len().checked_sub(count) } else { Some(count) };
    let rest = start.and_then(|start| list.get(start..));
    let too_few = || {
        TemplateError::new(format!(
            "offset is out of range for a list of {} interfaces",
            list.len()
        ))
    };
    rest.map(<[Interface]>::to_vec).ok_or_else(too_few)
}

/// Implements the `math` template function. `address` adds an offset to the interface's address,
/// `network` adds an offset to its network address, and `mask` applies a prefix length.
fn apply_math(
    iface: &Interface,
    operation: &str,
    operand: &str,
) -> Result<Interface, TemplateError> {
    let invalid =
        || TemplateError::new(format!("{operand:?} is not a valid operand such as \"+2\""));
    let delta = || operand.parse::<i128>().map_err(|_| invalid());
    let mut next = iface.clone();
    match operation.to_lowercase().as_str() {
        "mask" => {
            next.prefix = operand.parse().map_err(|_| invalid())?;
            next.ip = next.network().network();
            next.prefix = next.prefix.min(iface.prefix);
        }
        "address" | "network" if !operand.starts_with(['+', '-']) => return Err(invalid()),
        "address" => next.ip = wrapping_add(iface.ip, delta()?, 0),
        "network" => next.ip = wrapping_add(iface.network().network(), delta()?, iface.prefix),
        _ => return Err(invalid_choice(operation, &["address", "mask", "network"])),
    }
    Ok(next)
}

fn join(list: &[Interface], name: &str, separator: &str) -> Result<String, TemplateError> {
    let texts: Result<Vec<String>, _> = list.iter().map(|iface| attribute(iface, name)).collect();
    Ok(texts?.join(separator))
}

fn attribute(iface: &Interface, name: &str) -> Result<String, TemplateError> {
    const CHOICES: &[&str] = &[
        "address",
        "broadcast",
        "first_usable",
        "host",
        "last_usable",
        "mask_bits",
        "name",
        "netmask",
        "network",
        "size",
        "string",
        "type",
    ];
    let network = iface.network();
    let host_mask = ip_to_u128(network.hostmask());
    // The network and broadcast addresses are not usable, unless the network has at most two
    // addresses.
    let reserved = i128::from(host_mask > 1);
    Ok(match name.to_lowercase().as_str() {
        "address" | "host" => iface.ip.to_string(),
        "name" => iface.name.clone(),
        "network" => network.network().to_string(),
        "first_usable" => wrapping_add(network.network(), reserved, 0).to_string(),
        "last_usable" if iface.ip.is_ipv4() => {
            wrapping_add(network.broadcast(), -reserved, 0).to_string()
        }
        "broadcast" | "last_usable" => network.broadcast().to_string(),
        "netmask" => network.netmask().to_string(),
        "mask_bits" => iface.prefix.to_string(),
        "size" => host_mask.saturating_add(1).to_string(),
        "string" => network::format(network),
        "type" => if iface.ip.is_ipv4() { "IPv4" } else { "IPv6" }.to_owned(),
        _ => return Err(invalid_choice(name, CHOICES)),
    })
}
