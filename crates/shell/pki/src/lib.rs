//! Keys, certificates and TLS configurations.
//!
//! The crate covers four uses of TLS:
//!
//! - **Peering.** [`new_root`] creates or imports the cluster's CA root, and [`issue_server_leaf`]
//!   issues the leaf that servers present through [`PeeringCertificate`]. Dialers verify it with
//!   [`peering_client_config`]. On rotation, the new root is cross-signed by the old one.
//! - **Service mesh.** An agent creates a key and CSR with [`generate_service_csr`], and the leader
//!   signs it with [`issue_service_leaf`]. [`ServiceIdentity`] builds mutual TLS configurations
//!   that authenticate both ends by SPIFFE URI.
//! - **Operator certificates.** [`ListenerTls`] holds the reloadable configurations of the HTTPS
//!   and gRPC listeners, and [`issue_agent_certificate`] backs `consul tls`.
//! - **RPC between agents.** [`RpcTlsConfig`] configures both ends and derives a role from the
//!   caller's certificate. [`LeafCsr`] signs the certificates of client agents, and
//!   [`agent_ca`] those of servers. A joining host verifies them with a [`PinVerifier`].
//!
//! The certificates of a joined host have its ID as their subject; see [`certificate_host`].
//!
//! [`external_ca`] checks and chains the certificates that Vault signs in place of a local key.
//!
//! The crate also verifies JWT signatures for auth methods.
//!
//! This is the only crate that uses rcgen, x509-parser and aws-lc directly. It reads no files, and
//! issuance takes the time as an argument (rustls handshakes use the system clock). Randomness is
//! used only for keys, serial numbers and a label in the root's name.

// Encodings, names and validity periods.
mod fingerprint;
mod name;
mod pem;
mod validity;

// Certificate inspection.
mod cert_info;
mod client_chain;
mod host_subject;
mod name_constraints;

// Certificate issuance.
mod cross_sign;
mod leaf;
mod root;
mod root_key;

// Certificate verification and peering TLS.
mod check;
mod handshake_signature;
pub mod insecure;
mod tls;

// Service mesh certificates and mutual TLS.
mod agent_leaf;
mod client_hello;
pub mod external_ca;
mod gateway_leaf;
mod leaf_csr;
mod named_port;
mod service_leaf;
mod service_tls;

// Operator-provided certificates.
mod agent_tls;
mod ca_flag;
mod client_verifier;
mod listener;
mod operator;
mod operator_check;
mod rpc_tls;
mod server_verifier;

// The agent CA that the servers manage.
pub mod agent_ca;
mod descent;
mod pinned;

// HTTPS and JWT support for external identity providers.
mod https_client;
mod jwt_key;

pub use agent_leaf::{AgentCsr, AgentId};
pub use agent_tls::{
    AgentCaParams, AgentCertParams, CertAndKey, issue_agent_certificate, new_agent_ca,
    new_https_certificate,
};
pub use cert_info::{CertificateError, CertificateInfo, describe_certificate};
pub use check::{CaError, canonical_roots, check_ca_pems};
pub use client_chain::{ClientChain, describe_client_chain};
pub use client_hello::client_hello;
pub use cross_sign::attach_cross_signed;
pub use descent::descends_from;
pub use gateway_leaf::{IngressCsr, MeshGatewayCsr};
pub use host_subject::{certificate_host, pem_host};
pub use https_client::https_client_config;
pub use jwt_key::{has_valid_hmac, is_signed_by, parse_signing_key, sign_rs256};
pub use leaf::{ServerLeaf, SignError, is_key_of, issue_server_leaf};
pub use leaf_csr::LeafCsr;
pub use listener::{ListenerConfigs, ListenerSettings, ListenerTls};
pub use name::{ServerNameError, parse_server_name, peering_server_name, trust_domain};
pub use named_port::{is_unknown_port, require_port, selected_port};
pub use operator::{ClientCaBundle, OperatorChain, OperatorError, OperatorIdentity};
pub use operator_check::{Defect, Requirements, issue_command};
pub use pinned::{PinError, PinVerifier};
pub use root::{NewRoot, RootError, new_root, vault_root};
pub use root_key::RootKeyError;
pub use rpc_tls::{RpcRole, RpcSettings, RpcTlsConfig, RpcTlsError};
pub use server_verifier::{
    describe_verification_error, trust_certificates, trust_certificates_with_alias,
};
pub use service_leaf::{
    CsrError, IssueError, ServiceCsr, ServiceKeyAndCsr, ServiceLeaf, generate_ingress_csr,
    generate_service_csr, issue_service_leaf,
};
pub use service_tls::{
    PeerCertRejection, ServiceIdentity, TlsOptions, describe_handshake_error, leaf_expiry,
    leaf_uri, sni, verify_chain,
};
pub use tls::{PeeringCertificate, TlsError, peering_client_config, provider as crypto_provider};
pub use validity::BACKDATE_SECONDS;
