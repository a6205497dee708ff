//! What became of a gateway or a route. Servers write it; clients send back what they read, which
//! is ignored.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{ConfigEntry, ResourceReference, settings::Setting};
use crate::{Str, Timestamp, shape::null_when_empty_list, stored_times::optional_time_text};

/// What became of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Status {
    /// One for each thing that can be said of the entry or of one of its parts.
    #[serde(with = "null_when_empty_list")]
    pub conditions: Vec<Condition>,
}

/// Something that is true or false of an entry, or of a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Condition {
    /// What is said: `Accepted`, `Bound`, `Conflicted` or `ResolvedRefs`.
    #[serde(rename = "Type")]
    pub kind: Str,
    /// `True` or `False`.
    pub status: Str,
    /// Why, in one word that programs know.
    pub reason: Str,
    /// Why, for people.
    pub message: Str,
    /// The part, or the gateway to which a route is bound; without a name it is the entry.
    pub resource: ResourceReference,
    /// Since when that is so.
    #[serde(with = "optional_time_text")]
    pub last_transition_time: Option<Timestamp>,
}

impl Setting for Status {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
        fields.ignore(&[name]);
        Self::default()
    }
}

impl Condition {
    /// Whether both say the same, whenever they began to.
    fn says_what(&self, other: &Self) -> bool {
        let last_transition_time = self.last_transition_time;
        *self == Self { last_transition_time, ..other.clone() }
    }
}

impl ConfigEntry {
    /// What became of it; `None` for kinds that have no status.
    pub const fn status(&self) -> Option<&Status> {
        match self {
            Self::ApiGateway(entry) => Some(&entry.status),
            Self::HttpRoute(entry) => Some(&entry.status),
            Self::TcpRoute(entry) => Some(&entry.status),
            _ => None,
        }
    }

    const fn status_mut(&mut self) -> Option<&mut Status> {
        match self {
            Self::ApiGateway(entry) => Some(&mut entry.status),
            Self::HttpRoute(entry) => Some(&mut entry.status),
            Self::TcpRoute(entry) => Some(&mut entry.status),
            _ => None,
        }
    }

    /// Takes over what became of `stored`, which this entry is to replace.
    pub fn keep_status_of(&mut self, stored: &Self) {
        if let (Some(status), Some(kept)) = (self.status_mut(), stored.status()) {
            status.clone_from(kept);
        }
    }

    /// The entry with these conditions, each dated `now` unless it held before. `None` if the entry
    /// has them already.
    pub(crate) fn with_conditions(
        &self,
        mut conditions: Vec<Condition>,
        now: Timestamp,
    ) -> Option<Self> {
        let before = &self.status()?.conditions;
        for condition in &mut conditions {
            let old = before.iter().find(|old| old.says_what(condition));
            condition.last_transition_time = old.map_or(Some(now), |old| old.last_transition_time);
        }
        if *before == conditions {
            return None;
        }
        let mut entry = self.clone();
        *entry.status_mut()? = Status { conditions };
        Some(entry)
    }
}
