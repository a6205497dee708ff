//! Finds stored discovery chains that fail to compile, for example because Consul or an earlier
//! release accepted a chain that exceeds this release's limits, and the routes of a
//! Consul snapshot that behave differently here.

use model::{
    Tenancy,
    config_entry::{Entries, EntryKind, HttpRoute, ServiceRouter},
    mesh::config_graph::{RouteChecker, find_broken_chains},
    sanitize_name,
};

use crate::Store;

/// Returns a one-line ASCII warning for each discovery chain that fails to compile, in all
/// namespaces. Compiles every chain, so call it only at startup or after a restore.
pub fn chain_warnings(store: &Store) -> Vec<String> {
    let broken = find_broken_chains(&store.config).into_iter();
    let warnings = broken.map(|(service, problem)| {
        let text = format!(
            "the config entries of the service \"{}\" are kept, but its discovery chain cannot be compiled until they are fixed: {}",
            sanitize_name(&service.to_string()),
            problem.0
        );
        printable(&text)
    });
    warnings.collect()
}

/// Returns a warning for each `http-route` of a Consul snapshot whose requests may go elsewhere.
/// Consul checks only a route's last backend, and its earlier releases skip a backend's router.
pub(crate) fn imported_route_warnings(store: &Store) -> Vec<String> {
    let mut checker = RouteChecker::new(&store.config);
    let mut warnings = Vec::new();
    for entry in store.config.entries(HttpRoute::KIND) {
        let subject = format!("the http-route \"{}\"", sanitize_name(entry.name()));
        if let Some(problem) = checker.check(entry).problem() {
            warnings.push(format!(
                "{subject} will respond with 503 for a backend that it cannot call ({problem}); \
                 give each backend the protocol http"
            ));
        }
        let rules = HttpRoute::of(entry).into_iter().flat_map(|route| route.rules.iter());
        let backends = rules.filter(|it| it.services.len() == 1).flat_map(|it| it.services.iter());
        let mut routers = backends.filter_map(|backend| {
            store.config.entry_as::<ServiceRouter>(&Tenancy::default(), &backend.name)
        });
        if let Some(router) = routers.next() {
            warnings.push(format!(
                "{subject} will follow the service-router \"{}\", which Consul may have skipped; \
                 check that its routes suit the gateway's clients",
                sanitize_name(&router.name)
            ));
        }
    }
    warnings.iter().map(|text| printable(text)).collect()
}

fn printable(text: &str) -> String {
    text.replace(|letter: char| !letter.is_ascii() || letter.is_ascii_control(), "?")
}
