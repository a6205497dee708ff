//! What the agent says about settings that it accepts all the same.

use std::fmt;

use crate::setting::Origin;

/// One line for the log at start or reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Warning {
    /// An old key; its value was used for the new one.
    DeprecatedKey {
        /// The path that was typed.
        old: &'static str,
        /// The path to type instead.
        new: &'static str,
    },
    /// A name or an address in a definition begins or ends with a space.
    StraySpace {
        /// The warning, with the key and its value.
        text: String,
        /// Where the definition stands.
        origin: Origin,
    },
    /// An old flag; its value was used for the new one.
    DeprecatedFlag {
        /// The flag that was typed, without the dash.
        old: &'static str,
        /// The flag to type instead.
        new: &'static str,
    },
    /// An old key without effect.
    WithoutEffect {
        /// The path that was typed.
        key: &'static str,
    },
    /// A key of the Enterprise edition.
    Enterprise {
        /// The name that the official warning uses.
        key: &'static str,
    },
    /// A key of a capability that is not there yet.
    NotYet {
        /// The path that was typed.
        key: String,
        /// What it waits for.
        capability: &'static str,
        /// Where it was typed.
        origin: Origin,
    },
    /// A file in a configuration directory that is neither `.hcl` nor `.json`.
    SkippedFile {
        /// Its path.
        path: String,
    },
    /// An address template that finds nothing, for an address that need not be set.
    NothingFound {
        /// The key's path.
        key: &'static str,
        /// What was typed.
        text: String,
    },
    /// No address was typed, and others could be advertised as well.
    SeveralAddresses {
        /// The one that is advertised, with its interface.
        chosen: String,
        /// The others.
        others: Vec<String>,
    },
    /// No address was typed, and the machine has no private one.
    PublicAddress {
        /// The one that is advertised, with its interface.
        address: String,
    },
    /// `client_addr` is empty.
    NoClientAddress,
    /// `data_dir` was typed in dev mode, which keeps the cluster's state in memory all the same.
    DataDirInDevMode,
    /// The node name has characters that DNS does not.
    NodeNameNotInDns {
        /// The name.
        name: String,
    },
    /// The node name is longer than a DNS label.
    NodeNameTooLong {
        /// The name.
        name: String,
    },
    /// `bootstrap_expect` is above 1.
    Expecting {
        /// How many servers.
        servers: u32,
    },
    /// The HTTP API listens for more than this machine, and there is no access control.
    OpenApi {
        /// The addresses, separated by commas.
        addresses: String,
        /// The settings that name them.
        keys: Vec<&'static str>,
    },
    /// `audit.enabled` is set, but there is no sink.
    AuditWithoutSink,
    /// `enable_script_checks = true`: anyone who can register a check can run programs.
    RemoteScripts,
    /// An old spelling of a TLS version.
    OldTlsVersion {
        /// What was typed.
        old: String,
        /// What to type instead.
        new: &'static str,
    },
    /// Cipher suites that are not there.
    CipherSuitesLeftOut {
        /// The key's path.
        key: &'static str,
        /// Their names, separated by commas.
        suites: String,
    },
    /// TLS settings of the HTTPS API, which is off.
    HttpsIsOff {
        /// `tls.https` or `tls.defaults`.
        section: &'static str,
    },
    /// The HTTPS API has no certificate of the operator.
    HttpsWithoutCertificate,
    /// `encrypt` is set, and there is nothing to encrypt.
    NoGossip,
    /// A rule of `telemetry.prefix_filter` that says neither yes nor no.
    PrefixFilter {
        /// As it was typed.
        rule: String,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeprecatedKey { old, new } => {
                write!(f, "The '{old}' field is deprecated. Use the '{new}' field instead.")
            }
            Self::DeprecatedFlag { old, new } => {
                write!(f, "The flag '-{old}' is deprecated. Use the '-{new}' flag instead.")
            }
            Self::WithoutEffect { key } => {
                write!(f, "config key \"{key}\" is deprecated and should be removed")
            }
            Self::Enterprise { key } => {
                write!(f, "\"{key}\" is a Consul Enterprise configuration and will have no effect")
            }
            Self::NotYet { key, capability, origin } => write!(
                f,
                "\"{key}\" ({origin}) has no effect in this version, which lacks: {capability}"
            ),
            Self::StraySpace { text, origin } => write!(f, "{origin}: {text}"),
            Self::SkippedFile { path } => write!(
                f,
                "skipping file {path}, extension must be .hcl or .json, \
                 or config format must be set"
            ),
            Self::NothingFound { key, text } => {
                write!(f, "{key}: {text:?} finds no address on this machine; it is as if not set")
            }
            Self::SeveralAddresses { chosen, others } => write!(
                f,
                "others are told to reach this agent at {chosen}; it could also be {}: choose with \
                 bind_addr or advertise_addr",
                others.join(", ")
            ),
            Self::PublicAddress { address } => write!(
                f,
                "this machine has no private address: others are told to reach this agent at \
                 {address}; choose with bind_addr or advertise_addr"
            ),
            Self::NoClientAddress => f.write_str(
                "client_addr is empty, client services (DNS, HTTP, HTTPS, GRPC) \
                 will not be listening for connections",
            ),
            Self::DataDirInDevMode => f.write_str(
                "data_dir keeps only this agent's services, checks and node ID: -dev has the \
                 cluster's state in memory",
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
            Self::Expecting { servers } => write!(
                f,
                "bootstrap_expect = {servers}: this server does not wait for the others and is a \
                 cluster of its own, because this version has no clusters of several servers"
            ),
            Self::OpenApi { addresses, keys } => write!(
                f,
                "the HTTP API listens on {addresses} without access control: whoever reaches it \
                 may read and change everything; set {} to \"127.0.0.1\", enable ACLs with \
                 default_policy = \"deny\", or restrict access with a firewall",
                keys.join(" and ")
            ),
            Self::AuditWithoutSink => f.write_str(
                "audit.enabled is true, but there is no audit.sink: nothing is written; add a sink",
            ),
            Self::RemoteScripts => f.write_str(
                "using enable-script-checks without ACLs and without allow_write_http_from is \
                 DANGEROUS, use enable-local-script-checks instead",
            ),
            Self::OldTlsVersion { old, new } => write!(
                f,
                "'tls_min_version' value '{old}' is deprecated, please specify '{new}' instead"
            ),
            Self::CipherSuitesLeftOut { key, suites } => {
                write!(f, "{key}: not offered by this version, which has no CBC suites: {suites}")
            }
            Self::HttpsIsOff { section } => write!(
                f,
                "{section} protects no HTTP request: the HTTPS API is off, ports.https turns it on"
            ),
            Self::NoGossip => f.write_str(
                "encrypt: the key is kept, but there is no gossip yet to protect: a cluster is a \
                 single server",
            ),
            Self::PrefixFilter { rule } => {
                write!(f, "Filter rule must begin with either '+' or '-': {rule:?}")
            }
            Self::HttpsWithoutCertificate => f.write_str(
                "the HTTPS API shows the cluster's own certificate, which clients know neither \
                 by its CA nor by its name: set tls.https.cert_file and tls.https.key_file",
            ),
        }
    }
}
