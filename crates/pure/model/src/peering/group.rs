//! Peer groups. A group is only a name: exports, intentions and terms refer to it as the peer
//! `group:NAME`, which is not a valid name for a peering.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    name::{InvalidGroupName, group_reference, validate_group},
    terms::PeeringTerms,
};
use crate::{
    PeerName, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
    sanitize_name,
};

/// The `Meta` key with which a request for a token or a peering names a group, for clients that
/// cannot send `Group`. Only the request has an effect: the stored key grants nothing.
pub const GROUP_META_KEY: &str = "proconsul-group";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidGroupRequest {
    #[error("invalid Meta key {GROUP_META_KEY}: {0}")]
    Name(#[from] InvalidGroupName),
    #[error(
        "Group is \"{}\", but the Meta key {GROUP_META_KEY} is \"{}\"; a peer has one group, so omit either",
        sanitize_name(.field),
        sanitize_name(.meta)
    )]
    Conflict { field: Str, meta: Str },
}

/// Returns the value of [`GROUP_META_KEY`]. An empty value names no group, like an empty `Group`.
pub fn group_in_meta(meta: &BTreeMap<Str, Str>) -> Option<&Str> {
    meta.get(GROUP_META_KEY).filter(|group| !group.is_empty())
}

/// Returns the group that a request names in its `Group` field or its `Meta`.
pub fn requested_group(
    field: Option<Str>,
    meta: &BTreeMap<Str, Str>,
) -> Result<Option<Str>, InvalidGroupRequest> {
    let Some(named) = group_in_meta(meta).cloned() else { return Ok(field) };
    validate_group(&named)?;
    match field {
        Some(field) if field != named => Err(InvalidGroupRequest::Conflict { field, meta: named }),
        _ => Ok(Some(named)),
    }
}

/// The group of a peer, or the group that `group:NAME` refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GroupStatus {
    /// The group's name without the prefix. `None` for a peer in no group.
    pub group: Option<Str>,
    /// The group's terms.
    pub terms: Option<Arc<PeeringTerms>>,
    /// The group that the peer had when its peering ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_group: Option<Str>,
    /// `true` if that group has terms or denials, so that peering again needs `mesh:write`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub former_group_restricts: bool,
    /// `None` for a peer, whose status must not depend on the other members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<PeerName>>,
    /// `true` if no export, intention or terms name the group. Not computed for a peer.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unused: bool,
}

impl GroupStatus {
    pub fn has_no_members(&self) -> bool {
        self.members.as_ref().is_some_and(Vec::is_empty)
    }

    /// Warns of a group that has no effect, which a misspelled name causes.
    pub fn warning(&self) -> Option<String> {
        let name = group_reference(self.group.as_deref()?);
        let name = name.escape_default();
        if self.unused {
            return Some(format!("no export, intention or terms name {name}; check its spelling"));
        }
        self.has_no_members().then(|| format!("{name} has no members; add a peer with -group"))
    }
}

/// The two origins of a member's terms. Either may restrict nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberTerms {
    pub own: PeeringTerms,
    /// The group's terms, whose name is `group:NAME`.
    pub group: PeeringTerms,
}

/// Returns the permissions to join or leave a group, which changes the peer's access.
pub fn required_to_set_group(partition: &str) -> Required {
    let tenancy = Tenancy::of_partition(partition);
    Required::All(vec![
        Permission::unnamed(Resource::Peering, Write, &tenancy),
        Permission::unnamed(Resource::Mesh, Write, &tenancy),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(field: Option<&str>, key: &str, value: &str) -> Result<Option<Str>, String> {
        let meta = BTreeMap::from([(key.into(), value.into())]);
        requested_group(field.map(Str::from), &meta).map_err(|error| error.to_string())
    }

    #[test]
    fn meta_names_the_group_unless_it_conflicts_or_is_invalid() {
        let shops = Ok(Some("shops".into()));
        assert_eq!(request(None, GROUP_META_KEY, "shops"), shops);
        assert_eq!(request(Some("shops"), GROUP_META_KEY, "shops"), shops);
        assert_eq!(request(Some("shops"), GROUP_META_KEY, ""), shops);
        assert_eq!(request(None, GROUP_META_KEY, ""), Ok(None));
        assert_eq!(request(None, "group", "shops"), Ok(None));
        let conflict = request(Some("banks"), GROUP_META_KEY, "shops").unwrap_err();
        assert!(conflict.contains("\"banks\"") && conflict.contains("\"shops\""), "{conflict}");
        for invalid in ["group:shops", "Shops", "unset", "a\nb"] {
            let error = request(None, GROUP_META_KEY, invalid).unwrap_err();
            assert!(error.contains(GROUP_META_KEY) && !error.contains('\n'), "{error}");
        }
    }
}
