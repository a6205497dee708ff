//! TLS test servers with a certificate from an untrusted CA.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use model::connect::CaSettings;
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{PrivateKeyDer, pem::PemObject},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::oneshot,
};
use tokio_rustls::TlsAcceptor;

const CLUSTER_ID: &str = "11111111-1111-1111-1111-111111111111";

fn server_config(alpn: &[&[u8]]) -> Arc<ServerConfig> {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = since.unwrap().as_secs();
    let root = pki::new_root(CLUSTER_ID, &CaSettings::default(), now).unwrap();
    let domain = format!("{CLUSTER_ID}.consul");
    let day = Duration::from_secs(86_400);
    let leaf =
        pki::issue_server_leaf(&root.root, &root.private_key, "dc1", &domain, now, day).unwrap();
    let key = PrivateKeyDer::from_pem_slice(leaf.private_key.expose().as_bytes()).unwrap();
    let server_config =
        ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(leaf.chain, key);
    let mut server_config = server_config.unwrap();
    server_config.alpn_protocols = alpn.iter().map(|protocol| protocol.to_vec()).collect();
    Arc::new(server_config)
}

/// Responds to one HTTP/2 request with 200. Returns the address and a receiver for the request URI.
pub(crate) async fn serve_http2() -> (String, oneshot::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, requested_uri) = oneshot::channel();
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let stream = TlsAcceptor::from(server_config(&[b"h2"])).accept(stream).await.unwrap();
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let (request, mut respond) = connection.accept().await.unwrap().unwrap();
        respond.send_response(http::Response::new(()), true).unwrap();
        sender.send(request.uri().to_string()).unwrap();
        while connection.accept().await.is_some() {}
    });
    (address, requested_uri)
}

/// Responds to every connection with `response`. Returns the address.
pub(crate) async fn serve(response: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let acceptor = TlsAcceptor::from(server_config(&[]));
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                // Clients that do not trust the certificate disconnect.
                let Ok(mut stream) = acceptor.accept(stream).await else { return };
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(response.as_bytes()).await;
                let _ = stream.shutdown().await;
            });
        }
    });
    address
}
