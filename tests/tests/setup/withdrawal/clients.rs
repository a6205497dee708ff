//! Minimal clients for the protocols on which a credential can be used.

use std::error::Error;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use hyper::http::uri::PathAndQuery;
use product_tests::dns;
use product_tests::hosts::Host;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject};
use tokio_rustls::rustls::{self, ClientConfig, ClientConnection, StreamOwned};
use tokio_stream::StreamExt;
use tonic::transport::Endpoint;
use xds::ResourceType;
use xds::proto::{
    BuildVersion, DeltaDiscoveryRequest, DeltaDiscoveryResponse, Node, SemanticVersion,
};

pub(super) type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;
pub(super) type Tls = StreamOwned<ClientConnection, TcpStream>;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
const RPC_PORT: u16 = 8300;
const XDS_METHOD: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";

pub(super) fn require(condition: bool, problem: &str) -> Outcome {
    if condition { Ok(()) } else { Err(problem.into()) }
}

pub(super) fn connect(from: &Host, address: Ipv4Addr, port: u16) -> Outcome<TcpStream> {
    let socket = from.connect(address, port)?;
    socket.set_read_timeout(Some(READ_TIMEOUT))?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Starts TLS with the certificate and key in `pem`, or without a certificate if it is empty.
pub(super) fn start_tls(socket: TcpStream, server_name: &str, pem: &str) -> Outcome<Tls> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = pki::insecure::accept_any_server(builder.with_safe_default_protocol_versions()?);
    let config = if pem.is_empty() {
        builder.with_no_client_auth()
    } else {
        let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect();
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap();
        builder.with_client_auth_cert(chain, key)?
    };
    let name = ServerName::try_from(server_name.to_owned())?;
    Ok(StreamOwned::new(ClientConnection::new(Arc::new(config), name)?, socket))
}

/// Sends a request that leaves the connection open, and returns the body of a 200 response.
pub(super) fn get(stream: &mut (impl Read + Write), headers: &str) -> Outcome<String> {
    stream.write_all(format!("GET / HTTP/1.1\r\nHost: callee\r\n{headers}\r\n").as_bytes())?;
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head)? > 2 {}
    require(head.starts_with("HTTP/1.1 200"), &format!("the response is {head:?}"))?;
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.ok_or("the response has no length")?.parse::<usize>()?];
    reader.read_exact(&mut body)?;
    Ok(String::from_utf8(body)?)
}

fn connect_rpc(from: &Host, server: &Host, first_byte: u8, pem: &str) -> Outcome<Tls> {
    let mut socket = connect(from, server.address, RPC_PORT)?;
    socket.write_all(&[first_byte])?;
    start_tls(socket, "server.east.consul", pem)
}

/// A connection in the protocol of Consul's client agents.
pub(crate) struct ConsulRpc(Tls);

impl ConsulRpc {
    pub(crate) fn connect(from: &Host, server: &Host, pem: &str) -> Outcome<Self> {
        let mut stream = connect_rpc(from, server, 0x03, pem)?;
        stream.write_all(&[0x00])?;
        Ok(Self(stream))
    }

    /// Connects without a certificate, in order to request one.
    pub(super) fn enroll(from: &Host, server: &Host) -> Outcome<Self> {
        Ok(Self(connect_rpc(from, server, 0x07, "")?))
    }

    pub(super) fn call(&mut self, method: &str, body: &Value) -> Outcome<rmpv::Value> {
        let header = json!({"ServiceMethod": method, "Seq": 1});
        self.0.write_all(&[rmp_serde::to_vec(&header)?, rmp_serde::to_vec(body)?].concat())?;
        let header = rmpv::decode::read_value(&mut self.0)?;
        let body = rmpv::decode::read_value(&mut self.0)?;
        let error = header["Error"].as_str().ok_or("the response has no header")?;
        require(error.is_empty(), error)?;
        Ok(body)
    }

    pub(crate) fn ping(&mut self) -> Outcome {
        self.call("Status.Ping", &json!({})).map(drop)
    }

    /// Requests a certificate for a new key, and returns both as PEM.
    pub(super) fn sign(&mut self, method: &str, token: &str, uri: &str) -> Outcome<String> {
        let request = pki::generate_service_csr(uri).unwrap();
        let reply = self.call(method, &json!({"Token": token, "CSR": request.csr_pem}))?;
        let issued = if reply["IssuedCert"].is_nil() { &reply } else { &reply["IssuedCert"] };
        let certificate = issued["CertPEM"].as_str().ok_or("the response has no certificate")?;
        Ok(format!("{certificate}\n{}", request.private_key.expose()))
    }
}

