//! The protective settings that each version of Consul's agent understands.

use model::{ConfigEntry, catalog::EnvoyExtension, tenancy::DEFAULT};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use state::consul_snapshot::rows::USER_MAP_FIELDS;

/// The protective settings that one agent understands. Values are ordered by the agent's version.
/// The default stands for an unknown version, which is assumed to understand none.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Capabilities {
    /// `true` if the agent honours `Required` on an Envoy extension: it either applies the
    /// extension or fails the proxy.
    required_extensions: bool,
    ext_authz: bool,
    pub(super) jwt: bool,
    pub(super) certificate_files: bool,
    /// `true` if the agent understands `Contains` and `IgnoreCase` in the header conditions of
    /// intentions.
    pub(super) loose_headers: bool,
}

impl Capabilities {
    /// Parses a version such as `1.20.1` or `1.22.0dev:9f62fb41`.
    pub fn of_version(version: &str) -> Self {
        let numbers = version.split(|c: char| !c.is_ascii_digit()).take(3);
        let numbers: Vec<u32> = numbers.map_while(|number| number.parse().ok()).collect();
        let is_at_least = |first: [u32; 3]| numbers.as_slice() >= first.as_slice();
        Self {
            required_extensions: is_at_least([1, 15, 0]),
            ext_authz: is_at_least([1, 16, 0]),
            // Consul 1.16.0 does not count, because it accepts a JWT regardless of the caller's
            // identity.
            jwt: is_at_least([1, 16, 1]),
            certificate_files: is_at_least([1, 19, 0]),
            loose_headers: is_at_least([1, 20, 1]),
        }
    }

    pub(super) fn skips_protective(self, extension: &EnvoyExtension) -> bool {
        let is_applied = if extension.required { self.required_extensions } else { self.ext_authz };
        extension.is_protective() && !is_applied
    }

    /// Returns the name of a field that limits the access which `entry` grants, and that the agent
    /// would drop.
    pub fn dropped_field(self, entry: &ConfigEntry) -> Option<String> {
        let agent = match entry {
            ConfigEntry::ServiceIntentions(_) => self,
            // No version of the community edition has JWT requirements on gateways.
            ConfigEntry::ApiGateway(_)
            | ConfigEntry::ExportedServices(_)
            | ConfigEntry::HttpRoute(_)
            | ConfigEntry::IngressGateway(_)
            | ConfigEntry::TcpRoute(_)
            | ConfigEntry::TerminatingGateway(_) => Self { jwt: false, ..self },
            _ => return None,
        };
        agent.find_dropped("", &json!(entry)).map(str::to_owned)
    }

    fn find_dropped<'v>(self, name: &'v str, value: &'v Value) -> Option<&'v str> {
        match (name, value) {
            ("Namespace" | "Partition", Value::String(text)) => {
                (!text.is_empty() && text != DEFAULT).then_some(name)
            }
            ("JWT", _) if !self.jwt => value["Providers"].get(0).map(|_| name),
            ("Contains" | "IgnoreCase", _) if !self.loose_headers => Some(name),
            (_, Value::Array(items)) => items.iter().find_map(|it| self.find_dropped("", it)),
            (_, Value::Object(fields)) if !USER_MAP_FIELDS.contains(&name) => {
                fields.iter().find_map(|(name, value)| self.find_dropped(name, value))
            }
            _ => None,
        }
    }
}
