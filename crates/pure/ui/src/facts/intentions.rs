//! The facts of the list of intentions, and of the form for another one.

use std::collections::BTreeSet;

use model::{Scope, Str, catalog::SIDECAR_SUFFIX};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::{Rule, entries::intentions};
use crate::{page::Draft, place::Place};

/// Who may call what, and what could be called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intentions {
    /// The one that decides first comes first.
    pub rules: Vec<Rule>,
    /// Services of this cluster.
    pub services: BTreeSet<Str>,
    /// Services that are known of the cluster that the form begins with.
    pub callers: BTreeSet<Str>,
}

impl Intentions {
    pub(super) fn read(reader: &Reader<'_>, place: &Place, draft: &Draft) -> Self {
        let partition = &place.tenancy.partition;
        Self {
            rules: Rule::of(reader, &intentions(reader, place)),
            services: names(reader, place, Scope::local(partition)),
            callers: match &*draft.peer {
                "" => BTreeSet::new(),
                peer => names(reader, place, Scope::peer(partition, peer)),
            },
        }
    }
}

/// The services that somebody may have a reason to name.
pub(super) fn names(reader: &Reader<'_>, place: &Place, scope: Scope) -> BTreeSet<Str> {
    let namespace = place.tenancy.namespace.clone();
    reader
        .query(&query::ServiceList { scope, namespace })
        .into_keys()
        .filter(|name| !name.ends_with(SIDECAR_SUFFIX) && &**name != "consul")
        .collect()
}
