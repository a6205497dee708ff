//! Describes a written row as a change, unless only the servers' own bookkeeping differs.

use model::{
    ConfigEntry, Indexed, PeeringState,
    change::{Action, Change, ObjectKind},
    connect::CaState,
    peering::StoredPeering,
    tenancy::DEFAULT,
};

use crate::{
    AclCommand, Command, Key, Store, TableId, Touched,
    apply::config_rows::is_same_apart_from_status, table::Table,
};

/// One key in the versions of the store before and after a command.
struct Versions<'s> {
    before: &'s Store,
    after: &'s Store,
    key: &'s Key,
}

impl<'s> Versions<'s> {
    fn of<V: 's>(&self, table: fn(&Store) -> &Table<V>) -> [Option<&'s V>; 2] {
        [self.before, self.after].map(|store| table(store).get(self.key).map(|row| &**row))
    }

    fn compare<V: Indexed + 's>(&self, table: fn(&Store) -> &Table<V>) -> Option<(&'s V, Action)> {
        difference(self.of(table), V::same_content)
    }

    /// Describes a row whose key is its partition, namespace and ID.
    fn acl_object(&self, kind: ObjectKind, name: &str, action: Action) -> Option<Change> {
        let [partition, namespace, _] = self.key.parts_exact::<3>()?;
        Some(Change::new(kind, name, action).within(&partition, &namespace))
    }
}

fn difference<V>(rows: [Option<&V>; 2], is_same: impl Fn(&V, &V) -> bool) -> Option<(&V, Action)> {
    match rows {
        [None, None] => None,
        [None, Some(new)] => Some((new, Action::Created)),
        [Some(old), None] => Some((old, Action::Deleted)),
        [Some(old), Some(new)] => (!is_same(old, new)).then_some((new, Action::Updated)),
    }
}

pub(super) fn change(
    command: &Command,
    before: &Store,
    after: &Store,
    touched: &Touched,
) -> Option<Change> {
    let row = Versions { before, after, key: &touched.key };
    match touched.table {
        TableId::Config => config_entry(&row),
        TableId::Peerings => ended_peering(&row),
        TableId::Secrets => {
            let action = match command {
                Command::PeeringGenerate { .. } => Action::TokenGenerated,
                Command::PeeringEstablish { .. } | Command::PeeringPromote { .. } => {
                    Action::Established
                }
                _ => return None,
            };
            Some(peering(after.peerings.get(after.peerings_by_id.get(row.key)?)?, action))
        }
        TableId::PeerGroups => {
            difference(row.of(|it| &it.peer_groups), |old, new| old == new)?;
            Some(peering(after.peerings.get(row.key)?, Action::GroupChanged))
        }
        TableId::PeeringTerms => {
            let (terms, action) = row.compare(|it| &it.peering_terms)?;
            Some(Change::new(ObjectKind::Terms, &terms.name, action).within(&terms.partition, ""))
        }
        TableId::ImportQuota => {
            row.compare(|it| &it.import_quota)?;
            Some(Change::new(ObjectKind::ImportQuota, "", Action::Updated))
        }
        TableId::JoinedHosts => match row.of(|it| &it.joined_hosts) {
            [None, Some(new)] => Some(host(&new.partition, &new.node, Action::Added)),
            [Some(old), None] => Some(host(&old.partition, &old.node, Action::Removed)),
            [Some(old), Some(new)] if old.tokens != new.tokens => {
                Some(host(&new.partition, &new.node, Action::Updated))
            }
            _ => None,
        },
        TableId::Removals => {
            let [None, Some(new)] = row.of(|it| &it.removals) else { return None };
            Some(host(&new.partition, &new.node, Action::Removed))
        }
        TableId::JoinTokens => {
            let (token, action) = match row.of(|it| &it.join_tokens).map(|it| Some(&it?.info)) {
                [None, Some(new)] => (new, Action::Created),
                [Some(old), Some(new)] if new.revoked && !old.revoked => (new, Action::Revoked),
                _ => return None,
            };
            Some(Change::new(ObjectKind::JoinToken, &token.id, action).within(&token.partition, ""))
        }
        TableId::AclTokens => {
            let (token, action) = row.compare(|it| &it.acl_tokens)?;
            let is_login = !token.auth_method.is_empty();
            let kind = if is_login { ObjectKind::LoginToken } else { ObjectKind::AclToken };
            let has_expired = matches!(command, Command::Acl(AclCommand::Expire));
            let action = if has_expired { Action::Expired } else { action };
            row.acl_object(kind, &token.accessor_id, action)
        }
        TableId::AclPolicies => {
            let (policy, action) = row.compare(|it| &it.acl_policies)?;
            row.acl_object(ObjectKind::AclPolicy, &policy.name, action)
        }
        TableId::AclRoles => {
            let (role, action) = row.compare(|it| &it.acl_roles)?;
            row.acl_object(ObjectKind::AclRole, &role.name, action)
        }
        TableId::AclAuthMethods => {
            let (method, action) = row.compare(|it| &it.acl_auth_methods)?;
            row.acl_object(ObjectKind::AuthMethod, &method.name, action)
        }
        TableId::AclBindingRules => {
            let (rule, action) = row.compare(|it| &it.acl_binding_rules)?;
            row.acl_object(ObjectKind::BindingRule, &rule.id, action)
        }
        TableId::Partitions => {
            let (partition, action) = row.compare(|it| &it.partitions)?;
            let action = if partition.deleted_at.is_some() { Action::Deleted } else { action };
            Some(
                Change::new(ObjectKind::Partition, &partition.name, action)
                    .within(DEFAULT, DEFAULT),
            )
        }
        TableId::Namespaces => {
            let (namespace, action) = row.compare(|it| &it.namespaces)?;
            let action = if namespace.deleted_at.is_some() { Action::Deleted } else { action };
            let change = Change::new(ObjectKind::Namespace, &namespace.name, action);
            Some(change.within(&namespace.partition, DEFAULT))
        }
        TableId::Ca => mesh_ca(&row),
        TableId::AgentCa => {
            let [old, new] = row.of(|it| &it.agent_ca);
            (old?.generation != new?.generation)
                .then(|| Change::new(ObjectKind::Ca, "agent", Action::Rotated))
        }
        _ => None,
    }
}

