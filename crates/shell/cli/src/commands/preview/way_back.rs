//! Builds the commands that undo a write, for the user to copy.

use model::tenancy::DEFAULT;
use syntax::shell::{quote_arguments, quoted};
use troubleshoot::preview::{Effect, ObjectChange};

use super::Effects;
use crate::client::flags::ClientFlags;

/// A config entry as a command addresses it. An empty tenancy is that of the flags.
#[derive(Default)]
pub(crate) struct EntryId {
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) partition: String,
    pub(crate) namespace: String,
}

impl EntryId {
    pub(crate) fn new(kind: &str, name: &str) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned(), ..Self::default() }
    }

    fn of(change: &ObjectChange) -> Self {
        Self {
            partition: change.partition.to_string(),
            namespace: change.namespace.to_string(),
            ..Self::new(&change.kind, &change.name)
        }
    }
}

/// The flags that chose the target of a write. A command without them would change another cluster
/// or tenancy. The environment needs no repeating, and a token is never printed.
#[derive(Default)]
pub(crate) struct WayBack {
    address: Option<String>,
    datacenter: Option<String>,
    partition: Option<String>,
    namespace: Option<String>,
}

impl WayBack {
    pub(super) fn new(http: &ClientFlags) -> Self {
        Self {
            address: http.address.clone(),
            datacenter: http.datacenter.clone(),
            partition: http.partition.clone(),
            namespace: http.namespace.clone(),
        }
    }

    /// Returns a command for a peering: `consul peering`, then `words`, which must be quoted.
    pub(crate) fn peering(&self, words: &str) -> String {
        format!("consul peering {words}{}", self.target("", ""))
    }

    /// Returns the command that deletes one intention.
    pub(crate) fn intention_delete(&self, source: &str, destination: &str) -> String {
        let target = self.target("", "");
        format!("consul intention delete{target} {}", quote_arguments(&[source, destination]))
    }

    /// Returns the commands that undo writes of config entries, the last write first. `addressed`
    /// stands in for the entries if there is no preview.
    pub(crate) fn entries(&self, effects: &Effects, addressed: &[EntryId]) -> Vec<String> {
        match effects.preview() {
            Some(preview) => self.changes(&preview.changes),
            // If the write changed nothing, a rollback would undo the change before it.
            None => addressed
                .iter()
                .rev()
                .map(|id| format!("see {}", self.entry("history", id)))
                .collect(),
        }
    }

    /// Returns the commands that undo `changes` of config entries, the last one first.
    pub(crate) fn changes(&self, changes: &[ObjectChange]) -> Vec<String> {
        let changed = changes.iter().rev().filter(|change| change.effect != Effect::Unchanged);
        let undo = |change: &ObjectChange| match change.effect {
            Effect::Created => self.entry("delete", &EntryId::of(change)),
            _ if change.has_history => self.entry("rollback", &EntryId::of(change)),
            _ => {
                format!("write the previous {}/{} again; it is not saved", change.kind, change.name)
            }
        };
        changed.map(undo).collect()
    }

    fn entry(&self, verb: &str, id: &EntryId) -> String {
        let entry = flags([("kind", Some(&*id.kind)), ("name", Some(&*id.name))]);
        format!("consul config {verb}{entry}{}", self.target(&id.partition, &id.namespace))
    }

    fn target(&self, partition: &str, namespace: &str) -> String {
        flags([
            ("partition", tenancy(partition, self.partition.as_deref())),
            ("namespace", tenancy(namespace, self.namespace.as_deref())),
            ("datacenter", self.datacenter.as_deref()),
            ("http-addr", self.address.as_deref()),
        ])
    }
}

/// Returns the value of a tenancy flag, which is omitted for the default unless it was `given`.
fn tenancy<'a>(actual: &'a str, given: Option<&'a str>) -> Option<&'a str> {
    match actual {
        "" => given,
        DEFAULT => given.and(Some(DEFAULT)),
        actual => Some(actual),
    }
}

fn flags<'a>(values: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let given = values.into_iter().filter_map(|(name, value)| Some((name, value?)));
    given.map(|(name, value)| format!(" -{name} {}", quoted(value))).collect()
}
