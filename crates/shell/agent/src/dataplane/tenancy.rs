//! The partition and namespace of a call.

use model::{Str, Tenancy, tenancy::DEFAULT};
use server::Server;
use tonic::Status;

const MAX_NAME_BYTES: usize = 64;

/// Validates the names. Empty ones mean the server's partition and the default namespace.
pub(super) fn parse(server: &Server, partition: &str, namespace: &str) -> Result<Tenancy, Status> {
    Ok(Tenancy {
        partition: parse_name("partition", partition, &server.options().partition)?,
        namespace: parse_name("namespace", namespace, DEFAULT)?,
    })
}

fn parse_name(label: &str, name: &str, default: &str) -> Result<Str, Status> {
    // The allowed characters exclude the wildcard `*`, which would make a query span namespaces.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_allowed) {
        return Err(Status::invalid_argument(format!(
            "invalid {label}; use at most {MAX_NAME_BYTES} letters, digits and hyphens"
        )));
    }
    Ok(if name.is_empty() { default.into() } else { name.to_ascii_lowercase().into() })
}
