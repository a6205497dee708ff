//! The ways in which an agent obtains and renews its certificate, other than the operator's files.
//!
//! | Source | On the agent that needs a certificate | On the server that is asked |
//! | --- | --- | --- |
//! | `auto_encrypt` | [`requester`] | [`enrollment`], [`connect_roots`] |
//! | `auto_config` | [`auto_config`] on the first start, then [`requester`] | The same |
//! | `agent_ca` | [`agent_ca`]; on a client, also [`requester`] | [`enrollment`], [`join`] |
//!
//! Each source hands its result to [`crate::tls::rpc::RpcTls`].

pub(crate) mod agent_ca;
pub(crate) mod auto_config;
mod auto_encrypt;
pub(crate) mod connect_roots;
pub(crate) mod enrollment;
mod join;
pub(crate) mod request;
pub(crate) mod requester;
