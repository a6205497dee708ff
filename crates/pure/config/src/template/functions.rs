//! Built-in functions of address templates.

use std::cmp::Ordering;
use std::net::IpAddr;

use syntax::pattern::Pattern;
use syntax::spelling::closest;

use super::TemplateError;
use crate::interface::Interface;
use crate::network::{self, Network, bits, width};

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
    machine: &[Interface],
) -> Result<Value, TemplateError> {
    use Value::{Interfaces, Number, Text};
    let all = || machine.to_vec();
    let first = |found: Vec<Interface>| Ok(Text(text_of(found.first())));
    let every = |found: Vec<Interface>| join(&found, "address", " ").map(Text);
    match (function, arguments.as_slice()) {
        ("GetPrivateIP", []) => first(routed(machine, true)),
        ("GetPublicIP", []) => first(routed(machine, false)),
        ("GetPrivateIPs", []) => every(by_size(keep(all(), |at| is_reachable(at, true)))),
        ("GetPublicIPs", []) => every(by_size(keep(all(), |at| is_reachable(at, false)))),
        ("GetInterfaceIP", [Text(name)]) => {
            let named = filtered(all(), "name", name, true)?;
            first(by_size(keep(named, |at| at.network().is_forwardable())))
        }
        ("GetInterfaceIPs", [Text(name)]) => every(by_size(filtered(all(), "name", name, true)?)),
        ("GetAllInterfaces", []) => Ok(Interfaces(all())),
        ("GetDefaultInterfaces", []) => Ok(Interfaces(keep(all(), |at| at.has_default_route))),
        ("GetPrivateInterfaces", []) => Ok(Interfaces(routed(machine, true))),
        ("GetPublicInterfaces", []) => Ok(Interfaces(routed(machine, false))),
        ("include" | "exclude", [Text(by), Text(what), Interfaces(list)]) => {
            Ok(Interfaces(filtered(list.clone(), by, what, function == "include")?))
        }
        ("sort", [Text(by), Interfaces(list)]) => Ok(Interfaces(sorted(list.clone(), by)?)),
        ("unique", [Text(by), Interfaces(list)]) => {
            let mut list = list.clone();
            match by.to_lowercase().as_str() {
                "address" => list.dedup_by_key(|at| at.network().to_string()),
                "name" => list.dedup_by_key(|at| at.name.clone()),
                _ => return Err(unknown(by, &["address", "name"])),
            }
            Ok(Interfaces(list))
        }
        ("limit", [Number(most), Interfaces(list)]) => {
            let most = usize::try_from(*most).unwrap_or(0);
            Ok(Interfaces(list.iter().take(most).cloned().collect()))
        }
        ("offset", [offset, Interfaces(list)]) => Ok(Interfaces(after(list, offset)?)),
        ("math", [Text(what), Text(change), Interfaces(list)]) => {
            let changed = list.iter().map(|at| moved(at, what, change));
            changed.collect::<Result<_, _>>().map(Interfaces)
        }
        ("attr" | "Attr", [Text(name), Interfaces(list)]) => {
            list.first().map_or(Ok(String::new()), |at| attribute(at, name)).map(Text)
        }
        ("join", [Text(name), Text(between), Interfaces(list)]) => {
            join(list, name, between).map(Text)
        }
        _ => Err(misused(function)),
    }
}

fn misused(function: &str) -> TemplateError {
    if let Some((_, usage)) = FUNCTIONS.iter().find(|(name, _)| *name == function) {
        return TemplateError::new(format!(
            "wrong arguments for {function}; usage: {{{{ {usage} }}}}"
        ));
    }
    TemplateError::new(match closest(function, FUNCTIONS.iter().map(|(name, _)| *name)) {
        Some(meant) => format!("there is no function {function}; did you mean {meant}?"),
        None => format!("there is no function {function}"),
    })
}

fn unknown(word: &str, known: &[&str]) -> TemplateError {
    TemplateError::new(format!("{word:?} is not one of {}", known.join(", ")))
}

fn text_of(found: Option<&Interface>) -> String {
    found.map(|at| at.ip.to_string()).unwrap_or_default()
}

fn keep(mut list: Vec<Interface>, fits: impl Fn(&Interface) -> bool) -> Vec<Interface> {
    list.retain(fits);
    list
}

fn is_reachable(at: &Interface, private: bool) -> bool {
    at.network().is_forwardable() && at.network().is_special() == private
}

/// Returns the routable private or public addresses, best candidate first.
fn routed(machine: &[Interface], private: bool) -> Vec<Interface> {
    let mut found = keep(machine.to_vec(), |at| at.flags.up && is_reachable(at, private));
    found.sort_by_key(|at| (!at.has_default_route, at.ip.is_ipv6(), at.prefix));
    found
}

