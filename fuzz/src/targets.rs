//! The fuzz targets, one per module. Each module's `run` function checks the invariants for one
//! input, and its `DICTIONARY` lists tokens for the mutator.

// Parsers of user-written text.
pub mod filter;
pub mod go_duration;
pub mod go_time;
pub mod hcl;

// Names, tokens and definitions.
pub mod acl_rules;
pub mod agent_definition;
pub mod config_entry;
pub mod peering_token;
pub mod service_name;
pub mod spiffe_id;

// Settings and command lines.
pub mod agent_flags;
pub mod cli_flags;
pub mod config_file;

// The peer stream.
pub mod grpc_message;
pub mod peer_stream;

// On-disk formats.
pub mod local_record;
pub mod raft_record;
pub mod snapshot_archive;
pub mod stored_command;
pub mod stored_snapshot;

// DNS.
pub mod dns_name;
pub mod dns_packet;
pub mod dns_reply;

// Gossip.
pub mod gossip;

// Responses from external servers.
pub mod certificate;
pub mod redirect;

// HTTP.
pub mod http_body;
pub mod http_path;
pub mod http_query;
pub mod http_request;

// Shared state store fixture.
mod store;

// Consul's client agents.
pub mod consul_rpc;
