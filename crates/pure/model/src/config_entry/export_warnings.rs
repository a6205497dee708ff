//! Warnings for exports that are valid but have no effect, such as a misspelled service or peer
//! name.

use std::collections::BTreeSet;

use syntax::spelling::suggestion_suffix;

use super::ExportedServices;
use crate::{catalog::CONSUL_SERVICE_NAME, peering::validate_name, sanitize_name};

/// Maximum number of warnings per entry, since they are sent in response headers.
const MAX_WARNINGS: usize = 10;

impl ExportedServices {
    /// Returns a warning for each consumer that is a sameness group but not one of `groups`.
    pub fn unknown_groups(&self, groups: &[&str]) -> Vec<String> {
        let consumers = self.services.iter().flat_map(|service| &service.consumers);
        let names: BTreeSet<&str> = consumers.map(|consumer| &*consumer.sameness_group).collect();
        let is_known = |name: &str| groups.iter().any(|group| group.eq_ignore_ascii_case(name));
        let unknown = names.into_iter().filter(|name| !name.is_empty() && !is_known(name));
        let warning = |name: &str| {
            let hint = suggestion_suffix(name, groups.iter().copied());
            format!("there is no sameness group \"{}\"{hint}", sanitize_name(name))
        };
        unknown.take(MAX_WARNINGS).map(warning).collect()
    }

    /// Returns a warning for each exported service or consumer peer that has no effect. `services`
    /// lists the service names in the catalog, and `peers` lists the peering names. An unknown name
    /// is not an error, because the service or peering may be created later.
    pub fn ineffective_exports(&self, services: &[&str], peers: &[&str]) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut warned = Vec::new();
        let mut warn = |name: &str, text: String| {
            if warnings.len() < MAX_WARNINGS && !warned.contains(&name.to_owned()) {
                warned.push(name.to_owned());
                warnings.push(text);
            }
        };
        for service in &self.services {
            let name = &service.name;
            let is_registered = services.iter().any(|registered| name.matches_ascii(registered));
            if name.is_consul() {
                warn(name, format!("the service {CONSUL_SERVICE_NAME} is never exported"));
            } else if !name.is_wildcard() && !is_registered {
                let others = services.iter().copied().filter(|name| *name != CONSUL_SERVICE_NAME);
                let hint = suggestion_suffix(name, others);
                warn(name, format!("no service \"{}\" is registered{hint}", sanitize_name(name)));
            }
        }
        let consumers = self.services.iter().flat_map(|service| &service.consumers);
        for peer in consumers.map(|consumer| &*consumer.peer).filter(|peer| !peer.is_empty()) {
            if peers.contains(&peer) {
                continue;
            }
            let hint = match suggestion_suffix(peer, peers.iter().copied()) {
                suggestion if suggestion.is_empty() && validate_name(peer).is_err() => {
                    "; peering names may contain only lowercase letters, digits and dashes"
                        .to_owned()
                }
                hint => hint,
            };
            warn(peer, format!("there is no peering \"{}\"{hint}", sanitize_name(peer)));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{
        ConfigEntry,
        config_entry::{EntryKind, ExportedServices},
    };

    fn warnings(services: serde_json::Value) -> Vec<String> {
        let entry = json!({ "Kind": "exported-services", "Name": "default", "Services": services });
        let entry = ConfigEntry::decode(&entry).unwrap();
        let entry = ExportedServices::of(&entry).unwrap();
        entry.ineffective_exports(&["consul", "web", "billing"], &["cluster-02"])
    }

    #[test]
    fn no_warnings_for_effective_exports() {
        let consumers = |peer: &str| json!([{ "Peer": peer }]);
        assert!(
            warnings(json!([
                { "Name": "Web", "Consumers": consumers("cluster-02") },
                { "Name": "*", "Consumers": consumers("cluster-02") },
                { "Name": "billing", "Consumers": [{ "Partition": "team" }] },
            ]))
            .is_empty()
        );
    }

    #[test]
    fn warns_once_per_unknown_name_with_suggestion() {
        let consumers = |peer: &str| json!([{ "Peer": peer }]);
        assert_eq!(
            warnings(json!([
                { "Name": "weeb", "Consumers": consumers("cluster-2") },
                { "Name": "consul", "Consumers": consumers("cluster-2") },
                { "Name": "mail", "Consumers": consumers("East") },
            ])),
            [
                "no service \"weeb\" is registered; did you mean web?",
                "the service consul is never exported",
                "no service \"mail\" is registered",
                "there is no peering \"cluster-2\"; did you mean cluster-02?",
                "there is no peering \"East\"; peering names may contain only lowercase letters, digits and dashes",
            ]
        );
        let many: Vec<_> = (0..50)
            .map(|n| json!({ "Name": format!("s{n}"), "Consumers": consumers("cluster-02") }))
            .collect();
        assert_eq!(warnings(many.into()).len(), 10);
    }
}
