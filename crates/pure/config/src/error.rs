//! Configuration validation errors. Messages match Consul's where it has an equivalent.

mod tls;

use std::fmt;

use syntax::multierror::format_errors;

use crate::setting::Origin;

pub use self::tls::TlsSettingError;

/// An error that prevents startup or a reload. The caller prints it after `==> `.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("peering.datacenter_aliases: {0}")]
    DatacenterAlias(String),
    /// The configuration enables security settings that this version cannot enforce. Lists all such
    /// settings.
    #[error("these security settings are not supported by this version; remove them to start without that protection: {}", format_errors(.0))]
    Rejected(Vec<RejectedSetting>),
    #[error("auto_config.{0}")]
    AutoConfig(String),
    /// A service, check, watch or config entry definition is invalid.
    #[error("{section}[{index}]: {cause} ({origin})")]
    Definition {
        /// Section that contains the definition: `services`, `checks`, `watches` or
        /// `config_entries.bootstrap`.
        section: &'static str,
        /// Index within the section, in source order.
        index: usize,
        cause: String,
        origin: Origin,
    },
    #[error("{key}: invalid duration: {text:?}: {cause} ({origin})")]
    Duration {
        key: String,
        text: String,
        /// Cause of the error, with the same message as in Go.
        cause: String,
        origin: Origin,
    },
    #[error("{key}: duration '{text}' cannot be less than: {minimum}")]
    DurationTooShort { key: String, text: String, minimum: &'static str },
    /// A port above 65535.
    #[error("{key}: invalid port: {port}")]
    Port { key: &'static str, port: i64 },
    /// A required port is disabled.
    #[error("{flag} must be greater than zero")]
    PortRequired {
        /// Flag name as it appears in Consul's error message.
        flag: &'static str,
    },
    #[error("{key} cannot be {value}. Must be greater than or equal to zero")]
    Negative { key: &'static str, value: i64 },
    /// A number that does not fit the setting's type.
    #[error("{key} cannot be {value}: the value is too large")]
    TooLarge { key: &'static str, value: i64 },
    /// A value outside the allowed set.
    #[error("{key} must be {choices}, not {value:?}")]
    InvalidChoice {
        key: &'static str,
        value: String,
        /// The allowed values, formatted for the message.
        choices: &'static str,
    },
    #[error("{0} cannot be empty")]
    Empty(&'static str),
    /// A name that contains invalid characters.
    #[error(
        "{field} can only contain lowercase alphanumeric, - or _ characters. received: {value:?}"
    )]
    Name { field: &'static str, value: String },
    /// A name that is not a valid DNS label.
    #[error(
        "{field} must be 1 to 63 lower-case letters, digits and '-', beginning and ending with a letter or digit. received: {value:?}"
    )]
    Label { field: &'static str, value: String },
    /// `ui_config.content_path` contains invalid characters.
    #[error("ui-content-path can only contain alphanumeric, -, _, or /. received: {0:?}")]
    ContentPath(String),
    /// `ui_config.content_path` would shadow the HTTP API.
    #[error("ui_config.content_path {0:?} conflicts with the HTTP API, which is served under /v1/")]
    ContentPathShadowsApi(String),
    /// `ui_config.metrics_proxy.base_url` is invalid. The URL is omitted because it may contain a
    /// password.
    #[error(
        "ui_config.metrics_proxy.base_url must be a valid http or https URL, such as http://prometheus:9090"
    )]
    MetricsProxyUrl,
    /// An entry of `ui_config.metrics_proxy.path_allowlist` is not an absolute path.
    #[error("ui_config.metrics_proxy.path_allowlist: path {0:?} is not an absolute path")]
    MetricsProxyPath(String),
    /// `data_dir` is a file.
    #[error("data_dir {path:?} is not a directory")]
    DataDirNotADirectory { path: String },
    /// `node_id` is not a UUID.
    #[error(
        "specified NodeID is invalid: {value:?} is not a UUID such as 11111111-2222-3333-4444-555555555555"
    )]
    NodeId { value: String },
    /// `node_meta` violates the catalog's rules.
    #[error("node_meta invalid: {0}")]
    NodeMeta(NodeMetaError),
    /// `log_level` is not a known level.
    #[error("Invalid log level: {}{}. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]", .0, syntax::whitespace::hint_suffix(.0))]
    LogLevel(String),
    #[error(transparent)]
    Address(#[from] AddressError),
    /// `alt_domain` would shadow names in the primary domain.
    #[error("alt_domain cannot start with {{service,connect,node,query,addr,{datacenter}}}")]
    AltDomain { datacenter: String },
    /// `raft_protocol` is not 3.
    #[error("raft_protocol version {0} is not supported by this version of Consul")]
    RaftProtocol(i64),
    /// `performance.raft_multiplier` is out of range.
    #[error("performance.raft_multiplier cannot be {0}. Must be between 1 and 10")]
    RaftMultiplier(i64),
    /// `check_output_max_size` is below 1.
    #[error(
        "check_output_max_size must be positive, to discard check output use the discard_check_output flag"
    )]
    CheckOutputMaxSize,
    /// `ports.sidecar_min_port` is greater than `ports.sidecar_max_port`.
    #[error(
        "sidecar_min_port must be less than sidecar_max_port. To disable, set both to zero. (min: {min}, max: {max})"
    )]
    SidecarPortRange { min: u16, max: u16 },
    /// `bootstrap` is set on a client agent.
    #[error("'bootstrap = true' requires 'server = true'")]
    BootstrapOnClient,
    /// `bootstrap_expect` is set on a client agent.
    #[error("'bootstrap_expect > 0' requires 'server = true'")]
    BootstrapExpectOnClient,
    /// `bootstrap_expect` is set in dev mode.
    #[error("'bootstrap_expect > 0' not allowed in dev mode")]
    BootstrapExpectInDevMode,
    /// Both `bootstrap` and `bootstrap_expect` are set.
    #[error("'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive")]
    BootstrapExpectWithBootstrap,
    /// Invalid settings for the built-in CA.
    #[error("connect.ca_config: {0}")]
    CaConfig(model::connect::CaSettingsError),
    #[error("{0} is not a valid CA provider")]
    CaProvider(String),
    /// `connect.ca_provider` is a Consul provider that this version does not implement.
    #[error(
        "connect.ca_provider {0:?} is not supported by this version; use \"consul\" or \"vault\""
    )]
    UnsupportedCaProvider(String),
    #[error("encrypt has invalid key: {0}")]
    Encrypt(model::keyring::KeyError),
    /// An invalid audit sink.
    #[error("audit.sink {name:?}: {cause}")]
    AuditSink { name: String, cause: String },
    #[error(transparent)]
    Tls(#[from] TlsSettingError),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("{key}: error parsing {text:?}: {cause}")]
    Template { key: &'static str, text: String, cause: String },
    /// The template for a required address matched nothing.
    #[error("{key}: {text:?} matches no address on this host")]
    NoTemplateMatch { key: &'static str, text: String },
    #[error("{key}: invalid ip address: {text}")]
    Invalid { key: &'static str, text: String },
    /// Multiple addresses where exactly one is expected.
    #[error("{key}: multiple addresses found: {text}")]
    Multiple { key: &'static str, text: String },
    #[error(
        "bind_addr cannot contain multiple addresses. Use 'addresses.{{dns,http,https}}' instead."
    )]
    MultipleBind,
    /// A Unix socket where only IP addresses are allowed.
    #[error("{0} cannot be a unix socket")]
    Unix(&'static str),
    #[error("DNS Recursors cannot be unix sockets: {0}")]
    RecursorUnix(String),
    #[error(
        "recursors: invalid recursor address: {0}; expected an IP address with an optional port"
    )]
    Recursor(String),
    /// A wildcard address (`0.0.0.0` or `::`) where a dialable one is required.
    #[error("{0} address cannot be 0.0.0.0, :: or [::]")]
    Wildcard(&'static str),
    /// An address of the wrong IP family.
    #[error("{key} must be an {family} address")]
    Family {
        key: &'static str,
        /// Expected IP family: `ipv4` or `ipv6`.
        family: &'static str,
    },
    /// `bind_addr` is a wildcard address and the host has no address to advertise.
    #[error("No {0} address found")]
    NoAdvertiseAddr(&'static str),
    /// Two listeners share an address.
    #[error("{name} address {address} already configured for {other}")]
    InUse {
        /// Name of the listener whose address is already taken.
        name: &'static str,
        address: String,
        /// Name of the listener that already uses the address.
        other: &'static str,
    },
}

/// A violation of the catalog's rules for `node_meta`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeMetaError {
    /// `node_meta` has more than 64 pairs.
    #[error("Node metadata cannot contain more than 64 key/value pairs")]
    TooMany,
    #[error("Couldn't load metadata pair ('{key}', '{value}'): {reason}")]
    Pair { key: String, value: String, reason: &'static str },
}

/// A security setting that is rejected because this version cannot enforce it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedSetting {
    pub key: String,
    /// The consequence of ignoring the setting.
    pub consequence: &'static str,
    pub origin: Origin,
}

/// Formats the key, its origin and the consequence, but omits the value, which may be a secret.
impl fmt::Display for RejectedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.key, self.origin, self.consequence)
    }
}
