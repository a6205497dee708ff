//! Keys and certificates: the cluster's root, the servers' leaves, and the TLS configurations that
//! use them.
//!
//! This crate is the only one that names rcgen, x509-parser and aws-lc. It reads no file, and no
//! clock when it issues: the time is an argument (rustls' handshakes use the machine's clock).
//! Keys, serial numbers and a label in the root's name are its only chance.
#![warn(missing_docs)]

// Parts.
mod fingerprint;
mod name;
mod pem;
mod validity;

// What a certificate says.
mod cert_info;
mod name_constraints;

// Issuing.
mod cross_sign;
mod leaf;
mod root;
mod root_key;

// Verifying and talking.
mod check;
pub mod insecure;
mod tls;

// Services of the mesh.
mod service_leaf;
mod service_tls;

// The operator's.
mod agent_tls;
mod client_verifier;
mod listener;
mod operator;
mod server_verifier;

// Others who vouch for callers.
mod https_client;
mod jwt_key;

pub use agent_tls::{
    AgentAuthority, AgentCertificate, AgentPair, issue_agent_certificate, new_agent_authority,
};
pub use cert_info::{CertificateError, CertificateFacts, describe};
pub use check::{CaError, check_ca_pems};
pub use cross_sign::vouch;
pub use https_client::https_client;
pub use jwt_key::{is_signed_by, read_signing_key, sign_rs256};
pub use leaf::{ServerLeaf, SignError, is_key_of, issue_server};
pub use listener::{ListenerConfigs, ListenerRules, ListenerTls};
pub use name::{ServerNameError, peering_server_name, server_name, trust_domain};
pub use operator::{ClientAuthority, OperatorChain, OperatorError, OperatorIdentity};
pub use root::{NewRoot, RootError, new_root};
pub use root_key::RootKeyError;
pub use server_verifier::{refusal, trust_certificates};
pub use service_leaf::{
    IssueError, NewServiceKey, RequestError, ServiceLeaf, ServiceRequest, issue_service,
    request_service,
};
pub use service_tls::{Refused, ServiceIdentity, service_uri_of, sni, why_refused};
pub use tls::{PeeringCertificate, TlsError, peering_client_config};
