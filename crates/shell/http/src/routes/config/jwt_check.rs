//! The warning for a config entry whose JWT settings close a service's listeners.

use mesh::{CallersQuery, jwt::Provider};
use model::{
    ConfigEntry, PeerName, Tenancy,
    intention::{Caller, Service},
};

use crate::call::Call;

/// The part of an entry that is needed after it has been written.
pub(super) enum JwtCheck {
    UnusableProvider(String),
    Intentions(Service),
}

impl JwtCheck {
    pub(super) fn of(entry: &ConfigEntry, tenancy: &Tenancy) -> Option<Self> {
        match entry {
            ConfigEntry::JwtIssuer(provider) => {
                Provider::new(provider).err().map(Self::UnusableProvider)
            }
            ConfigEntry::ServiceIntentions(it) if !it.jwt_providers().is_empty() => {
                Some(Self::Intentions(Service {
                    name: (&*it.name).into(),
                    tenancy: tenancy.clone(),
                }))
            }
            _ => None,
        }
    }

    pub(super) async fn warning(self, call: &Call) -> Option<String> {
        let problem = match self {
            Self::UnusableProvider(problem) => problem,
            Self::Intentions(service) => {
                // Name an arbitrary source. The query then needs only `service:read`, whereas the
                // policy for all sources would need `service:write`.
                let source = Some(Caller { peer: PeerName::local(), service: service.clone() });
                let query = CallersQuery { service, source };
                let options = call.read_options().ok()?.non_blocking();
                let (policy, _) = call.query(&query, options).await.ok()?.into_parts();
                policy.jwt_problem.clone()?
            }
        };
        Some(format!(
            "the entry is stored, but the services that use it admit no caller: {problem}"
        ))
    }
}
