//! The clusters `hub` and `site`, with a host for each gateway and each set of instances.

use std::cell::Cell;
use std::fmt;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use product_tests::hosts::{Host, Network};
use serde_json::json;

use crate::workload::{self, Applications, Load, Protocol};

/// Less than the proxy's connect timeout, so a caller leaves before its dial fails.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Copy)]
pub(super) struct Settings {
    call_interval: Duration,
    /// Number of successes in a row that show a silent path to be avoided.
    pub(super) long_run: usize,
}

impl Settings {
    /// The run takes longer than the target for a repaired endpoint, so an ejection that a timer
    /// ends cannot meet both.
    pub(super) const RELEASE: Self =
        Self { call_interval: Duration::from_millis(100), long_run: 150 };
    /// Beside other tests, an unoptimized sidecar may not complete ten handshakes a second.
    pub(super) const GATE: Self = Self { call_interval: Duration::from_millis(300), long_run: 25 };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topology {
    /// The hub calls its own instances.
    Direct,
    /// The same, with the site's instance as the failover target.
    Failover,
    /// The hub calls the site through the gateways of both.
    LocalGateways,
    /// The hub's sidecar dials the site's gateways.
    RemoteGateways,
    /// The site is outbound-only, and each cluster calls the other.
    Tunnels,
}

impl Topology {
    const fn host_count(self, hop: Hop) -> usize {
        match (self, hop) {
            (Self::Direct | Self::Failover, Hop::HubInstance)
            | (Self::LocalGateways | Self::Tunnels, Hop::HubGateway | Hop::SiteGateway)
            | (Self::RemoteGateways, Hop::SiteGateway | Hop::SiteInstance) => 2,
            (Self::Failover | Self::LocalGateways | Self::Tunnels, Hop::SiteInstance)
            | (Self::Tunnels, Hop::HubInstance) => 1,
            _ => 0,
        }
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Direct => "Direct",
            Self::Failover => "Failover",
            Self::LocalGateways => "Local gateways",
            Self::RemoteGateways => "Remote gateways",
            Self::Tunnels => "Tunnels",
        })
    }
}

/// A group of hosts that can replace each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hop {
    HubInstance,
    HubGateway,
    SiteGateway,
    SiteInstance,
}

impl Hop {
    pub(super) const fn is_gateway(self) -> bool {
        matches!(self, Self::HubGateway | Self::SiteGateway)
    }
}

impl fmt::Display for Hop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HubInstance => "local instance",
            Self::HubGateway => "hub's gateway",
            Self::SiteGateway => "site's gateway",
            Self::SiteInstance => "site's instance",
        })
    }
}

#[derive(Debug)]
pub(super) struct Cluster {
    /// The host of the server and of the caller, which has the cluster's name.
    pub(super) server: Host,
    pub(super) gateways: Vec<Host>,
    pub(super) instances: Vec<Host>,
}

impl Cluster {
    fn new(network: &Network, name: &str, [gateways, instances]: [usize; 2]) -> Self {
        let hosts = |role: &str, count: usize| {
            (1..=count).map(|number| network.host(&format!("{name}-{role}{number}"))).collect()
        };
        let server = network.host(name);
        Self { server, gateways: hosts("gateway", gateways), instances: hosts("app", instances) }
    }

    fn start_agents(&self, is_outbound: bool) {
        self.server.init(&format!("-datacenter {}", self.server.name));
        let token = |flags: &str| {
            self.server.run(&format!("consul cluster token create {flags}")).join_tokens().remove(0)
        };
        for host in &self.gateways {
            let address = if is_outbound { "outbound".into() } else { host.address.to_string() };
            host.join(&format!("{} -gateway {address}", token("-gateway")));
        }
        let services = Protocol::ALL.map(|it| format!("-service {}", it.service())).join(" ");
        for host in &self.instances {
            host.join(&token(&services));
        }
    }

    fn start_applications(&self, peer: Option<&str>) -> Vec<Applications> {
        if !self.instances.is_empty() {
            workload::configure(&self.server, peer);
        }
        std::thread::scope(|scope| {
            let threads = self.instances.iter().map(|it| scope.spawn(|| Applications::start(it)));
            threads.collect::<Vec<_>>().into_iter().map(|it| it.join().unwrap()).collect()
        })
    }
}

