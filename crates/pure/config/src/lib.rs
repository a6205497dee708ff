//! Agent configuration: parsing, merging and validation of files and flags.
//!
//! Every setting is declared once in the key table ([`SECTIONS`]) with its type, default, flags,
//! description, support status and reload behavior. The file parser, the flags and help of `consul
//! agent`, the reload check and the [`reference()`] page are all derived from that table.
//!
//! A configuration is loaded in four steps:
//!
//! 1. [`parse_args`] parses the command line; the caller reads the files that it names.
//! 2. [`assemble`] parses each source and merges them into [`Settings`], recording the [`Origin`]
//!    of every value for error messages.
//! 3. [`AgentConfig::build`] resolves address templates and validates the settings.
//! 4. [`FileDefinitions::read`] decodes the services, checks and config entries.
//!
//! The crate does no I/O: file contents and host information ([`Environment`]) are passed in.
//! Unimplemented settings produce a [`Warning`], except security settings, which are errors. Values
//! that may be secrets are omitted from `Debug` output.

mod key;
mod keys;

mod discovery;
mod format;
mod setting;
mod warning;

mod blocks;
mod value;

mod source;

mod flags;
mod merge;
mod mesh_access;
mod settings;

mod network;

mod interface;

mod environment;
mod error;

mod template;

pub mod watch;

mod address;
mod fallback;
mod read;
mod support;

mod agent_config;
mod consul_releases;
mod file_definitions;
mod reload;

mod reference;

pub use agent_config::{
    AgentCaConfig, AutoConfig, AutoConfigClient, AutoEncrypt, HttpAccess, UnixSockets,
};
pub use agent_config::{
    AgentConfig, AgentTokenConfig, AgentTokenKind, AuditSink, CheckSettings, ClusterAddresses,
    ConnectConfig, Definition, Definitions, DnsConfig, GossipKeys, IntentionPolicy, LeaveConfig,
    Limits, ListenAddr, Listeners, LogConfig, LogFile, LogLevel, MetricFilter, MetricsProxy,
    NodeConfig, NodeId, Performance, Ports, RecursorStrategy, Soa, TelemetryConfig, TlsAuthority,
    TlsConfig, TlsFile, TlsIdentity, TlsSection, TlsVersion, UiConfig,
};
pub use agent_config::{BackupConfig, GossipConfig, JoinConfig, JoinTarget};
pub use agent_config::{BootstrapMode, ClientConfig, RaftConfig, RequestLimitMode, RequestLimits};
pub use discovery::{Discovery, DiscoveryError, Provider};
pub use environment::Environment;
pub use error::{AddressError, ConfigError, NodeMetaError, RejectedSetting, TlsSettingError};
pub use file_definitions::FileDefinitions;
pub use flags::{
    AgentArgs, AgentFlag, ArgsError, SourceRef, flags, parse_args, redact_args, usage,
};
pub use format::{FENCE_FILE, FileError, Format, decode_file};
pub use interface::{Interface, InterfaceFlags, suggest_addresses};
pub use key::{Key, Kind, Support};
pub use keys::{SECTIONS, Section, all, find};
pub use merge::{SourceText, assemble};
pub use reference::reference;
pub use reload::{RestartRequired, needs_restart};
pub use setting::{Origin, Setting};
pub use settings::Settings;
pub use source::{KeyProblem, Source, SourceError, SourceProblem};
pub use template::{TemplateError, expand as expand_address_template};
pub use warning::Warning;
