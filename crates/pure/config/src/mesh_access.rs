//! Finds the mesh calls and the proxies that an agent's configuration denies implicitly.

use model::acl::DefaultPolicy;

use crate::{AgentConfig, ListenAddr, TlsConfig};

const CLIENT_FOLLOWS_SERVERS: &str = "acl.default_policy is \"allow\", but if the servers deny by \
    default, this agent's proxies deny the calls that match no intention; create intentions for \
    them, or set default_intention_policy = \"allow\"";
const SERVER_DENIES_FOR_CLIENTS: &str = "default_intention_policy = \"deny\" also applies to the \
    proxies of client agents, unless they set default_intention_policy = \"allow\"";
const XDS_NEEDS_CREDENTIAL: &str = "an Envoy on another machine gets xDS only with an ACL token, \
    with a credential or from its registered address; start it with this version's \
    `consul connect envoy`, or list its network in xds.allowed_cidrs";

impl AgentConfig {
    /// Returns `true` if this agent's own settings deny the calls that match no intention.
    pub fn denies_calls_by_default(&self) -> bool {
        match self.default_intention_policy {
            Some(policy) => !policy.is_allow(),
            None => self.acls_deny_by_default(),
        }
    }

    /// Returns notices for `consul validate`. They are not warnings, because their effect depends
    /// on other machines.
    pub fn mesh_access_notices(&self) -> Vec<&'static str> {
        if !self.connect.enabled {
            return Vec::new();
        }
        let acls_allow = !self.acls_deny_by_default();
        let is_implied = self.default_intention_policy.is_none();
        let notices = [
            (!self.server && self.acl.enabled && acls_allow && is_implied, CLIENT_FOLLOWS_SERVERS),
            (
                self.server && acls_allow && self.denies_calls_by_default(),
                SERVER_DENIES_FOR_CLIENTS,
            ),
            (
                !self.connect.has_xds_networks()
                    && !self.remote_xds_addresses(&self.tls).is_empty(),
                XDS_NEEDS_CREDENTIAL,
            ),
        ];
        notices.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text).collect()
    }

    /// Returns the addresses at which other machines reach xDS without a client certificate. `tls`
    /// holds the current settings, which a reload can change.
    pub fn remote_xds_addresses(&self, tls: &TlsConfig) -> Vec<String> {
        let has_certificate = tls.grpc.identity.is_some() || !self.server && tls.auto_encrypt.tls;
        let is_tls_open = has_certificate && !tls.grpc.verify_incoming;
        let over_tls = self.listeners.grpc_tls.iter().filter(|_| is_tls_open);
        let remote = |address: &ListenAddr| match address {
            ListenAddr::Tcp(tcp) if !tcp.ip().to_canonical().is_loopback() => Some(tcp.to_string()),
            _ => None,
        };
        self.listeners.grpc.iter().chain(over_tls).filter_map(remote).collect()
    }

    fn acls_deny_by_default(&self) -> bool {
        self.acl.enabled && self.acl.default_policy == DefaultPolicy::Deny
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentArgs, Environment, SourceRef, assemble};

    #[test]
    fn notices_name_what_may_be_denied() {
        const ACLS: &str = "acl { enabled = true }";
        const GRPC: &str = r#"client_addr = "0.0.0.0"  ports { grpc = 8502 }"#;
        const DENY: &str = r#"default_intention_policy = "deny""#;
        for (settings, expected) in [
            (&[][..], None),
            (&[ACLS], Some(CLIENT_FOLLOWS_SERVERS)),
            (&[ACLS, r#"default_intention_policy = "allow""#], None),
            (&[ACLS, r#"acl { default_policy = "deny" }"#], None),
            (&[ACLS, GRPC, r#"acl { default_policy = "deny" }"#], Some(XDS_NEEDS_CREDENTIAL)),
            (&["server = true", DENY], Some(SERVER_DENIES_FOR_CLIENTS)),
            (&[GRPC], Some(XDS_NEEDS_CREDENTIAL)),
            (&[GRPC, r#"xds { allowed_cidrs = ["10.0.0.0/8"] }"#], None),
        ] {
            let sources = [r#"data_dir = "d""#].iter().chain(settings);
            let sources = sources.map(|hcl| SourceRef::Hcl((*hcl).into())).collect();
            let (merged, _) =
                assemble(&AgentArgs { sources, ..AgentArgs::default() }, &[]).unwrap();
            let (config, _) = AgentConfig::build(merged, &Environment::example()).unwrap();
            assert_eq!(config.mesh_access_notices(), Vec::from_iter(expected), "{settings:?}");
        }
    }
}
