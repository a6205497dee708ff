//! The reason that a proxy does not run its configuration, and the remedy for each reason.
//!
//! Envoy and earlier releases report a reason only as text, which is classified here, once.

use model::{
    ServiceKind, Tenancy,
    error_phrase::{
        ENVOY_REJECTED, NEEDS_MESH_PERMISSION, NEEDS_SERVICE_READ, NO_LISTENER_PERMISSION,
    },
    mesh::proxy_status::{ConfigState, ProxyStatus, StreamDenial},
};
use serde::{Deserialize, Serialize};

use crate::{
    commands::{Command, Scope},
    report::Remedy,
};

/// The reason that a proxy does not run its configuration. The variants' names are part of the
/// protocol between peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The token lacks `service:write` on the proxy's service.
    ServicePermission,
    UnknownToken,
    /// A gateway's token lacks `mesh:read` or `mesh:write`.
    MeshPermission,
    /// A gateway's token lacks `service:read` on a service behind it.
    ReadPermission,
    /// The proxy runs, and waits for its first leaf certificate.
    NoCertificate,
    PortInUse,
    DuplicateAddress,
    BindAddress,
    BindPermission,
    SocketPath,
    AccessLogPath,
    /// Envoy cannot load a file for TLS to a service outside the mesh.
    ServiceTlsFile,
    ListenerCertificate,
    /// Envoy cannot read a file that a listener's filter needs.
    FilterFile,
    CipherSuites,
    Lua,
    Wasm,
    Regex,
    /// A rejection that is not recognized, or a cause that only a later version knows.
    #[serde(other)]
    Other,
}

/// Causes of a rejected configuration, each with the lowercase phrases that must all occur in the
/// message.
///
/// The first matching row applies. The phrases include spaces or punctuation, so that the name of a
/// service cannot match a row.
const REJECTIONS: &[(&[&str], Cause)] = &[
    (&["script load error"], Cause::Lua),
    (&["already in use"], Cause::PortInUse),
    (&["address in use"], Cause::PortInUse),
    (&["duplicate address"], Cause::DuplicateAddress),
    (&["assign requested address"], Cause::BindAddress),
    (&["address not available"], Cause::BindAddress),
    (&["malformed ip address"], Cause::BindAddress),
    (&["cannot bind '/"], Cause::SocketPath),
    (&["failed to listen", " on /"], Cause::SocketPath),
    (&["cannot bind", "permission denied"], Cause::BindPermission),
    (&["failed to listen", "permission denied"], Cause::BindPermission),
    (&["unable to open file"], Cause::AccessLogPath),
    (&["cipher suites"], Cause::CipherSuites),
    (&["create wasm"], Cause::Wasm),
    (&["wasm code"], Cause::Wasm),
    (&["cluster(s)", "invalid path"], Cause::ServiceTlsFile),
    (&["cluster(s)", "unable to read file"], Cause::ServiceTlsFile),
    (&["cluster(s)", "failed to load"], Cause::ServiceTlsFile),
    (&["cluster(s)", " is empty"], Cause::ServiceTlsFile),
    (&["rejected the secret"], Cause::ListenerCertificate),
    (&["listener(s)", "invalid path"], Cause::FilterFile),
    (&["listener(s)", "unable to read file"], Cause::FilterFile),
    (&["re2 program size"], Cause::Regex),
    (&["invalid regex"], Cause::Regex),
];

impl Cause {
    pub fn of(status: &ProxyStatus) -> Option<Self> {
        let problem = status.problem.as_ref();
        let names =
            |phrase: &str| status.connected && problem.is_some_and(|it| it.contains(phrase));
        match (status.state, status.denied_stream) {
            _ if status.awaited_leaf.is_some() && !status.connected => Some(Self::NoCertificate),
            (_, Some(StreamDenial::UnknownToken)) => Some(Self::UnknownToken),
            (_, Some(StreamDenial::MissingPermission)) => Some(Self::ServicePermission),
            (ConfigState::Rejected, _) => {
                // Prefer `problem`, because the last rejection may concern a different resource.
                let last = status.last_rejection.as_ref().map(|it| &it.message);
                let problem = problem.filter(|it| it.starts_with(ENVOY_REJECTED));
                problem.or(last).map(|it| Self::of_rejection(it))
            }
            _ if lacks_listener_permission(status) || names(NEEDS_MESH_PERMISSION) => {
                Some(Self::MeshPermission)
            }
            _ => names(NEEDS_SERVICE_READ).then_some(Self::ReadPermission),
        }
    }

