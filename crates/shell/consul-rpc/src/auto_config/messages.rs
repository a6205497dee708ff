//! The fields of Consul's `AutoConfigRequest` and `AutoConfigResponse` that a server uses.

use prost::Message;
use prost_types::Timestamp;

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Request {
    #[prost(string, tag = "1")]
    pub(super) datacenter: String,
    #[prost(string, tag = "2")]
    pub(super) node: String,
    #[prost(string, tag = "4")]
    pub(super) segment: String,
    #[prost(string, tag = "5")]
    pub(super) jwt: String,
    #[prost(string, tag = "7")]
    pub(super) csr: String,
    #[prost(string, tag = "8")]
    pub(super) partition: String,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Response {
    #[prost(message, optional, tag = "1")]
    pub(super) config: Option<Config>,
    #[prost(message, optional, tag = "2")]
    pub(super) roots: Option<Roots>,
    #[prost(message, optional, tag = "3")]
    pub(super) certificate: Option<Certificate>,
    #[prost(string, repeated, tag = "4")]
    pub(super) extra_ca_certificates: Vec<String>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Config {
    #[prost(string, tag = "1")]
    pub(super) datacenter: String,
    #[prost(string, tag = "2")]
    pub(super) primary_datacenter: String,
    #[prost(string, tag = "3")]
    pub(super) node_name: String,
    #[prost(message, optional, tag = "5")]
    pub(super) acl: Option<Acl>,
    #[prost(message, optional, tag = "7")]
    pub(super) gossip: Option<Gossip>,
    #[prost(message, optional, tag = "8")]
    pub(super) tls: Option<Tls>,
    #[prost(string, tag = "9")]
    pub(super) partition: String,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Acl {
    #[prost(bool, tag = "1")]
    pub(super) enabled: bool,
    #[prost(string, tag = "2")]
    pub(super) policy_ttl: String,
    #[prost(string, tag = "3")]
    pub(super) role_ttl: String,
    #[prost(string, tag = "4")]
    pub(super) token_ttl: String,
    #[prost(string, tag = "5")]
    pub(super) down_policy: String,
    #[prost(string, tag = "6")]
    pub(super) default_policy: String,
    #[prost(bool, tag = "7")]
    pub(super) key_list_policy: bool,
    #[prost(message, optional, tag = "8")]
    pub(super) tokens: Option<Tokens>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Tokens {
    #[prost(string, tag = "5")]
    pub(super) agent: String,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Gossip {
    #[prost(message, optional, tag = "1")]
    pub(super) encryption: Option<Encryption>,
    #[prost(string, repeated, tag = "2")]
    pub(super) retry_join: Vec<String>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Encryption {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(bool, tag = "2")]
    pub(super) verify_incoming: bool,
    #[prost(bool, tag = "3")]
    pub(super) verify_outgoing: bool,
}

#[derive(Message)]
pub(super) struct Tls {
    #[prost(bool, tag = "1")]
    pub(super) verify_outgoing: bool,
    #[prost(bool, tag = "2")]
    pub(super) verify_server_hostname: bool,
    #[prost(string, tag = "3")]
    pub(super) cipher_suites: String,
    #[prost(string, tag = "4")]
    pub(super) min_version: String,
}

#[derive(Message)]
pub(super) struct Roots {
    #[prost(string, tag = "1")]
    pub(super) active_root_id: String,
    #[prost(string, tag = "2")]
    pub(super) trust_domain: String,
    #[prost(message, repeated, tag = "3")]
    pub(super) roots: Vec<Root>,
    #[prost(message, optional, tag = "4")]
    pub(super) meta: Option<QueryMeta>,
}

#[derive(Message)]
pub(super) struct QueryMeta {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
}

#[derive(Message)]
pub(super) struct RaftIndex {
    #[prost(uint64, tag = "1")]
    pub(super) create: u64,
    #[prost(uint64, tag = "2")]
    pub(super) modify: u64,
}

#[derive(Message)]
pub(super) struct Root {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(uint64, tag = "3")]
    pub(super) serial_number: u64,
    #[prost(string, tag = "4")]
    pub(super) signing_key_id: String,
    #[prost(string, tag = "5")]
    pub(super) external_trust_domain: String,
    #[prost(message, optional, tag = "6")]
    pub(super) not_before: Option<Timestamp>,
    #[prost(message, optional, tag = "7")]
    pub(super) not_after: Option<Timestamp>,
    #[prost(string, tag = "8")]
    pub(super) root_cert: String,
    #[prost(string, repeated, tag = "9")]
    pub(super) intermediate_certs: Vec<String>,
    #[prost(bool, tag = "12")]
    pub(super) active: bool,
    #[prost(string, tag = "14")]
    pub(super) private_key_type: String,
    #[prost(uint32, tag = "15")]
    pub(super) private_key_bits: u32,
    #[prost(message, optional, tag = "16")]
    pub(super) index: Option<RaftIndex>,
}

#[derive(Message)]
pub(super) struct Certificate {
    #[prost(string, tag = "1")]
    pub(super) serial_number: String,
    #[prost(string, tag = "2")]
    pub(super) pem: String,
    #[prost(string, tag = "6")]
    pub(super) agent: String,
    #[prost(string, tag = "7")]
    pub(super) agent_uri: String,
    #[prost(message, optional, tag = "8")]
    pub(super) valid_after: Option<Timestamp>,
    #[prost(message, optional, tag = "9")]
    pub(super) valid_before: Option<Timestamp>,
    #[prost(message, optional, tag = "11")]
    pub(super) index: Option<RaftIndex>,
}
