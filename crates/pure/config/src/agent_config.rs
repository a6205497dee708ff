//! The typed, validated configuration that the agent runs with.
//!
//! [`AgentConfig::build`] takes the merged [`Settings`] and the host [`Environment`]. It rejects
//! unsupported settings, resolves address templates, and then builds one section per submodule. The
//! first invalid setting aborts the build; non-fatal problems are returned as [`Warning`]s.

mod acl;
mod agent_ca;
mod agent_tokens;
mod audit;
mod auto_config;
mod auto_encrypt;
mod autopilot;
mod backup;
mod bootstrap;
mod client;
mod cluster;
mod connect;
mod definitions;
mod dns;
mod gossip;
mod http_access;
mod join;
mod limits;
mod listeners;
mod logging;
mod metrics_proxy;
mod node;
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
use model::peering::{DatacenterAliases, PeeringEnabled};

use crate::environment::Environment;
use crate::error::ConfigError;
use crate::fallback;
use crate::read::{self, duration, is_enabled};
use crate::setting::Setting;
use crate::settings::Settings;
use crate::support;
use crate::template;
use crate::warning::Warning;
use crate::watch::Watch;

pub use self::agent_ca::AgentCaConfig;
pub use self::agent_tokens::{AgentTokenConfig, AgentTokenKind};
pub use self::audit::AuditSink;
pub use self::auto_config::{AutoConfig, AutoConfigClient};
pub use self::auto_encrypt::AutoEncrypt;
pub use self::backup::BackupConfig;
pub use self::bootstrap::{BootstrapMode, RaftConfig};
pub use self::client::ClientConfig;
pub use self::cluster::ClusterAddresses;
pub use self::connect::{ConnectConfig, IntentionPolicy};
pub use self::definitions::{CheckSettings, Definition, Definitions};
pub use self::dns::{DnsConfig, RecursorStrategy, Soa};
pub use self::gossip::{GossipConfig, GossipKeys};
pub use self::http_access::{HttpAccess, UnixSockets};
pub use self::join::{JoinConfig, JoinTarget};
pub use self::limits::{LeaveConfig, Limits, Performance};
pub use self::listeners::{ListenAddr, Listeners, Ports};
pub use self::logging::{LogConfig, LogFile, LogLevel};
pub use self::metrics_proxy::MetricsProxy;
pub use self::node::{NodeConfig, NodeId};
pub use self::request_limits::{RequestLimitMode, RequestLimits};
pub use self::telemetry::{MetricFilter, TelemetryConfig};
pub use self::tls::{TlsAuthority, TlsConfig, TlsFile, TlsIdentity, TlsSection, TlsVersion};
pub use self::ui::UiConfig;

