//! Generates the rules of the `nat` table, with Consul's chains, as input for `iptables-restore`.
//!
//! That program applies all rules or none, so traffic never bypasses half of a rule set.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const INBOUND: &str = "CONSUL_PROXY_INBOUND";
const INBOUND_REDIRECT: &str = "CONSUL_PROXY_IN_REDIRECT";
const OUTBOUND: &str = "CONSUL_PROXY_OUTPUT";
const OUTBOUND_REDIRECT: &str = "CONSUL_PROXY_REDIRECT";
const DNS: &str = "CONSUL_DNS_REDIRECT";

const CHAINS: [&str; 5] = [INBOUND, INBOUND_REDIRECT, OUTBOUND, OUTBOUND_REDIRECT, DNS];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    pub(super) const fn loopback(self) -> &'static str {
        match self {
            Self::Ipv4 => "127.0.0.1/32",
            Self::Ipv6 => "::1/128",
        }
    }
}

/// Traffic that is not redirected.
#[derive(Debug, Clone, Default)]
pub(super) struct Exclusions {
    pub(super) inbound_ports: Vec<String>,
    pub(super) outbound_ports: Vec<String>,
    pub(super) outbound_networks: Vec<String>,
    pub(super) users: Vec<String>,
    pub(super) ipv6: bool,
}

impl Exclusions {
    /// Returns the outbound networks of a family. A host name stands for its IPv4 addresses.
    pub(super) fn networks(&self, family: Family) -> impl DoubleEndedIterator<Item = &str> {
        let all = self.outbound_networks.iter().flat_map(|list| list.split(','));
        all.filter(move |network| network.contains(':') == (family == Family::Ipv6))
    }
}

#[derive(Debug, Clone)]
pub(super) struct Redirection {
    pub(super) proxy_user: String,
    pub(super) inbound_port: u16,
    pub(super) outbound_port: u16,
    pub(super) dns_ip: Option<IpAddr>,
    pub(super) dns_port: Option<u16>,
    pub(super) exclusions: Exclusions,
}

impl Redirection {
    /// Checks that each value is a single word of the script. iptables checks its meaning.
    pub(super) fn validate(&self) -> Result<(), String> {
        if self.inbound_port == 0 {
            return Err("The proxy is registered without a port".to_owned());
        }
        if self.exclusions.ipv6 && self.dns_target(Family::Ipv6).is_some() {
            return Err("-exclude-ipv6 requires an IPv4 address in -consul-dns-ip".to_owned());
        }
        let Exclusions { inbound_ports, outbound_ports, outbound_networks, users, .. } =
            &self.exclusions;
        for (flag, values, punctuation, form) in [
            ("proxy-uid", std::slice::from_ref(&self.proxy_user), "-_.", "a user ID or name"),
            ("exclude-uid", users, "-_.", "a user ID or name"),
            ("exclude-inbound-port", inbound_ports, ":", "PORT or FIRST:LAST"),
            ("exclude-outbound-port", outbound_ports, ":", "PORT or FIRST:LAST"),
            ("exclude-outbound-cidr", outbound_networks, "./,-:", "an IP address or network"),
        ] {
            let is_word = |value: &str| {
                value.split(',').all(|part| part.starts_with(|c: char| c != '-'))
                    && value.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
            };
            if let Some(value) = values.iter().find(|value| !is_word(value)) {
                return Err(format!("Invalid -{flag} {value:?}; use {form}"));
            }
        }
        Ok(())
    }

    /// Returns the script that replaces the rules of an earlier run. `existing` is the output of
    /// `iptables -t nat -S`.
    pub(super) fn script(&self, family: Family, existing: &str) -> String {
        let rules = [self.dns_rules(family), self.outbound_rules(family), self.inbound_rules()];
        replacement(existing, &rules.concat())
    }

    /// Returns the DNS server whose queries are redirected (`None` for every server), and the
    /// address to which they are redirected.
    pub(super) fn dns_target(&self, family: Family) -> Option<(Option<IpAddr>, String)> {
        let ip = self.dns_ip.or_else(|| self.dns_port.map(|_| Ipv4Addr::LOCALHOST.into()))?;
        (ip.is_ipv6() == (family == Family::Ipv6)).then(|| match self.dns_port {
            None => (None, ip.to_string()),
            // Only queries for this address are redirected, so that Consul can reach its recursors.
            Some(port) => (Some(ip), SocketAddr::new(ip, port).to_string()),
        })
    }

    fn dns_rules(&self, family: Family) -> Vec<String> {
        let Some((only, target)) = self.dns_target(family) else { return Vec::new() };
        let filter = only.map(|ip| format!(" -d {ip}")).unwrap_or_default();
        let rules = |protocol| {
            let queries = format!("-p {protocol}{filter} --dport 53");
            [
                format!("{DNS} {queries} -j DNAT --to-destination {target}"),
                format!("OUTPUT {queries} -j {DNS}"),
            ]
        };
        ["udp", "tcp"].into_iter().flat_map(rules).collect()
    }

