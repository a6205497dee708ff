//! Warnings for valid entries that weaken mTLS or have no effect.

use super::{ApiGatewayListener, ConfigEntry, HttpRouteRule, JwtRequirement};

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
        if let Self::ExportedServices(exports) = self {
            let exports_consul = exports.services.iter().any(|service| service.name.is_consul());
            return exports_consul.then(|| "the service consul is never exported".to_owned());
        }
        let Some(problem) = self.gateway_problem() else { return self.ignored_settings() };
        Some(format!("{} {:?} {problem}", self.kind(), &**self.name()))
    }

    /// Describes a setting of an API gateway or route that stops traffic although the entry's
    /// `Status` reports no problem.
    fn gateway_problem(&self) -> Option<&'static str> {
        if self.gateway_jwt_requirements().iter().any(|jwt| jwt.providers.is_empty()) {
            return Some(
                "has a JWT requirement that no request meets; add Providers, or remove JWT",
            );
        }
        let parents = match self {
            Self::HttpRoute(route) => &route.parents,
            Self::TcpRoute(route) => &route.parents,
            _ => return None,
        };
        let own = self.tenancy().partition();
        parents.iter().any(|it| !it.partition.is_empty() && it.partition != *own).then_some(
            "has no effect on a gateway in another partition; write it in the gateway's partition",
        )
    }

    /// Returns `true` for an API gateway or route whose JWT requirements name a provider.
    pub fn has_gateway_jwt_providers(&self) -> bool {
        self.gateway_jwt_requirements().iter().any(|jwt| !jwt.providers.is_empty())
    }

    fn gateway_jwt_requirements(&self) -> Vec<&JwtRequirement> {
        match self {
            Self::ApiGateway(gateway) => {
                gateway.listeners.iter().flat_map(ApiGatewayListener::jwt_requirements).collect()
            }
            Self::HttpRoute(route) => {
                route.rules.iter().flat_map(HttpRouteRule::jwt_requirements).collect()
            }
            _ => Vec::new(),
        }
    }
}