/// The agent's validated and resolved runtime configuration.
///
/// Built from the merged settings of all sources, without I/O: host information (hostname,
/// interfaces) is passed in through [`Environment`].
#[derive(Debug, Clone, PartialEq)]
pub struct AgentConfig {
    /// `-dev`: runs an in-memory server with peering and the UI enabled.
    pub dev: bool,
    /// `server`: runs as a server rather than a client.
    pub server: bool,
    /// Allows this server to elect itself leader (`bootstrap = true` or `bootstrap_expect = 1`).
    pub bootstrap: bool,
    /// `bootstrap_expect`: number of servers to wait for before the first election; 0 if unused.
    pub bootstrap_expect: u32,
    /// This server's part in the Raft cluster.
    pub raft: RaftConfig,
    /// `data_dir`: directory for persistent state; `None` keeps it in memory (dev mode only).
    pub data_dir: Option<PathBuf>,
    /// `pid_file`: file that the process ID is written to.
    pub pid_file: Option<PathBuf>,
    /// `auto_reload_config`: reload when a configuration file or a TLS file changes.
    pub auto_reload: bool,
    pub node: NodeConfig,
    /// Bind and advertise addresses for agent-to-agent traffic.
    pub cluster: ClusterAddresses,
    /// Client listener addresses: HTTP, HTTPS, DNS, gRPC and gRPC over TLS.
    pub listeners: Listeners,
    /// Listener ports from the `ports` section.
    pub ports: Ports,
    /// `tls`: TLS settings for HTTPS, gRPC and internal RPC.
    pub tls: TlsConfig,
    pub agent_ca: Option<AgentCaConfig>,
    pub auto_config: AutoConfig,
    /// `acl.tokens`: the agent's tokens.
    pub agent_tokens: AgentTokenConfig,
    pub acl: AclSettings,
    /// `peering.enabled`: enables cluster peering.
    pub peering: PeeringEnabled,
    pub datacenter_aliases: DatacenterAliases,
    /// `connect`: the service mesh and its CA.
    pub connect: ConnectConfig,
    /// `default_intention_policy`: decision when no intention matches; `None` if unset.
    pub default_intention_policy: Option<IntentionPolicy>,
    pub ui: UiConfig,
    /// DNS settings from `dns_config`, `domain`, `alt_domain` and `recursors`.
    pub dns: DnsConfig,
    /// `http_config.use_cache`: honors the `?cached` query parameter.
    pub http_use_cache: bool,
    /// `http_config.response_headers`: headers added to every HTTP response.
    pub response_headers: BTreeMap<String, String>,
    pub http_access: HttpAccess,
    pub unix_sockets: UnixSockets,
    pub limits: Limits,
    /// Settings for client agents.
    pub client: ClientConfig,
    pub performance: Performance,
    /// `default_query_time`: wait time of a blocking query that does not specify one.
    pub default_query_time: Duration,
    /// `max_query_time`: maximum wait time of a blocking query.
    pub max_query_time: Duration,
    /// `discovery_max_stale`: if not zero, catalog and health reads are stale by default.
    pub discovery_max_stale: Duration,
    pub checks: CheckSettings,
    /// `enable_central_service_config`: merges config entry defaults into this node's proxies.
    pub central_service_config: bool,
    pub logging: LogConfig,
    /// Graceful-leave behavior on SIGTERM and SIGINT.
    pub leave: LeaveConfig,
    pub telemetry: TelemetryConfig,
    /// `audit`: audit log sinks; empty if auditing is disabled.
    pub audit: Vec<AuditSink>,
    /// `autopilot`: initial Autopilot configuration of a new cluster.
    pub autopilot: AutopilotConfig,
    /// `backup`: `None` if scheduled backups are disabled.
    pub backup: Option<BackupConfig>,
    /// `encrypt`: gossip encryption settings.
    pub gossip_keys: GossipKeys,
    pub gossip: GossipConfig,
    pub join: JoinConfig,
    /// `disable_remote_exec`: ignores `consul exec` requests.
    pub disable_remote_exec: bool,
    /// Maximum age of the data in a DNS answer: `dns_config.max_stale`, or zero if
    /// `dns_config.allow_stale` is disabled. `None` is unlimited.
    pub dns_max_stale: Option<Duration>,
    /// `translate_wan_addrs`: returns WAN addresses for nodes in other datacenters.
    pub translate_wan_addrs: bool,
    /// Enables network coordinates; the inverse of `disable_coordinates`.
    pub coordinates: bool,
    /// Services, checks and config entries defined in configuration files.
    pub definitions: Definitions,
    /// `watches`: handlers to invoke when watched data changes.
    pub watches: Vec<Watch>,
    /// `enable_debug`: serves the profiling endpoints even when ACLs are disabled.
    pub enable_debug: bool,
    /// The merged source settings, retained for `agent/self` and for diffing on reload.
    pub settings: Settings,
}