fn by_size(mut list: Vec<Interface>) -> Vec<Interface> {
    list.sort_by_key(|at| (at.ip.is_ipv6(), at.prefix));
    list
}

/// Sorts by comma-separated criteria, most significant first. A `-` prefix reverses a criterion.
fn sorted(mut list: Vec<Interface>, criteria: &str) -> Result<Vec<Interface>, TemplateError> {
    const KNOWN: &[&str] = &["address", "default", "name", "port", "private", "size", "type"];
    let mut orders = Vec::new();
    for criterion in criteria.split(',').map(|word| word.trim().to_lowercase()) {
        let (word, turned) = match criterion.strip_prefix('-') {
            Some(word) => (word, true),
            None => (criterion.strip_prefix('+').unwrap_or(&criterion), false),
        };
        let known = KNOWN.iter().find(|known| **known == word);
        orders.push((*known.ok_or_else(|| unknown(word, KNOWN))?, turned));
    }
    list.sort_by(|one, two| {
        orders.iter().fold(Ordering::Equal, |order, (criterion, turned)| {
            let next = || compare(one, two, criterion);
            order.then_with(|| if *turned { next().reverse() } else { next() })
        })
    });
    Ok(list)
}

fn compare(one: &Interface, two: &Interface, criterion: &str) -> Ordering {
    let by = |of: &dyn Fn(&Interface) -> u128| of(one).cmp(&of(two));
    let family = by(&|at| at.ip.is_ipv6().into());
    match criterion {
        "address" => family.then(by(&|at| bits(at.ip))),
        "default" => by(&|at| (!at.has_default_route).into()),
        "name" => one.name.cmp(&two.name),
        "private" => by(&|at| (!at.network().is_special()).into()),
        "size" => family.then(by(&|at| at.prefix.into())),
        "type" => family,
        // Interface addresses have no port.
        _ => Ordering::Equal,
    }
}

