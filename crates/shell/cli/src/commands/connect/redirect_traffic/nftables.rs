//! Generates a redirection as input for `nft -f`, which applies it in one transaction.

use super::rules::{Family, Redirection};

const TABLE: &str = "consul_proxy";

/// Returns the script that replaces the tables of an earlier run.
pub(super) fn script(redirection: &Redirection, kernel_has_ipv6: bool) -> String {
    let mut lines = Vec::new();
    for family in [Family::Ipv4].into_iter().chain(kernel_has_ipv6.then_some(Family::Ipv6)) {
        let table = format!("{} {TABLE}", keyword(family));
        // Add the table before deleting it, because deleting a missing table fails.
        lines.extend([format!("add table {table}"), format!("delete table {table}")]);
        if family == Family::Ipv6 && redirection.exclusions.ipv6 {
            continue;
        }
        lines.push(format!("add table {table}"));
        for (hook, rules) in
            [("prerouting", inbound(redirection)), ("output", outbound(redirection, family))]
        {
            lines.push(format!(
                "add chain {table} {hook} {{ type nat hook {hook} priority -100; }}"
            ));
            lines.extend(rules.iter().map(|rule| format!("add rule {table} {hook} {rule}")));
        }
    }
    lines.join("\n") + "\n"
}

const fn keyword(family: Family) -> &'static str {
    match family {
        Family::Ipv4 => "ip",
        Family::Ipv6 => "ip6",
    }
}

fn inbound(redirection: &Redirection) -> Vec<String> {
    let excluded = redirection.exclusions.inbound_ports.iter().map(|ports| exclude_ports(ports));
    excluded.chain([redirect_to(redirection.inbound_port)]).collect()
}

fn outbound(redirection: &Redirection, family: Family) -> Vec<String> {
    let exclusions = &redirection.exclusions;
    let ip = keyword(family);
    let mut rules = Vec::new();
    if let Some((only, target)) = redirection.dns_target(family) {
        let filter = only.map(|address| format!("{ip} daddr {address} ")).unwrap_or_default();
        let rule = |protocol| format!("{filter}{protocol} dport 53 dnat to {target}");
        rules.extend(["udp", "tcp"].map(rule));
    }
    rules.extend(exclusions.outbound_ports.iter().map(|ports| exclude_ports(ports)));
    let networks = exclusions.networks(family).chain([family.loopback()]);
    rules.extend(networks.map(|network| format!("{ip} daddr {network} return")));
    for user in exclusions.users.iter().chain([&redirection.proxy_user]) {
        // Quote a user name, because it could be one of nft's keywords.
        let quote = if user.contains(char::is_alphabetic) { "\"" } else { "" };
        rules.push(format!("meta skuid {quote}{user}{quote} return"));
    }
    rules.push(redirect_to(redirection.outbound_port));
    rules
}

/// Converts a port or a range of iptables, in which either bound may be omitted.
fn exclude_ports(ports: &str) -> String {
    let (first, last) = ports.split_once(':').unwrap_or((ports, ports));
    let first = if first.is_empty() { "0" } else { first };
    let last = if last.is_empty() { "65535" } else { last };
    format!("tcp dport >= {first} tcp dport <= {last} return")
}

fn redirect_to(port: u16) -> String {
    format!("meta l4proto tcp redirect to :{port}")
}
