//! The Consul-compatible HTTP API, and the server side of the web UI.
//!
//! This crate translates between HTTP and the agent. Requests become queries, commands and leader
//! operations, and their results become JSON in Consul's format. Authorization rules and storage
//! live in other crates.
//!
//! A request passes through these modules:
//!
//! 1. `transport` accepts connections and passes requests to [`HttpApi`].
//! 2. `dispatch` finds the endpoint and applies the checks common to all of them: method,
//!    cross-site protection, rate limit, token and body size.
//! 3. A handler in `routes` parses its input with `request`, and calls the agent or the cluster
//!    client through `call`.
//! 4. `filter` applies `?filter=`, `shape` produces Consul's JSON, and `response` adds query
//!    metadata and compression.
//!
//! UI pages are served by `web` and kept up to date through `live_views`.
//!
//! Blocking queries can wait for minutes in large numbers, so handler futures are kept small, and
//! readers of the same result share its serialized body.

// Proving that the future of a proxy's configuration stream is `Send` takes about the default of
// 128 steps.
#![recursion_limit = "256"]

mod api;
mod call;
mod dispatch;
mod endpoint;
mod error;
mod filter;
mod intention_policy;
mod live_views;
mod peering_doctor;
mod request;
mod response;
mod routes;
mod shape;
mod transport;
mod uri;
mod watch_source;
mod web;

pub mod catalog_logic;
pub mod mesh_logic;
pub mod operator_logic;
pub mod parsers;

pub use api::HttpApi;
pub use error::HttpError;
pub use response::reply::ReplyBody;
pub use routes::endpoints;
pub use shape::metrics::metrics_dump;
pub use transport::serve::{serve, serve_tls};
