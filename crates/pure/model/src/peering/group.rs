//! Peer groups. A group is only a name: exports, intentions and terms refer to it as the peer
//! `group:NAME`, which is not a valid name for a peering.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{name::group_reference, terms::PeeringTerms};
use crate::{
    PeerName, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
};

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
