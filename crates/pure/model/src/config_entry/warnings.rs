//! Entries that are valid and weaken mutual TLS, or have no effect: whoever writes one is told so.

use super::ConfigEntry;

impl ConfigEntry {
    /// What `consul config write` says after `WARNING: ` once the entry is written; one sentence or
    /// more each. Empty for most entries, and never about a setting that was left out.
    pub fn warnings(&self) -> Vec<&'static str> {
        let warning = match self {
            Self::ServiceDefaults(entry) if entry.proxy.is_permissive() => {
                "MutualTLSMode=permissive lets callers in without mutual TLS. Set it to `strict` \
                 as soon as no caller needs that any more."
            }
            Self::ProxyDefaults(entry) if entry.proxy.is_permissive() => {
                "MutualTLSMode=permissive lets callers of every service in without mutual TLS. Set \
                 it to `strict` here, and to `permissive` only in the service-defaults of services \
                 that need it."
            }
            Self::Mesh(entry) if entry.allow_enabling_permissive_mutual_tls => {
                "AllowEnablingPermissiveMutualTLS=true lets proxy-defaults and service-defaults \
                 turn off mutual TLS for callers. Set it to false again when no more of them need \
                 it."
            }
            _ => return Vec::new(),
        };
        vec![warning]
    }
    /// What the writer of an entry is told on whose settings nothing here acts: it is stored and
    /// given back, and that is all.
    pub fn without_effect(&self) -> Option<String> {
        let missing = match self {
            Self::ServiceRouter(_) => "calls are not routed by path, header or method",
            Self::ServiceSplitter(_) => "calls are not shared out by weight",
            Self::JwtIssuer(_) => "the tokens of requests are not verified",
            Self::ApiGateway(_)
            | Self::FileSystemCertificate(_)
            | Self::HttpRoute(_)
            | Self::IngressGateway(_)
            | Self::InlineCertificate(_)
            | Self::TcpRoute(_)
            | Self::TerminatingGateway(_) => "this version runs no such gateway",
            _ => return self.ignored_settings(),
        };
        Some(format!("{} {:?} is stored and has no effect: {missing}", self.kind(), &**self.name()))
    }
}