    fn outbound_rules(&self, family: Family) -> Vec<String> {
        let Exclusions { outbound_ports, users, .. } = &self.exclusions;
        let owner = |user: &String| format!("-m owner --uid-owner {user}");
        let excluded = (outbound_ports.iter().map(|port| format!("-p tcp --dport {port}")))
            .chain(self.exclusions.networks(family).map(|network| format!("-d {network}")))
            .chain(users.iter().map(owner))
            .rev()
            .chain([owner(&self.proxy_user), format!("-d {}", family.loopback())]);
        let mut rules: Vec<String> =
            excluded.map(|filter| format!("{OUTBOUND} {filter} -j RETURN")).collect();
        rules.extend([
            format!("{OUTBOUND} -j {OUTBOUND_REDIRECT}"),
            format!("{OUTBOUND_REDIRECT} -p tcp -j REDIRECT --to-ports {}", self.outbound_port),
            format!("OUTPUT -p tcp -j {OUTBOUND}"),
        ]);
        rules
    }

    fn inbound_rules(&self) -> Vec<String> {
        let ports = self.exclusions.inbound_ports.iter().rev();
        let mut rules: Vec<String> =
            ports.map(|port| format!("{INBOUND} -p tcp --dport {port} -j RETURN")).collect();
        rules.extend([
            format!("{INBOUND} -p tcp -j {INBOUND_REDIRECT}"),
            format!("{INBOUND_REDIRECT} -p tcp -j REDIRECT --to-ports {}", self.inbound_port),
            format!("PREROUTING -p tcp -j {INBOUND}"),
        ]);
        rules
    }
}

/// Returns the script that removes the rules of an earlier run, if there was one.
pub(super) fn removal_script(existing: &str) -> Option<String> {
    existing.contains(INBOUND).then(|| replacement(existing, &[]))
}

fn replacement(existing: &str, rules: &[String]) -> String {
    let mut lines = vec!["*nat".to_owned()];
    // Declare every chain, which makes `iptables-restore` create it or remove its earlier rules.
    lines.extend(CHAINS.map(|chain| format!(":{chain} - [0:0]")));
    let is_our_jump = |rule: &&str| {
        (rule.starts_with("OUTPUT ") || rule.starts_with("PREROUTING "))
            && rule.rsplit_once(" -j ").is_some_and(|(_, target)| CHAINS.contains(&target))
    };
    let jumps = existing.lines().filter_map(|line| line.strip_prefix("-A ")).filter(is_our_jump);
    lines.extend(jumps.map(|rule| format!("-D {rule}")));
    lines.extend(rules.iter().map(|rule| format!("-A {rule}")));
    lines.push("COMMIT\n".to_owned());
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redirection() -> Redirection {
        Redirection {
            proxy_user: "1234".to_owned(),
            inbound_port: 20000,
            outbound_port: 15001,
            dns_ip: None,
            dns_port: None,
            exclusions: Exclusions::default(),
        }
    }

    #[test]
    fn exclusions_precede_the_redirection() {
        let mut redirection = redirection();
        redirection.exclusions.outbound_networks.push("10.0.0.0/8".to_owned());
        redirection.exclusions.inbound_ports.push("22".to_owned());
        let script = redirection.script(Family::Ipv4, "");
        let position = |text: &str| script.find(text).unwrap_or_else(|| panic!("{script}"));
        let redirect = position("-j CONSUL_PROXY_REDIRECT");
        assert!(position("-d 10.0.0.0/8 -j RETURN") < redirect);
        assert!(position("--uid-owner 1234 -j RETURN") < redirect);
        assert!(position("--dport 22 -j RETURN") < position("-j CONSUL_PROXY_IN_REDIRECT"));
        assert!(!script.contains("--dport 53"));
    }

    #[test]
    fn deletes_only_the_jumps_of_an_earlier_run() {
        let existing = "-P OUTPUT ACCEPT\n-A OUTPUT -j DOCKER\n\
            -A OUTPUT -p tcp -j CONSUL_PROXY_OUTPUT\n\
            -A CONSUL_PROXY_OUTPUT -j CONSUL_PROXY_REDIRECT\n";
        let script = redirection().script(Family::Ipv4, existing);
        let deleted: Vec<&str> = script.lines().filter(|line| line.starts_with("-D")).collect();
        assert_eq!(deleted, ["-D OUTPUT -p tcp -j CONSUL_PROXY_OUTPUT"]);
    }

    #[test]
    fn rejects_values_that_are_not_one_word() {
        assert_eq!(redirection().validate(), Ok(()));
        for value in ["", "1 -j ACCEPT", "1\nCOMMIT", "-1", "\"1"] {
            let mut redirection = redirection();
            redirection.exclusions.users.push(value.to_owned());
            assert!(redirection.validate().unwrap_err().contains("-exclude-uid"), "{value:?}");
        }
    }
}
