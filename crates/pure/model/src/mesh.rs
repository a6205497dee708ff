//! Service mesh logic over config entries: discovery chain compilation, validation across entries,
//! and the merging of central defaults into proxy registrations.

pub mod caller_header;
pub mod central_config;
pub mod config_graph;
pub mod discovery_chain;
pub mod gateway_service;
pub mod history;
pub mod port;
pub mod proxy_status;
pub mod traffic;
