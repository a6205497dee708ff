//! A mock HTTP server that replays scripted responses and records requests.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::Value;

/// The route that a write requests first. Unless it is scripted, the server responds as an agent
/// without it does, and does not record the request.
pub(crate) const PREVIEW_PATH: &str = "/v1/preview";
/// The status that stands for no response.
const NEVER: u16 = 0;

/// A scripted response for one method and path, regardless of the query string.
#[derive(Clone, Debug)]
pub(crate) struct MockResponse {
    method: String,
    path: String,
    status: u16,
    index: Option<u64>,
    header: Option<(&'static str, String)>,
    body: Vec<u8>,
}

impl MockResponse {
    pub(crate) fn new(method: &str, path: &str, status: u16, body: &str) -> Self {
        let (method, path) = (method.to_owned(), path.to_owned());
        Self { method, path, status, index: None, header: None, body: body.as_bytes().to_vec() }
    }

    pub(crate) fn get(path: &str, body: impl Into<Value>) -> Self {
        Self::new("GET", path, 200, &body.into().to_string())
    }

    pub(crate) fn put(path: &str, body: impl Into<Value>) -> Self {
        Self::new("PUT", path, 200, &body.into().to_string())
    }

    pub(crate) fn post(path: &str, body: impl Into<Value>) -> Self {
        Self::new("POST", path, 200, &body.into().to_string())
    }

    pub(crate) fn delete(path: &str, body: impl Into<Value>) -> Self {
        Self::new("DELETE", path, 200, &body.into().to_string())
    }

    pub(crate) fn bytes(method: &str, path: &str, body: &[u8]) -> Self {
        Self { body: body.to_vec(), ..Self::new(method, path, 200, "") }
    }

    /// Leaves the request unanswered, and its connection open.
    pub(crate) fn never(method: &str, path: &str) -> Self {
        Self::new(method, path, NEVER, "")
    }

    pub(crate) fn index(mut self, index: u64) -> Self {
        self.index = Some(index);
        self
    }

    pub(crate) fn warning(self, warning: &str) -> Self {
        self.header("X-Consul-Warning", warning)
    }

    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.header = Some((name, value.to_owned()));
        self
    }
}

/// A request received by the mock server.
#[derive(Clone, Debug)]
pub(crate) struct RecordedRequest {
    /// Method and target, such as `GET /v1/peerings?stale=`.
    pub(crate) line: String,
    /// Headers, with lowercase names.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl RecordedRequest {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

/// A mock server on an ephemeral port. Its thread runs until the process exits.
pub(crate) struct MockServer {
    /// Listen address, as `127.0.0.1:port`.
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<RecordedRequest>>>,
}

impl MockServer {
    /// Starts the server. Multiple responses for one method and path are served in order, and the
    /// last one repeats.
    pub(crate) fn start(responses: Vec<MockResponse>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (recorded, responses) = (Arc::clone(&requests), Arc::new(Mutex::new(responses)));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (recorded, responses) = (Arc::clone(&recorded), Arc::clone(&responses));
                std::thread::spawn(move || serve(stream, &recorded, &responses));
            }
        });
        Self { address, requests }
    }

    /// Returns the requests received so far.
    pub(crate) fn requests(&self) -> Vec<RecordedRequest> {
        self.requests.lock().unwrap().clone()
    }

    /// Returns the request lines received so far.
    pub(crate) fn request_lines(&self) -> Vec<String> {
        self.requests().into_iter().map(|request| request.line).collect()
    }
}

fn serve(
    stream: TcpStream,
    recorded: &Mutex<Vec<RecordedRequest>>,
    responses: &Mutex<Vec<MockResponse>>,
) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let mut writer = stream;
    while let Some(request) = read_request(&mut reader) {
        let response = next_response(&request, &mut responses.lock().unwrap());
        let is_preview = request.line.starts_with(&format!("POST {PREVIEW_PATH}"));
        let response = if is_preview && response.path.is_empty() {
            MockResponse::new("", "", 404, "")
        } else {
            recorded.lock().unwrap().push(request);
            response
        };
        if response.status == NEVER {
            continue;
        }
        let index = response.index.map_or_else(String::new, |i| format!("X-Consul-Index: {i}\r\n"));
        let header = response.header.as_ref();
        let header = header.map_or_else(String::new, |(name, text)| format!("{name}: {text}\r\n"));
        let head = format!(
            "HTTP/1.1 {} x\r\nContent-Length: {}\r\n{index}{header}\r\n",
            response.status,
            response.body.len()
        );
        if writer.write_all(&[head.as_bytes(), &response.body].concat()).is_err() {
            return;
        }
    }
}

fn next_response(request: &RecordedRequest, responses: &mut Vec<MockResponse>) -> MockResponse {
    let line = request.line.split('?').next().unwrap();
    let is_match =
        |response: &MockResponse| format!("{} {}", response.method, response.path) == line;
    let positions: Vec<usize> = (0..responses.len()).filter(|i| is_match(&responses[*i])).collect();
    match positions.as_slice() {
        [] => MockResponse::new("", "", 599, &format!("unscripted: {line}")),
        [only] => responses[*only].clone(),
        [first, ..] => responses.remove(*first),
    }
}

fn read_request(reader: &mut BufReader<TcpStream>) -> Option<RecordedRequest> {
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|length| *length > 0)?;
    let line = line.trim().trim_end_matches(" HTTP/1.1").to_owned();
    let mut headers = BTreeMap::new();
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).ok()?;
        let Some((name, value)) = header.trim().split_once(':') else { break };
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some(RecordedRequest { line, headers, body })
}
