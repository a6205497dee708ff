//! Diagnoses peerings: dials those without a stream, probes those with one, and evaluates the
//! results.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::join_all;
use model::{
    Str, Tenancy,
    acl::{Access::Read, Required, Resource, Right},
    peering::{Diagnosis, StoredPeering},
};
use peering::{Facts, Line, examine, unused_name};
use serde::{Deserialize, Serialize};
use state::query;

use crate::{
    RpcError,
    peers::{
        PeeringManager,
        addresses::{peering_addresses, unreachable_addresses},
        probe::{dial_now, is_answered, knock},
    },
};

/// Maximum number of peerings diagnosed concurrently.
const AT_ONCE: usize = 32;

/// A request to diagnose peerings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExaminePeerings {
    pub partition: Str,
    /// Local name of one peering; empty for all.
    pub name: Str,
    /// DNS domain of the requesting agent, without a trailing dot.
    pub domain: Str,
    /// Set if that agent allows connections that match no intention.
    pub calls_are_open: bool,
}

impl ExaminePeerings {
    /// Requires broad read access, because a diagnosis also reveals exports, intentions and service
    /// health.
    pub(crate) fn requires(&self) -> Required {
        let tenancy = Tenancy::of_partition(&self.partition);
        let all = |resource| Right::below(resource, Read, &tenancy, &Str::default());
        Required::All(vec![
            Right::to_all(Resource::Peering, Read, &tenancy),
            Right::to_all(Resource::Mesh, Read, &tenancy),
            all(Resource::Service),
            all(Resource::Node),
        ])
    }
}

/// Diagnoses peerings, and export consumers that match no peering. A request for a specific name
/// always gets a diagnosis.
///
/// # Errors
/// Fails if peering is disabled or there is no leader.
pub(crate) async fn examine_peerings(
    peerings: &PeeringManager,
    wanted: ExaminePeerings,
) -> Result<Vec<Diagnosis>, RpcError> {
    peerings.require_peering()?;
    peerings.replica.ready_soon().await?;
    let query = query::PeeringList { partition: wanted.partition.clone() };
    let mut rows = peerings.replica.store().query(&query);
    let names: Vec<Str> = rows.iter().map(|row| row.peering.name.clone()).collect();
    let mut unused = unused_names(peerings, &wanted.partition, &names);
    if !wanted.name.is_empty() {
        rows.retain(|row| row.peering.name.eq_ignore_ascii_case(&wanted.name));
        unused = rows.is_empty().then(|| wanted.name.clone()).into_iter().collect();
    }
    let mut all = Vec::new();
    for some in rows.chunks(AT_ONCE) {
        all.extend(join_all(some.iter().map(|row| examined(peerings, &wanted, row))).await);
    }
    let store = peerings.replica.store();
    all.extend(unused.iter().map(|name| unused_name(&store, &wanted.partition, name, &names)));
    Ok(all)
}

/// Returns the peer names that services are exported to but that match no peering.
fn unused_names(peerings: &PeeringManager, partition: &Str, names: &[Str]) -> BTreeSet<Str> {
    let query = query::ExportedServices { partition: partition.clone() };
    let rows = peerings.replica.store().query(&query);
    let peers = rows.into_iter().flat_map(|row| row.consumers.peers);
    peers.filter(|peer| !names.contains(peer)).collect()
}

async fn examined(
    peerings: &PeeringManager,
    wanted: &ExaminePeerings,
    row: &Arc<StoredPeering>,
) -> Diagnosis {
    let line = look_at_line(peerings, row).await;
    let store = peerings.replica.store();
    // Reload the row: the probe may have revealed that the peer terminated the peering.
    let newest = store.peering_with_id(&row.peering.id);
    let row = peerings.overlay().with_live_stream(newest.as_ref().unwrap_or(row));
    let options = peerings.replica.options();
    let addresses = peering_addresses(options)(&store);
    examine(&Facts {
        store: &store,
        row: &row,
        line,
        own_addresses: unreachable_addresses(options, &addresses),
        own_name: &options.datacenter,
        domain: &wanted.domain,
        calls_are_open: wanted.calls_are_open,
        now: peerings.replica.now(),
    })
}

/// Checks that the peer responds, and otherwise determines why the connection fails.
async fn look_at_line(peerings: &PeeringManager, row: &StoredPeering) -> Line {
    let id = &row.peering.id;
    if !row.peering.state.is_live() {
        return Line::Awaited;
    }
    let is_running = peerings.streams.is_running(id);
    if is_running && is_answered(peerings, id).await {
        return Line::Answers;
    }
    if !row.is_dialer() {
        return if is_running { Line::Silent } else { Line::Awaited };
    }
    if is_running {
        return Line::Stopped(knock(row).await);
    }
    match dial_now(peerings, row).await {
        true => Line::Answers,
        false => {
            let failures = peerings.streams.dial_failures(id).into_iter();
            Line::Stopped(failures.map(|failure| failure.finding).collect())
        }
    }
}
