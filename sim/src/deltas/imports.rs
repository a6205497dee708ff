//! Checks that each imported service is always a whole version of the exported one, and never an
//! older one than before.
//!
//! Services are updated one by one, but share their nodes. Node addresses and [`ROAMING`] instances
//! are therefore compared only once the importer has caught up.

use model::{CheckServiceNode, Scope, tenancy::default_name};
use state::{ServiceQuery, Store, query::ExportedServices};

use super::{
    changes::{BULK, ROAMING, SERVICES, WEB},
    versions::Versions,
};
use crate::{history::History, peering::PEER, register::service_query};

/// The services that are compared. `true` selects a service's synthetic proxies.
const COMPARED: [(&str, bool); 4] =
    [(WEB, false), (WEB, true), (SERVICES[1], false), (BULK, false)];

/// The description of one version of a service, as sorted lines.
#[derive(Debug, Default, PartialEq, Eq)]
struct View {
    own: Vec<String>,
    /// The data that updates of other services can change.
    shared: Vec<String>,
}

impl View {
    fn read(store: &Store, scope: Scope, (name, connect): (&str, bool)) -> Self {
        let mut view = Self::default();
        for instance in store.query(&ServiceQuery { connect, ..service_query(scope, name) }) {
            let CheckServiceNode { node, service, .. } = &instance;
            let mut line = format!("{}:{} {}", node.node, service.port, instance.status());
            // The exporter chooses the IDs of synthetic proxies.
            if !connect {
                line.push_str(&format!(" {}", service.id));
                line.extend(service.tags.iter().map(|tag| format!(" {tag:.8}/{}", tag.len())));
            }
            view.shared.push(format!("{line} at {}", node.address));
            if !service.id.starts_with(ROAMING) {
                view.own.push(line);
            }
        }
        view.own.sort();
        view.shared.sort();
        view
    }
}

#[derive(Default)]
struct Timeline {
    exported: Vec<View>,
    /// Position in `exported` of the oldest version that `imported` can be.
    position: usize,
    imported: View,
}

#[derive(Default)]
pub(super) struct Imports {
    timelines: [Timeline; COMPARED.len()],
    next_exporter_index: u64,
    next_importer_index: u64,
    /// Set while the importer is restored, which takes it back to older versions.
    pub(super) may_go_back: bool,
}

impl Imports {
    /// Checks the versions that were recorded since the last call.
    pub(super) fn verify(
        &mut self,
        exporter: &Versions,
        importer: &Versions,
        history: &History,
    ) -> Result<(), String> {
        for store in exporter.since(self.next_exporter_index) {
            self.next_exporter_index = store.index() + 1;
            let exports = store.query(&ExportedServices { partition: default_name() });
            for (timeline, service) in self.timelines.iter_mut().zip(COMPARED) {
                let is_exported = exports.iter().any(|it| it.service.as_str() == service.0);
                let view = is_exported.then(|| View::read(&store, Scope::default(), service));
                timeline.exported.push(view.unwrap_or_default());
            }
        }
        for store in importer.since(self.next_importer_index) {
            self.next_importer_index = store.index() + 1;
            for (timeline, service) in self.timelines.iter_mut().zip(COMPARED) {
                let view = View::read(&store, Scope::peer("default", PEER), service);
                let start = if self.may_go_back { 0 } else { timeline.position };
                let candidates = &timeline.exported[start..];
                let Some(offset) = candidates.iter().position(|it| it.own == view.own) else {
                    let mut exported: Vec<_> = candidates.iter().map(|it| &it.own).collect();
                    exported.dedup();
                    return Err(format!(
                        "{service:?} is imported as {:?} at index {}, but its versions are {exported:?}",
                        view.own,
                        store.index()
                    ));
                };
                if view != timeline.imported {
                    history.note("compared: imported services", &view.shared);
                }
                timeline.position = start + offset;
                timeline.imported = view;
            }
        }
        Ok(())
    }

    /// Checks that the importer had caught up at the last call of [`Self::verify`].
    pub(super) fn check_current(&self) -> Result<(), String> {
        for (Timeline { exported, imported, .. }, service) in self.timelines.iter().zip(COMPARED) {
            if let Some(latest) = exported.last().filter(|latest| *latest != imported) {
                return Err(format!(
                    "{service:?} is exported as {:?}, but imported as {:?}",
                    latest.shared, imported.shared
                ));
            }
        }
        Ok(())
    }
}
