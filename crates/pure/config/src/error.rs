//! Settings that make no sense together. The words are the official ones where there are any.

mod tls;

use std::fmt;

use syntax::multierror::format_errors;

use crate::setting::Origin;

pub use self::tls::TlsSettingError;

/// Why an agent cannot start, or cannot take a reload up. The caller prints it after `==> `.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// Settings that promise a protection which is not there: all of them.
    #[error("this version cannot give the protection that these settings ask for; remove them to start without: {}", format_errors(.0))]
    Refused(Vec<Refusal>),
    /// A service, a check or an entry that cannot be registered, whatever else is.
    #[error("{section}[{index}]: {cause} ({origin})")]
    Definition {
        /// `services`, `checks`, `watches` or `config_entries.bootstrap`.
        section: &'static str,
        /// In the order of the files.
        index: usize,
        /// What is wrong with it.
        cause: String,
        /// The file.
        origin: Origin,
    },
    /// A text that is no duration.
    #[error("{key}: invalid duration: {text:?}: {cause} ({origin})")]
    Duration {
        /// The key's path.
        key: String,
        /// What was typed.
        text: String,
        /// Go's reason.
        cause: String,
        /// Where it was typed.
        origin: Origin,
    },
    /// A duration below its minimum.
    #[error("{key}: duration '{text}' cannot be less than: {minimum}")]
    DurationTooShort {
        /// The key's path.
        key: String,
        /// What was typed.
        text: String,
        /// The shortest that is allowed.
        minimum: &'static str,
    },
    /// A port above 65535.
    #[error("{key}: invalid port: {port}")]
    Port {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        port: i64,
    },
    /// A port that cannot be off.
    #[error("{flag} must be greater than zero")]
    PortRequired {
        /// The name that the official message uses.
        flag: &'static str,
    },
    /// A count below zero.
    #[error("{key} cannot be {value}. Must be greater than or equal to zero")]
    Negative {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        value: i64,
    },
    /// A number that is out of all proportion.
    #[error("{key} cannot be {value}. It is too large")]
    TooLarge {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        value: i64,
    },
    /// A word that is not one of a few.
    #[error("{key} must be {choices}, not {value:?}")]
    NotAChoice {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        value: String,
        /// The words that are allowed.
        choices: &'static str,
    },
    /// A name that must not be empty.
    #[error("{0} cannot be empty")]
    Empty(&'static str),
    /// A name with other characters.
    #[error(
        "{field} can only contain lowercase alphanumeric, - or _ characters. received: {value:?}"
    )]
    Name {
        /// The key's path.
        field: &'static str,
        /// What was typed.
        value: String,
    },
    /// A name that is no DNS label.
    #[error(
        "{field} must be 1 to 63 lower-case letters, digits and '-', beginning and ending with a letter or digit. received: {value:?}"
    )]
    Label {
        /// The key's path.
        field: &'static str,
        /// What was typed.
        value: String,
    },
    /// `ui_config.content_path` has other characters.
    #[error("ui-content-path can only contain alphanumeric, -, _, or /. received: {0:?}")]
    ContentPath(String),
    /// `ui_config.content_path` is in the way of the HTTP API.
    #[error("ui_config.content_path {0:?} would hide the HTTP API, which is below /v1/")]
    ContentPathOfApi(String),
    /// `ui_config.metrics_proxy.base_url` leads nowhere. It may hold a password, so that it is not
    /// repeated.
    #[error(
        "ui_config.metrics_proxy.base_url must be a valid http or https URL, such as http://prometheus:9090"
    )]
    MetricsProxyUrl,
    /// `ui_config.metrics_proxy.path_allowlist` has something else than a path.
    #[error("ui_config.metrics_proxy.path_allowlist: path {0:?} is not an absolute path")]
    MetricsProxyPath(String),
    /// `data_dir` is a file.
    #[error("data_dir {path:?} is not a directory")]
    DataDirNotADirectory {
        /// The path.
        path: String,
    },
    /// `node_id` is no UUID.
    #[error(
        "specified NodeID is invalid: {value:?} is not a UUID such as 11111111-2222-3333-4444-555555555555"
    )]
    NodeId {
        /// What was typed.
        value: String,
    },
    /// A pair of `node_meta` that the catalog would refuse.
    #[error("node_meta invalid: {0}")]
    NodeMeta(MetaProblem),
    /// `log_level` is no level.
    #[error("Invalid log level: {}{}. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]", .0, syntax::whitespace::note(.0))]
    LogLevel(String),
    /// Something about an address.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// `alt_domain` would hide names of the first domain.
    #[error("alt_domain cannot start with {{service,connect,node,query,addr,{datacenter}}}")]
    AltDomain {
        /// The datacenter's name.
        datacenter: String,
    },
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
    /// An empty range of sidecar ports.
    #[error(
        "sidecar_min_port must be less than sidecar_max_port. To disable, set both to zero. They are {min} and {max}."
    )]
    SidecarPortRange {
        /// `ports.sidecar_min_port`.
        min: u16,
        /// `ports.sidecar_max_port`.
        max: u16,
    },
    /// `bootstrap` on a client.
    #[error("'bootstrap = true' requires 'server = true'")]
    BootstrapOnClient,
    /// `bootstrap_expect` on a client.
    #[error("'bootstrap_expect > 0' requires 'server = true'")]
    ExpectOnClient,
    /// `bootstrap_expect` with `-dev`.
    #[error("'bootstrap_expect > 0' not allowed in dev mode")]
    ExpectInDevMode,
    /// `bootstrap_expect` with `bootstrap`.
    #[error("'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive")]
    ExpectAndBootstrap,
    /// The built-in CA cannot be set to this.
    #[error("connect.ca_config: {0}")]
    CaConfig(model::connect::CaSettingsError),
    /// `connect.ca_provider` is nothing known.
    #[error("{0} is not a valid CA provider")]
    CaProvider(String),
    /// `connect.ca_provider` is not the built-in one.
    #[error(
        "connect.ca_provider {0:?} is not supported by this version; only \"consul\", the built-in CA, is"
    )]
    CaProviderNotHere(String),
    /// `encrypt` is no key.
    #[error("encrypt has invalid key: {0}")]
    Encrypt(model::keyring::KeyError),
    /// A place for the audit log that cannot be used.
    #[error("audit.sink {name:?}: {cause}")]
    AuditSink {
        /// Its name.
        name: String,
        /// What is wrong with it.
        cause: String,
    },
    /// Something about the `tls` sections.
    #[error(transparent)]
    Tls(#[from] TlsSettingError),
}

