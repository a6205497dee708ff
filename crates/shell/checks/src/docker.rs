//! Docker checks, which run a command inside a container. Exit codes are interpreted as for script
//! checks.

use std::{env, io, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use connector::{
    HttpStream,
    client::{self, Parsing},
};
use futures_util::FutureExt;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use model::Str;
use percent_encoding::utf8_percent_encode;
use serde_json::{Value, json};
use tokio::{
    net::UnixStream,
    time::{Instant, timeout_at},
};

use crate::{
    Outcome,
    dial::{describe_io_error, dial},
    output::TailBuffer,
    url::COMPONENT_ENCODE_SET,
};

/// Default Docker endpoint, overridden by `DOCKER_HOST`.
const DEFAULT_DOCKER_HOST: &str = "unix:///var/run/docker.sock";
/// Maximum size of a Docker API response, in bytes.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;

/// A probe that runs a command in a Docker container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DockerProbe {
    pub(crate) container: Str,
    /// The program and its arguments.
    pub(crate) args: Vec<Str>,
    /// Maximum output size, in bytes.
    pub(crate) max_output: usize,
}

/// Address of the Docker engine.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Engine {
    Socket(PathBuf),
    /// A TCP address, as `host:port`.
    Tcp(String),
}

impl Engine {
    fn from_env() -> Result<Self, String> {
        let host = env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty());
        Self::parse(host.as_deref().unwrap_or(DEFAULT_DOCKER_HOST))
    }

    fn parse(text: &str) -> Result<Self, String> {
        match text.split_once("://") {
            Some(("unix", path)) => Ok(Self::Socket(path.into())),
            Some(("tcp" | "http", address)) => {
                Ok(Self::Tcp(address.trim_end_matches('/').to_owned()))
            }
            _ => Err(format!("unable to parse docker host `{text}`")),
        }
    }

    async fn open(self) -> io::Result<HttpStream> {
        match self {
            Self::Tcp(address) => {
                dial(&address).await.map(HttpStream::new).map_err(io::Error::other)
            }
            Self::Socket(path) => {
                UnixStream::connect(&path).await.map(HttpStream::new).map_err(|error| {
                    io::Error::other(format!(
                        "dial unix {}: {}",
                        path.display(),
                        describe_io_error(&error)
                    ))
                })
            }
        }
    }
}

impl DockerProbe {
    /// Returns the reason why Docker checks cannot run on this host, if any.
    pub(crate) fn unavailable_reason() -> Option<String> {
        match Engine::from_env() {
            Ok(Engine::Socket(path)) if !path.exists() => {
                Some(format!("Docker socket {} does not exist", path.display()))
            }
            Ok(_) => None,
            Err(error) => Some(error),
        }
    }

    /// Runs the command until it exits or `timeout` elapses.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        match Engine::from_env() {
            Ok(engine) => self.run_on_engine(engine, timeout).await,
            Err(error) => Outcome::critical(error),
        }
    }

    async fn run_on_engine(&self, engine: Engine, timeout: Duration) -> Outcome {
        let mut tail = TailBuffer::new(self.max_output);
        let deadline = Instant::now() + timeout;
        match timeout_at(deadline, self.exec(&engine, &mut tail)).await {
            Ok(Ok(0)) => Outcome::passing(tail.text_with_notice()),
            Ok(Ok(1)) => Outcome::warning(tail.text_with_notice()),
            Ok(Ok(_)) => Outcome::critical(tail.text_with_notice()),
            Ok(Err(error)) => Outcome::critical(error),
            Err(_) => Outcome::critical(format!("Timed out ({timeout:?}) running check")),
        }
    }

    /// Creates and starts an exec instance, then returns its exit code.
    async fn exec(&self, engine: &Engine, output: &mut TailBuffer) -> Result<i64, String> {
        let container = &self.container;
        let exec_config = json!({"AttachStdout": true, "AttachStderr": true, "Cmd": self.args});
        let path = format!("/containers/{}/exec", escape_segment(container));
        let mut response = TailBuffer::new(MAX_RESPONSE_BYTES);
        match send_request(engine, Method::POST, &path, Some(exec_config), &mut response).await? {
            StatusCode::CREATED => {}
            StatusCode::NOT_FOUND => {
                return Err(format!("create exec failed for unknown container {container}"));
            }
            StatusCode::CONFLICT => {
                return Err(format!(
                    "create exec failed since container {container} is paused or stopped"
                ));
            }
            status => return Err(exec_error("create", container, status, &response)),
        }
        let created: Value = serde_json::from_str(&response.text()).unwrap_or_default();
        let id = created.get("Id").and_then(Value::as_str).map(escape_segment);
        let id =
            id.ok_or_else(|| exec_error("create", container, StatusCode::CREATED, &response))?;
        let mut stream = FrameDecoder { output, header: Vec::new(), remaining: 0 };
        let start = json!({"Detach": false, "Tty": false});
        let path = format!("/exec/{id}/start");
        match send_request(engine, Method::POST, &path, Some(start), &mut stream).await? {
            StatusCode::OK => {}
            status => return Err(exec_error("start", container, status, &response)),
        }
        let mut response = TailBuffer::new(MAX_RESPONSE_BYTES);
        let path = format!("/exec/{id}/json");
        let status = send_request(engine, Method::GET, &path, None, &mut response).await?;
        let inspected: Value = serde_json::from_str(&response.text()).unwrap_or_default();
        let code = inspected.get("ExitCode").and_then(Value::as_i64);
        code.ok_or_else(|| exec_error("inspect", container, status, &response))
    }
}

