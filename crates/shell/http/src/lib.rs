//! The HTTP API: requests become queries, commands and operations, and their answers JSON of the
//! official shape. It decides nothing: what is allowed, what a name means and what is stored is the
//! business of others.
#![warn(missing_docs)]

mod crowd;
mod repoll;
mod resets;
mod serve;
mod targets;

mod api;
mod audited;
mod logged_path;

mod dispatch;
mod other_sites;
mod rate_limit;

mod endpoint;

mod routes;

mod call;
mod local;
mod scope;

mod cached;
mod near;
mod read;

mod escape;
mod path;
mod query;
mod tenancy;
mod token;

mod body;
mod body_budget;
mod decode;
mod large_body;
mod upload;

mod filter;
mod meta;
mod peer_link;
mod peer_meta;
mod read_options;

mod client_address;
mod intention_policy;
mod stream_quota;
mod views;
mod watching;
mod web;

mod gzip;
mod json;
mod reply;
mod shape;

mod error;

pub mod parsers;

pub use api::HttpApi;
pub use reply::ReplyBody;
pub use routes::endpoints;
pub use serve::{serve, serve_tls};
pub use shape::metrics::metrics_dump;
