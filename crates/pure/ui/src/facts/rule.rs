//! One intention in one row.

use std::sync::Arc;

use model::{
    ConfigEntry, Str,
    acl::{Access, Resource, Right},
    intention::{Intention, Service, by_precedence},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};
use state::Reader;

use super::rights::words;
use crate::url::element_id;

/// Who may or may not call what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The caller's peer; empty for this cluster.
    pub peer: Str,
    /// The caller; `*` for all.
    pub source: Str,
    /// The caller's namespace.
    pub source_namespace: Str,
    /// The caller's partition; empty if it is the destination's, and for callers of peers.
    pub source_partition: Str,
    /// What is called; `*` for all.
    pub destination: Str,
    /// Its namespace.
    pub namespace: Str,
    /// What happens.
    pub effect: Effect,
    /// For people.
    pub description: Str,
    /// The right that changing it takes, if the reader lacks it.
    pub lacking: Option<Str>,
}

/// What an intention does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// All calls are let through.
    Allow,
    /// All calls are refused.
    Deny,
    /// Each request is judged by its path, method or headers.
    ByRequest,
}

impl Rule {
    /// The intentions of these entries, the one that decides first.
    pub(super) fn of(reader: &Reader<'_>, entries: &[Arc<ConfigEntry>]) -> Vec<Self> {
        let all = by_precedence(entries.iter().map(|entry| &**entry));
        let with_rights = |one: &Intention<'_>| {
            let Service { name, tenancy } = one.destination();
            let to_write = Right::to(Resource::Intention, Access::Write, &tenancy, &name);
            Self { lacking: reader.lack(&to_write).map(words), ..Self::new(one) }
        };
        all.iter().map(with_rights).collect()
    }

    pub(super) fn new(one: &Intention<'_>) -> Self {
        let (caller, destination) = (one.caller(), one.destination());
        let partition = caller.service.tenancy.partition;
        let is_own = !caller.peer.is_empty() || partition == destination.tenancy.partition;
        Self {
            source_partition: if is_own { "".into() } else { partition },
            peer: caller.peer,
            source: caller.service.name,
            source_namespace: caller.service.tenancy.namespace,
            destination: destination.name,
            namespace: destination.tenancy.namespace,
            effect: match (one.allows(), one.source.permissions.is_empty()) {
                (true, _) => Effect::Allow,
                (false, true) => Effect::Deny,
                (false, false) => Effect::ByRequest,
            },
            description: one.source.description.clone(),
            lacking: None,
        }
    }

    /// The id of its row.
    pub(crate) fn element_id(&self) -> String {
        let Self { peer, source_namespace, source, namespace, destination, .. } = self;
        match &*self.source_partition {
            "" => element_id("r", &[peer, source_namespace, source, namespace, destination]),
            other => element_id("rp", &[other, source_namespace, source, namespace, destination]),
        }
    }

    /// The caller as the API's `source` names it: `web`, `team/web`, `peer:east/web`.
    pub(crate) fn caller(&self) -> String {
        let name = self.source_name();
        if self.peer.is_empty() { name } else { format!("peer:{}/{name}", self.peer) }
    }

    /// The caller without its peer: `web`, `team/web`, `finance/team/web`.
    pub(crate) fn source_name(&self) -> String {
        match &*self.source_partition {
            "" => full_name(&self.source_namespace, &self.source),
            partition => format!("{partition}/{}/{}", self.source_namespace, self.source),
        }
    }

    /// Whether the form on a page of `namespace` writes this intention when given its names. The
    /// form has no fields for namespaces and partitions.
    pub(crate) fn is_in_form_of(&self, namespace: &str) -> bool {
        let callers = if self.peer.is_empty() { namespace } else { DEFAULT };
        *self.namespace == *namespace
            && *self.source_namespace == *callers
            && self.source_partition.is_empty()
    }

    /// The called service as the API's `destination` names it.
    pub(crate) fn called(&self) -> String {
        full_name(&self.namespace, &self.destination)
    }
}

fn full_name(namespace: &str, name: &str) -> String {
    if namespace == DEFAULT { name.to_owned() } else { format!("{namespace}/{name}") }
}
