//! The ejected endpoints that a flow reports, although its calls succeed at other ones.

use std::sync::Weak;

use mesh::traffic::Batch;
use model::mesh::traffic::{FailedDial, Flow};

/// A cluster, or the tunnels of a peering.
pub(crate) trait Ejections: Send + Sync {
    /// Returns the ejected endpoints, or `None` if none is even suspect. Each count is 1 plus the
    /// number of failed trial calls.
    fn ejected(&self) -> Option<Vec<FailedDial>>;
}

#[derive(Debug, Default)]
pub(super) struct Avoided {
    sources: Vec<Weak<dyn Ejections>>,
    reported: Vec<FailedDial>,
}

impl Avoided {
    pub(super) fn watch(&mut self, source: Weak<dyn Ejections>) {
        if !self.sources.iter().any(|it| it.ptr_eq(&source)) {
            self.sources.retain(|it| it.strong_count() > 0);
            self.sources.push(source);
        }
    }

    /// Repeats each ejection until it ends, or the flow `is_idle`.
    pub(super) fn report(&mut self, batch: &mut Batch, is_idle: bool) {
        let mut ejected = Vec::new();
        self.sources.retain(|source| {
            let found = source.upgrade().filter(|_| !is_idle).and_then(|it| it.ejected());
            found.map(|found| ejected.extend(found)).is_some()
        });
        // The subsets of a service can share an endpoint.
        ejected.sort_by(|a, b| a.endpoint.cmp(&b.endpoint));
        ejected.dedup_by(|a, b| a.endpoint == b.endpoint);
        ejected.truncate(Flow::MAX_FAILED_DIALS);
        for FailedDial { endpoint, reason, count } in &ejected {
            let known = self.reported.extract_if(.., |it| it.endpoint == *endpoint).next();
            let added = count.saturating_sub(known.map_or(0, |it| it.count));
            batch.add_failed_dial(endpoint.clone(), *reason, added);
        }
        let ended = std::mem::replace(&mut self.reported, ejected);
        batch.reached.extend(ended.into_iter().map(|it| it.endpoint));
    }
}
