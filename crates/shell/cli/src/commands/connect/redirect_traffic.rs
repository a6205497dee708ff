//! `consul connect redirect-traffic`: sends a network namespace's TCP traffic through its sidecar.

mod nftables;
mod packet_filter;
mod rules;

use std::collections::BTreeMap;

use model::ProxyMode;
use serde_json::Value;
use xds::bootstrap::ProxyConfig;

use self::packet_filter::PacketFilter;
use self::rules::{Exclusions, Redirection};
use super::lookup::{self, RegisteredProxy};
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const DEFAULT_OUTBOUND_PORT: u16 = 15001;
const NOT_TRANSPARENT: &str = "the proxy is not in transparent mode, so outbound connections are \
    refused; set mode = \"transparent\" in its registration or in proxy-defaults";

#[derive(Default)]
pub(crate) struct RedirectTraffic {
    http: ClientFlags,
    proxy_id: String,
    node_name: String,
    proxy_uid: String,
    inbound_port: i64,
    outbound_port: i64,
    dns_ip: String,
    dns_port: i64,
    exclusions: Exclusions,
    netns: String,
}

impl Subcommand for RedirectTraffic {
    const PAGE: HelpPage = HelpPage {
        path: "connect redirect-traffic",
        synopsis: "Redirect all TCP traffic through a transparent proxy",
        usage: &["[options]"],
        about: &[
            "Apply rules that redirect the inbound and outbound TCP traffic of this network \
             namespace, over IPv4 and IPv6, to an Envoy sidecar in transparent mode. The rules of \
             an earlier run are replaced. The command needs the capability CAP_NET_ADMIN, and \
             iptables with ip6tables, or else nft.",
            "$ consul connect redirect-traffic -proxy-uid 1234 -proxy-id web-sidecar-proxy",
            "To apply the rules without asking an agent for the proxy's ports:",
            "$ consul connect redirect-traffic -proxy-uid 1234 -proxy-inbound-port 20000",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.string(
            &mut self.proxy_uid,
            "proxy-uid",
            "User that runs the proxy, whose traffic is not redirected. Required.",
        );
        set.string(
            &mut self.proxy_id,
            "proxy-id",
            "Service ID of the proxy, whose registration gives the ports. Its metrics listeners \
             and exposed paths and checks are excluded.",
        );
        set.string(
            &mut self.node_name,
            "node-name",
            "Node on which -proxy-id is registered in the catalog, if it is not registered with \
             the agent.",
        );
        set.int(
            &mut self.inbound_port,
            "proxy-inbound-port",
            "Port of the proxy's public listener, as an alternative to -proxy-id.",
        );
        set.int(
            &mut self.outbound_port,
            "proxy-outbound-port",
            "Port of the proxy's outbound listener, with -proxy-inbound-port. Default: 15001.",
        );
        set.string(
            &mut self.dns_ip,
            "consul-dns-ip",
            "IP address of Consul's DNS server. Without -consul-dns-port, all DNS queries are \
             redirected to it.",
        );
        set.int(
            &mut self.dns_port,
            "consul-dns-port",
            "Port to which DNS queries for -consul-dns-ip, or for 127.0.0.1, are redirected.",
        );
        let Exclusions { inbound_ports, outbound_ports, outbound_networks, users, ipv6 } =
            &mut self.exclusions;
        set.list(
            inbound_ports,
            "exclude-inbound-port",
            "Port or range FIRST:LAST whose inbound traffic is not redirected. Can be repeated.",
        );
        set.list(
            outbound_ports,
            "exclude-outbound-port",
            "Port or range FIRST:LAST whose outbound traffic is not redirected. Can be repeated.",
        );
        set.list(
            outbound_networks,
            "exclude-outbound-cidr",
            "IP address or network to which traffic is not redirected. Can be repeated.",
        );
        set.list(users, "exclude-uid", "User whose traffic is not redirected. Can be repeated.");
        set.switch(
            ipv6,
            "exclude-ipv6",
            "Do not redirect IPv6. Callers can then bypass the proxy, and its intentions, if the \
             application listens on IPv6.",
        );
        set.string(
            &mut self.netns,
            "netns",
            "Path of the network namespace to change, such as /var/run/netns/web. Needs nsenter. \
             Default: the namespace of this command.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut redirection = self.parse_flags()?;
        let mut warning = None;
        if !self.proxy_id.is_empty() {
            let client = call.client(&self.http)?;
            let registered = lookup::fetch_proxy(&client, &self.proxy_id, &self.node_name).await?;
            warning = (registered.proxy.mode != ProxyMode::Transparent).then_some(NOT_TRANSPARENT);
            self.add_registered_ports(&mut redirection, registered, &client).await?;
        }
        redirection.validate().map_err(Failure::new)?;
        let filter = PacketFilter { netns: &self.netns, path: call.environment.variable("PATH") };
        filter.apply(&redirection).context("Error setting up traffic redirection rules")?;
        Ok(Report::line("    Successfully applied traffic redirection rules")
            .warnings(warning.into_iter()))
    }
}

impl RedirectTraffic {
    fn parse_flags(&self) -> Result<Redirection, Failure> {
        let port = |number: i64, flag: &str| {
            u16::try_from(number).map_err(|_| Failure::new(format!("-{flag} must be a port")))
        };
        let inbound_port = port(self.inbound_port, "proxy-inbound-port")?;
        let outbound_port = match port(self.outbound_port, "proxy-outbound-port")? {
            0 => DEFAULT_OUTBOUND_PORT,
            port => port,
        };
        let has_id = !self.proxy_id.is_empty();
        let has_ports = inbound_port != 0 || outbound_port != DEFAULT_OUTBOUND_PORT;
        let problems = [
            (self.proxy_uid.is_empty(), "-proxy-uid is required"),
            (!has_id && inbound_port == 0, "One of -proxy-id and -proxy-inbound-port is required"),
            (
                has_id && has_ports,
                "-proxy-inbound-port and -proxy-outbound-port cannot be used with -proxy-id, \
                 whose registration gives the ports",
            ),
            (!has_id && !self.node_name.is_empty(), "-node-name requires -proxy-id"),
        ];
        if let Some((_, text)) = problems.into_iter().find(|(applies, _)| *applies) {
            return Err(Failure::new(text));
        }
        let dns_ip = (!self.dns_ip.is_empty()).then(|| self.dns_ip.parse());
        Ok(Redirection {
            proxy_user: self.proxy_uid.clone(),
            inbound_port,
            outbound_port,
            dns_ip: dns_ip.transpose().context("Invalid -consul-dns-ip")?,
            dns_port: Some(port(self.dns_port, "consul-dns-port")?).filter(|port| *port != 0),
            exclusions: self.exclusions.clone(),
        })
    }

    async fn add_registered_ports(
        &self,
        redirection: &mut Redirection,
        registered: RegisteredProxy,
        client: &Client,
    ) -> Result<(), Failure> {
        let context = "Invalid proxy config";
        let proxy = registered.proxy;
        let config = ProxyConfig(proxy.config.unwrap_or_default());
        let bind_port = config.text("bind_port").context(context)?.map(|port| port.parse::<u16>());
        let bind_port = bind_port.transpose().context("Invalid bind_port in the proxy config")?;
        redirection.inbound_port = bind_port.filter(|port| *port != 0).unwrap_or(registered.port);
        let outbound_port = proxy.transparent_proxy.map(|proxy| proxy.outbound_listener_port);
        redirection.outbound_port =
            outbound_port.filter(|port| *port != 0).unwrap_or(DEFAULT_OUTBOUND_PORT);
        let mut ports = Vec::new();
        for key in ["envoy_prometheus_bind_addr", "envoy_stats_bind_addr"] {
            let address = config.bind_address(key).context(context)?;
            ports.extend(address.map(|address| u64::from(address.port())));
        }
        let expose = proxy.expose.unwrap_or_default();
        ports.extend(expose.paths.iter().map(|path| u64::from(path.listener_port)));
        if expose.checks && self.node_name.is_empty() {
            let checks = client.get("/v1/agent/checks").fetch::<BTreeMap<String, Value>>().await;
            let checks = checks.context("Error reading the exposed checks")?;
            let is_own = |check: &&Value| check["ServiceName"] == *proxy.destination_service_name;
            let own = checks.values().filter(is_own);
            ports.extend(own.filter_map(|check| check["ExposedPort"].as_u64()));
        }
        let ports = ports.into_iter().filter(|port| *port != 0).map(|port| port.to_string());
        redirection.exclusions.inbound_ports.splice(0..0, ports);
        Ok(())
    }
}
