//! The response of `/v1/agent/connect/ca/leaf/SERVICE`.

use model::Timestamp;
use proxy_config::Leaf;
use serde::Serialize;

/// A service's leaf certificate, including its private key.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ServiceLeaf<'l> {
    serial_number: &'l str,
    #[serde(rename = "CertPEM")]
    chain_pem: &'l str,
    #[serde(rename = "PrivateKeyPEM")]
    private_key: &'l str,
    service: &'l str,
    #[serde(rename = "ServiceURI")]
    uri: &'l str,
    valid_after: Timestamp,
    valid_before: Timestamp,
    create_index: u64,
    modify_index: u64,
}

impl<'l> ServiceLeaf<'l> {
    pub(crate) fn new(service: &'l str, leaf: &'l Leaf) -> Self {
        Self {
            serial_number: &leaf.serial_hex,
            chain_pem: &leaf.chain_pem,
            private_key: leaf.private_key.expose(),
            service,
            uri: &leaf.uri,
            valid_after: leaf.not_before,
            valid_before: leaf.not_after,
            create_index: leaf.index,
            modify_index: leaf.index,
        }
    }
}
