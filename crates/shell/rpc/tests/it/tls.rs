//! Verification of both ends, the roles that certificates grant, and replacement.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::connect::CaSettings;
use pki::{
    AgentCaParams, AgentCertParams, AgentId, CertAndKey, ClientCaBundle, LeafCsr, NewRoot,
    OperatorChain, OperatorIdentity, RpcSettings, RpcTlsConfig, ServiceKeyAndCsr,
};
use rpc::{
    AUTO_ENCRYPT_METHOD, CallError, Client, ConsulConnection, ConsulHandler, RejectionKind, Tls,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

use crate::fixture::{Server, assert_not_sent, call, hello};

const SERVER_NAME: &str = "server.dc1.consul";
const CLUSTER: &str = "11111111-1111-1111-1111-111111111111";
const DAY: Duration = Duration::from_secs(86_400);

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn new_ca() -> CertAndKey {
    pki::new_agent_ca(&AgentCaParams { lifetime: DAY, ..Default::default() }, now()).unwrap()
}

fn identity(chain: &str, key: &str) -> Option<OperatorIdentity> {
    Some(OperatorChain::from_pem(chain.as_bytes()).unwrap().with_key(key.as_bytes()).unwrap())
}

/// Returns settings with all verification, and a certificate for `name`.
fn strict(ca: &CertAndKey, name: &str) -> RpcSettings {
    let dns_names = vec![name.to_owned()];
    let params =
        AgentCertParams { dns_names, lifetime: DAY, for_agents: true, ..Default::default() };
    let leaf = pki::issue_agent_certificate(&ca.certificate, &ca.private_key, &params, now());
    let (leaf, mut authority) = (leaf.unwrap(), ClientCaBundle::new());
    authority.add_pem(ca.certificate.as_bytes()).unwrap();
    RpcSettings {
        identity: identity(&leaf.certificate, leaf.private_key.expose()),
        authority: Some(authority),
        verify_incoming: true,
        dial_with_tls: true,
        verify_server_hostname: true,
        server_name: SERVER_NAME.to_owned(),
        ..RpcSettings::default()
    }
}

fn with_identity(ca: &CertAndKey, identity: Option<OperatorIdentity>) -> RpcSettings {
    RpcSettings { identity, verify_incoming: false, ..strict(ca, "unused") }
}

fn tls(settings: &RpcSettings) -> Tls {
    Tls::new(RpcTlsConfig::new(settings).unwrap())
}

async fn role(
    server: &Arc<Server>,
    settings: &RpcSettings,
    is_server: bool,
) -> Result<Bytes, CallError> {
    call(&Client::new(hello(is_server), server.clone(), tls(settings)), "role", "").await
}

/// A handler that tells each Consul agent how its connection was admitted.
struct Describe;

impl ConsulHandler for Describe {
    fn serve(&self, mut connection: ConsulConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let text = format!("{:?} {}", connection.protocol, connection.is_verified);
            connection.io.write_all(text.as_bytes()).await.unwrap();
            connection.io.shutdown().await.unwrap();
        })
    }
}

/// Sends the first byte in plaintext and the rest after any TLS handshake. Returns the response.
async fn as_consul(server: &Server, settings: &RpcSettings, bytes: &[u8]) -> String {
    server.acceptor.set_consul_handler(Some(Arc::new(Describe)));
    let mut io: Box<dyn rpc::Io> = Box::new(server.open());
    io.write_all(&bytes[..1]).await.unwrap();
    if let Some((config, name)) = RpcTlsConfig::new(settings).unwrap().client() {
        io = Box::new(TlsConnector::from(config).connect(name, io).await.unwrap());
        io.write_all(&bytes[1..]).await.unwrap();
    }
    let mut text = String::new();
    // A rejection closes the connection without ending TLS.
    let _ = io.read_to_string(&mut text).await;
    text
}

