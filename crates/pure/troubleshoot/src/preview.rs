//! Predicts the effect of writes, from the store before and after them.
//!
//! The leader applies the writes to a copy of its store. [`Trial::evaluate`] then compares the two
//! versions in three ways:
//!
//! * `pairs` lists the calls of the last hour and the declared upstreams. Each is evaluated in both
//!   versions by `version`, with the causes that every other report uses.
//! * `grants` compares the exports, imports and intentions in effect, whether or not they are used.
//! * `unseen` names what neither can tell, so that missing reports never read as missing calls.
//!
//! The evaluation reads everything, and its result is then filtered by the caller's ACLs. A
//! hidden effect makes the verdict unknown.

mod grants;
mod objects;
mod pairs;
mod result;
mod unseen;
mod version;

use std::collections::BTreeSet;

use mesh::{DefaultPolicy, traffic::RecentPairs};
use model::{Str, acl::Authorizer};
use state::{Store, query::LeaderView};

use self::{grants::Grants, pairs::Pairs, unseen::Unseen, version::Version};
pub use self::{
    objects::Object,
    result::{
        Access, AccessKind, Effect, EndedCall, ObjectChange, Preview, Unknown, UnknownKind, Verdict,
    },
};

/// Maximum number of rows in each list of a preview.
const MAX_ROWS: usize = 1_000;

/// Writes that were applied to a copy of the store.
#[derive(Debug)]
pub struct Trial<'a> {
    pub before: &'a Store,
    pub after: &'a Store,
    /// The object of each write, with that write's effect on it.
    pub writes: Vec<(Object, ObjectChange)>,
    pub history: &'a RecentPairs,
    pub datacenter: &'a Str,
    pub default: DefaultPolicy,
    /// The caller's permissions; `None` if unrestricted.
    pub authorizer: Option<&'a Authorizer>,
}

impl Trial<'_> {
    pub fn evaluate(self, leader: &dyn LeaderView) -> Preview {
        let (objects, changes): (Vec<_>, Vec<_>) = self.writes.into_iter().unzip();
        let mut preview = Preview {
            verdict: Verdict::EndsNoCalls,
            changes,
            ended_calls: Vec::new(),
            new_access: Vec::new(),
            has_hidden_access: false,
            removed_access: Vec::new(),
            unknowns: Vec::new(),
            omitted: 0,
        };
        if preview.changes.iter().all(|it| it.effect == Effect::Unchanged) {
            return preview;
        }
        let viewer = |store| objects::reader_for(store, self.authorizer);
        let mut before = Version::read(self.before, leader, self.datacenter, self.default);
        let mut after = Version::read(self.after, leader, self.datacenter, self.default);
        let pairs = Pairs::read(&before, leader, self.history);
        let calls = pairs.compare(&mut before, &mut after, &viewer(self.before));
        let grants = Grants::compare(&mut before, &mut after);

        let mut unknowns: BTreeSet<Unknown> = calls.unknowns;
        let mut unseen = Unseen::new(&before, viewer(self.before), &pairs, calls.used);
        unknowns.extend(grants.removed.iter().flat_map(|it| unseen.use_of(it)));
        unknowns.extend(grants.per_request.iter().filter_map(|it| unseen.requests_of(it)));
        unknowns.extend(objects.iter().flat_map(|it| unseen.settings_of(it, self.after)));
        unknowns.extend(unseen.stricter_terms(&after));

        preview.ended_calls = calls.ended;
        let reader = viewer(self.after);
        preview.new_access = grants::describe(&grants.added, &reader);
        preview.has_hidden_access = grants.added.iter().any(|it| !it.is_readable(&reader));
        preview.removed_access = grants::describe(&grants.removed, &viewer(self.before));
        preview.unknowns = unknowns.into_iter().collect();
        if !preview.ended_calls.is_empty() {
            preview.verdict = Verdict::EndsCalls;
        } else if !preview.unknowns.is_empty() {
            preview.verdict = Verdict::Unknown;
        }
        preview.omitted = truncate(&mut preview.ended_calls)
            + truncate(&mut preview.new_access)
            + truncate(&mut preview.removed_access)
            + truncate(&mut preview.unknowns);
        preview
    }
}

/// Returns the number of rows that were removed.
fn truncate<T>(rows: &mut Vec<T>) -> usize {
    let omitted = rows.len().saturating_sub(MAX_ROWS);
    rows.truncate(MAX_ROWS);
    omitted
}

#[cfg(test)]
mod tests;
