//! What the settings mean: the typed configuration that the agent runs with.

mod acl;
mod audit;
mod autopilot;
mod bootstrap;
mod cluster;
mod connect;
mod definitions;
mod dns;
mod gossip;
mod limits;
mod listeners;
mod logging;
mod metrics_proxy;
mod node;
mod own_tokens;
mod request_limits;
mod telemetry;
mod tls;
mod ui;
mod unique;
mod watches;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::AutopilotConfig;
use model::acl::{AclSettings, DefaultPolicy};
use model::peering::PeeringSwitch;

use crate::environment::Environment;
use crate::error::ConfigError;
use crate::read::{self, duration, switch};
use crate::settings::Settings;
use crate::support;
use crate::template;
use crate::warning::Warning;
use crate::watch::Watch;

pub use self::audit::AuditSink;
pub use self::cluster::ClusterAddresses;
pub use self::connect::{ConnectConfig, IntentionPolicy};
pub use self::definitions::{CheckRules, Definition, Definitions};
pub use self::dns::{DnsConfig, RecursorStrategy, Soa};
pub use self::gossip::GossipKeys;
pub use self::limits::{LeaveRules, Limits, Performance};
pub use self::listeners::{ListenAddr, Listeners, Ports};
pub use self::logging::{LogConfig, LogFile, LogLevel};
pub use self::metrics_proxy::MetricsProxy;
pub use self::node::{NodeConfig, NodeId};
pub use self::own_tokens::{OwnToken, OwnTokens};
pub use self::request_limits::{RequestLimitMode, RequestLimits};
pub use self::telemetry::{MetricFilter, TelemetryConfig};
pub use self::tls::{TlsAuthority, TlsConfig, TlsFile, TlsIdentity, TlsSection, TlsVersion};
pub use self::ui::UiConfig;

/// Everything an agent needs to know to start, checked and resolved.
///
/// Built from the merged settings of all sources. Nothing here reads a clock, a file or the
/// network; what the machine knows (host name, addresses) came in as facts.
#[derive(Debug, Clone, PartialEq)]
pub struct AgentConfig {
    /// `-dev`: a server in memory, peering and the UI on.
    pub dev: bool,
    /// `server`: this agent is a server, not a client.
    pub server: bool,
    /// This server may elect itself alone (`bootstrap = true` or `bootstrap_expect = 1`).
    pub bootstrap: bool,
    /// `bootstrap_expect`: how many servers to wait for before the first election; 0 when not used.
    pub bootstrap_expect: u32,
    /// `data_dir`: where the agent keeps what it is told; `None` keeps all of that in memory (dev
    /// mode only).
    pub data_dir: Option<PathBuf>,
    /// `pid_file`: where to write the process id.
    pub pid_file: Option<PathBuf>,
    /// `auto_reload_config`: reload when a configuration file or a TLS file changes.
    pub auto_reload: bool,
    /// Who this node is.
    pub node: NodeConfig,
    /// Addresses between agents: bind and advertise.
    pub cluster: ClusterAddresses,
    /// Addresses that clients reach: HTTP, HTTPS, DNS, gRPC, gRPC over TLS.
    pub listeners: Listeners,
    /// `ports.*`: `None` means the listener is off.
    pub ports: Ports,
    /// `tls`: certificates and rules of the HTTPS API, gRPC and agents among themselves.
    pub tls: TlsConfig,
    /// `acl.tokens`: what the agent has for itself.
    pub own_tokens: OwnTokens,
    /// `acl`: access control.
    pub acl: AclSettings,
    /// `peering.enabled`: whether clusters can be peered.
    pub peering: PeeringSwitch,
    /// `connect`: the service mesh and its CA.
    pub connect: ConnectConfig,
    /// `default_intention_policy`: what holds when no intention matches; `None` when not set.
    pub default_intention_policy: Option<IntentionPolicy>,
    /// `ui_config`: the web UI.
    pub ui: UiConfig,
    /// `dns_config`, `domain`, `alt_domain`, `recursors`.
    pub dns: DnsConfig,
    /// `http_config.use_cache`: heed `?cached`.
    pub http_use_cache: bool,
    /// `http_config.response_headers`: added to every HTTP answer.
    pub response_headers: BTreeMap<String, String>,
    /// `limits`.
    pub limits: Limits,
    /// `performance`.
    pub performance: Performance,
    /// `default_query_time`: how long a blocking query waits when it does not say.
    pub default_query_time: Duration,
    /// `max_query_time`: the longest a blocking query may wait.
    pub max_query_time: Duration,
    /// How checks may run and report.
    pub checks: CheckRules,
    /// `enable_central_service_config`: proxies of this node do what config entries say of them.
    pub central_service_config: bool,
    /// `log_*`.
    pub logging: LogConfig,
    /// What the agent does when it is told to stop.
    pub leave: LeaveRules,
    /// `telemetry`: what becomes of metrics.
    pub telemetry: TelemetryConfig,
    /// `audit`: where it is written who has asked for what; empty if nowhere.
    pub audit: Vec<AuditSink>,
    /// `autopilot`: what a new cluster begins with.
    pub autopilot: AutopilotConfig,
    /// `encrypt`: the keys of gossip.
    pub gossip_keys: GossipKeys,
    /// `disable_remote_exec`: `consul exec` runs nothing here.
    pub disable_remote_exec: bool,
    /// `translate_wan_addrs`: answer with WAN addresses for nodes of other datacenters.
    pub translate_wan_addrs: bool,
    /// `disable_coordinates`, turned round: whether the network coordinates of nodes are known.
    pub coordinates: bool,
    /// Services, checks and configuration entries typed in the files.
    pub definitions: Definitions,
    /// `watches`: who is told when something changes.
    pub watches: Vec<Watch>,
    /// `enable_debug`: serve profiles, also without access control.
    pub enable_debug: bool,
    /// The merged settings that all this was built from: for `agent/self` and for
    /// finding out what a reload changes.
    pub settings: Settings,
}

