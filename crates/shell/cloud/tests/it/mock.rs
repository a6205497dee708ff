//! An HTTP server on loopback that sends scripted responses and records the requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use cloud::Environment;
use config::Discovery;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

pub(crate) struct Mock {
    listener: TcpListener,
    pub(crate) port: u16,
    pub(crate) tls: Option<Arc<rustls::ServerConfig>>,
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
        let environment = Environment { variables, ..Environment::default() };
        Self { listener, port, tls: None, environment }
    }

    /// Runs a discovery, and returns its result with the text of each request.
    pub(crate) async fn discover(
        &self,
        value: &str,
        responses: &[(u16, &str)],
    ) -> (Result<Vec<String>, String>, Vec<String>) {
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
        let discovery = Discovery::parse(value).unwrap();
        let result = tokio::select! {
            result = cloud::discover(&discovery, &self.environment) => result,
            () = serve => unreachable!(),
        };
        (result, requests)
    }
}

async fn respond(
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
    let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
}
