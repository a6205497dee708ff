//! The hops at a call's destination: export, mesh gateways, sidecars, application and intentions.
//!
//! ```text
//! DestinationQuery ──► Facts ──► dial applications ──┬──────────────────────────────► findings
//!                                                    └─► Facts::to_reply ─► peer ─┐
//!                                       findings ◄── Facts::from_reply ◄──────────┘
//! ```
//!
//! A peer sends facts, never text or commands. The cluster that asked writes the findings and
//! builds the commands itself, from a closed set of faults and from names that it has validated.

mod access;
mod clues;
mod decision;
mod delivery;
mod disclosure;
mod evidence;
mod explanation;
mod export_dials;
mod facts;
mod findings;
mod gather;
mod names;
mod no_reply;
mod observations;
mod paths;
mod proxies;
mod reachability;
mod wording;

pub(crate) use access::{is_denied_by_name, is_forbidden};
pub(crate) use delivery::delivery_findings;
pub use disclosure::{Inquiry, cached_peer_facts};
pub use export_dials::ExportDials;
pub use facts::{Facts, Host};
pub use gather::DestinationQuery;
pub use no_reply::{NoReply, Unchecked};
pub use reachability::{DialResult, GatewayDials, Reachability};
pub use wording::Subject;
pub(crate) use wording::{caller_of, service_in, service_name};

#[cfg(test)]
mod tests;
