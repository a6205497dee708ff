//! An index of the intentions that allow traffic from a peer's services, keyed by destination. It
//! avoids a full scan of the intentions for each exported service.

use std::collections::BTreeMap;

use super::{Intention, Service, WILDCARD, iter_intentions, sort_intentions};
use crate::{ConfigEntry, ServiceName};

/// An index of the intentions from one peer that allow all traffic or have L7 permissions.
#[derive(Debug)]
pub struct PeerIntentions<'e> {
    /// Intentions keyed by lowercased destination name, which may be `*`.
    by_destination: BTreeMap<ServiceName, Vec<Intention<'e>>>,
}

impl<'e> PeerIntentions<'e> {
    /// Indexes the intentions in `entries` that have a source in `peer` and either allow all
    /// traffic or have L7 permissions.
    pub fn new(entries: impl IntoIterator<Item = &'e ConfigEntry>, peer: &str) -> Self {
        let is_allowing = |intention: &Intention<'e>| {
            *intention.source.peer == *peer
                && (intention.allows() || !intention.source.permissions.is_empty())
        };
        let mut by_destination: BTreeMap<ServiceName, Vec<Intention<'e>>> = BTreeMap::new();
        for intention in iter_intentions(entries).filter(is_allowing) {
            by_destination
                .entry(ServiceName::of(&intention.entry.name).folded())
                .or_default()
                .push(intention);
        }
        Self { by_destination }
    }

    /// Returns the intentions whose destination matches `service`, in the order of
    /// [`sort_intentions`].
    pub fn for_destination(&self, service: &Service) -> Vec<Intention<'e>> {
        let exact = (!service.name.is_wildcard()).then(|| service.name.key());
        let names = exact.as_deref().into_iter().chain([WILDCARD]);
        let candidates = names.filter_map(|name| self.by_destination.get(name)).flatten();
        sort_intentions(
            candidates.filter(|intention| intention.matches_destination(service)).copied(),
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::intention::tests::entry_in;

    #[test]
    fn returns_allowing_intentions_for_exact_and_wildcard_destination() {
        let source = |name, peer, action| json!({"Name": name, "Peer": peer, "Action": action});
        let get = json!([{"Action": "allow", "HTTP": {"Methods": ["GET"]}}]);
        let db_sources = json!([
            source("web", "east", "allow"),
            source("denied", "east", "deny"),
            source("of-another-peer", "west", "allow"),
            source("local", "", "allow"),
            {"Name": "reader", "Peer": "east", "Permissions": get},
        ]);
        let entries = [
            entry_in("default", "*", &json!([source("audit", "east", "allow")])),
            entry_in("default", "Db", &db_sources),
            entry_in("team", "db", &json!([source("elsewhere", "east", "allow")])),
        ];
        let index = PeerIntentions::new(&entries, "east");
        let callers = |name: &str| -> Vec<&str> {
            index
                .for_destination(&Service::in_default_tenancy(name))
                .iter()
                .map(|intention| &*intention.source.name)
                .collect()
        };
        assert_eq!(callers("dB"), ["reader", "web", "audit"]);
        assert_eq!(callers("cache"), ["audit"]);
        assert_eq!(callers("*"), ["audit"]);
    }
}
