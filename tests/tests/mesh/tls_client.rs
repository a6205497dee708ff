//! Direct TLS connections to a proxy's listener, with a chosen server name and client certificate.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use product_tests::mesh::MeshCluster;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{self, ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::call::marker;

const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct TlsClient(Arc<ClientConfig>);

fn builder() -> rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap()
}

pub(crate) fn trust_domain(cluster: &MeshCluster) -> String {
    cluster.get("/v1/connect/ca/roots")["TrustDomain"].as_str().unwrap().to_owned()
}

/// Opens a connection that sends `start` and then nothing.
pub(crate) fn stall(port: u16, start: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.write_all(start).unwrap();
    stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    stream
}

/// Waits until the proxy closes the connection.
pub(crate) fn assert_ends(mut stream: TcpStream) {
    let end = stream.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    assert!(matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset)), "{end:?}");
}

impl TlsClient {
    /// Creates a client that presents the certificate of `service` and accepts any server.
    pub(crate) fn as_service(cluster: &MeshCluster, service: &str) -> Self {
        let leaf = cluster.get(&format!("/v1/agent/connect/ca/leaf/{service}"));
        let pem = |field: &str| leaf[field].as_str().unwrap();
        Self::with_certificate(pem("CertPEM"), pem("PrivateKeyPEM"))
    }

    /// Creates a client that presents a certificate and accepts any server.
    pub(crate) fn with_certificate(chain_pem: &str, key_pem: &str) -> Self {
        let chain = CertificateDer::pem_slice_iter(chain_pem.as_bytes());
        let chain = chain.map(Result::unwrap).collect();
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).unwrap();
        let config = pki::insecure::accept_any_server(builder()).with_client_auth_cert(chain, key);
        Self(Arc::new(config.unwrap()))
    }

    /// Creates a client without a certificate that accepts any server.
    pub(crate) fn anonymous() -> Self {
        Self(Arc::new(pki::insecure::accept_any_server(builder()).with_no_client_auth()))
    }

    /// Creates a client without a certificate that verifies servers by name and the cluster's CA.
    pub(crate) fn trusting(cluster: &MeshCluster) -> Self {
        let mut roots = RootCertStore::empty();
        for root in cluster.get("/v1/connect/ca/roots")["Roots"].as_array().unwrap() {
            let pem = root["RootCert"].as_str().unwrap().as_bytes();
            roots.add(CertificateDer::from_pem_slice(pem).unwrap()).unwrap();
        }
        Self(Arc::new(builder().with_root_certificates(roots).with_no_client_auth()))
    }

    /// Returns a client that offers these ALPN protocols.
    pub(crate) fn offering(&self, protocols: &[&str]) -> Self {
        let mut config = ClientConfig::clone(&self.0);
        config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
        Self(Arc::new(config))
    }

    /// Completes a handshake. An IP address as `server_name` sends no SNI.
    pub(crate) fn connect(
        &self,
        port: u16,
        server_name: &str,
    ) -> Result<StreamOwned<ClientConnection, TcpStream>, String> {
        let name = ServerName::try_from(server_name.to_owned()).unwrap();
        let mut session = ClientConnection::new(Arc::clone(&self.0), name).unwrap();
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port));
        let mut socket = socket.map_err(|error| format!("port {port}: {error}"))?;
        socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        while session.is_handshaking() {
            session.complete_io(&mut socket).map_err(|error| format!("handshake: {error}"))?;
        }
        Ok(StreamOwned::new(session, socket))
    }

    /// Sends `line` to a TCP backend, and returns the backend's name.
    pub(crate) fn send(&self, port: u16, server_name: &str, line: &str) -> Result<String, String> {
        let mut stream = self.connect(port, server_name)?;
        writeln!(stream, "{line}").map_err(|error| error.to_string())?;
        let mut reply = String::new();
        BufReader::new(stream).read_line(&mut reply).map_err(|error| error.to_string())?;
        let name = reply.strip_suffix(&format!(":{line}\n"));
        name.map(str::to_owned).ok_or_else(|| format!("unexpected reply {reply:?}"))
    }

    pub(crate) fn call(&self, port: u16, server_name: &str) -> Result<String, String> {
        self.send(port, server_name, &marker())
    }

    /// Sends a GET request for `host` with further header lines, and returns the whole response.
    pub(crate) fn get(&self, port: u16, host: &str, headers: &str) -> Result<String, String> {
        let mut stream = self.connect(port, host)?;
        let request =
            format!("GET / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).map_err(|error| error.to_string())?;
        let mut response = Vec::new();
        // A proxy may close the connection without a TLS alert.
        drop(stream.read_to_end(&mut response));
        Ok(String::from_utf8_lossy(&response).into_owned())
    }
}
