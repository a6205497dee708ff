//! `auto_encrypt`: client agents obtain their RPC certificate from the Connect CA.
//!
//! A client agent finds servers through gossip, and sends its CSR and agent token over a TLS
//! connection on which it presents no certificate. The leader requires `node:write`. The key is
//! held only in memory, so each start obtains a new certificate.

mod join;
pub(crate) mod requester;
pub(crate) mod signer;

use std::time::Duration;

use model::{Caller, Secret, connect::CaRoots};
use serde::{Deserialize, Serialize};
use server::{ClusterClient, ReadOptions, RpcError, SignedLeaf};
use state::query::CaRootsGet;

/// Size limit of a request, which is read before its sender is authorized.
const MAX_REQUEST_BYTES: usize = 64 << 10;
/// Delay before the next read of the CA roots after a failure.
const ROOTS_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The MessagePack request of [`rpc::AUTO_ENCRYPT_METHOD`].
#[derive(Serialize, Deserialize)]
struct SignRequest {
    token: Option<Secret<String>>,
    csr_pem: String,
}

type SignResponse = Result<SignedLeaf, String>;

/// Reads the CA roots and their index, after waiting up to `wait` for a change since `index`.
async fn read_roots(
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

#[test]
fn joining_keeps_its_released_format() {
    use model::join::{JoinRequest, JoinResponse};
    use server::{AutoConfigure, AutoConfigured};

    use crate::test_recordings::check_message;

    check_message::<JoinRequest>(rpc::JOIN_METHOD, "request");
    check_message::<JoinResponse>(rpc::JOIN_METHOD, "response");
    check_message::<AutoConfigure>(rpc::AUTO_CONFIG_METHOD, "request");
    check_message::<Result<AutoConfigured, String>>(rpc::AUTO_CONFIG_METHOD, "response");
}
