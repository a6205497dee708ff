//! The HTTP API: requests become queries, commands and operations, and their answers JSON of the
//! official shape. It decides nothing: what is allowed, what a name means and what is stored is the
//! business of others.

mod api;
mod call;
mod dispatch;
mod endpoint;
mod error;
mod filter;
mod intention_policy;
mod live_views;
mod request;
mod response;
mod routes;
mod shape;
mod transport;
mod uri;
mod watch_source;
mod web;

pub mod parsers;

pub use api::HttpApi;
pub use response::reply::ReplyBody;
pub use routes::endpoints;
pub use shape::metrics::metrics_dump;
pub use transport::serve::{serve, serve_tls};
