//! Named ports in the service mesh.
//!
//! A sidecar has one public port. A caller selects one of the application's ports by offering
//! [`protocol_name`] and then [`ALPN_PREFIX`] in its ClientHello, and no other protocol. Names are
//! compared without regard to ASCII case, and are lowercase in plans, reports and handshakes.

use std::collections::BTreeSet;

pub use crate::catalog::ports::{MAX_NAME_LENGTH, MAX_PORTS, is_valid_name, name_problem};
use crate::{NodeService, Str};

/// Prefix of the ALPN protocols that select a port. By itself, it tells a sidecar that lacks the
/// selected port to close the connection instead of serving its default port.
pub const ALPN_PREFIX: &str = "consul~";
/// Key in the `Meta` of an exported proxy, whose value is the comma-separated names of its ports.
pub const PORTS_META: &str = "proconsul-ports";
/// Key in the `Meta` of a mesh gateway's catalog row. A client agent that can configure the gateway
/// for named ports adds it. Any other agent's anti-entropy removes it again.
pub const GATEWAY_META: &str = "proconsul-named-ports";

pub fn protocol_name(port: &str) -> String {
    format!("{ALPN_PREFIX}{port}")
}

/// Returns the name of the port in lowercase, or `None` for the empty name of the default port.
pub fn folded(name: &str) -> Option<Str> {
    (!name.is_empty()).then(|| name.to_ascii_lowercase().into())
}

/// Returns the ports that callers can select at a proxy.
///
/// A local proxy's `Meta` is not read, because it does not open a port. A peer chooses an imported
/// proxy's `Meta`, so invalid names are dropped.
pub fn listed(proxy: &NodeService, is_imported: bool) -> impl Iterator<Item = &str> {
    let own = proxy.proxy.local_service_ports.iter().filter(move |_| !is_imported);
    let announced = is_imported.then(|| proxy.meta.get(PORTS_META)).flatten();
    let announced = announced.into_iter().flat_map(|names| names.split(','));
    own.map(|port| &*port.name).chain(announced).filter(|name| is_valid_name(name)).take(MAX_PORTS)
}

pub fn is_listed(proxy: &NodeService, is_imported: bool, port: &str) -> bool {
    listed(proxy, is_imported).any(|name| name.eq_ignore_ascii_case(port))
}

/// Returns the ports that a local proxy lists, in lowercase.
pub fn local_names(proxy: &NodeService) -> BTreeSet<Str> {
    listed(proxy, false).filter_map(folded).collect()
}

/// Returns the value of [`PORTS_META`], or `None` if there are no names.
pub fn meta_value(names: &BTreeSet<Str>) -> Option<String> {
    let names: Vec<&str> = names.iter().map(|name| &**name).collect();
    (!names.is_empty()).then(|| names.join(","))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::catalog::{ServicePort, validate_meta};

    fn announcing(value: &str) -> NodeService {
        let mut proxy = NodeService::new("p".into(), "p".into());
        proxy.meta = BTreeMap::from([(Str::from(PORTS_META), Str::from(value))]).into();
        proxy
    }

    #[test]
    fn local_proxy_lists_its_ports_and_imported_proxy_its_meta() {
        let mut proxy = announcing("admin,,a b,-a,GRPC");
        proxy.proxy.local_service_ports =
            vec![ServicePort { name: "Http".into(), port: 80, default: true }];
        assert_eq!(listed(&proxy, true).collect::<Vec<_>>(), ["admin", "GRPC"]);
        assert_eq!(local_names(&proxy), BTreeSet::from(["http".into()]));
        assert!(is_listed(&proxy, true, "grpc") && !is_listed(&proxy, false, "grpc"));
        assert!(!is_listed(&proxy, true, ""));
    }

    #[test]
    fn longest_list_is_valid_metadata() {
        let names = (0..MAX_PORTS).map(|it| format!("{it:0MAX_NAME_LENGTH$}").into()).collect();
        let proxy = announcing(&meta_value(&names).unwrap());
        assert_eq!(validate_meta(&proxy.meta), Ok(()));
        assert_eq!(listed(&proxy, true).count(), MAX_PORTS);
    }

    proptest! {
        #[test]
        fn any_meta_yields_a_bounded_list_of_labels(value in "([a-cA1,,~é. -]{0,4},|a{29,32},){0,60}") {
            let proxy = announcing(&value);
            prop_assert!(listed(&proxy, true).count() <= MAX_PORTS);
            for name in listed(&proxy, true) {
                prop_assert!(value.split(',').any(|part| part == name));
                prop_assert!(name.len() <= MAX_NAME_LENGTH && !name.is_empty());
                prop_assert!(!name.contains(['~', 'é', '.', ' ']) && !name.starts_with('-'));
            }
        }

        #[test]
        fn announced_names_are_read_back(
            names in prop::collection::btree_set("[a-z0-9]([a-z0-9-]{0,28}[a-z0-9])?", 0..=MAX_PORTS),
        ) {
            let names: BTreeSet<Str> = names.into_iter().map(Str::from).collect();
            let proxy = announcing(&meta_value(&names).unwrap_or_default());
            prop_assert_eq!(listed(&proxy, true).map(Str::from).collect::<BTreeSet<_>>(), names);
        }
    }
}