impl AgentConfig {
    /// Finds out what the merged settings mean on this machine.
    ///
    /// # Errors
    /// The first setting that is refused or makes no sense. That `data_dir` is a
    /// directory is for the caller to see.
    pub fn build(
        settings: Settings,
        environment: &Environment,
    ) -> Result<(Self, Vec<Warning>), ConfigError> {
        tls::check_places(&settings)?;
        let mut warnings = support::check(&settings)?;
        read::check_forms(&settings)?;
        let dev = settings.is_dev();
        let server = switch(&settings, "server");
        if let Some(other) = settings.int("raft_protocol").filter(|version| *version != 3) {
            return Err(ConfigError::RaftProtocol(other));
        }
        let ports = Ports::build(&settings, server)?;
        // The typed settings are kept too: a reload compares them.
        let resolved = template::resolve(&settings, environment, &mut warnings)?;
        let cluster = ClusterAddresses::build(&resolved, environment, &ports, &mut warnings)?;
        let listeners = Listeners::build(&resolved, &ports, &mut warnings)?;
        let tls = TlsConfig::build(&settings, &ports, &mut warnings)?;
        let acl = acl::build(&settings)?;
        let is_closed = acl.enabled && acl.default_policy == DefaultPolicy::Deny;
        warnings.extend(open_api(&resolved, &listeners, &tls).filter(|_| !is_closed));
        let tagged = cluster.tagged(&resolved)?;
        let node = NodeConfig::build(&settings, environment, tagged, &mut warnings)?;
        let data_dir = data_dir(&settings, &mut warnings)?;
        let (bootstrap, bootstrap_expect) = bootstrap::build(&settings, server, &mut warnings)?;
        unique::check(&listeners, &cluster)?;
        let checks = CheckRules::build(&settings)?;
        if checks.enable_remote_scripts && !is_closed {
            warnings.push(Warning::RemoteScripts);
        }
        let config = Self {
            dev,
            server,
            bootstrap,
            bootstrap_expect,
            data_dir,
            pid_file: settings.text("pid_file").map(PathBuf::from),
            auto_reload: switch(&settings, "auto_reload_config"),
            cluster,
            listeners,
            ports,
            tls,
            own_tokens: OwnTokens::build(&settings),
            acl,
            peering: connect::peering_switch(&settings),
            connect: ConnectConfig::build(&settings)?,
            default_intention_policy: IntentionPolicy::build(&settings)?,
            ui: UiConfig::build(&settings)?,
            dns: DnsConfig::build(&resolved, &node.datacenter)?,
            http_use_cache: switch(&settings, "http_config.use_cache"),
            response_headers: settings.map("http_config.response_headers"),
            limits: Limits::build(&settings)?,
            performance: Performance::build(&settings)?,
            default_query_time: duration(&settings, "default_query_time")?,
            max_query_time: duration(&settings, "max_query_time")?,
            checks,
            central_service_config: switch(&settings, "enable_central_service_config"),
            logging: LogConfig::build(&settings)?,
            leave: LeaveRules::build(&settings, server),
            telemetry: TelemetryConfig::build(&settings, &mut warnings)?,
            audit: audit::build(&settings, &mut warnings)?,
            autopilot: autopilot::build(&settings)?,
            gossip_keys: GossipKeys::build(&settings, &mut warnings)?,
            disable_remote_exec: switch(&settings, "disable_remote_exec"),
            translate_wan_addrs: switch(&settings, "translate_wan_addrs"),
            coordinates: !switch(&settings, "disable_coordinates"),
            definitions: Definitions::build(&settings),
            watches: watches::build(&settings, &mut warnings)?,
            enable_debug: switch(&settings, "enable_debug"),
            node,
            settings,
        };
        Ok((config, warnings))
    }