fn config_entry(row: &Versions<'_>) -> Option<Change> {
    let (entry, action) = difference(row.of(|it| &it.config), is_same_apart_from_status)?;
    let kind = match entry {
        ConfigEntry::ServiceIntentions(_) => ObjectKind::Intentions,
        _ if entry.kind() == "bound-api-gateway" => return None,
        _ => ObjectKind::ConfigEntry,
    };
    let tenancy = entry.tenancy();
    let is_shared = ConfigEntry::is_shared_kind(entry.kind());
    let namespace = if is_shared { "" } else { &**tenancy.namespace() };
    let change = Change::new(kind, entry.name(), action).within(tenancy.partition(), namespace);
    Some(Change { subkind: entry.kind().into(), ..change })
}

fn ended_peering(row: &Versions<'_>) -> Option<Change> {
    let [old, new] = row.of(|it| &it.peerings);
    let old = old.filter(|old| old.peering.deleted_at.is_none())?;
    let is_terminated = |it: &StoredPeering| it.peering.state == PeeringState::Terminated;
    if new.is_some_and(is_terminated) && !is_terminated(old) {
        return Some(peering(old, Action::Terminated));
    }
    new.is_none_or(|new| new.peering.deleted_at.is_some()).then(|| peering(old, Action::Deleted))
}

fn peering(row: &StoredPeering, action: Action) -> Change {
    Change::new(ObjectKind::Peering, &row.peering.name, action).within(&row.peering.partition, "")
}

fn host(partition: &str, node: &str, action: Action) -> Change {
    Change::new(ObjectKind::Host, "", action).within(partition, "").on_node(node)
}

fn mesh_ca(row: &Versions<'_>) -> Option<Change> {
    let [Some(old), Some(new)] = row.of(|it| &it.ca) else { return None };
    let root = |ca: &CaState| ca.roots.iter().find(|it| it.active).map(|it| it.id.clone());
    let vault = |ca: &CaState| ca.vault.as_ref().map(|it| it.settings.clone());
    let action = if root(old) != root(new) {
        Action::Rotated
    } else if old.config != new.config || vault(old) != vault(new) {
        Action::Updated
    } else {
        return None;
    };
    Some(Change::new(ObjectKind::Ca, "mesh", action))
}
