//! `auto_encrypt`: client agents obtain their RPC certificate from the Connect CA.
//!
//! A client agent finds servers through gossip, and sends its CSR and agent token over a TLS
//! connection on which it presents no certificate. The leader requires `node:write`. The key is
//! held only in memory, so each start obtains a new certificate.

use std::time::Duration;

use model::{Caller, Secret, connect::CaRoots};
use serde::{Deserialize, Serialize};
use server::{ClusterClient, ReadOptions, RpcError, SignedLeaf};
use state::query::CaRootsGet;

/// Delay before the next read of the CA roots after a failure.
pub(super) const ROOTS_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The MessagePack request of [`rpc::AUTO_ENCRYPT_METHOD`].
#[derive(Serialize, Deserialize)]
pub(super) struct SignRequest {
    pub(super) token: Option<Secret<String>>,
    pub(super) csr_pem: String,
}

pub(super) type SignResponse = Result<SignedLeaf, String>;

/// Reads the CA roots and their index, after waiting up to `wait` for a change since `index`.
pub(super) async fn read_roots(
    cluster: &ClusterClient,
    caller: &Caller,
    index: u64,
    wait: Duration,
) -> Result<(Option<CaRoots>, u64), RpcError> {
    let options = ReadOptions { min_index: index, wait, ..ReadOptions::STALE };
    let read = cluster.query(caller, &CaRootsGet, options).await?;
    Ok((read.result.into_value(), read.index))
}

#[test]
fn signing_keeps_its_released_format() {
    use crate::test_recordings::check_message;

    check_message::<SignRequest>(rpc::AUTO_ENCRYPT_METHOD, "request");
    check_message::<SignResponse>(rpc::AUTO_ENCRYPT_METHOD, "response");
}
