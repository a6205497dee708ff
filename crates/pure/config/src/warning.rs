//! Warnings about settings that are accepted but deprecated, ineffective or risky.

use std::fmt;

use crate::discovery::DiscoveryError;
use crate::setting::Origin;

/// A configuration warning, logged at startup or on reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Warning {
    /// A deprecated key, whose value was applied to its replacement.
    DeprecatedKey { old: &'static str, new: &'static str },
    /// A name or an address in a definition begins or ends with a space.
    SurroundingWhitespace {
        /// The warning message, including the key and value.
        text: String,
        origin: Origin,
    },
    /// A deprecated flag, whose value was applied to its replacement.
    DeprecatedFlag {
        /// Flag name, without the dash.
        old: &'static str,
        /// Name of the replacement flag.
        new: &'static str,
    },
    /// A server that uses TLS for RPC, but with `missing` unset, cannot tell a server from others.
    UnverifiedServers { missing: &'static str },
    /// A value that cannot be used. `reason` also says what applies instead.
    ValueIgnored { key: &'static str, reason: String, origin: Origin },
    /// An obsolete key that has no effect.
    ObsoleteKey { key: &'static str },
    /// A Consul Enterprise key.
    Enterprise {
        /// Key name as it appears in Consul's warning.
        key: &'static str,
    },
    /// A key for an unimplemented feature.
    Unimplemented {
        key: String,
        /// Name of the missing feature.
        capability: &'static str,
        origin: Origin,
    },
    /// A file in a configuration directory that is neither `.hcl` nor `.json`.
    SkippedFile { path: String },
    /// The file with which `consul migrate run` stopped the writes of a single Consul server.
    MigrationFence { path: String },
    /// The template for an optional address matched nothing.
    NoTemplateMatch { key: &'static str, text: String },
    /// No advertise address is configured and there are multiple candidates.
    MultipleAddresses {
        /// The selected address and its interface.
        chosen: String,
        /// The remaining candidates.
        others: Vec<String>,
    },
    /// No advertise address is configured and the host has no private address.
    PublicAddress {
        /// The selected address and its interface.
        address: String,
    },
    /// `client_addr` is empty.
    NoClientAddress,
    /// `data_dir` is set in dev mode, which still keeps cluster state in memory.
    DataDirInDevMode,
    /// The node name contains characters that are invalid in DNS.
    NodeNameNotInDns { name: String },
    /// The node name is longer than a DNS label.
    NodeNameTooLong { name: String },
    /// `locality` lacks a region, or has an invalid name.
    InvalidLocality,
    /// `bootstrap_expect` is even, which tolerates no more failures than one server fewer.
    EvenBootstrapExpect { servers: u32 },
    /// `bootstrap` and `retry_join` are both set.
    BootstrapWithJoin,
    /// `read_replica` is set on a client agent, or on a server that elects itself.
    ReadReplicaIgnored,
    /// A server with ACLs has no credential that is certain to admit it to a running cluster.
    NoServerCredential,
    /// The HTTP API listens on a non-loopback address without access control.
    UnprotectedApi {
        /// The exposed addresses, comma-separated.
        addresses: String,
        /// The keys that configure those addresses.
        keys: Vec<&'static str>,
    },
    /// No claim assertion of `auto_config` mentions `${node}`, so an intro token obtains the
    /// credentials of any node.
    UnboundIntroToken,
    /// `audit.enabled` is set, but there is no sink.
    AuditWithoutSink,
    /// `enable_script_checks = true`, which lets any client that can register a check run programs
    /// on this host.
    RemoteScripts,
    /// A deprecated name for a TLS version.
    DeprecatedTlsVersion { old: String, new: &'static str },
    /// Unsupported cipher suites were ignored.
    CipherSuitesIgnored {
        key: &'static str,
        /// Names of the ignored cipher suites, separated by commas.
        suites: String,
    },
    /// TLS is configured for the HTTPS API, but that listener is disabled.
    HttpsDisabled {
        /// Section with the unused settings: `tls.https` or `tls.defaults`.
        section: &'static str,
    },
    /// The HTTPS API is enabled without an operator-provided certificate.
    HttpsWithoutCertificate,
    /// A `provider=...` value of `retry_join` that cannot be used.
    JoinTargetSkipped { index: usize, cause: DiscoveryError },
    /// A `telemetry.prefix_filter` rule that starts with neither `+` nor `-`.
    PrefixFilter { rule: String },
    /// An entry of `ui_config.dashboard_url_templates` that the UI cannot use.
    DashboardIgnored { name: String },
}

const NO_SERVER_CREDENTIAL: &str = "with ACLs, a new server with this configuration joins a running \
    cluster only if its agent token has operator:write, or after `consul operator raft \
    approve-peer`; set a server certificate, encrypt or acl.tokens.initial_management, or else \
    disable_server_admission";
const UNBOUND_INTRO_TOKEN: &str = "auto_config: any valid intro token obtains the credentials of \
    any node; compare a claim with ${node} in authorization.static.claim_assertions";
const BOOTSTRAP_WITH_JOIN: &str = "bootstrap and retry_join are both set: without data, this \
    server starts a new cluster unless it finds a running one; if the cluster has other servers, \
    replace bootstrap with bootstrap_expect";
const READ_REPLICA_IGNORED: &str = "read_replica has no effect: it applies only to a server \
    that joins an existing cluster; set server and retry_join, and remove bootstrap";
const REMOTE_SCRIPTS: &str = "using enable-script-checks without ACLs and without \
    allow_write_http_from is DANGEROUS, use enable-local-script-checks instead";

const INVALID_LOCALITY: &str = "locality has no effect: set locality.region, and use at most 255 \
                                bytes and no control characters in the region and the zone";

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeprecatedKey { old, new } => {
                write!(f, "The '{old}' field is deprecated. Use the '{new}' field instead.")
            }
            Self::DeprecatedFlag { old, new } => {
                write!(f, "The flag '-{old}' is deprecated. Use the '-{new}' flag instead.")
            }
            Self::DashboardIgnored { name } => write!(
                f,
                "ui_config.dashboard_url_templates: {name:?} has no effect; the UI uses only \"service\", which must be an http or https URL"
            ),
            Self::ValueIgnored { key, reason, origin } => write!(f, "{key} ({origin}) {reason}"),
            Self::ObsoleteKey { key } => {
                write!(f, "config key \"{key}\" is deprecated and should be removed")
            }
            Self::Enterprise { key } => {
                write!(f, "\"{key}\" is a Consul Enterprise configuration and will have no effect")
            }
            Self::Unimplemented { key, capability, origin } => write!(
                f,
                "\"{key}\" ({origin}) has no effect: this version does not support {capability}"
            ),
            Self::SurroundingWhitespace { text, origin } => write!(f, "{origin}: {text}"),
            Self::MigrationFence { path } => write!(
                f,
                "skipping {path}, which stops Consul's writes; delete it after the migration"
            ),
            Self::SkippedFile { path } => write!(
                f,
                "skipping file {path}, extension must be .hcl or .json, \
                 or config format must be set"
            ),
            Self::NoTemplateMatch { key, text } => {
                write!(f, "{key}: {text:?} matches no address on this host; treating it as unset")
            }
            Self::MultipleAddresses { chosen, others } => write!(
                f,
                "advertising {chosen}; other candidates are {}: set bind_addr or advertise_addr \
                 to choose",
                others.join(", ")
            ),
            Self::PublicAddress { address } => write!(
                f,
                "no private address found on this host; advertising {address}: set bind_addr or \
                 advertise_addr to choose another"
            ),
            Self::NoClientAddress => f.write_str(
                "client_addr is empty, client services (DNS, HTTP, HTTPS, GRPC) \
                 will not be listening for connections",
            ),
            Self::DataDirInDevMode => f.write_str(
                "in dev mode, data_dir stores only this agent's services, checks and node ID; \
                 cluster state stays in memory",
            ),
            Self::NodeNameNotInDns { name } => write!(
                f,
                "Node name {name:?} will not be discoverable via DNS due to invalid characters. \
                 Valid characters include all alpha-numerics and dashes."
            ),
            Self::NodeNameTooLong { name } => write!(
                f,
                "Node name {name:?} will not be discoverable via DNS due to it being too long. \
                 Valid lengths are between 1 and 63 bytes."
            ),
            Self::InvalidLocality => f.write_str(INVALID_LOCALITY),
            Self::EvenBootstrapExpect { servers } => write!(
                f,
                "bootstrap_expect = {servers}: a cluster of {servers} servers tolerates no more \
                 failures than a cluster of {}; use 3 or 5 servers",
                servers.saturating_sub(1)
            ),
            Self::BootstrapWithJoin => f.write_str(BOOTSTRAP_WITH_JOIN),
            Self::ReadReplicaIgnored => f.write_str(READ_REPLICA_IGNORED),
            Self::NoServerCredential => f.write_str(NO_SERVER_CREDENTIAL),
            Self::UnprotectedApi { addresses, keys } => write!(
                f,
                "the HTTP API listens on {addresses} without access control: any client that \
                 can reach it has full read and write access; set {} to \"127.0.0.1\", enable \
                 ACLs with default_policy = \"deny\", or restrict access with a firewall",
                keys.join(" and ")
            ),
            Self::AuditWithoutSink => f.write_str(
                "audit.enabled is true, but no audit.sink is configured, so no audit log will \
                 be written",
            ),
            Self::UnverifiedServers { missing } => write!(
                f,
                "tls.internal_rpc.{missing} is not set, so a client agent could act as a server; \
                 set it once all agents use TLS"
            ),
            Self::UnboundIntroToken => f.write_str(UNBOUND_INTRO_TOKEN),
            Self::RemoteScripts => f.write_str(REMOTE_SCRIPTS),
            Self::DeprecatedTlsVersion { old, new } => write!(
                f,
                "'tls_min_version' value '{old}' is deprecated, please specify '{new}' instead"
            ),
            Self::CipherSuitesIgnored { key, suites } => {
                write!(f, "{key}: ignoring unsupported CBC cipher suites: {suites}")
            }
            Self::HttpsDisabled { section } => write!(
                f,
                "{section} does not apply to the HTTP API: HTTPS is disabled; set ports.https \
                 to enable it"
            ),
            Self::JoinTargetSkipped { index, cause } => {
                write!(f, "retry_join[{index}] is skipped: {cause}")
            }
            Self::PrefixFilter { rule } => {
                write!(f, "Filter rule must begin with either '+' or '-': {rule:?}")
            }
            Self::HttpsWithoutCertificate => f.write_str(
                "the HTTPS API is using the cluster's internal certificate, whose CA and name \
                 clients will not recognize: set tls.https.cert_file and tls.https.key_file",
            ),
        }
    }
}
