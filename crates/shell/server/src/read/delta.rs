//! The query results that a server can send to a client agent as a difference between two versions.
//!
//! Their versions share memory, so a clone takes constant time, and a digest, a difference or a
//! patch takes time in proportion to the change.

use mesh::plan::{Endpoints, EndpointsDelta};
use model::acl::Authorizer;
use serde::{Deserialize, Serialize};
use state::{
    feed::{InstanceDelta, InstanceSet},
    query::{AclVisible, MemberInstances},
};

use super::result::Output;

/// The output of an incremental query.
#[derive(Clone, Debug)]
pub(crate) enum Patchable {
    Instances(InstanceSet),
    Group(Option<Vec<MemberInstances>>),
    Endpoints(Endpoints),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Delta {
    Instances(InstanceDelta),
    /// Every member of the new result, in order.
    Group(Vec<MemberInstances<MemberDelta>>),
    Endpoints(EndpointsDelta),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MemberDelta {
    Unchanged,
    Patched(InstanceDelta),
    Replaced(InstanceSet),
}

impl Patchable {
    pub(crate) fn of(output: &dyn Output) -> Option<Self> {
        let instances = output.downcast_ref().ok().cloned().map(Self::Instances);
        instances
            .or_else(|| output.downcast_ref().ok().cloned().map(Self::Group))
            .or_else(|| output.downcast_ref().ok().cloned().map(Self::Endpoints))
    }

    pub(crate) fn output(&self) -> &dyn Output {
        match self {
            Self::Instances(instances) => instances,
            Self::Group(members) => members,
            Self::Endpoints(endpoints) => endpoints,
        }
    }

    pub(crate) fn into_output(self) -> Box<dyn Output> {
        match self {
            Self::Instances(instances) => Box::new(instances),
            Self::Group(members) => Box::new(members),
            Self::Endpoints(endpoints) => Box::new(endpoints),
        }
    }

    pub(crate) fn row_count(&self) -> usize {
        match self {
            Self::Instances(instances) => instances.len(),
            Self::Group(members) => members.iter().flatten().map(|it| it.instances.len()).sum(),
            Self::Endpoints(endpoints) => endpoints.endpoints.len(),
        }
    }

    /// Returns a digest of the whole output. Servers and client agents must agree on it.
    pub(crate) fn digest(&self) -> u64 {
        match self {
            Self::Instances(instances) => instances.digest(),
            Self::Group(members) => members.as_deref().map_or(0, group_digest),
            Self::Endpoints(endpoints) => endpoints.digest(),
        }
    }

    /// Returns the changes since `old`, or `None` if the whole output should be sent.
    pub(crate) fn delta_since(&self, old: &Self) -> Option<Delta> {
        match (self, old) {
            (Self::Instances(new), Self::Instances(old)) => {
                new.delta_since(old).map(Delta::Instances)
            }
            (Self::Group(Some(new)), Self::Group(Some(old))) => {
                Some(Delta::Group(new.iter().map(|member| member_delta(member, old)).collect()))
            }
            (Self::Endpoints(new), Self::Endpoints(old)) => {
                new.delta_since(old).map(Delta::Endpoints)
            }
            _ => None,
        }
    }

    /// Applies a delta. Returns `None` unless the outcome has the given digest.
    pub(crate) fn patched(&self, delta: Delta, digest: u64) -> Option<Self> {
        let patched = match (self, delta) {
            (Self::Instances(old), Delta::Instances(delta)) => {
                Self::Instances(old.patched(&delta)?)
            }
            (Self::Group(Some(old)), Delta::Group(members)) => {
                let members = members.into_iter().map(|member| patch_member(member, old));
                Self::Group(Some(members.collect::<Option<_>>()?))
            }
            (Self::Endpoints(old), Delta::Endpoints(delta)) => {
                Self::Endpoints(old.patched(&delta)?)
            }
            _ => return None,
        };
        (patched.digest() == digest).then_some(patched)
    }

    /// Returns `true` if `authorizer` is known to allow reading every row that `old` lacks.
    pub(crate) fn adds_only_visible_rows(&self, old: &Self, authorizer: &Authorizer) -> bool {
        match (self, old) {
            (Self::Instances(new), Self::Instances(old)) => {
                let mut added = new.changes_from(old).into_iter().filter_map(|(_, row)| row);
                added.all(|row| row.is_visible_to(authorizer))
            }
            (Self::Endpoints(new), Self::Endpoints(old)) => {
                new.adds_only_visible_rows(old, authorizer)
            }
            _ => false,
        }
    }
}

impl Delta {
    pub(crate) fn row_count(&self) -> usize {
        let member_rows = |member: &MemberInstances<MemberDelta>| match &member.instances {
            MemberDelta::Unchanged => 0,
            MemberDelta::Patched(delta) => delta.len(),
            MemberDelta::Replaced(instances) => instances.len(),
        };
        match self {
            Self::Instances(delta) => delta.len(),
            Self::Group(members) => members.iter().map(member_rows).sum(),
            Self::Endpoints(delta) => delta.row_count(),
        }
    }
}

/// Hashes the members' digests and connection states in order, with FNV-1a. A member's scope is not
/// hashed separately, because its instances include it.
fn group_digest(members: &[MemberInstances]) -> u64 {
    let bytes = members.iter().flat_map(|member| {
        member
            .instances
            .digest()
            .to_be_bytes()
            .into_iter()
            .chain([u8::from(member.is_disconnected)])
    });
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

fn member_delta(member: &MemberInstances, old: &[MemberInstances]) -> MemberInstances<MemberDelta> {
    let MemberInstances { scope, is_disconnected, instances: new } = member.clone();
    let old = old.iter().find(|old| old.scope == scope).map(|old| &old.instances);
    let instances = if old == Some(&new) {
        MemberDelta::Unchanged
    } else if let Some(delta) = old.and_then(|old| new.delta_since(old)) {
        MemberDelta::Patched(delta)
    } else {
        MemberDelta::Replaced(new)
    };
    MemberInstances { scope, is_disconnected, instances }
}

fn patch_member(
    member: MemberInstances<MemberDelta>,
    old: &[MemberInstances],
) -> Option<MemberInstances> {
    let MemberInstances { scope, is_disconnected, instances: delta } = member;
    let old = old.iter().find(|old| old.scope == scope).map(|old| &old.instances);
    let instances = match delta {
        MemberDelta::Unchanged => old?.clone(),
        MemberDelta::Patched(delta) => old?.patched(&delta)?,
        MemberDelta::Replaced(instances) => instances,
    };
    Some(MemberInstances { scope, is_disconnected, instances })
}
