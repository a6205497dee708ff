//! Warnings for exports that are valid but have no effect, such as a misspelled service or peer
//! name.

use syntax::spelling::proposal;

use super::ExportedServices;
use crate::{catalog::CONSUL, peering::validate_name, shown};

/// Maximum number of warnings per entry, since they are sent in response headers.
const MOST: usize = 10;

impl ExportedServices {
    /// Returns one warning per name that has no effect. `services` are the catalog's service names
    /// and `peers` the peering names. These are not errors, because either may be created later.
    pub fn without_effect(&self, services: &[&str], peers: &[&str]) -> Vec<String> {
        let (mut warnings, mut about) = (Vec::new(), Vec::new());
        let mut warn = |name: &str, text: String| {
            if warnings.len() < MOST && !about.contains(&name.to_owned()) {
                about.push(name.to_owned());
                warnings.push(text);
            }
        };
        for service in &self.services {
            let name = &*service.name;
            let is_there = services.iter().any(|there| there.eq_ignore_ascii_case(name));
            if name.eq_ignore_ascii_case(CONSUL) {
                warn(name, format!("the service {CONSUL} is never exported"));
            } else if name != "*" && !is_there {
                let others = services.iter().copied().filter(|name| *name != CONSUL);
                let meant = proposal(name, others);
                warn(name, format!("no service \"{}\" is registered{meant}", shown(name)));
            }
        }
        let consumers = self.services.iter().flat_map(|service| &service.consumers);
        for peer in consumers.map(|consumer| &*consumer.peer).filter(|peer| !peer.is_empty()) {
            if peers.contains(&peer) {
                continue;
            }
            let meant = match proposal(peer, peers.iter().copied()) {
                none if none.is_empty() && validate_name(peer).is_err() => {
                    "; names of peerings have lower-case letters, digits and - only".to_owned()
                }
                meant => meant,
            };
            warn(peer, format!("there is no peering \"{}\"{meant}", shown(peer)));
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
        entry.without_effect(&["consul", "web", "billing"], &["cluster-02"])
    }

    #[test]
    fn no_warnings_for_effective_exports() {
        let to = |peer: &str| json!([{ "Peer": peer }]);
        assert!(
            warnings(json!([
                { "Name": "Web", "Consumers": to("cluster-02") },
                { "Name": "*", "Consumers": to("cluster-02") },
                { "Name": "billing", "Consumers": [{ "Partition": "team" }] },
            ]))
            .is_empty()
        );
    }

    #[test]
    fn warns_once_per_unknown_name_with_suggestion() {
        let to = |peer: &str| json!([{ "Peer": peer }]);
        assert_eq!(
            warnings(json!([
                { "Name": "weeb", "Consumers": to("cluster-2") },
                { "Name": "consul", "Consumers": to("cluster-2") },
                { "Name": "mail", "Consumers": to("East") },
            ])),
            [
                "no service \"weeb\" is registered; did you mean web?",
                "the service consul is never exported",
                "no service \"mail\" is registered",
                "there is no peering \"cluster-2\"; did you mean cluster-02?",
                "there is no peering \"East\"; names of peerings have lower-case letters, digits and - only",
            ]
        );
        let many: Vec<_> = (0..50)
            .map(|n| json!({ "Name": format!("s{n}"), "Consumers": to("cluster-02") }))
            .collect();
        assert_eq!(warnings(many.into()).len(), 10);
    }
}