    pub fn of_rejection(message: &str) -> Self {
        let message = message.to_ascii_lowercase();
        let matches = |phrases: &[&str]| phrases.iter().all(|it| message.contains(it));
        REJECTIONS.iter().find(|row| matches(row.0)).map_or(Self::Other, |row| row.1)
    }

    /// Returns the phrase that follows "its token" in a summary, or `None` if the token is not the
    /// cause.
    pub fn token_defect(self, service: &str) -> Option<String> {
        match self {
            Self::ServicePermission => Some(format!("lacks service:write on {service}")),
            Self::UnknownToken => Some("does not exist or has expired".to_owned()),
            Self::MeshPermission => Some("lacks the mesh permission".to_owned()),
            Self::ReadPermission => Some("lacks service:read on a service behind it".to_owned()),
            _ => None,
        }
    }

    pub const fn is_token(self) -> bool {
        matches!(self, Self::ServicePermission | Self::UnknownToken | Self::MeshPermission)
    }

    pub const fn advice(self) -> &'static str {
        match self {
            Self::UnknownToken => {
                "Its token was rejected. Create one with the identity of its own service, and \
                 restart it with that SecretID in -token-file. If the old token registered it, \
                 register it again, as `consul connect run` and a gateway's -register do."
            }
            Self::ServicePermission => {
                "Its token was rejected. Create one with the identity of its own service, and \
                 restart it with that SecretID in -token-file."
            }
            Self::MeshPermission => {
                "A mesh gateway needs mesh:write, and an API gateway mesh:read. Add that rule to \
                 the policy of its token, or restart it with a new token."
            }
            Self::ReadPermission => {
                "Add service:read on the services behind it, and node:read on their nodes, to the \
                 policy of its token. It needs no restart."
            }
            Self::NoCertificate => {
                "It starts to listen once the mesh CA signs. Repair the CA, for example by \
                 unsealing Vault; `consul doctor` gives its error."
            }
            Self::PortInUse => {
                "Free the port, or register another local_bind_port for an upstream, or another \
                 port for the proxy. `sudo ss -ltnp` on that node names the program that has it."
            }
            Self::DuplicateAddress => {
                "Two of its listeners have the same address. Give each upstream its own \
                 local_bind_port, other than the proxy's port."
            }
            Self::BindAddress => {
                "Its machine does not have that address. Correct the upstream's \
                 local_bind_address, or the proxy's address or bind_address."
            }
            Self::BindPermission => {
                "It may not open that port. Use a port above 1023, or grant it \
                 CAP_NET_BIND_SERVICE."
            }
            Self::SocketPath => {
                "Create the socket's directory and let the proxy write to it, or correct \
                 local_bind_socket_path."
            }
            Self::AccessLogPath => {
                "Envoy cannot open its access log. Create the directory on its machine and let \
                 Envoy write to it, or correct AccessLogs.Path in proxy-defaults."
            }
            Self::ServiceTlsFile => {
                "Envoy cannot load a TLS file. Put a readable PEM file on its machine, or correct \
                 CAFile, CertFile or KeyFile in the terminating-gateway entry (for a JWT \
                 provider, TrustedCA)."
            }
            Self::ListenerCertificate => {
                "Envoy cannot load a certificate or its key. Correct the file-system-certificate \
                 or inline-certificate entry, or the files on its machine."
            }
            Self::FilterFile => {
                "Envoy cannot read a file. Put it on Envoy's machine, or correct the Filename of \
                 the Wasm extension in EnvoyExtensions, or of the jwt-provider."
            }
            Self::CipherSuites => "Correct CipherSuites in the mesh entry or the gateway's entry.",
            Self::Lua => {
                "Correct the Script of the Lua extension, in EnvoyExtensions of service-defaults \
                 or proxy-defaults."
            }
            Self::Wasm => {
                "Correct the module or the PluginConfig of the Wasm extension, in EnvoyExtensions \
                 of service-defaults or proxy-defaults."
            }
            Self::Regex => "Correct or shorten the regular expression in the route or intention.",
            Self::Other => {
                "Correct the setting that its error names, in its registration or a config entry. \
                 `consul troubleshoot proxies` quotes the error."
            }
        }
    }
}

