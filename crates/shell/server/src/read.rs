//! The read path. A query passes the [`barrier`], and the [`engine`] then takes its result from the
//! [`cache`] or from the store. A client agent sends the query to a server as a [`message`].
//! A query over a service's instances is refreshed from its [`history`], and sent as a [`delta`].
//!
//! The whole path works on [`erased`] queries, so it is compiled once for all query types.

pub(crate) mod barrier;
pub(crate) mod cache;
pub(crate) mod delta;
pub(crate) mod engine;
pub(crate) mod erased;
pub(crate) mod history;
pub(crate) mod message;
pub(crate) mod result;
pub(crate) mod rpc_query;