impl AgentConfig {
    /// Validates the merged settings and resolves them against the host environment.
    ///
    /// This function does no I/O, so the caller must check that `data_dir` is a directory.
    ///
    /// # Errors
    /// Fails on the first invalid or unsupported setting.
    pub fn build(
        mut settings: Settings,
        environment: &Environment,
    ) -> Result<(Self, Vec<Warning>), ConfigError> {
        tls::check_key_placement(&settings)?;
        let mut warnings = support::check(&settings)?;
        warnings.extend(fallback::apply(&mut settings));
        read::check_durations_and_ports(&settings)?;
        let dev = settings.is_dev();
        let server = is_enabled(&settings, "server");
        if let Some(other) = settings.int("raft_protocol").filter(|version| *version != 3) {
            return Err(ConfigError::RaftProtocol(other));
        }
        let ports = Ports::build(&settings, server)?;
        // Templates are resolved in a copy, because a reload compares the original, unresolved
        // settings.
        let resolved = template::resolve(&settings, environment, &mut warnings)?;
        let cluster = ClusterAddresses::build(&resolved, environment, &ports, &mut warnings)?;
        let listeners = Listeners::build(&resolved, &ports, &mut warnings)?;
        let tls = TlsConfig::build(&settings, &ports, &mut warnings)?;
        let acl = acl::build(&settings)?;
        let denies_by_default = acl.enabled && acl.default_policy == DefaultPolicy::Deny;
        warnings.extend(
            exposed_api_warning(&resolved, &listeners, &tls).filter(|_| !denies_by_default),
        );
        let tagged = cluster.tagged_addresses(&resolved)?;
        let node = NodeConfig::build(&settings, environment, tagged, &mut warnings)?;
        let data_dir = data_dir(&settings, &mut warnings)?;
        let (bootstrap, bootstrap_expect) = bootstrap::build(&settings, server)?;
        let raft = RaftConfig::build(&settings, bootstrap, bootstrap_expect, &mut warnings)?;
        unique::check(&listeners, &cluster)?;
        let checks = CheckSettings::build(&settings)?;
        let http_access = HttpAccess::build(&settings)?;
        if checks.enable_remote_scripts && !denies_by_default && !http_access.restricts_writes() {
            warnings.push(Warning::RemoteScripts);
        }
        let config = Self {
            dev,
            server,
            bootstrap,
            bootstrap_expect,
            raft,
            data_dir,
            pid_file: settings.text("pid_file").map(PathBuf::from),
            auto_reload: is_enabled(&settings, "auto_reload_config"),
            cluster,
            listeners,
            ports,
            agent_ca: AgentCaConfig::build(&settings, &tls)?,
            auto_config: AutoConfig::build(&resolved, &tls)?,
            tls,
            agent_tokens: AgentTokenConfig::build(&settings),
            acl,
            peering: connect::read_peering_enabled(&settings),
            datacenter_aliases: connect::read_datacenter_aliases(&settings)?,
            connect: ConnectConfig::build(&settings)?,
            default_intention_policy: IntentionPolicy::build(&settings)?,
            ui: UiConfig::build(&settings, &mut warnings)?,
            dns: DnsConfig::build(&resolved, &node.datacenter)?,
            http_use_cache: is_enabled(&settings, "http_config.use_cache"),
            response_headers: settings.map("http_config.response_headers"),
            http_access,
            unix_sockets: UnixSockets::build(&settings)?,
            limits: Limits::build(&settings)?,
            client: ClientConfig::build(&settings)?,
            performance: Performance::build(&settings)?,
            discovery_max_stale: duration(&settings, "discovery_max_stale")?,
            default_query_time: duration(&settings, "default_query_time")?,
            max_query_time: duration(&settings, "max_query_time")?,
            checks,
            central_service_config: is_enabled(&settings, "enable_central_service_config"),
            logging: LogConfig::build(&settings, &mut warnings)?,
            leave: LeaveConfig::build(&settings, server),
            telemetry: TelemetryConfig::build(&settings, &mut warnings)?,
            audit: audit::build(&settings, &mut warnings)?,
            autopilot: autopilot::build(&settings, bootstrap_expect)?,
            backup: BackupConfig::build(&settings)?,
            gossip_keys: GossipKeys::build(&settings)?,
            gossip: GossipConfig::build(&settings)?,
            join: JoinConfig::build(&resolved, &mut warnings)?,
            disable_remote_exec: is_enabled(&settings, "disable_remote_exec"),
            dns_max_stale: dns::max_stale(&settings)?,
            translate_wan_addrs: is_enabled(&settings, "translate_wan_addrs"),
            coordinates: !is_enabled(&settings, "disable_coordinates"),
            definitions: Definitions::build(&settings),
            watches: watches::build(&settings, &mut warnings)?,
            enable_debug: is_enabled(&settings, "enable_debug"),
            node,
            settings,
        };
        warnings.extend(auto_config::unbound_token_warning(&config.settings));
        warnings.extend(connect::unused_vault_settings(&config.settings));
        warnings.extend(config.lacks_server_credential().then_some(Warning::NoServerCredential));
        Ok((config, warnings))
    }

    fn lacks_server_credential(&self) -> bool {
        let has_credential = self.acl.initial_management.is_some()
            || self.gossip_keys.initial_key.is_some()
            || self.tls.verify_outgoing && self.tls.internal_rpc.identity.is_some();
        let may_join = self.server && self.raft.mode != BootstrapMode::Alone;
        may_join && self.acl.enabled && !self.raft.admits_any_server && !has_credential
    }

    /// Returns the directory for server state, or `None` if state is kept in memory. Dev mode
    /// always keeps state in memory.
    pub fn state_dir(&self) -> Option<&Path> {
        self.data_dir.as_deref().filter(|_| !self.dev)
    }

    /// Returns the setting that determines the address at which peers dial this server.
    pub fn peering_address_setting(&self) -> Option<&Setting> {
        let mut keys = ["advertise_addr_wan", "advertise_addr", "bind_addr"].into_iter();
        self.settings.get(keys.find(|key| self.settings.text(key).is_some())?)
    }

    /// Returns `true` if this server may elect itself leader (dev mode or bootstrap mode).
    pub fn can_self_elect(&self) -> bool {
        self.server && (self.dev || self.bootstrap)
    }
}

/// Returns a warning if the HTTP API listens on a non-loopback address. HTTPS listeners that
/// require client certificates are exempt.
fn exposed_api_warning(
    settings: &Settings,
    listeners: &Listeners,
    tls: &TlsConfig,
) -> Option<Warning> {
    let http = listeners.http.iter().map(|address| ("addresses.http", address));
    let https = listeners.https.iter().map(|address| ("addresses.https", address));
    let all = http.chain(https.filter(|_| !tls.https.verify_incoming));
    let exposed = all.filter(|(_, address)| match address {
        ListenAddr::Tcp(address) => !address.ip().to_canonical().is_loopback(),
        ListenAddr::Unix(_) => false,
    });
    let (mut keys, addresses): (Vec<_>, Vec<_>) = exposed
        .map(|(key, address)| {
            let is_inherited = settings.text_or_empty(key).trim().is_empty();
            (if is_inherited { "client_addr" } else { key }, address.to_string())
        })
        .unzip();
    keys.dedup();
    (!keys.is_empty()).then(|| Warning::UnprotectedApi { addresses: addresses.join(", "), keys })
}

/// Reads `data_dir`, which is required except in dev mode.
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
