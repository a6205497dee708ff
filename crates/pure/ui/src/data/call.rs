//! Data for the "Can A call B?" page.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, Scope, Str, Timestamp,
    change::Change,
    mesh::{
        history::{STEP, STEPS},
        traffic::FlowEnd,
    },
};
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView};
use troubleshoot::changes::on_path;

use super::{PairRow, PeerRow, changes::token_names, intentions::service_names};
use crate::{location::PageLocation, page::CallDraft};

/// Maximum number of names that a field suggests. Other names can still be typed.
const MAX_SUGGESTIONS: usize = 500;
/// Maximum number of changes on a chart.
const MAX_CHANGES: usize = 100;

/// Service names for the form's autocompletion, and the history of the chosen call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallChoices {
    /// Local and imported services.
    pub names: Vec<Str>,
    /// `None` without a history that the caller may read, or if the server's release sends none.
    #[serde(default)]
    pub last_hour: Option<Box<LastHour>>,
}

/// The calls of one pair, and the changes on their path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastHour {
    pub pair: PairRow,
    /// Newest first, each with its age in whole steps of the history.
    pub changes: Vec<(usize, Change)>,
    pub omitted_changes: usize,
    pub is_recording: bool,
    /// The readable descriptions of the tokens that made `changes`, by accessor ID.
    #[serde(default)]
    pub token_names: BTreeMap<Str, String>,
}

impl CallChoices {
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
        draft: &CallDraft,
        peers: &[PeerRow],
    ) -> Self {
        let partition = &location.tenancy.partition;
        let local = service_names(reader, location, Scope::local(partition));
        let imported = peers
            .iter()
            .flat_map(|peer| service_names(reader, location, Scope::peer(partition, &peer.name)));
        let all: BTreeSet<Str> = local.into_iter().chain(imported).collect();
        Self {
            names: all.into_iter().take(MAX_SUGGESTIONS).collect(),
            last_hour: LastHour::read(reader, leader, location, draft).map(Box::new),
        }
    }
}

impl LastHour {
    fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
        draft: &CallDraft,
    ) -> Option<Self> {
        if !draft.is_complete() {
            return None;
        }
        let PageLocation { tenancy, datacenter, .. } = location;
        let end = |peer: &Str, partition: &str, namespace: &str, name: &str| {
            let partition = if partition.is_empty() { &*tenancy.partition } else { partition };
            let namespace = if namespace.is_empty() { &*tenancy.namespace } else { namespace };
            FlowEnd::new(&PeerName::from(peer), partition, namespace, name)
        };
        let source = end(&draft.source_peer, "", &draft.source_namespace, &draft.source);
        let destination = end(&draft.peer, &draft.partition, &draft.namespace, &draft.destination);
        let own = if source.peer.is_local() { &source } else { &destination };
        let pair =
            PairRow::read(reader, leader, datacenter, own, [&source, &destination], &draft.port)?;
        let (now, step) = (leader.now().0, i64::try_from(STEP.as_nanos()).ok()?);
        let start = now.saturating_sub(step * i64::try_from(STEPS).ok()? - 1);
        // The clock that dated a change may be ahead of this server's.
        let period = Timestamp(start)..=Timestamp(i64::MAX);
        let changes = on_path(reader, datacenter, Some(&source), &destination, &period);
        let age = |it: &Change| usize::try_from(now.saturating_sub(it.time.0) / step).unwrap_or(0);
        Some(Self {
            pair,
            token_names: token_names(reader, changes.iter().rev().take(MAX_CHANGES)),
            omitted_changes: changes.len().saturating_sub(MAX_CHANGES),
            changes: changes.into_iter().rev().take(MAX_CHANGES).map(|it| (age(&it), it)).collect(),
            is_recording: state::changes::is_recording(reader.store()),
        })
    }
}
