//! Reads the record of changes with a reader's permissions.

use std::cmp::Reverse;

use model::{
    Caller, NodeName, PeerName, ServiceName, Str, Tenancy, Timestamp,
    acl::{
        Access::{Read, Write},
        Names, Permission, Required, Resource,
    },
    change::{Change, ChangeLog, ObjectKind, RecentChanges},
    config_entry::permissions::required_to_read,
    peering::referenced_group,
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};

use super::{KeyListPolicy, LeaderView, Query, is_allowed};
use crate::{Key, Reader, apply::changes::is_recording, peer_groups};

/// Query for the changes in a tenancy, its partition and the whole cluster. An empty filter matches
/// every change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangeList {
    pub tenancy: Tenancy,
    pub since: Timestamp,
    pub kind: Str,
    pub service: ServiceName,
    pub peer: PeerName,
    pub node: NodeName,
    /// Maximum number of changes, or 0 for all.
    pub limit: usize,
}

impl ChangeList {
    /// Runs the query. Names, the period and the limit apply after the ACLs, so that neither a
    /// count nor the mark of a filtered result confirms a guess about a hidden change.
    pub fn select(&self, reader: &Reader<'_>) -> RecentChanges {
        let Tenancy { partition, namespace } = &self.tenancy;
        let mut list =
            RecentChanges { recording: is_recording(reader.store), ..RecentChanges::default() };
        for log in logs(reader, partition) {
            let Some(kind) = log.changes.first().map(|it| it.kind.as_str()) else { continue };
            if !self.kind.is_empty() && *self.kind != *kind {
                continue;
            }
            let all = log.changes.iter();
            for change in all.filter(|it| it.namespace.is_empty() || is_in_namespace(it, namespace))
            {
                let visible = redact(reader, partition, change);
                reader.mark_filtered(visible.is_none());
                list.changes.extend(visible.filter(|it| self.matches(reader, it)));
            }
            // Another team's changes may have evicted all that the reader could see.
            if let Some(until) = log.evicted_until.filter(|until| *until >= self.since)
                && (allows(reader, &any_service(partition))
                    || log.changes.iter().any(|it| allows(reader, &required(it, partition))))
            {
                list.evicted_until.insert(kind.into(), until);
            }
        }
        list.changes.sort_by_key(|change| Reverse(change.index));
        if self.limit > 0 {
            list.omitted = list.changes.len().saturating_sub(self.limit);
            list.changes.truncate(self.limit);
        }
        list
    }

    fn matches(&self, reader: &Reader<'_>, change: &Change) -> bool {
        let Self { tenancy, since, service, peer, node, .. } = self;
        change.time >= *since
            && (service.is_empty() || changes_service(change, &tenancy.namespace, service))
            && (peer.is_empty() || changes_peer(reader, change, peer))
            && (node.is_empty() || node.matches(&change.node))
    }
}

