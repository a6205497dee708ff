//! Decisions about HTTP requests: normalization, intention permissions and routes.
//!
//! Envoy is the reference for all of them, because one mesh may mix both proxies and an intention
//! must mean the same in each. Everything is compiled once per plan, so that deciding a request
//! allocates nothing in the common case.
//!
//! ```text
//! request ─► sanitize ─► Normalizer ─► Authorizer ─► Router ─► forwarded request
//! ```
//!
//! A request is an [`http::request::Parts`]. [`sanitize`] gives it one `Host` header and a target
//! that is a path, whatever its HTTP version, and the other steps rely on that. The request that
//! they inspect is the one that the proxy forwards. They read its target through [`unmask`].

mod caller_header;
mod client_cert;
mod grpc;
mod head;
mod mask;
mod matcher;
mod normalize;
mod opaque;
mod opening;
mod permission;
mod retry;
mod route;

pub use caller_header::{remove_caller_header, replace_caller_header};
pub use client_cert::{FORWARDED_CLIENT_CERT, ForwardedCert, forwarded_uri, forwarded_uri_pattern};
pub use grpc::GrpcFraming;
pub use head::{
    FORWARDED_PROTO, MAX_HEAD_BYTES, Rejection, RequestSpec, has_unknown_coding, is_grpc,
    remove_hop_by_hop, sanitize, sanitize_as_root,
};
pub use mask::{Masker, Unmasker, escape_masks, unmask};
pub use normalize::{DOT_SEGMENT_PATTERN, Normalizer};
pub use opaque::opaque_cluster;
pub use opening::Opening;
pub use permission::{Access, Authorizer};
pub use retry::{Outcome, RetryPolicy};
pub use route::{Affinity, CompiledRoute, Destination, HeaderEdits, Router, route_problem};
