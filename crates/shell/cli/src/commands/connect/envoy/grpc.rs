//! The address of the agent's xDS server, and the TLS settings for it.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tokio::net::{TcpStream, UnixStream, lookup_host};
use xds::bootstrap::{AgentAddress, AgentTls};

use crate::client::{self, Client, ClientError, flag_or_env};
use crate::goflag::FlagSet;
use crate::input::describe_io_error;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const DEFAULT_ADDRESS: &str = "localhost:8502";
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct GrpcFlags {
    address: Option<String>,
    ca_file: Option<String>,
    ca_path: Option<String>,
}

impl GrpcFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.optional_string(
            &mut self.address,
            "grpc-addr",
            "address",
            "Address of the agent's gRPC port: host:port, https://host:port or unix:///path. \
             Default: the port that the agent reports, on localhost. Environment: \
             CONSUL_GRPC_ADDR.",
        );
        set.optional_string(
            &mut self.ca_file,
            "grpc-ca-file",
            "value",
            "Path to a PEM file of CA certificates used to verify the agent's gRPC certificate. \
             Default: -ca-file. Environment: CONSUL_GRPC_CACERT.",
        );
        set.optional_string(
            &mut self.ca_path,
            "grpc-ca-path",
            "value",
            "Path to a directory of CA certificates, as an alternative to -grpc-ca-file. \
             Environment: CONSUL_GRPC_CAPATH.",
        );
    }

    pub(super) async fn resolve(
        &self,
        client: &Client,
        call: &mut Invocation<'_>,
    ) -> Result<(AgentAddress, AgentTls), Failure> {
        let environment = &*call.environment;
        let path = |flag, name| {
            flag_or_env(flag, environment, name).map(|path| environment.resolve_path(&path))
        };
        let own_ca =
            [path(&self.ca_file, "CONSUL_GRPC_CACERT"), path(&self.ca_path, "CONSUL_GRPC_CAPATH")];
        let has_own_ca = own_ca.iter().any(Option::is_some);
        let [file, directory] = if has_own_ca { own_ca } else { client.ca_locations() };
        let can_use_tls = file.is_some() || directory.is_some() || client.skips_verification();
        let input = match flag_or_env(&self.address, environment, "CONSUL_GRPC_ADDR") {
            Some(input) => input,
            None => discover(client, can_use_tls, call).await?,
        };
        let (scheme, rest) = input.split_once("://").unwrap_or(("http", &input));
        let tcp = async || resolve_address(rest).await.context("Invalid gRPC address");
        let (address, is_tls) = match &*scheme.to_ascii_lowercase() {
            // The path is not resolved, because Envoy may run in another directory.
            "unix" if !rest.is_empty() => (AgentAddress::Unix(rest.to_owned()), has_own_ca),
            "http" => (AgentAddress::Tcp(tcp().await?), false),
            "https" => (AgentAddress::Tcp(tcp().await?), true),
            _ => {
                let forms = "host:port, https://host:port or unix:///path";
                return Err(Failure::new(format!("Invalid gRPC address {input:?}; use {forms}")));
            }
        };
        if !is_tls {
            if has_own_ca {
                call.print_stderr(&format!(
                    "Warning: the gRPC CA has no effect on {input}; use https:// and ports.grpc_tls"
                ));
            }
            return Ok((address, AgentTls::None));
        }
        let pem = client::load_ca_pem(file.as_deref(), directory.as_deref());
        match pem.map_err(|error| Failure::new(error.to_string()))? {
            Some(pem) => Ok((address, AgentTls::Verified(pem))),
            None if client.skips_verification() => Ok((address, AgentTls::Unverified)),
            None => Err(Failure::new(format!(
                "Envoy needs a CA certificate to verify the agent at {input}; set -grpc-ca-file, \
                 or enable ports.grpc in the agent's configuration"
            ))),
        }
    }
}

/// Asks the agent for its gRPC ports, which needs `agent:read`.
async fn discover(
    client: &Client,
    can_use_tls: bool,
    call: &mut Invocation<'_>,
) -> Result<String, Failure> {
    let agent = match client.get("/v1/agent/self").fetch::<Value>().await {
        Err(ClientError::Status { code: 403, .. }) => {
            call.print_stderr(&format!(
                "Warning: the token may not read the agent's gRPC port, so Envoy uses \
                 {DEFAULT_ADDRESS}; set -grpc-addr, or grant agent:read"
            ));
            return Ok(DEFAULT_ADDRESS.to_owned());
        }
        response => response.context("Error looking up xDS port")?,
    };
    let port = |name: &str| agent["xDS"]["Ports"][name].as_u64().filter(|port| *port > 0);
    // Every server has a TLS port for peering, even without a certificate that Envoy could verify.
    match (port("TLS"), port("Plaintext")) {
        (Some(port), plain) if can_use_tls || plain.is_none() => {
            Ok(format!("https://localhost:{port}"))
        }
        (_, Some(port)) => Ok(format!("localhost:{port}")),
        _ => Err(Failure::new(
            "The agent has no gRPC port, which Envoy needs; set ports.grpc = 8502 in its \
             configuration and restart it",
        )),
    }
}

/// Resolves `host:port`, because a bootstrap needs IP addresses. Prefers IPv4, on which an agent
/// listens by default.
pub(super) async fn resolve_address(input: &str) -> Result<SocketAddr, String> {
    let addresses = lookup_host(input).await.map_err(|error| format!("{input:?}: {error}"))?;
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| format!("{input:?} has no address"))
}

/// Envoy retries forever, and logs only that its stream was closed.
pub(super) async fn warn_if_unreachable(address: &AgentAddress, call: &mut Invocation<'_>) {
    let dial = async {
        match address {
            AgentAddress::Tcp(address) => TcpStream::connect(address).await.map(drop),
            AgentAddress::Unix(path) => UnixStream::connect(path).await.map(drop),
        }
    };
    let reason = match tokio::time::timeout(DIAL_TIMEOUT, dial).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => describe_io_error(&error),
        Err(_) => "timed out".to_owned(),
    };
    call.print_stderr(&format!(
        "Warning: cannot connect to the agent's gRPC port at {address}: {reason}; check -grpc-addr \
         and the agent's ports.grpc"
    ));
}
