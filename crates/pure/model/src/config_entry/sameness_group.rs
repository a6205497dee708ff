//! The `sameness-group` config entry, which lists the partitions and peers whose services of equal
//! name are interchangeable.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use syntax::decoder::{Fields, Problem};

use super::{
    EntryTenancy, InvalidEntry, read_meta,
    reading::read_bool,
    validation::{reject, validate_entry_meta},
};
use crate::{PeerName, Str, label::is_dns_label, shape};

/// Maximum number of members. Each one becomes a failover target or an intention source.
const MAX_MEMBERS: usize = 256;

/// A `sameness-group` config entry. Exports, intentions, resolvers and prepared queries of the same
/// partition refer to it by name.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SamenessGroup {
    pub name: Str,
    /// If `true`, every service of the partition that has no resolver fails over to the members.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub default_for_failover: bool,
    /// If `true`, the entry's own partition is the first member.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub include_local: bool,
    /// Members in failover order. Read them with [`Self::all_members`].
    pub members: Vec<GroupMember>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

/// A partition of this cluster or a peer. Exactly one field is set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GroupMember {
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub peer: PeerName,
}

impl SamenessGroup {
    /// Returns the members in failover order, with `IncludeLocal` applied.
    pub fn all_members(&self) -> Vec<GroupMember> {
        let local = self.include_local.then(|| GroupMember::partition(self.tenancy.partition()));
        let others = self.members.iter().filter(|member| Some(*member) != local.as_ref());
        local.iter().chain(others).cloned().collect()
    }

    pub(super) fn read(fields: &mut Fields<'_, '_>, _: &mut Vec<Problem>) -> Self {
        Self {
            name: fields.text("Name"),
            default_for_failover: read_bool(fields, "DefaultForFailover"),
            include_local: read_bool(fields, "IncludeLocal"),
            members: fields.objects("Members", |fields| GroupMember {
                partition: fields.text("Partition"),
                peer: fields.text("Peer").into(),
            }),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        validate_entry_meta(&self.meta)?;
        if !is_dns_label(&self.name) {
            return reject(
                "Name is required, and may contain only lowercase letters, digits and dashes",
            );
        }
        if self.members.len() > MAX_MEMBERS {
            return reject(format!("Members has more than {MAX_MEMBERS} elements"));
        }
        let mut seen = BTreeSet::new();
        for (i, member) in self.members.iter().enumerate() {
            let problem = if member.partition.is_empty() == member.peer.is_local() {
                "set exactly one of Partition and Peer"
            } else if !is_dns_label(&member.partition) && !is_dns_label(&member.peer) {
                "a name may contain only lowercase letters, digits and dashes"
            } else if !seen.insert(member) {
                "this member is listed more than once"
            } else {
                continue;
            };
            return reject(format!("Members[{i}]: {problem}"));
        }
        let members = self.all_members();
        if members.is_empty() {
            return reject("At least one member is required");
        }
        let local = GroupMember::partition(self.tenancy.partition());
        if self.default_for_failover && !members.contains(&local) {
            return reject(
                "DefaultForFailover requires the local partition as a member; set IncludeLocal",
            );
        }
        Ok(())
    }
}

impl GroupMember {
    pub fn partition(name: &Str) -> Self {
        Self { partition: name.clone(), peer: PeerName::local() }
    }

    pub fn peer(name: &PeerName) -> Self {
        Self { partition: Str::default(), peer: name.clone() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::config_entry::{ConfigEntry, EntryKind};

    fn members(mut json: Value) -> Result<Vec<String>, String> {
        json["Kind"] = "sameness-group".into();
        json["Name"] = "group".into();
        let mut entry = ConfigEntry::decode(&json).unwrap();
        entry.normalize().map_err(|error| error.to_string())?;
        let members = SamenessGroup::of(&entry).unwrap().all_members();
        Ok(members.iter().map(|member| format!("{}/{}", member.partition, member.peer)).collect())
    }

    #[test]
    fn include_local_puts_the_local_partition_first() {
        let listed = json!([{"Peer": "east"}, {"Partition": "default"}]);
        assert_eq!(members(json!({"Members": listed})).unwrap(), ["/east", "default/"]);
        let with_local = json!({"Members": listed, "include_local": true});
        assert_eq!(members(with_local).unwrap(), ["default/", "/east"]);
    }

    #[test]
    fn rejects_invalid_members() {
        let many: Vec<Value> = (0..257).map(|n| json!({"Peer": format!("p{n}")})).collect();
        for (json, expected) in [
            (json!({}), "At least one member"),
            (json!({"Members": [{}]}), "Members[0]: set exactly one"),
            (json!({"Members": [{"Peer": "a", "Partition": "b"}]}), "Members[0]: set exactly one"),
            (json!({"Members": [{"Peer": "*"}]}), "Members[0]: a name may contain only"),
            (json!({"Members": [{"Peer": "a"}, {"Peer": "a"}]}), "Members[1]: this member is"),
            (json!({"Members": [{"Peer": "group:a"}]}), "Members[0]: a name may contain only"),
            (json!({"Members": many}), "Members has more than 256"),
            (json!({"Members": [{"Peer": "a"}], "DefaultForFailover": true}), "DefaultForFailover"),
        ] {
            let error = members(json).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
