//! Results and errors of the operations on a pool.

use std::net::IpAddr;

use model::Str;

/// The life cycle of the local member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolState {
    Alive,
    Leaving,
    Left,
    /// Most members know this name at another address, so this member has stopped gossiping.
    NameLost,
}

/// Counters of a pool member, named as in `consul info`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub members: usize,
    pub failed: usize,
    pub left: usize,
    /// Departed members whose last incarnation is known. `consul info` does not show them.
    pub tombstones: usize,
    /// Lifeguard's local health, from 0 (healthy) to 7.
    pub health_score: u32,
    pub member_time: u64,
    pub event_time: u64,
    pub query_time: u64,
    pub intent_queue: usize,
    pub event_queue: usize,
    pub query_queue: usize,
    pub coordinate_resets: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("Encoded length of tags exceeds limit of 512 bytes")]
    TagsTooLarge,
    #[error("the node name must have 1 to 255 bytes; choose another with node_name")]
    Name,
    #[error(
        "gossip_lan.{0} is out of range; use 1ms to 24h for a duration, 1 to 1000 for a number"
    )]
    Timing(&'static str),
    #[error(
        "the advertised address {0} is outside serf_lan_allowed_cidrs; add its network or change \
         advertise_addr"
    )]
    AddressNotAllowed(IpAddr),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForceLeaveError {
    #[error("agent: No node found with name '{0}'")]
    Unknown(Str),
    #[error("\"{name}\" is alive at {ip}: run \"consul leave\" there, or stop it first")]
    Alive { name: Str, ip: IpAddr },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventTooLarge {
    #[error("user event exceeds configured limit of 512 bytes before encoding")]
    BeforeEncoding,
    #[error("encoded user event exceeds configured limit of 512 bytes after encoding")]
    AfterEncoding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    #[error("query exceeds limit of 1024 bytes")]
    TooLarge,
    #[error("too many gossip queries are in progress; retry later")]
    Busy,
    #[error("this agent has left the gossip pool; use another agent")]
    Stopped,
}