/// Returns `true` for a running mesh gateway that has no listener because of its token.
pub(super) fn lacks_listener_permission(status: &ProxyStatus) -> bool {
    status.connected && status.warnings.iter().any(|it| it.contains(NO_LISTENER_PERMISSION))
}

/// Returns the commands that create a token for a sidecar of `service`, or for the gateway of that
/// name.
pub fn token_commands(kind: &ServiceKind, tenancy: &Tenancy, service: &str) -> Remedy {
    let scope = Scope::new(&tenancy.partition, &tenancy.namespace);
    let rules = match kind {
        ServiceKind::MeshGateway => Some(r#"mesh = "write" peering = "read""#),
        ServiceKind::ApiGateway => Some(r#"mesh = "read""#),
        _ => None,
    };
    let policy = rules.map(|_| format!("{}-permissions", kind.as_str())).unwrap_or_default();
    let mut remedy = Remedy::default();
    if let Some(rules) = rules {
        remedy.push(Command::CreatePolicy { scope, name: &policy, rules });
    }
    let mut services = vec![service];
    services.extend((*kind == ServiceKind::TerminatingGateway).then_some("EACH_LINKED_SERVICE"));
    remedy.push(Command::CreateToken { scope, services: &services, policy: &policy });
    remedy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rejection_gets_the_remedy_of_its_own_cause() {
        for (message, remedy) in [
            ("cannot bind '127.0.0.1:1': Address already in use", "Free the port"),
            ("cannot bind '192.0.2.1:1': Cannot assign requested address", "local_bind_address"),
            ("cannot bind '127.0.0.1:80': Permission denied", "above 1023"),
            ("cannot bind '/a/b.sock': Permission denied", "local_bind_socket_path"),
            ("failed to listen for db on /a/b: No such file or directory", "socket_path"),
            ("listener(s) db: unable to open file '/a': Permission denied", "AccessLogs.Path"),
            ("Error adding/updating cluster(s) ext: Invalid path: /a", "CAFile"),
            ("Error adding/updating listener(s) public: Invalid path: /a", "Wasm"),
            ("listener(s) public: script load error: '<name>' expected", "Lua"),
            ("listener(s) wasm-lua-regex:127.0.0.1:1: a new error", "that its error names"),
        ] {
            let advice = Cause::of_rejection(message).advice();
            assert!(advice.contains(remedy), "{message}: {advice}");
            assert_eq!(advice.contains("Free the port"), message.contains("in use"), "{message}");
        }
    }

    #[test]
    fn gateway_that_may_not_read_an_export_is_told_to_change_its_policy() {
        let problem = "export db is not forwarded: the gateway's token needs service:read on it";
        let problem = Some(problem.to_owned());
        let status = ProxyStatus { connected: true, problem, ..ProxyStatus::default() };
        assert_eq!(Cause::of(&status), Some(Cause::ReadPermission));
    }

    #[test]
    fn stopped_gateway_is_not_explained_by_its_last_token() {
        let warnings = vec!["the gateway opens no listener: its token needs mesh:read".into()];
        let stopped = ProxyStatus { warnings, ..ProxyStatus::default() };
        assert_eq!(Cause::of(&stopped), None);
        let running = ProxyStatus { connected: true, ..stopped };
        assert_eq!(Cause::of(&running), Some(Cause::MeshPermission));
    }
}
