//! The rules for entering the pool.

use std::net::{IpAddr, SocketAddr};

use model::{
    NodeName, Str,
    error_phrase::{NODE_ID_IN_USE, NODE_NAME_IN_USE, WRONG_DATACENTER},
    member::{Member, MemberStatus, tag},
};

use super::{
    roster::{Roster, is_living},
    tags,
};
use crate::{
    codec::Alive,
    config::{Config, MAX_MEMBERS, WAN_TAG},
};

/// The protocol versions of Consul 1.14 to 1.22; see [`Alive::versions`].
pub(super) const VERSIONS: [u8; 6] = [1, 5, 2, 2, 5, 4];

/// A living member that holds a contested name or node ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub name: Str,
    pub address: SocketAddr,
}

/// A reason to keep a member out of the pool.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("Member '{name}' {} '{datacenter}'", WRONG_DATACENTER)]
    WrongDatacenter { name: Str, datacenter: Str },
    #[error(
        "a WAN pool admits only the WAN ports of Proconsul servers; use ports.serf_wan with -wan, \
         and ports.serf_lan without it"
    )]
    WrongPool,
    #[error(
        "{}{id} is in use by \"{}\" at {}: was its data directory copied?",
        NODE_ID_IN_USE,
        .holder.name,
        .holder.address.ip()
    )]
    IdInUse { id: Str, holder: Holder },
    #[error(
        "{}{}\" is in use at {}: set another node_name, or stop that agent first",
        NODE_NAME_IN_USE,
        .0.name,
        .0.address
    )]
    NameInUse(Holder),
    #[error("{0} is outside serf_lan_allowed_cidrs; add its network to allow it")]
    AddressNotAllowed(IpAddr),
    #[error("Member '{0}' has unreadable tags or an incompatible gossip protocol version")]
    Incompatible(Str),
    #[error("the gossip pool has reached its limit of {MAX_MEMBERS} members; prune failed members")]
    Full,
    #[error("the host '{0}' was removed from the cluster; join it again with a new join token")]
    Removed(Str),
    #[error("the agent has left the gossip pool; join another member")]
    Stopped,
}

impl Holder {
    fn of(member: &Member) -> Self {
        Self { name: member.name.clone(), address: member.address }
    }
}

/// Converts an announcement, unless this member cannot talk to its sender.
pub(super) fn parse(alive: &Alive) -> Result<Member, Rejection> {
    let [min, max, current, serf_min, serf_max, serf_current] = alive.versions;
    let [own_min, own_max, own, own_serf_min, own_serf_max, own_serf] = VERSIONS;
    let is_compatible = min > 0
        && (min..=max).contains(&own)
        && (own_min..=own_max).contains(&current)
        && (serf_min..=serf_max).contains(&own_serf)
        && (own_serf_min..=own_serf_max).contains(&serf_current);
    let tags = tags::decode(&alive.meta).ok().filter(|_| is_compatible);
    Ok(Member {
        name: alive.name.clone(),
        address: alive.address,
        tags: tags.ok_or_else(|| Rejection::Incompatible(alive.name.clone()))?,
        status: MemberStatus::Alive,
        versions: alive.versions,
    })
}

pub(super) fn check_datacenter(config: &Config, member: &Member) -> Result<(), Rejection> {
    if member.tags.contains_key(WAN_TAG) != config.is_wan() {
        return Err(Rejection::WrongPool);
    }
    let datacenter = member.tags.get(tag::DATACENTER);
    if config.is_wan() || datacenter == config.tags.get(tag::DATACENTER) {
        return Ok(());
    }
    let datacenter = datacenter.cloned().unwrap_or_default();
    Err(Rejection::WrongDatacenter { name: member.name.clone(), datacenter })
}

/// Checks a member's address, datacenter and node ID, and the size of the pool. The caller checks
/// the name, because joins and gossiped announcements resolve name conflicts differently.
pub(super) fn check(config: &Config, roster: &Roster, member: &Member) -> Result<(), Rejection> {
    if !config.allows(member.address.ip()) {
        return Err(Rejection::AddressNotAllowed(member.address.ip()));
    }
    check_datacenter(config, member)?;
    if roster.is_excluded(member) {
        return Err(Rejection::Removed(member.name.clone()));
    }
    if roster.len() >= MAX_MEMBERS && roster.get(&member.name).is_none() {
        return Err(Rejection::Full);
    }
    let holder = member.node_id().and_then(|id| roster.living_with_id(id));
    holder.filter(|holder| holder.name != member.name).map_or(Ok(()), |h| check_pair(h, member))
}

/// Checks that `claimant` takes neither the node ID nor the name of the living `holder`.
pub(super) fn check_pair(holder: &Member, claimant: &Member) -> Result<(), Rejection> {
    // Two agents cannot run at one address, so this is the holder after a restart.
    if holder.name == claimant.name && holder.address == claimant.address {
        return Ok(());
    }
    match shared_id(holder, claimant) {
        Some(id) => Err(Rejection::IdInUse { id: id.into(), holder: Holder::of(holder) }),
        // The catalog ignores the case of node names.
        None if NodeName::of(&holder.name).matches_ascii(&claimant.name) => {
            Err(Rejection::NameInUse(Holder::of(holder)))
        }
        None => Ok(()),
    }
}

/// Returns `true` if `member` runs in place of the living `known`, but with another node ID.
pub(super) fn has_changed_id(known: &Member, member: &Member) -> bool {
    is_living(known) && known.address == member.address && known.node_id() != member.node_id()
}

pub(super) fn shared_id<'m>(a: &'m Member, b: &Member) -> Option<&'m str> {
    a.node_id().filter(|id| !id.is_empty() && b.node_id() == Some(id))
}
