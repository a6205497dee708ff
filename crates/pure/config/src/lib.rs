//! Every agent setting once: name, type, default, merge, documentation, reloadable.

#![warn(missing_docs)]

mod key;
mod keys;

mod format;
mod setting;
mod warning;

mod blocks;
mod value;

mod source;

mod flags;
mod merge;
mod settings;

mod network;

mod interface;

mod environment;
mod error;

mod template;

pub mod watch;

mod address;
mod read;
mod support;

mod agent_config;
mod file_definitions;
mod reload;

mod reference;

pub use agent_config::{
    AgentConfig, AuditSink, CheckRules, ClusterAddresses, ConnectConfig, Definition, Definitions,
    DnsConfig, GossipKeys, IntentionPolicy, LeaveRules, Limits, ListenAddr, Listeners, LogConfig,
    LogFile, LogLevel, MetricFilter, MetricsProxy, NodeConfig, NodeId, OwnToken, OwnTokens,
    Performance, Ports, RecursorStrategy, Soa, TelemetryConfig, TlsAuthority, TlsConfig, TlsFile,
    TlsIdentity, TlsSection, TlsVersion, UiConfig,
};
pub use agent_config::{RequestLimitMode, RequestLimits};
pub use environment::Environment;
pub use error::{AddressError, ConfigError, MetaProblem, Refusal, TlsSettingError};
pub use file_definitions::FileDefinitions;
pub use flags::{
    AgentArgs, AgentFlag, ArgsError, SourceRef, flags, parse_args, shown_words, usage,
};
pub use format::{FileError, Format, text_of};
pub use interface::{Interface, InterfaceFlags, addresses_instead_of};
pub use key::{Key, Kind, Support};
pub use keys::{SECTIONS, Section, all, find};
pub use merge::{SourceText, assemble};
pub use reference::reference;
pub use reload::{NeedsRestart, needs_restart};
pub use setting::{Origin, Setting};
pub use settings::Settings;
pub use source::{KeyProblem, Source, SourceError, SourceProblem};
pub use warning::Warning;
