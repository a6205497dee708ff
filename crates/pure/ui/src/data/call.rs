//! Data for the "Can A call B?" form.

use std::collections::BTreeSet;

use model::{Scope, Str};
use serde::{Deserialize, Serialize};
use state::Reader;

use super::{PeerRow, intentions::service_names};
use crate::location::PageLocation;

/// Maximum number of names that a field suggests. Other names can still be typed.
const MAX_SUGGESTIONS: usize = 500;

/// Service names for the form's autocompletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallChoices {
    /// Local and imported services.
    pub names: Vec<Str>,
}

impl CallChoices {
    pub(super) fn read(reader: &Reader<'_>, location: &PageLocation, peers: &[PeerRow]) -> Self {
        let partition = &location.tenancy.partition;
        let local = service_names(reader, location, Scope::local(partition));
        let imported = peers
            .iter()
            .flat_map(|peer| service_names(reader, location, Scope::peer(partition, &peer.name)));
        let all: BTreeSet<Str> = local.into_iter().chain(imported).collect();
        Self { names: all.into_iter().take(MAX_SUGGESTIONS).collect() }
    }
}