#[tokio::test(start_paused = true)]
async fn only_a_server_certificate_grants_the_server_role() {
    let ca = new_ca();
    let (of_server, of_client) = (strict(&ca, SERVER_NAME), strict(&ca, "client.dc1.consul"));
    let server = Server::new(tls(&of_server));
    assert_eq!(role(&server, &of_server, true).await.unwrap(), "true true");
    assert_eq!(role(&server, &of_client, false).await.unwrap(), "false false");
    assert_not_sent(role(&server, &of_client, true).await, "has no server certificate");
    for unverified in [RpcSettings::default(), with_identity(&ca, None)] {
        assert_not_sent(role(&server, &unverified, false).await, "requires TLS with an agent cert");
    }
    let foreign = with_identity(&ca, strict(&new_ca(), SERVER_NAME).identity);
    assert_not_sent(role(&server, &foreign, true).await, "failed to connect");

    let lenient = Server::new(tls(&RpcSettings { verify_server_hostname: false, ..of_server }));
    assert_eq!(role(&lenient, &of_client, true).await.unwrap(), "true false");
}

#[tokio::test(start_paused = true)]
async fn client_verifies_the_current_certificate_of_the_server() {
    let ca = new_ca();
    let (handle, of_client) = (Tls::disabled(), strict(&ca, "client.dc1.consul"));
    let server = Server::new(handle.clone());
    let present = |settings: &RpcSettings| handle.replace(RpcTlsConfig::new(settings).unwrap());
    assert_not_sent(role(&server, &of_client, false).await, "closed the connection");
    present(&strict(&new_ca(), SERVER_NAME));
    assert_not_sent(role(&server, &of_client, false).await, "check ca_file");
    present(&of_client);
    assert_not_sent(role(&server, &of_client, false).await, "cert create -server");
    let any_name = RpcSettings { verify_server_hostname: false, ..of_client.clone() };
    role(&server, &any_name, false).await.unwrap();
    present(&strict(&ca, SERVER_NAME));
    role(&server, &of_client, false).await.unwrap();
    let waiting = Client::new(hello(false), server, Tls::awaiting_certificate());
    assert_not_sent(call(&waiting, "role", "").await, "not obtained a certificate");
}

#[tokio::test(start_paused = true)]
async fn connect_ca_certifies_only_client_agents() {
    let ca = new_ca();
    let NewRoot { root, private_key, .. } =
        pki::new_root(CLUSTER, &CaSettings::default(), now()).unwrap();
    let signed = |csr: ServiceKeyAndCsr| {
        let request = LeafCsr::from_pem(&csr.csr_pem).unwrap();
        let leaf = request.issue(&root, &private_key, "dc1", now(), DAY).unwrap();
        with_identity(&ca, identity(&leaf.chain_pem, csr.private_key.expose()))
    };
    let server = Server::new(tls(&RpcSettings {
        allow_auto_encrypt: true,
        verify_server_hostname: false,
        connect_roots: vec![root.root_cert.clone()],
        ..strict(&ca, SERVER_NAME)
    }));
    let id = AgentId { partition: "default".into(), datacenter: "dc1".into(), node: "n".into() };
    let of_agent = signed(id.generate_csr(&[], &[]).unwrap());
    assert_eq!(role(&server, &of_agent, false).await.unwrap(), "false false");
    assert_not_sent(role(&server, &of_agent, true).await, "has no server certificate");
    assert_eq!(as_consul(&server, &of_agent, &[3, 4]).await, "Yamux true");

    let uri = format!("spiffe://{CLUSTER}.consul/ns/default/dc/dc1/svc/web");
    for settings in [signed(pki::generate_service_csr(&uri).unwrap()), with_identity(&ca, None)] {
        let client = Client::new(hello(false), server.clone(), tls(&settings));
        assert_eq!(call(&client, AUTO_ENCRYPT_METHOD, "x").await.unwrap(), "x");
        let result = call(&client, "echo", "x").await;
        let Err(CallError::Rejected(rejection)) = result else { panic!("{result:?}") };
        assert_eq!(rejection.kind, RejectionKind::Forbidden);
        assert_eq!(as_consul(&server, &settings, &[7]).await, "Enrollment false");
        for protocol in [0, 4, 5, 8] {
            assert_eq!(as_consul(&server, &settings, &[3, protocol]).await, "");
            assert_eq!(as_consul(&server, &RpcSettings::default(), &[protocol]).await, "");
        }
    }
    assert_not_sent(role(&server, &RpcSettings::default(), false).await, "requires TLS");
}
