//! An HTTP server on loopback that sends scripted responses and records the requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use cloud::Environment;
use config::Discovery;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

pub(crate) struct Mock {
    listener: TcpListener,
    folder: tempfile::TempDir,
    pub(crate) port: u16,
    tls: Option<Arc<rustls::ServerConfig>>,
    /// An environment in which every AWS endpoint is this mock.
    pub(crate) environment: Environment,
}

impl Mock {
    pub(crate) async fn bind() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut variables: BTreeMap<String, String> =
            ["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"]
                .map(|name| (name.into(), format!("http://127.0.0.1:{port}")))
                .into();
        variables.insert("AWS_METADATA_SERVICE_TIMEOUT".into(), "60".into());
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().to_owned();
        let environment = Environment { variables, directory, ..Environment::default() };
        Self { listener, folder, port, tls: None, environment }
    }

    /// Serves TLS with a new self-signed certificate for `name`, and returns that in PEM.
    pub(crate) fn enable_tls(&mut self, name: &str) -> String {
        let identity = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = builder.with_single_cert(vec![identity.cert.der().clone()], key).unwrap();
        self.tls = Some(config.into());
        identity.cert.pem()
    }

    /// Writes a file, and sets the environment variable `name` to its path.
    pub(crate) fn set_file(&mut self, name: &str, text: &str) {
        std::fs::write(self.folder.path().join(name), text).unwrap();
        self.environment.variables.insert(name.into(), name.into());
    }

    /// Runs a discovery, and returns its result with the text of each request.
    pub(crate) async fn discover(
        &self,
        value: &str,
        responses: &[(u16, &str)],
    ) -> (Result<Vec<String>, String>, Vec<String>) {
        let discovery = Discovery::parse(value).unwrap();
        self.serve(Box::pin(cloud::discover(&discovery, &self.environment)), responses).await
    }

    /// Runs `client`, and returns its result with the text of each request.
    pub(crate) async fn serve<T>(
        &self,
        client: impl Future<Output = T>,
        responses: &[(u16, &str)],
    ) -> (T, Vec<String>) {
        let mut requests = Vec::new();
        let serve = async {
            for response in responses.iter().chain(std::iter::repeat(&(500, ""))) {
                let stream = self.listener.accept().await.unwrap().0;
                match self.tls.clone().map(TlsAcceptor::from) {
                    None => respond(stream, *response, &mut requests).await,
                    Some(tls) => {
                        if let Ok(stream) = tls.accept(stream).await {
                            respond(stream, *response, &mut requests).await;
                        }
                    }
                }
            }
        };
        let result = tokio::select! {
            result = client => result,
            () = serve => unreachable!(),
        };
        (result, requests)
    }
}

/// Sends a response. The body of a redirect is also its `Location`.
pub(crate) async fn respond(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    (status, body): (u16, &str),
    requests: &mut Vec<String>,
) {
    let (mut stream, mut request) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut request).await.unwrap() > 2 {}
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.parse().unwrap());
    (&mut stream).take(length).read_to_string(&mut request).await.unwrap();
    requests.push(request);
    let is_redirect = status == 307 && !body.is_empty();
    let location = if is_redirect { format!("location: {body}\r\n") } else { String::new() };
    let size = body.len();
    let response = format!("HTTP/1.1 {status} X\r\n{location}content-length: {size}\r\n\r\n{body}");
    stream.write_all(response.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
}
