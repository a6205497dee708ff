//! Status of API gateways and routes. Servers write it; a status echoed back by a client is
//! ignored.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{ConfigEntry, ResourceReference, settings::Setting};
use crate::{Str, Timestamp, shape::null_when_empty_list, stored_times::optional_time_text};

/// Reconciliation status of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Status {
    #[serde(with = "null_when_empty_list")]
    pub conditions: Vec<Condition>,
}

/// A status condition of an entry or one of its parts.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Condition {
    /// Condition type: `Accepted`, `Bound`, `Conflicted` or `ResolvedRefs`.
    #[serde(rename = "Type")]
    pub kind: Str,
    /// Status of the condition: `True` or `False`.
    pub status: Str,
    /// Machine-readable reason.
    pub reason: Str,
    /// Human-readable explanation.
    pub message: Str,
    /// The listener or parent gateway that the condition applies to. An empty name means the entry
    /// itself.
    pub resource: ResourceReference,
    /// Time at which the condition last changed.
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
    /// Compares two conditions, ignoring their transition times.
    fn eq_ignoring_time(&self, other: &Self) -> bool {
        let last_transition_time = self.last_transition_time;
        *self == Self { last_transition_time, ..other.clone() }
    }
}

impl ConfigEntry {
    /// Returns the status, or `None` for kinds that have none.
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

    /// Copies the status from `stored`, the previous version of this entry.
    pub fn copy_status_from(&mut self, stored: &Self) {
        if let (Some(status), Some(stored_status)) = (self.status_mut(), stored.status()) {
            status.clone_from(stored_status);
        }
    }

    /// Returns a copy of the entry with the given status conditions. Returns `None` if the
    /// conditions are unchanged or the kind has no status. New or changed conditions get `now` as
    /// their transition time.
    pub(crate) fn with_conditions(
        &self,
        mut conditions: Vec<Condition>,
        now: Timestamp,
    ) -> Option<Self> {
        let before = &self.status()?.conditions;
        for condition in &mut conditions {
            let old = before.iter().find(|old| old.eq_ignoring_time(condition));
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