/// Keeps the interfaces that match the criterion, or those that do not if `wanted` is `false`.
fn filtered(
    list: Vec<Interface>,
    criterion: &str,
    value: &str,
    wanted: bool,
) -> Result<Vec<Interface>, TemplateError> {
    const KNOWN: &[&str] = &["address", "flag", "name", "network", "port", "rfc", "size", "type"];
    let wrong = |what: &str| TemplateError::new(format!("{value:?} is not a valid {what}"));
    let pattern = || Pattern::new(value).map_err(|_| wrong("regular expression"));
    let parts = || value.split('|').map(str::trim);
    let lower = value.to_lowercase();
    Ok(match criterion.to_lowercase().as_str() {
        "address" => {
            let pattern = pattern()?;
            keep(list, |at| pattern.is_match(&at.network().to_string()) == wanted)
        }
        "name" => {
            let pattern = pattern()?;
            keep(list, |at| pattern.is_match(&at.name) == wanted)
        }
        "port" => {
            let pattern = pattern()?;
            keep(list, |_| pattern.is_match("0") == wanted)
        }
        "network" => {
            let networks: Option<Vec<Network>> = parts().map(Network::parse).collect();
            let networks = networks.ok_or_else(|| wrong("network such as 10.0.0.0/8"))?;
            keep(list, |at| networks.iter().any(|n| n.contains(at.network())) == wanted)
        }
        "rfc" | "rfcs" => {
            let ranges: Option<Vec<_>> = parts().map(network::of_rfc).collect();
            let known = "RFC; supported: 1122, 1918, 3927, 4193, 6598, 6890";
            let ranges = ranges.ok_or_else(|| wrong(known))?.concat();
            keep(list, |at| ranges.iter().any(|range| range.contains(at.network())) == wanted)
        }
        "size" => {
            let size: u8 = value.parse().map_err(|_| wrong("prefix length"))?;
            keep(list, |at| (at.prefix == size) == wanted)
        }
        "type" => {
            const TYPES: &[&str] = &["ip", "ipv4", "ipv6", "unix"];
            let types: Vec<&str> = lower.split('|').collect();
            if let Some(other) = types.iter().find(|word| !TYPES.contains(word)) {
                return Err(unknown(other, TYPES));
            }
            let own = |at: &Interface| if at.ip.is_ipv4() { "ipv4" } else { "ipv6" };
            keep(list, |at| (types.contains(&"ip") || types.contains(&own(at))) == wanted)
        }
        "flag" | "flags" => {
            let flags: Vec<&str> = lower.split('|').collect();
            if let Some(other) = flags.iter().find(|flag| !FLAGS.contains(flag)) {
                return Err(unknown(other, FLAGS));
            }
            keep(list, |at| has_flags(at, &flags) == wanted)
        }
        _ => return Err(unknown(criterion, KNOWN)),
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

/// Returns `true` if the interface has all of the listed interface flags, or its address has any of
/// the listed address flags. Existing templates rely on these semantics.
fn has_flags(at: &Interface, flags: &[&str]) -> bool {
    let of_interface = |flag: &&str| match *flag {
        "broadcast" => Some(at.flags.broadcast),
        "down" => Some(!at.flags.up),
        "loopback" => Some(at.flags.loopback),
        "multicast" => Some(at.flags.multicast),
        "point-to-point" => Some(at.flags.point_to_point),
        "up" => Some(at.flags.up),
        _ => None,
    };
    let link_local = match at.ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let of_address = |flag: &&str| match *flag {
        "forwardable" => at.network().is_forwardable(),
        "global unicast" => !at.ip.is_loopback() && !link_local,
        "link-local unicast" => link_local,
        "loopback" => at.ip.is_loopback(),
        _ => false,
    };
    let mut named = flags.iter().filter_map(of_interface).peekable();
    let has_all = named.peek().is_some() && named.all(|has| has);
    has_all || flags.iter().any(of_address)
}

/// Skips the first `offset` entries; a negative offset keeps only that many from the end.
fn after(list: &[Interface], offset: &Value) -> Result<Vec<Interface>, TemplateError> {
    let offset = match offset {
        Value::Number(offset) => Some(*offset),
        Value::Text(text) => text.parse().ok(),
        Value::Interfaces(_) => None,
    };
    let offset = offset.ok_or_else(|| misused("offset"))?;
    let count = usize::try_from(offset.unsigned_abs()).unwrap_or(usize::MAX);
    let from = if offset < 0 { list.len().checked_sub(count) } else { Some(count) };
    let rest = from.and_then(|from| list.get(from..));
    let short = || TemplateError::new(format!("there are only {} interfaces", list.len()));
    rest.map(<[Interface]>::to_vec).ok_or_else(short)
}

/// Implements `math`: offsets the address from itself or from the network address, or applies a
/// mask.
fn moved(at: &Interface, what: &str, change: &str) -> Result<Interface, TemplateError> {
    let wrong = || TemplateError::new(format!("{change:?} is not a valid operand such as \"+2\""));
    let network = at.network();
    let next = match what.to_lowercase().as_str() {
        "mask" => {
            let prefix: u8 = change.parse().map_err(|_| wrong())?;
            let masked = Network { prefix: prefix.min(width(at.ip)), ..network };
            let moved = masked.with(masked.first());
            Network { prefix: moved.prefix.min(at.prefix), ..moved }
        }
        "address" | "network" if !change.starts_with(['+', '-']) => return Err(wrong()),
        "address" => {
            let by: i128 = change.parse().map_err(|_| wrong())?;
            network.with(bits(at.ip).wrapping_add_signed(by))
        }
        "network" => {
            let by: i128 = change.parse().map_err(|_| wrong())?;
            let within = 0_u128.wrapping_add_signed(by) & network.hosts();
            network.with(network.first() | within)
        }
        _ => return Err(unknown(what, &["address", "mask", "network"])),
    };
    Ok(Interface { ip: next.ip, prefix: next.prefix, ..at.clone() })
}

fn join(list: &[Interface], name: &str, between: &str) -> Result<String, TemplateError> {
    let texts: Result<Vec<String>, _> = list.iter().map(|at| attribute(at, name)).collect();
    Ok(texts?.join(between))
}

fn attribute(at: &Interface, name: &str) -> Result<String, TemplateError> {
    const KNOWN: &[&str] = &[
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
    let network = at.network();
    let at_number = |number: u128| network.with(number).ip.to_string();
    // The network and broadcast addresses are not usable, unless the network has at most two
    // addresses.
    let edge = u128::from(network.hosts() > 1);
    Ok(match name.to_lowercase().as_str() {
        "address" | "host" => at.ip.to_string(),
        "name" => at.name.clone(),
        "network" => at_number(network.first()),
        "broadcast" => at_number(network.last()),
        "first_usable" => at_number(network.first() + edge),
        "last_usable" if at.ip.is_ipv4() => at_number(network.last() - edge),
        "last_usable" => at_number(network.last()),
        "netmask" => at_number(!network.hosts()),
        "mask_bits" => at.prefix.to_string(),
        "size" => network.hosts().saturating_add(1).to_string(),
        "string" => network.to_string(),
        "type" => if at.ip.is_ipv4() { "IPv4" } else { "IPv6" }.to_owned(),
        _ => return Err(unknown(name, KNOWN)),
    })
}