/// An address that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// An address template that cannot be used.
    #[error("{key}: error parsing {text:?}: {cause}")]
    Template {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        text: String,
        /// What is wrong with it.
        cause: String,
    },
    /// An address template that finds nothing where there must be an address.
    #[error("{key}: {text:?} finds no address on this machine")]
    NothingFound {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        text: String,
    },
    /// No IP address.
    #[error("{key}: invalid ip address: {text}")]
    Invalid {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        text: String,
    },
    /// Several where one is wanted.
    #[error("{key}: multiple addresses found: {text}")]
    Several {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        text: String,
    },
    /// Several in `bind_addr`.
    #[error(
        "bind_addr cannot contain multiple addresses. Use 'addresses.{{dns,http,https}}' instead."
    )]
    SeveralBind,
    /// A Unix socket where only IP addresses make sense.
    #[error("{0} cannot be a unix socket")]
    Unix(&'static str),
    /// A Unix socket among the recursors.
    #[error("DNS Recursors cannot be unix sockets: {0}")]
    RecursorUnix(String),
    /// A recursor that is no address.
    #[error(
        "recursors: invalid recursor address: {0}; give an IP address, and its port if it is not 53"
    )]
    Recursor(String),
    /// `0.0.0.0` or `::` where somebody must be reached.
    #[error("{0} address cannot be 0.0.0.0, :: or [::]")]
    Any(&'static str),
    /// An address of the other family.
    #[error("{key} must be an {family} address")]
    Family {
        /// The key's path.
        key: &'static str,
        /// `ipv4` or `ipv6`.
        family: &'static str,
    },
    /// `bind_addr` is any address, and the machine has none that could be advertised.
    #[error("No {0} address found")]
    NothingToAdvertise(&'static str),
    /// Two listeners at one address.
    #[error("{name} address {address} already configured for {other}")]
    InUse {
        /// The later listener.
        name: &'static str,
        /// The address.
        address: String,
        /// The earlier listener.
        other: &'static str,
    },
}

/// A pair of `node_meta` that the catalog would refuse.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MetaProblem {
    /// More than 64 pairs.
    #[error("Node metadata cannot contain more than 64 key/value pairs")]
    TooMany,
    /// A pair that is not allowed.
    #[error("Couldn't load metadata pair ('{key}', '{value}'): {reason}")]
    Pair {
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// Which rule it breaks.
        reason: &'static str,
    },
}

/// A setting that is refused because it promises a protection that is not there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The key's path.
    pub key: String,
    /// What would be unprotected.
    pub unprotected: &'static str,
    /// Where it was typed.
    pub origin: Origin,
}

/// Never shows the value: it may be a key.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.key, self.origin, self.unprotected)
    }
}
