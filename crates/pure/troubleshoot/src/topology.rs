//! The state of many calls at once, from stored facts and the proxies' reports, for the web UI.
//!
//! On a server, [`Links`] derives the pairs of services from upstreams, discovery chains, gateways
//! and intentions, and [`Calls`] adds the facts about each pair that a page shows. The agent that
//! serves the page then runs [`evaluate`] with its own default policy. A [`Call`] is therefore part
//! of the RPC format.

mod calls;
mod directory;
mod evaluation;
mod peer_decision;
mod proxies;
mod recent_calls;
mod sidecars;

pub use crate::{
    health::{Health, is_sidecar, mesh_endpoints_query},
    links::{Chains, Link, Links, Origin, ROUTING_KINDS, ServiceRef, WILDCARD, compile},
};
pub use calls::{Call, Calls, DeliveryFault, Gateway, GatewayRole};
pub use directory::{Directory, Listing, Party, Presence};
pub use evaluation::{CallContext, CallState, Reason, evaluate};
pub use peer_decision::PeerDecision;
pub use proxies::{ProxyFault, ProxyRow};
pub use recent_calls::RecentCalls;
pub use sidecars::Sidecars;