#[derive(Debug)]
pub(super) struct Mesh {
    pub(super) topology: Topology,
    pub(super) settings: Settings,
    pub(super) loads: Vec<Load>,
    pub(super) hub: Cluster,
    pub(super) site: Cluster,
    /// The applications on `hub.instances`.
    pub(super) applications: Vec<Applications>,
    /// Address of the host that had the last silent fault.
    pub(super) last_faulty: Cell<Option<Ipv4Addr>>,
}

impl Mesh {
    /// Returns once the calls of every load succeed.
    pub(super) fn start(network: &Network, topology: Topology, settings: Settings) -> Self {
        let counts = |hops: [Hop; 2]| hops.map(|hop| topology.host_count(hop));
        let hub = Cluster::new(network, "hub", counts([Hop::HubGateway, Hop::HubInstance]));
        let site = Cluster::new(network, "site", counts([Hop::SiteGateway, Hop::SiteInstance]));
        let has_tunnels = topology == Topology::Tunnels;
        if topology == Topology::Direct {
            hub.start_agents(false);
        } else {
            std::thread::scope(|scope| {
                scope.spawn(|| hub.start_agents(false));
                site.start_agents(has_tunnels);
            });
            let token = hub.server.ok("consul peering generate-token -name site");
            site.server.ok(&format!("consul peering establish -name hub -peering-token {token}"));
            site.start_applications(Some("hub"));
        }
        let applications = hub.start_applications(has_tunnels.then_some("site"));
        let callers = match topology {
            Topology::Direct | Topology::Failover => vec![(&hub, None)],
            Topology::LocalGateways | Topology::RemoteGateways => vec![(&hub, Some("site"))],
            Topology::Tunnels => vec![(&hub, Some("site")), (&site, Some("hub"))],
        };
        configure_routes(&hub.server, topology);
        let mut loads = Vec::new();
        for (Cluster { server, .. }, peer) in callers {
            workload::start_caller(server, peer);
            let start =
                |protocol| Load::start(server, protocol, settings.call_interval, CALL_TIMEOUT);
            loads.extend(Protocol::ALL.map(start));
        }
        let mesh = Self {
            topology,
            settings,
            loads,
            hub,
            site,
            applications,
            last_faulty: Cell::default(),
        };
        mesh.wait_for_successes(Instant::now(), 5).unwrap();
        mesh
    }

    pub(super) const fn cluster(&self, hop: Hop) -> &Cluster {
        if matches!(hop, Hop::HubInstance | Hop::HubGateway) { &self.hub } else { &self.site }
    }

    pub(super) fn hosts(&self, hop: Hop) -> &[Host] {
        let cluster = self.cluster(hop);
        if hop.is_gateway() { &cluster.gateways } else { &cluster.instances }
    }

    /// Returns the server of the cluster whose proxies choose among the hosts of `hop`.
    pub(super) fn observer(&self, hop: Hop) -> &Host {
        if hop == Hop::SiteGateway && self.topology != Topology::Tunnels {
            return &self.hub.server;
        }
        &self.cluster(hop).server
    }

    /// Returns `true` if a host of `hop` is chosen for each call of `load`. The caller's gateway
    /// chooses only for each connection, and HTTP calls reuse theirs.
    pub(super) fn balances(&self, load: &Load, hop: Hop) -> bool {
        let is_second_gateway = hop.is_gateway()
            && self.topology != Topology::RemoteGateways
            && load.caller != self.cluster(hop).server.name;
        !is_second_gateway || load.protocol == Protocol::Tcp
    }

    pub(super) fn wait_for_successes(&self, since: Instant, count: usize) -> Result<(), String> {
        self.loads.iter().try_for_each(|load| load.wait_for_successes(since, count))
    }
}

fn configure_routes(hub: &Host, topology: Topology) {
    if topology == Topology::Failover {
        for name in Protocol::ALL.map(Protocol::service) {
            let failover = json!({"*": {"Targets": [{"Peer": "site"}]}});
            let entry = json!({"Kind": "service-resolver", "Name": name, "Failover": failover});
            workload::write_entry(hub, &entry);
        }
    } else if topology == Topology::RemoteGateways {
        let mode = json!({"Mode": "remote"});
        let entry = json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": mode});
        workload::write_entry(hub, &entry);
    }
}