fn exec_error(step: &str, container: &str, status: StatusCode, response: &TailBuffer) -> String {
    let response = response.text();
    let status = status.as_u16();
    let response = response.trim();
    format!("{step} exec failed for container {container} with status {status}: {response}")
}

/// Percent-encodes a path segment.
fn escape_segment(name: &str) -> String {
    utf8_percent_encode(name, COMPONENT_ENCODE_SET).to_string()
}

/// Destination for a response body.
trait BodySink {
    fn push(&mut self, bytes: &[u8]);
}

impl BodySink for TailBuffer {
    fn push(&mut self, bytes: &[u8]) {
        Self::push(self, bytes);
    }
}

/// Sends one request on a new connection.
async fn send_request(
    engine: &Engine,
    method: Method,
    path: &str,
    body: Option<Value>,
    body_sink: &mut impl BodySink,
) -> Result<StatusCode, String> {
    let engine = engine.clone();
    let open = Arc::new(move || engine.clone().open().boxed());
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let request = Request::builder()
        .method(method)
        .uri(format!("http://docker{path}"))
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body)))
        .map_err(|error| error.to_string())?;
    let response = client::stream(open, request, Parsing::Strict)
        .await
        .map_err(|error| super::http::describe_root_cause(&error))?;
    let status = response.status();
    let mut body = response.into_body();
    // Ignore read errors, because the Docker engine may reset the connection once the command has
    // exited.
    while let Some(Ok(frame)) = body.frame().await {
        if let Some(data) = frame.data_ref() {
            body_sink.push(data);
        }
    }
    Ok(status)
}

/// Decoder for Docker's multiplexed stdout/stderr stream. Each frame has an 8-byte header whose
/// last four bytes are the payload length.
struct FrameDecoder<'t> {
    output: &'t mut TailBuffer,
    header: Vec<u8>,
    /// Bytes remaining in the current frame.
    remaining: usize,
}

impl BodySink for FrameDecoder<'_> {
    fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.remaining == 0 {
                let missing = 8_usize.saturating_sub(self.header.len()).min(bytes.len());
                let (header, rest) = bytes.split_at(missing);
                self.header.extend_from_slice(header);
                bytes = rest;
                if let [_, _, _, _, a, b, c, d] = *self.header {
                    self.remaining = u32::from_be_bytes([a, b, c, d]) as usize;
                    self.header.clear();
                }
                continue;
            }
            let (payload, rest) = bytes.split_at(self.remaining.min(bytes.len()));
            self.output.push(payload);
            self.remaining -= payload.len();
            bytes = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use model::CheckStatus;
    use product_tests::poll::WAIT_TIMEOUT;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    /// Runs a probe against a mock engine that reports exit code `code`. Also returns the request
    /// lines.
    async fn run(create_status: &str, code: i64) -> (Outcome, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let response = |status: &str, body: &[u8]| {
            let length = body.len();
            let head = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n");
            [head.as_bytes(), body].concat()
        };
        let output = b"\x01\0\0\0\0\0\0\x04out\n\x02\0\0\0\0\0\0\x04err\n";
        let responses = [
            response(create_status, br#"{"Id": "e1"}"#),
            response("200 OK", output),
            response("200 OK", format!("{{\"ExitCode\": {code}}}").as_bytes()),
        ];
        let serving = async {
            let mut requests = Vec::new();
            for response in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 4096];
                let count = stream.read(&mut request).await.unwrap();
                let text = String::from_utf8_lossy(&request[..count]).into_owned();
                requests.push(text.lines().next().unwrap().to_owned());
                stream.write_all(&response).await.unwrap();
                if !create_status.starts_with("201") {
                    break;
                }
            }
            requests
        };
        let args = vec!["check".into(), "-a".into()];
        let probe = DockerProbe { container: "web/1".into(), args, max_output: 100 };
        tokio::join!(probe.run_on_engine(Engine::Tcp(address), WAIT_TIMEOUT), serving)
    }

    #[tokio::test]
    async fn maps_exit_code_to_status() {
        let (outcome, requests) = run("201 Created", 0).await;
        assert_eq!(outcome, Outcome::passing("out\nerr\n"));
        assert_eq!(
            requests,
            [
                "POST /containers/web%2F1/exec HTTP/1.1",
                "POST /exec/e1/start HTTP/1.1",
                "GET /exec/e1/json HTTP/1.1",
            ]
        );
        assert_eq!(run("201 Created", 1).await.0.status, CheckStatus::Warning);
        assert_eq!(run("201 Created", 2).await.0.status, CheckStatus::Critical);
        let expected = "create exec failed for unknown container web/1";
        assert_eq!(run("404 Not Found", 0).await.0, Outcome::critical(expected));
    }

    #[test]
    fn parses_docker_host_url() {
        let parsed = Engine::parse("unix:///run/user/1/docker.sock");
        assert_eq!(parsed, Ok(Engine::Socket("/run/user/1/docker.sock".into())));
        assert_eq!(Engine::parse("tcp://a:2375/"), Ok(Engine::Tcp("a:2375".into())));
        assert!(Engine::parse("a:2375").is_err());
    }
}
