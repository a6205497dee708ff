//! Warnings for valid entries that weaken mTLS or have no effect.

use super::ConfigEntry;

impl ConfigEntry {
    /// Returns the messages that `consul config write` prints after `WARNING: `. Only settings that
    /// this entry sets explicitly produce a warning.
    pub fn warnings(&self) -> Vec<&'static str> {
        let warning = match self {
            Self::ServiceDefaults(entry) if entry.proxy.is_permissive() => {
                "MutualTLSMode=permissive accepts connections without mutual TLS. Set it to \
                 `strict` once no client needs this."
            }
            Self::ProxyDefaults(entry) if entry.proxy.is_permissive() => {
                "MutualTLSMode=permissive makes every service accept connections without mutual \
                 TLS. Set it to `strict` here, and to `permissive` only in the service-defaults \
                 of services that need it."
            }
            Self::Mesh(entry) if entry.allow_enabling_permissive_mutual_tls => {
                "AllowEnablingPermissiveMutualTLS=true lets proxy-defaults and service-defaults \
                 make inbound mutual TLS optional. Set it back to false once no service needs \
                 this."
            }
            _ => return Vec::new(),
        };
        vec![warning]
    }

    /// Returns a warning if the entry has no effect, or if not every proxy applies its settings.
    pub fn no_effect_warning(&self) -> Option<String> {
        let reason = match self {
            Self::JwtIssuer(_) => {
                "this version cannot verify JWTs, and a service whose intentions require one \
                 accepts no connections"
            }
            Self::ApiGateway(_)
            | Self::FileSystemCertificate(_)
            | Self::HttpRoute(_)
            | Self::InlineCertificate(_)
            | Self::TcpRoute(_) => "this version has no API gateway; use an ingress gateway",
            _ => return self.ignored_settings(),
        };
        Some(format!("{} {:?} is stored and has no effect: {reason}", self.kind(), &**self.name()))
    }
}