    /// Where a server keeps the cluster's state; `None` keeps it in memory, as dev mode always
    /// does.
    pub fn state_dir(&self) -> Option<&Path> {
        self.data_dir.as_deref().filter(|_| !self.dev)
    }

    /// Whether this server may elect itself without others: dev mode, or bootstrap mode.
    pub fn elects_itself(&self) -> bool {
        self.server && (self.dev || self.bootstrap)
    }
}

/// A warning if the HTTP API can be reached from elsewhere by anybody. HTTPS that asks for a
/// certificate keeps strangers out.
fn open_api(settings: &Settings, listeners: &Listeners, tls: &TlsConfig) -> Option<Warning> {
    let http = listeners.http.iter().map(|address| ("addresses.http", address));
    let https = listeners.https.iter().map(|address| ("addresses.https", address));
    let all = http.chain(https.filter(|_| !tls.https.verify_incoming));
    let open = all.filter(|(_, address)| match address {
        ListenAddr::Tcp(address) => !address.ip().to_canonical().is_loopback(),
        ListenAddr::Unix(_) => false,
    });
    let (mut keys, addresses): (Vec<_>, Vec<_>) = open
        .map(|(key, address)| {
            let is_inherited = settings.text_or_empty(key).trim().is_empty();
            (if is_inherited { "client_addr" } else { key }, address.to_string())
        })
        .unzip();
    keys.dedup();
    (!keys.is_empty()).then(|| Warning::OpenApi { addresses: addresses.join(", "), keys })
}

/// `data_dir`: required, except in dev mode.
fn data_dir(
    settings: &Settings,
    warnings: &mut Vec<Warning>,
) -> Result<Option<PathBuf>, ConfigError> {
    match settings.text("data_dir") {
        Some(path) => {
            warnings.extend(settings.is_dev().then_some(Warning::DataDirInDevMode));
            Ok(Some(PathBuf::from(path)))
        }
        None if settings.is_dev() => Ok(None),
        None => Err(ConfigError::Empty("data_dir")),
    }
}

#[cfg(test)]
mod tests;
