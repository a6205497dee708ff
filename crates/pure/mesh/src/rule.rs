//! An intention as a plan carries it: one caller of one destination.

use std::{cmp::Reverse, fmt};

use model::{
    ConfigEntry, Str,
    config_entry::{Action, EntryTenancy, Source},
    intention::{Caller, Service, names, sorted, unsorted},
};
use serde::{Deserialize, Serialize};

/// What happens to the calls of one source, taken out of its entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rule {
    /// Whom the entry is about; `*` for every service.
    pub destination: Str,
    /// Where that is.
    pub place: EntryTenancy,
    /// Who calls, and what happens.
    pub source: Source,
}

/// What the intentions of `entries` say about calls to `destination`, the one that decides first.
pub fn rules<'e>(
    entries: impl IntoIterator<Item = &'e ConfigEntry>,
    destination: &Service,
) -> Vec<Rule> {
    let mut about = sorted(unsorted(entries).filter(|one| one.is_to(destination)));
    // Names match in any case, so of two spellings of one caller the stricter must come first.
    about.sort_by_cached_key(|one| {
        let Source { precedence, peer, name, .. } = one.source;
        (Reverse(*precedence), peer.to_lowercase(), name.to_lowercase(), one.allows())
    });
    about
        .into_iter()
        .map(|one| Rule {
            destination: one.entry.name.clone(),
            place: one.entry.tenancy.clone(),
            source: one.source.clone(),
        })
        .collect()
}

impl Rule {
    /// Whether it speaks of this caller. Without a peer it speaks of services of this cluster only.
    pub fn is_from(&self, caller: &Caller) -> bool {
        names(&self.source.name, &caller.service.name)
            && self.source.peer.eq_ignore_ascii_case(&caller.peer)
            && Caller::of(&self.source, &self.place).service.tenancy_fits(&caller.service)
    }

    /// Whether it lets connections through. One with permissions decides request by request, which
    /// is no yes.
    pub fn allows(&self) -> bool {
        self.source.action == Some(Action::Allow)
    }
}

impl fmt::Display for Rule {
    /// In the official words, with the peer before a caller that lives in one.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Caller { peer, service: Service { name, tenancy } } =
            Caller::of(&self.source, &self.place);
        if !peer.is_empty() {
            write!(f, "peer:{peer}/")?;
        }
        let (namespace, destination) = (self.place.namespace(), &self.destination);
        write!(f, "{}/{name} => {namespace}/{destination} (", tenancy.namespace)?;
        if !self.source.legacy_id.is_empty() {
            write!(f, "ID: {}, ", self.source.legacy_id)?;
        }
        write!(f, "Precedence: {}, ", self.source.precedence)?;
        match (self.source.permissions.len(), self.allows()) {
            (0, true) => f.write_str("Action: ALLOW)"),
            (0, false) => f.write_str("Action: DENY)"),
            (count, _) => write!(f, "Permissions: {count})"),
        }
    }
}
