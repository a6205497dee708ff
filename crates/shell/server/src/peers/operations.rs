//! The operations on peerings. They run on the leader, after the caller has been authorized.

mod delete;
mod diagnose;
mod establish;
mod exchange;
mod generate;
mod grant;
mod inquire;
mod proof;
mod retry;
mod upgrade;

pub use delete::DeletePeering;
pub(crate) use delete::delete_peering;
pub use diagnose::DiagnosePeerings;
pub(crate) use diagnose::diagnose_peerings;
pub use establish::Establish;
pub(crate) use establish::establish;
pub(crate) use generate::generate_token;
pub use generate::{GenerateToken, GeneratedToken};
pub use grant::{AddPeerAccess, GrantPeerAccess, GrantedPeerAccess};
pub(crate) use inquire::inquire_of_peer;
pub use inquire::{DialFromGateways, InquireOfPeer};
pub use proof::RequestProof;
pub(crate) use proof::request_proof;
pub use retry::RetryPeering;
pub(crate) use retry::retry_peering;
pub use upgrade::{RequirePeerGroups, RequirePeeringUpgrade};
pub(crate) use upgrade::{require_peering_upgrade, resolve_group};