/// A connection in the protocol between Proconsul's agents, which also carries Raft.
pub(super) struct NativeRpc(Tls);

impl NativeRpc {
    /// Greets under a name and a node ID that no record has, so that only the certificate counts.
    pub(super) fn connect(from: &Host, server: &Host, pem: &str, is_server: bool) -> Outcome<Self> {
        let hello = json!({
            "datacenter": "east", "node_id": "copy", "node_name": "copy", "is_server": is_server,
        });
        let greeting = json!({"min_version": 1, "max_version": 1, "hello": hello});
        let greeting = rmp_serde::to_vec(&greeting)?;
        let length = u16::try_from(greeting.len())?.to_be_bytes();
        let mut stream = connect_rpc(from, server, 0x03, pem)?;
        stream.write_all(&[&[0x40][..], &length[..], &greeting[..]].concat())?;
        stream.read_exact(&mut [0; 2])?;
        let reply = rmpv::decode::read_value(&mut stream)?;
        require(!reply["Accepted"].is_nil(), &reply.to_string())?;
        // The HTTP/2 preface, and an empty SETTINGS frame.
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")?;
        Ok(Self(stream))
    }

    pub(super) fn ping(&mut self) -> Outcome {
        const PING: u8 = 6;
        const ACK: u8 = 1;
        self.0.write_all(b"\0\0\x08\x06\0\0\0\0\0pingping")?;
        loop {
            let mut header = [0; 9];
            self.0.read_exact(&mut header)?;
            let [_, high, low, kind, flags, ..] = header;
            self.0.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([high, low]))])?;
            if (kind, flags) == (PING, ACK) {
                return Ok(());
            }
        }
    }
}

/// Succeeds if `member` acknowledges a ping that is encrypted with `key`.
pub(super) fn ping_gossip(from: &Host, member: &Host, key: &[u8]) -> Outcome {
    let ping = rmp_serde::to_vec(&json!({"SeqNo": 1, "Node": member.name}))?;
    let mut message = [&[0][..], &ping[..]].concat();
    let nonce = [0; 12];
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).unwrap());
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut message)
        .unwrap();
    let socket = from.inside(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    socket.send_to(&[&[1][..], &nonce[..], &message[..]].concat(), (member.address, 8301))?;
    socket.recv(&mut [0; 1_500])?;
    Ok(())
}

/// Succeeds if the DNS server of `agent` lists `address` for the service.
pub(super) fn resolve(agent: &Host, service: &str, address: Ipv4Addr) -> Outcome {
    let header = b"\0\x01\0\0\0\x01\0\0\0\0\0\0";
    let length = [u8::try_from(service.len())?];
    let rest = b"\x07service\x06consul\0\0\x01\0\x01";
    let question = [&header[..], &length[..], service.as_bytes(), &rest[..]].concat();
    let response = agent.inside(|| dns::query_tcp(8600, &question))?;
    require(response.windows(4).any(|it| it == address.octets()), "the address is not listed")
}

/// Succeeds if `agent` sends the clusters of a proxy to an Envoy with this token.
pub(super) fn discover_clusters(agent: &Host, proxy: &str, token: &str) -> Outcome {
    let version = Some(SemanticVersion { major_number: 1, minor_number: 35, patch: 0 });
    let node = Node {
        id: proxy.into(),
        user_agent_name: "envoy".into(),
        user_agent_build_version: Some(BuildVersion { version }),
        ..Node::default()
    };
    let first = DeltaDiscoveryRequest {
        node: Some(node),
        type_url: ResourceType::Cluster.type_url().into(),
        ..Default::default()
    };
    let mut request = tonic::Request::new(tokio_stream::once(first).chain(tokio_stream::pending()));
    request.metadata_mut().insert("x-consul-token", token.parse()?);
    agent.inside(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let channel = Endpoint::from_static("http://127.0.0.1:8502").connect().await?;
            let mut grpc = tonic::client::Grpc::new(channel);
            grpc.ready().await?;
            let codec =
                tonic_prost::ProstCodec::<DeltaDiscoveryRequest, DeltaDiscoveryResponse>::default();
            let path = PathAndQuery::from_static(XDS_METHOD);
            let mut responses = grpc.streaming(request, path, codec).await?.into_inner();
            let response = tokio::time::timeout(READ_TIMEOUT, responses.message()).await??;
            require(response.is_some(), "the stream has ended")
        })
    })
}
