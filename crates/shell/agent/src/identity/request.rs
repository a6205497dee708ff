//! The CSR of a client agent, and the single RPC call with which it asks for a certificate.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use config::{AgentConfig, AutoEncrypt};
use model::Secret;
use pki::AgentId;
use rpc::Lane;
use serde::{Serialize, de::DeserializeOwned};
use state::msgpack;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Makes one call, and closes the connection.
pub(super) async fn call_once<T: DeserializeOwned>(
    rpc: rpc::Client,
    server: SocketAddr,
    method: &'static str,
    request: impl Serialize,
) -> Result<T, String> {
    let request = msgpack::write(Vec::new(), &request).map_err(|error| error.to_string())?;
    let call = rpc.call(server, Lane::Request, method, request.into());
    let response = timeout(REQUEST_TIMEOUT, call).await;
    rpc.shutdown().await;
    let response = response.map_err(|_| format!("the server at {server} did not respond"))?;
    // Discard the decoder's error message, because it could quote a secret in the response.
    msgpack::read::<Result<T, String>>(&response.map_err(|error| error.to_string())?)
        .map_err(|_| format!("malformed response from {server}"))?
}

pub(crate) fn agent_id(config: &AgentConfig) -> AgentId {
    AgentId {
        partition: config.node.partition.as_str().into(),
        datacenter: config.node.datacenter.as_str().into(),
        node: config.node.name.as_str().into(),
    }
}

/// Returns a CSR for the agent's certificate, and its private key.
pub(super) fn generate_csr(
    id: &AgentId,
    settings: &AutoEncrypt,
) -> Result<(String, Secret<String>), String> {
    let names = [&["localhost".to_owned()], settings.dns_san.as_slice()].concat();
    let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let addresses = [&loopback, settings.ip_san.as_slice()].concat();
    let csr = id.generate_csr(&names, &addresses).map_err(|error| error.to_string())?;
    Ok((csr.csr_pem, csr.private_key))
}