impl Query for ChangeList {
    type Output = RecentChanges;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> RecentChanges {
        self.select(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(output: &RecentChanges) -> usize {
        output.changes.len()
    }
}

/// Returns the readable changes of `partition` and of the whole cluster that `is_wanted` selects,
/// in no particular order. Does not mark the reader's result as filtered.
///
/// Reads only the kinds that can lie on a call's path, so that a login wakes no report.
pub fn visible_changes(
    reader: &Reader<'_>,
    partition: &str,
    is_wanted: &dyn Fn(&Change) -> bool,
) -> Vec<Change> {
    let keys = [
        ("", ObjectKind::Ca),
        ("", ObjectKind::Cluster),
        ("", ObjectKind::ImportQuota),
        (partition, ObjectKind::ConfigEntry),
        (partition, ObjectKind::Intentions),
        (partition, ObjectKind::Peering),
        (partition, ObjectKind::Terms),
        (partition, ObjectKind::Gateway),
        (partition, ObjectKind::Host),
        (partition, ObjectKind::Maintenance),
    ]
    .map(|(owner, kind)| Key::of(&[owner, kind.as_str()]));
    let rows = keys.iter().filter_map(|key| reader.get(&reader.store.changes, key));
    let all = rows.flat_map(|log| &log.changes);
    all.filter(|it| is_wanted(it)).filter_map(|it| redact(reader, partition, it)).collect()
}

/// Returns `true` if the object belongs to `service`, or is an intention for all services.
pub fn changes_service(change: &Change, namespace: &str, service: &ServiceName) -> bool {
    change.names_service()
        && is_in_namespace(change, namespace)
        && (service.matches(&change.name) || ServiceName::of(&change.name).is_wildcard())
}

/// Returns `true` if the object is the peering or the terms of `peer`, or the terms of its group.
pub fn changes_peer(reader: &Reader<'_>, change: &Change, peer: &PeerName) -> bool {
    let is_own_group = |group: &str| {
        peer_groups::group_of(reader, &change.partition, peer).as_deref() == Some(group)
    };
    matches!(change.kind, ObjectKind::Peering | ObjectKind::Terms)
        && (peer.matches(&change.name) || referenced_group(&change.name).is_some_and(is_own_group))
}

/// Either side may be the wildcard: the request's namespace, or an intention's.
fn is_in_namespace(change: &Change, namespace: &str) -> bool {
    namespace_matches(namespace, &change.namespace)
        || namespace_matches(&change.namespace, namespace)
}

fn logs<'s>(reader: &Reader<'s>, partition: &str) -> Vec<&'s ChangeLog> {
    let rows = ["", partition].map(|it| reader.range(&reader.store.changes, &Key::of(&[it])));
    rows.into_iter().flatten().map(|(_, log)| &**log).collect()
}

fn allows(reader: &Reader<'_>, required: &Required) -> bool {
    is_allowed(reader, |acl| required.is_met(&Caller::ANONYMOUS, &|it| acl.allows(it)))
}

fn redact(reader: &Reader<'_>, partition: &str, change: &Change) -> Option<Change> {
    let mut change = allows(reader, &required(change, partition)).then(|| change.clone())?;
    if !allows(reader, &Permission::unnamed(Resource::Acl, Read, &change.tenancy())) {
        change.accessor = Str::default();
    }
    Some(change)
}

/// Returns the permissions that a reader of `partition` needs for `change`.
fn required(change: &Change, partition: &str) -> Required {
    let tenancy = change.tenancy();
    let read = |resource| Permission::unnamed(resource, Read, &tenancy);
    let node = || Permission::named(Resource::Node, Read, &tenancy, &change.node);
    // This permission also allows a snapshot, which contains the whole record.
    let everything = || Permission::unnamed(Resource::Acl, Write, &Tenancy::default());
    if change.truncated {
        return everything();
    }
    match change.kind {
        ObjectKind::ConfigEntry | ObjectKind::Intentions => {
            required_to_read(&tenancy, &change.subkind, &change.name)
        }
        ObjectKind::Peering | ObjectKind::Terms => read(Resource::Peering),
        ObjectKind::Host => node(),
        ObjectKind::Maintenance if change.name.is_empty() => node(),
        ObjectKind::Gateway | ObjectKind::Maintenance => {
            let service = Permission::named(Resource::Service, Read, &tenancy, &change.name);
            Required::All(vec![node(), service])
        }
        ObjectKind::JoinToken
        | ObjectKind::AclToken
        | ObjectKind::LoginToken
        | ObjectKind::AclPolicy
        | ObjectKind::AclRole
        | ObjectKind::AuthMethod
        | ObjectKind::BindingRule => read(Resource::Acl),
        ObjectKind::ImportQuota | ObjectKind::Partition | ObjectKind::Namespace => {
            read(Resource::Operator)
        }
        // These changes affect every service, and name no object of a tenant.
        ObjectKind::Ca | ObjectKind::Cluster => {
            Required::Any(vec![read(Resource::Operator), any_service(partition)])
        }
        ObjectKind::Unspecified | ObjectKind::Other(_) => everything(),
    }
}

fn any_service(partition: &str) -> Required {
    Required::Permission(Permission {
        resource: Resource::Service,
        access: Read,
        names: Names::Any,
        tenancy: Tenancy::all_namespaces(partition),
    })
}
