//! The read path. A query passes the [`barrier`], and the [`engine`] then takes its result from the
//! [`cache`] or from the store. A client agent sends the query to a server as a [`message`].
//!
//! The whole path works on [`erased`] queries, so it is compiled once for all query types.

pub(crate) mod barrier;
pub(crate) mod cache;
pub(crate) mod engine;
pub(crate) mod erased;
pub(crate) mod message;
pub(crate) mod result;
pub(crate) mod rpc_query;
