//! Data for the intention list and form.

use std::collections::BTreeSet;

use model::{Scope, Str, catalog::SIDECAR_SUFFIX};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::{Rule, entries::intentions};
use crate::{location::PageLocation, page::IntentionDraft};

/// All intentions, with service names for the form's autocompletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intentions {
    /// Intentions, highest precedence first.
    pub rules: Vec<Rule>,
    /// Local service names.
    pub services: BTreeSet<Str>,
    /// Services imported from the form's preselected peer.
    pub callers: BTreeSet<Str>,
}

impl Intentions {
    pub(super) fn read(
        reader: &Reader<'_>,
        location: &PageLocation,
        draft: &IntentionDraft,
    ) -> Self {
        let partition = &location.tenancy.partition;
        Self {
            rules: Rule::from_entries(reader, &intentions(reader, location)),
            services: service_names(reader, location, Scope::local(partition)),
            callers: match &*draft.peer {
                "" => BTreeSet::new(),
                peer => service_names(reader, location, Scope::peer(partition, peer)),
            },
        }
    }
}

/// Returns the service names in `scope`, except sidecar proxies and `consul`.
pub(super) fn service_names(
    reader: &Reader<'_>,
    location: &PageLocation,
    scope: Scope,
) -> BTreeSet<Str> {
    let namespace = location.tenancy.namespace.clone();
    reader
        .query(&query::ServiceList { scope, namespace })
        .into_keys()
        .filter(|name| !name.ends_with(SIDECAR_SUFFIX) && name != "consul")
        .map(Str::from)
        .collect()
}
