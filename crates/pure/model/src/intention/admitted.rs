//! An index of the intentions that allow a peer's services, by destination. Avoids scanning all
//! intentions for each of thousands of exported services.

use std::collections::BTreeMap;

use super::{ANY, Intention, Service, sorted, unsorted};
use crate::ConfigEntry;

/// The intentions of one peer that allow all traffic or have L7 permissions.
#[derive(Debug)]
pub struct Admitted<'e> {
    /// Keyed by lowercased destination name, which may be `*`.
    by_destination: BTreeMap<String, Vec<Intention<'e>>>,
}

impl<'e> Admitted<'e> {
    /// Indexes the intentions in `entries` whose source is `peer`.
    pub fn of(entries: impl IntoIterator<Item = &'e ConfigEntry>, peer: &str) -> Self {
        let admits = |one: &Intention<'e>| {
            *one.source.peer == *peer && (one.allows() || !one.source.permissions.is_empty())
        };
        let mut by_destination: BTreeMap<String, Vec<Intention<'e>>> = BTreeMap::new();
        for one in unsorted(entries).filter(admits) {
            by_destination.entry(one.entry.name.to_lowercase()).or_default().push(one);
        }
        Self { by_destination }
    }

    /// Returns the intentions whose destination matches `service`, [`sorted`].
    pub fn to(&self, service: &Service) -> Vec<Intention<'e>> {
        let own = (&*service.name != ANY).then(|| service.name.to_lowercase());
        let names = own.as_deref().into_iter().chain([ANY]);
        let named = names.filter_map(|name| self.by_destination.get(name)).flatten();
        sorted(named.filter(|one| one.is_to(service)).copied())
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
        let of_db = json!([
            source("web", "east", "allow"),
            source("denied", "east", "deny"),
            source("of-another-peer", "west", "allow"),
            source("local", "", "allow"),
            {"Name": "reader", "Peer": "east", "Permissions": get},
        ]);
        let entries = [
            entry_in("default", "*", &json!([source("audit", "east", "allow")])),
            entry_in("default", "Db", &of_db),
            entry_in("team", "db", &json!([source("elsewhere", "east", "allow")])),
        ];
        let admitted = Admitted::of(&entries, "east");
        let callers = |name: &str| -> Vec<&str> {
            admitted.to(&Service::plain(name)).iter().map(|one| &*one.source.name).collect()
        };
        assert_eq!(callers("dB"), ["reader", "web", "audit"]);
        assert_eq!(callers("cache"), ["audit"]);
        assert_eq!(callers("*"), ["audit"]);
    }
}
