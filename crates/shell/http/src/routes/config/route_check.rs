//! Warnings for a write or deletion that makes rules of an API gateway fail.

use std::{collections::BTreeSet, sync::Arc};

use mesh::planner::invalid_matches;
use model::{
    ConfigEntry, Tenancy,
    config_entry::{EntryKind, HttpRoute, TcpRoute},
    mesh::config_graph::RouteVerdict,
};
use state::query::ConfigEntryList;

use crate::call::Call;

/// Kinds other than routes on which the rules of a route depend.
const DEPENDENCIES: [&str; 6] = [
    "proxy-defaults",
    "sameness-group",
    "service-defaults",
    "service-resolver",
    "service-router",
    "service-splitter",
];
/// Maximum number and length of the warnings, which are sent in response headers.
const MAX_WARNINGS: usize = 5;
const MAX_WARNING_CHARS: usize = 1000;

/// The state, before a change, of the routes that the caller may read.
pub(super) struct RouteCheck {
    tenancy: Tenancy,
    /// The kind and name of the changed entry, if it is a route.
    route: Option<(String, String)>,
    known_faults: BTreeSet<String>,
}

impl RouteCheck {
    /// Returns `None` if a change to an entry of `kind` cannot affect a rule.
    pub(super) async fn begin(
        call: &Call,
        tenancy: &Tenancy,
        kind: &str,
        name: &str,
    ) -> Option<Self> {
        let is_route = kind == HttpRoute::KIND || kind == TcpRoute::KIND;
        if !is_route && !DEPENDENCIES.contains(&kind) {
            return None;
        }
        let mut check = Self {
            tenancy: if is_route {
                tenancy.clone()
            } else {
                Tenancy::all_namespaces(&tenancy.partition)
            },
            route: is_route.then(|| (kind.to_owned(), name.to_owned())),
            known_faults: BTreeSet::new(),
        };
        if !is_route {
            let entries = check.read(call).await;
            // Fast path: without routes, skip the second read.
            entries.iter().find(|entry| entry.status().is_some())?;
            check.known_faults = check.faults(&entries);
        }
        Some(check)
    }

    /// Returns the faults of the changed route, or else those that have appeared since `begin`.
    pub(super) async fn warnings(self, call: &Call) -> Vec<String> {
        let faults = self.faults(&self.read(call).await);
        let printable = |text: &String| -> String {
            let letters = text.chars().take(MAX_WARNING_CHARS);
            letters.map(|it| if it.is_ascii_graphic() || it == ' ' { it } else { '?' }).collect()
        };
        faults.difference(&self.known_faults).take(MAX_WARNINGS).map(printable).collect()
    }

    /// Reads the routes. A failure must not fail the write, so it yields none.
    async fn read(&self, call: &Call) -> Vec<Arc<ConfigEntry>> {
        let list = |tenancy, kind: &str| ConfigEntryList { tenancy, kind: kind.into() };
        let queries = vec![
            list(self.tenancy.clone(), HttpRoute::KIND),
            list(self.tenancy.clone(), TcpRoute::KIND),
        ];
        let Ok(result) = call.read_non_blocking(&queries).await else { return Vec::new() };
        result.into_parts().0.into_iter().flatten().collect()
    }

    fn faults(&self, entries: &[Arc<ConfigEntry>]) -> BTreeSet<String> {
        let mut faults = BTreeSet::new();
        for entry in entries {
            let is_other = |(kind, name): &(String, String)| {
                kind != entry.kind() || !name.eq_ignore_ascii_case(entry.name())
            };
            if self.route.as_ref().is_some_and(is_other) {
                continue;
            }
            let mut add = |problem: String| {
                let name = &**entry.name();
                faults.insert(format!("calls through {} {name:?} fail: {problem}", entry.kind()));
            };
            if let Some(problem) = RouteVerdict::stored(entry).as_ref().and_then(|it| it.problem())
            {
                add(format!("{problem}; fix the backend's config entries, or the route"));
            }
            let Some(route) = HttpRoute::of(entry) else { continue };
            // Compiling patterns is costly, and only a write of the route changes them.
            if self.route.is_some() {
                for (index, problem) in invalid_matches(route) {
                    add(format!("Rules[{index}] {problem}"));
                }
            }
        }
        faults
    }
}
