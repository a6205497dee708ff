//! An intention flattened into a table row.

use std::sync::Arc;

use model::{
    ConfigEntry, PeerName, ServiceName, Str,
    acl::{Access, Permission, Resource},
    config_entry::{IntentionPermission, JwtRequirement},
    intention::{Intention, Service, sorted_by_precedence},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};
use state::Reader;
use troubleshoot::{authorization::Effect, groups};

use super::permissions::describe_missing;
use crate::{location::full_name, url::element_id};

/// A single intention: source, destination and effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The source's peer; empty if local.
    pub peer: PeerName,
    /// Source service name, or `*`.
    pub source: ServiceName,
    pub source_namespace: Str,
    /// The source's partition. It is empty if the source is in the destination's partition or in a
    /// peer.
    pub source_partition: Str,
    /// The sameness group whose members are the source; empty for a single cluster.
    pub sameness_group: Str,
    /// The peer group from which `peer` inherits the intention, as `group:NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_from: Option<PeerName>,
    /// Destination service name, or `*`.
    pub destination: ServiceName,
    /// The destination's namespace.
    pub namespace: Str,
    pub effect: Effect,
    /// L7 permissions, in the order in which they are evaluated.
    pub permissions: Vec<IntentionPermission>,
    /// The JWT that the destination's entry requires of every request that it allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtRequirement>,
    pub description: Str,
    /// The permission needed to edit the intention, if the caller lacks it.
    pub missing_permission: Option<Str>,
}

impl Rule {
    /// Returns the intentions of `entries`, highest precedence first.
    pub(super) fn from_entries(reader: &Reader<'_>, entries: &[Arc<ConfigEntry>]) -> Vec<Self> {
        let all = sorted_by_precedence(entries.iter().map(|entry| &**entry));
        let with_permission = |intention: &Intention<'_>| {
            let Service { name, tenancy } = intention.destination();
            let write_permission =
                Permission::named(Resource::Intention, Access::Write, &tenancy, name.as_shared());
            Self {
                missing_permission: reader
                    .missing_permission(&write_permission)
                    .map(describe_missing),
                ..Self::new(intention)
            }
        };
        all.iter().map(with_permission).collect()
    }

    /// Converts an intention of an entry whose groups were replaced by their members.
    pub(super) fn expanded(reader: &Reader<'_>, intention: &Intention<'_>) -> Self {
        let entry = intention.entry;
        let inherited_from =
            groups::of_source(reader, &entry.tenancy, &entry.name, intention.source);
        Self { inherited_from, ..Self::new(intention) }
    }

    pub(super) fn new(intention: &Intention<'_>) -> Self {
        let (caller, destination) = (intention.caller(), intention.destination());
        let partition = caller.service.tenancy.partition;
        let is_same_partition =
            !caller.peer.is_local() || partition == destination.tenancy.partition;
        Self {
            source_partition: if is_same_partition { "".into() } else { partition },
            peer: caller.peer,
            source: caller.service.name,
            source_namespace: caller.service.tenancy.namespace,
            destination: destination.name,
            namespace: destination.tenancy.namespace,
            effect: match (intention.allows(), intention.source.permissions.is_empty()) {
                (true, _) => Effect::Allow,
                (false, true) => Effect::Deny,
                (false, false) => Effect::L7,
            },
            sameness_group: intention.source.sameness_group.clone(),
            permissions: intention.source.permissions.clone(),
            jwt: intention.entry.jwt.clone().filter(|jwt| !jwt.providers.is_empty()),
            description: intention.source.description.clone(),
            missing_permission: None,
            inherited_from: None,
        }
    }

    /// Returns `true` if the action is `allow`, but only for requests with a JWT.
    pub(crate) fn allows_only_with_jwt(&self) -> bool {
        self.effect == Effect::Allow && self.jwt.is_some()
    }

    /// Returns the HTML `id` of the row.
    pub(crate) fn element_id(&self) -> String {
        let Self { peer, source_namespace, source, namespace, destination, .. } = self;
        match &*self.source_partition {
            _ if !self.sameness_group.is_empty() => {
                let group = &self.sameness_group;
                element_id("rg", &[group, source_namespace, source, namespace, destination])
            }
            "" => element_id("r", &[peer, source_namespace, source, namespace, destination]),
            other => element_id("rp", &[other, source_namespace, source, namespace, destination]),
        }
    }

    /// Formats the API's `source` and `destination` parameters. Both state their namespace, which
    /// need not be that of the page.
    pub(crate) fn api_names(&self) -> [String; 2] {
        let source = model::FullName {
            peer: &self.peer,
            partition: &self.source_partition,
            namespace: &self.source_namespace,
            name: &self.source,
        };
        let destination = model::FullName::in_namespace(&self.namespace, &self.destination);
        [source.to_string(), destination.to_string()]
    }

    /// Formats the source without its peer: `web`, `team/web` or `finance/team/web`.
    pub(crate) fn source_name(&self) -> String {
        match &*self.source_partition {
            "" => full_name(&self.source_namespace, &self.source),
            partition => model::FullName::in_namespace(&self.source_namespace, &self.source)
                .or_tenancy(partition, "")
                .to_string(),
        }
    }

    /// Returns `true` if this intention can be edited in the form for `namespace`. The form has no
    /// namespace or partition fields, so it cannot edit intentions that refer to another namespace
    /// or partition, or to a sameness group.
    pub(crate) fn is_editable_in(&self, namespace: &str) -> bool {
        let source_namespace = if self.peer.is_local() { namespace } else { DEFAULT };
        *self.namespace == *namespace
            && *self.source_namespace == *source_namespace
            && self.source_partition.is_empty()
            && self.is_addressable()
    }

    /// Returns `false` if the intention API would select another intention: it has no name for a
    /// sameness group, and reads the text before a slash as a namespace.
    pub(crate) fn is_addressable(&self) -> bool {
        self.sameness_group.is_empty()
            && !self.source.contains('/')
            && !self.destination.contains('/')
    }

    /// Formats the destination: `db` or `team/db`.
    pub(crate) fn destination_name(&self) -> String {
        full_name(&self.namespace, &self.destination)
    }
}
