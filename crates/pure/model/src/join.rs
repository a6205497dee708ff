//! Join tokens, with which a new host obtains its credentials.
//!
//! An operator describes a token with a [`JoinTokenSpec`]. The servers store a
//! [`StoredJoinToken`], and return the text of a [`JoinToken`] once. The host sends a
//! [`JoinRequest`], and gets a [`JoinGrant`] or a [`JoinError`]. A [`JoinedHost`] records the
//! outcome under a [`HostId`], and a [`Removal`] replaces it when the host is removed.
//!
//! The text only tells the host how to find and verify the servers. The stored row alone decides
//! what the host is granted.

mod denied_host;
mod error;
mod host;
mod listing;
mod removal;
mod request;
mod rotation;
mod stored;
mod text;
mod workloads;

pub use denied_host::{DeniedHost, PeerDelivery, ServiceHash};
pub use error::{JoinError, NameOwner};
pub use host::{
    HostRemoval, HostToken, JoinClaim, JoinedHost, ProposedToken, TokenPurpose, Unrecorded,
    VIEWER_RULES, validate_node_name,
};
pub use listing::HostInfo;
pub use removal::{
    CertifiedServices, Denial, MAX_REMOVALS, Removal, RemovalChange, RemovalKind, RemovalOrder,
    RemovedServer,
};
pub use request::{
    JoinAccepted, JoinGrant, JoinRequest, JoinResponse, MAX_CLOCK_SKEW, UDP_TEST_PREFIX,
};
pub use rotation::{
    CurrentToken, CurrentTokens, DEFAULT_ROTATION_PERIOD, MIN_ROTATION_PERIOD, RotationStatus,
    RotationStep,
};
pub use stored::{
    CreatedJoinToken, JoinRole, JoinTokenInfo, JoinTokenSpec, JoinTokenStatus, MAX_JOIN_TOKENS,
    StoredJoinToken,
};
pub use text::{InvalidJoinToken, JoinToken};
pub use workloads::{
    GATEWAY_SERVICE, SIDECARS_DIRECTORY, Workloads, sidecar_directory, split_service,
};

pub use crate::host_id::{HostId, InvalidHostId};
