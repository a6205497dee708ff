//! Tests the connections from the mesh gateways to all exports of a peering at once.

use std::collections::BTreeSet;

use model::{
    QualifiedName, Str,
    peering::{Finding, Peering},
};
use state::{Reader, Store, query::LeaderView};

use super::{
    gather::DestinationQuery,
    reachability::{GatewayDials, Reachability},
    wording::service_in,
};

#[derive(Debug, Default)]
pub struct ExportDials {
    pub all: GatewayDials,
    /// The part of `all` that belongs to each export.
    by_export: Vec<(Str, GatewayDials)>,
}

impl ExportDials {
    pub fn read(
        store: &Store,
        leader: &dyn LeaderView,
        peering: &Peering,
        exports: &[QualifiedName],
        datacenter: &Str,
    ) -> Self {
        let reader = Reader::new(store);
        let mut this = Self::default();
        if reader.mesh_gateways(&peering.partition).is_empty() {
            return this;
        }
        let mut gateways = Vec::new();
        let mut proxies = Vec::new();
        for export in exports {
            let service = service_in(&peering.partition, export);
            let query = DestinationQuery::for_any_caller(&peering.name, service, datacenter);
            let (_, found) = query.read_paths(&reader, leader);
            if found.gateways.is_empty() {
                continue;
            }
            let own = found.targets.iter().flatten().map(|it| (it, false));
            this.by_export
                .push((export.to_string().into(), GatewayDials::new(&found.gateways, own)));
            gateways = found.gateways;
            proxies.extend(found.targets.into_iter().flatten());
            if proxies.len() >= GatewayDials::MAX_ADDRESSES {
                break;
            }
        }
        this.all = GatewayDials::new(&gateways, proxies.iter().map(|it| (it, false)));
        this
    }

    pub fn finding(&self, result: &Reachability) -> Option<Finding> {
        let cause = result.finding("an export")?;
        let affected = self.by_export.iter().filter(|(_, dials)| result.affects(dials));
        let services: BTreeSet<Str> = affected.map(|(name, _)| name.clone()).collect();
        let reason =
            format!("{}. {}", cause.summary, cause.details().join(" ").trim_end_matches('.'));
        Some(Finding::ExportsUncallable { services: services.into_iter().collect(), reason })
    }
}
