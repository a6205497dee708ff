//! Intentions flattened to one rule per source and destination.

use std::{cmp::Reverse, fmt};

use model::{
    ConfigEntry, Str,
    config_entry::{Action, EntryTenancy, JwtRequirement, Source},
    intention::{Caller, Service, iter_intentions, matches_name, sort_intentions},
};
use serde::{Deserialize, Serialize};

/// One source of a `service-intentions` entry, with its destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rule {
    /// Destination service; `*` matches every service.
    pub destination: Str,
    /// Partition and namespace of the destination.
    #[serde(rename = "Place")]
    pub tenancy: EntryTenancy,
    /// The source and its action or permissions.
    pub source: Source,
    /// The config entry's JWT requirement, which every request that the rule allows must meet. If
    /// set, it names at least one provider.
    #[serde(rename = "JWT", default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtRequirement>,
}

/// Returns the intentions in `entries` that apply to `destination`, in precedence order.
pub fn rules<'e>(
    entries: impl IntoIterator<Item = &'e ConfigEntry>,
    destination: &Service,
) -> Vec<Rule> {
    let mut intentions = sort_intentions(
        iter_intentions(entries).filter(|intention| intention.matches_destination(destination)),
    );
    // Source names match case-insensitively. If two sources differ only in case, sort the deny rule
    // first so that it takes precedence.
    intentions.sort_by_cached_key(|intention| {
        let Source { precedence, peer, name, .. } = intention.source;
        (Reverse(*precedence), peer.unicode_key(), name.key(), intention.allows())
    });
    intentions
        .into_iter()
        .map(|intention| Rule {
            destination: intention.entry.name.clone(),
            tenancy: intention.entry.tenancy.clone(),
            source: intention.source.clone(),
            jwt: intention.entry.jwt.clone().filter(|jwt| !jwt.providers.is_empty()),
        })
        .collect()
}

impl Rule {
    /// Returns `true` if the rule's source matches `caller`. A source without a peer matches only
    /// local services.
    pub fn matches_caller(&self, caller: &Caller) -> bool {
        matches_name(&self.source.name, &caller.service.name)
            && self.source.peer.matches(&caller.peer)
            && Caller::from_source(&self.source, &self.tenancy)
                .service
                .tenancy_matches(&caller.service)
    }

    /// Returns `true` if the rule allows a whole connection. A rule that
    /// [decides requests](Self::decides_requests) never does.
    pub fn allows(&self) -> bool {
        self.has_allow_action() && self.jwt.is_none()
    }

    /// Returns `true` if the rule has L7 permissions, or allows only the requests with a JWT.
    pub fn decides_requests(&self) -> bool {
        !self.source.permissions.is_empty() || self.has_allow_action() && self.jwt.is_some()
    }

    pub(crate) fn has_allow_action(&self) -> bool {
        self.source.action == Some(Action::Allow)
    }

    /// Returns the requirements that name a provider: those of the permissions, then the entry's.
    pub fn jwt_requirements(&self) -> impl Iterator<Item = &JwtRequirement> {
        let own = self.source.permissions.iter().filter_map(|it| it.jwt.as_ref());
        own.chain(&self.jwt).filter(|jwt| !jwt.providers.is_empty())
    }

    /// Returns the index of the first L7 permission that matches every request. The first match
    /// applies, so neither later permissions nor the default policy are consulted.
    pub fn catch_all_permission(&self) -> Option<usize> {
        let mut conditions = self.source.permissions.iter().map(|it| it.http.as_ref());
        conditions.position(|http| {
            http.is_some_and(|it| {
                &*it.path_prefix == "/" && it.methods.is_empty() && it.header.is_empty()
            })
        })
    }

    /// Returns `false` if the L7 permissions deny every request.
    pub fn may_allow_request(&self, allows_by_default: bool) -> bool {
        if self.has_allow_action() {
            return true;
        }
        let last = self.catch_all_permission();
        let mut consulted =
            self.source.permissions.iter().take(last.map_or(usize::MAX, |at| at + 1));
        consulted.any(|it| it.action == Some(Action::Allow)) || allows_by_default && last.is_none()
    }
}

impl fmt::Display for Rule {
    /// Formats the rule as Consul does, prefixing a source in a peer with the peer's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Caller { peer, service: Service { name, tenancy } } =
            Caller::from_source(&self.source, &self.tenancy);
        if !peer.is_local() {
            write!(f, "peer:{peer}/")?;
        }
        let namespace = self.tenancy.namespace();
        let destination = &self.destination;
        write!(f, "{}/{name} => {namespace}/{destination} (", tenancy.namespace)?;
        if !self.source.legacy_id.is_empty() {
            write!(f, "ID: {}, ", self.source.legacy_id)?;
        }
        write!(f, "Precedence: {}, ", self.source.precedence)?;
        match (self.source.permissions.len(), self.has_allow_action()) {
            (0, true) => f.write_str("Action: ALLOW)"),
            (0, false) => f.write_str("Action: DENY)"),
            (count, _) => write!(f, "Permissions: {count})"),
        }
    }
}
