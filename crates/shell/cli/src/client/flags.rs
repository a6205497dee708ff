//! Flags shared by most commands: agent address, TLS, ACL token and tenancy.

use crate::goflag::{FlagSet, Section};

/// The groups of shared flags that a command accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FlagGroups {
    server: bool,
    namespace: bool,
    partition: bool,
}

impl FlagGroups {
    pub(crate) const CLIENT: Self = Self { server: false, namespace: false, partition: false };
    pub(crate) const SERVER: Self = Self { server: true, ..Self::CLIENT };
    pub(crate) const CLIENT_PARTITION: Self = Self { partition: true, ..Self::CLIENT };
    pub(crate) const CLIENT_TENANCY: Self = Self { namespace: true, ..Self::CLIENT_PARTITION };
    pub(crate) const SERVER_PARTITION: Self = Self { partition: true, ..Self::SERVER };
    pub(crate) const SERVER_TENANCY: Self = Self { namespace: true, ..Self::SERVER_PARTITION };
}

/// Raw values of the shared flags; `None` if a flag was not given.
#[derive(Clone, Default)]
pub(crate) struct ClientFlags {
    pub(crate) address: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) token_file: Option<String>,
    /// `true` if the command must not fall back to the token that `cluster init` saved.
    pub(crate) ignores_saved_token: bool,
    pub(crate) ca_file: Option<String>,
    pub(crate) ca_path: Option<String>,
    pub(crate) client_cert: Option<String>,
    pub(crate) client_key: Option<String>,
    pub(crate) tls_server_name: Option<String>,
    pub(crate) datacenter: Option<String>,
    pub(crate) stale: bool,
    pub(crate) namespace: Option<String>,
    pub(crate) partition: Option<String>,
}

impl ClientFlags {
    /// Registers the flags of `groups` in `set`.
    pub(crate) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>, groups: FlagGroups) {
        set.section(Section::Http);
        set.optional_string(&mut self.address, "http-addr", "address", HTTP_ADDR_HELP);
        set.optional_string(&mut self.token, "token", "value", TOKEN_HELP);
        set.optional_string(&mut self.token_file, "token-file", "value", TOKEN_FILE_HELP);
        set.optional_string(&mut self.ca_file, "ca-file", "value", CA_FILE_HELP);
        set.optional_string(&mut self.ca_path, "ca-path", "value", CA_PATH_HELP);
        set.optional_string(&mut self.client_cert, "client-cert", "value", CLIENT_CERT_HELP);
        set.optional_string(&mut self.client_key, "client-key", "value", CLIENT_KEY_HELP);
        set.optional_string(
            &mut self.tls_server_name,
            "tls-server-name",
            "value",
            TLS_SERVER_NAME_HELP,
        );
        if groups.server {
            set.optional_string(&mut self.datacenter, "datacenter", "value", DATACENTER_HELP);
            set.switch(&mut self.stale, "stale", STALE_HELP);
        }
        set.section(Section::Command);
        if groups.namespace {
            set.optional_string(&mut self.namespace, "namespace", "default", NAMESPACE_HELP);
        }
        if groups.partition {
            set.optional_string(&mut self.partition, "partition", "default", PARTITION_HELP);
        }
    }
}

const HTTP_ADDR_HELP: &str = "Address of the agent's HTTP API: host:port, http://host:port, \
    https://host:port or unix:///path. TCP addresses may include a path prefix. Default: \
    127.0.0.1:8500. Environment: CONSUL_HTTP_ADDR. To use HTTPS, you can also set \
    CONSUL_HTTP_SSL=true.";
const TOKEN_HELP: &str = "ACL token to send with the request. Default: the token that \
    `consul cluster init` saved for the local agent (never for a proxy), or the agent's default \
    token. Environment: CONSUL_HTTP_TOKEN.";
const TOKEN_FILE_HELP: &str = "Path to a file containing the ACL token. Takes precedence over \
    -token. Environment: CONSUL_HTTP_TOKEN_FILE.";
const CA_FILE_HELP: &str = "Path to a PEM file of CA certificates used to verify the agent's TLS \
    certificate. Default: the system trust store. Environment: CONSUL_CACERT.";
const CA_PATH_HELP: &str = "Path to a directory of PEM-encoded CA certificates, as an alternative \
    to -ca-file. Environment: CONSUL_CAPATH.";
const CLIENT_CERT_HELP: &str = "Path to a PEM client certificate, for agents that require mutual \
    TLS. Environment: CONSUL_CLIENT_CERT.";
const CLIENT_KEY_HELP: &str =
    "Path to the PEM private key for -client-cert. Environment: CONSUL_CLIENT_KEY.";
const TLS_SERVER_NAME_HELP: &str = "Server name to verify in the agent's certificate, if it \
    differs from the host in -http-addr. Environment: CONSUL_TLS_SERVER_NAME.";
const DATACENTER_HELP: &str = "Datacenter to send the request to. Default: the agent's datacenter.";
const STALE_HELP: &str = "Allow any server, not only the leader, to serve read requests. This is \
    faster, but the results may be stale. Has no effect on writes.";
const NAMESPACE_HELP: &str = "Namespace to operate in. Default: `default`, or the token's \
    namespace if the token has no access there. Environment: CONSUL_NAMESPACE.";
const PARTITION_HELP: &str = "Admin partition to operate in. Default: the agent's partition, or \
    the token's if the token has no access there. Environment: CONSUL_PARTITION.";
