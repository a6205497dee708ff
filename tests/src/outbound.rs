//! Runs docs/peering/outbound.md: a hub, and a site whose firewall permits only an HTTP proxy.

mod http_proxy;

use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;

use crate::hosts::{Host, Network};
use crate::quick_start::{QuickStart, Step, steps};
use crate::scratch::Scratch;

pub use http_proxy::{HttpProxy, PASSWORD};

pub const PAGE: &str = "docs/peering/outbound.md";
/// The hub's address, which only the proxy can resolve.
pub const HUB_ADDRESS: &str = "hub.example.com:443";

const PROXY_PORT: u16 = 3128;
const HUB_PORT: u16 = 443;

/// Returns the commands from empty hosts to the first call.
pub fn main_steps() -> Vec<Step> {
    ["Create the clusters", "Export a service"].iter().flat_map(|it| steps(PAGE, it)).collect()
}

/// The hosts of the page. Those whose names start with `hub` are outside the firewall.
#[derive(Debug)]
pub struct Outbound {
    pub setup: QuickStart,
    pub proxy: HttpProxy,
    pub proxy_host: Host,
}

impl Outbound {
    /// Creates the hosts of the page and those in `more`, and starts the proxy and the firewall.
    pub fn new(network: &Network, more: &[&str]) -> Self {
        let mut hosts = Vec::from(network.hosts(["hub-1", "hub-2", "plant-1", "plant-2"]));
        let proxy_host = network.host("proxy");
        hosts.extend(more.iter().map(|name| network.host(name)));
        let proxy = HttpProxy::start(&proxy_host, PROXY_PORT, HUB_ADDRESS);
        let outbound =
            Self { setup: QuickStart { hosts, tokens: BTreeMap::new() }, proxy, proxy_host };
        outbound.route_to(&["hub-1"]);
        outbound.sites().for_each(|host| outbound.start_firewall(host));
        outbound
    }

    pub fn host(&self, name: &str) -> &Host {
        self.setup.host(name)
    }

    /// Makes [`HUB_ADDRESS`] a load balancer for the gateways on these hosts.
    pub fn route_to(&self, gateways: &[&str]) {
        let address = |name: &&str| SocketAddr::from((self.host(name).address, HUB_PORT));
        self.proxy.set_backends(gateways.iter().map(address).collect());
    }

    /// Returns the assignment of `HTTPS_PROXY` that precedes a command.
    pub fn proxy_variable(&self, password: &str) -> String {
        format!("HTTPS_PROXY=http://user:{password}@{}:{PROXY_PORT}", self.proxy_host.address)
    }

    /// Returns the number of packets with which a site has tried to bypass the proxy.
    pub fn blocked_packets(&self) -> u64 {
        let count = |host: &Host| {
            let rules = host.iptables("-L OUTPUT -n -v -x");
            let rule = rules.lines().find(|rule| rule.contains("DROP")).unwrap();
            rule.split_whitespace().next().unwrap().parse::<u64>().unwrap()
        };
        self.sites().map(count).sum()
    }

    fn sites(&self) -> impl Iterator<Item = &Host> {
        self.setup.hosts.iter().filter(|host| !host.name.starts_with("hub"))
    }

    fn start_firewall(&self, host: &Host) {
        let cluster = host.name.split('-').next().unwrap_or_default();
        let members = self.sites().filter(|other| other.name.starts_with(cluster));
        let members: Vec<_> = members.map(|member| member.address.to_string()).collect();
        let members = members.join(",");
        let proxy = self.proxy_host.address;
        for rule in [
            "OUTPUT -o lo -j ACCEPT".to_owned(),
            format!("OUTPUT -d {members} -j ACCEPT"),
            format!("OUTPUT -d {proxy} -p tcp --dport {PROXY_PORT} -j ACCEPT"),
            "OUTPUT -j DROP".to_owned(),
            format!("INPUT -s {members} -j ACCEPT"),
            format!("INPUT -s {proxy} -p tcp --sport {PROXY_PORT} ! --syn -j ACCEPT"),
            "INPUT ! -i lo -j DROP".to_owned(),
        ] {
            host.iptables(&format!("-A {rule}"));
        }
    }
}

/// Runs the page and prints each command with its output. The process must have been started by
/// [`crate::namespace::unprivileged_launcher`]. Panics if a command fails.
pub fn demonstrate(consul: &Path, out: &mut impl Write) -> std::io::Result<()> {
    let network = Network::new(Scratch::new("outbound").unwrap(), consul);
    let mut outbound = Outbound::new(&network, &[]);
    writeln!(out, "A firewall lets plant-1 and plant-2 reach only each other and the proxy.")?;
    for step in main_steps().into_iter().chain(steps(PAGE, "Check the tunnel")) {
        writeln!(out, "\n{}$ {}", step.host, step.line)?;
        let printed = if step.line.starts_with("curl") || step.line.contains("peering doctor") {
            outbound.host(&step.host).eventually(&step.line, "")
        } else {
            outbound.setup.run(std::slice::from_ref(&step));
            let jobs = outbound.host(&step.host).jobs();
            jobs.last().map(|job| job.output().stdout).unwrap_or_default()
        };
        write!(out, "{printed}")?;
    }
    let accepted = outbound.proxy.accepted();
    let blocked = outbound.blocked_packets();
    writeln!(
        out,
        "\nThe proxy carried {accepted} connections, and the firewall dropped {blocked} packets."
    )
}
