//! Builds and sends HTTP requests.

mod transfer;

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderName, Method, header};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::dial::dial;
use super::error::{ClientError, transport_reason};
use super::response::{LineStream, Response};
use super::upload::{RequestBody, Upload};
use super::write_first::WriteFirstStream;
use super::{Client, encode};

const TOKEN_HEADER: HeaderName = HeaderName::from_static("x-consul-token");

/// A request builder. Nothing is sent until one of the send methods is called.
pub(crate) struct Request<'a> {
    client: &'a Client,
    method: Method,
    path: String,
    /// Query parameters, sorted by name as Consul's client sends them.
    query: BTreeMap<&'static str, Vec<String>>,
    /// Headers in addition to the default ones.
    headers: Vec<(String, String)>,
    body: Option<Bytes>,
    /// Streamed body, which takes precedence over `body`.
    upload: Option<Box<Upload>>,
}

impl<'a> Request<'a> {
    pub(crate) fn new(client: &'a Client, method: Method, path: &str) -> Self {
        let mut request = Self {
            client,
            method,
            path: path.to_owned(),
            query: BTreeMap::new(),
            headers: Vec::new(),
            body: None,
            upload: None,
        };
        for (name, value) in &client.options.default_params {
            request = request.query(name, value);
        }
        if client.options.stale && request.method == Method::GET {
            request = request.query("stale", "");
        }
        request
    }

    /// Appends a query parameter, keeping existing parameters of the same name.
    pub(crate) fn query(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.query.entry(name).or_default().push(value.into());
        self
    }

    /// Overrides a default query parameter, unless `value` is empty.
    pub(crate) fn override_query(mut self, name: &'static str, value: &str) -> Self {
        if !value.is_empty() {
            self.query.insert(name, vec![value.to_owned()]);
        }
        self
    }

    /// Appends a query parameter, unless `value` is empty.
    pub(crate) fn query_if_set(self, name: &'static str, value: &str) -> Self {
        if value.is_empty() { self } else { self.query(name, value) }
    }

    /// Sets extra headers, which override default headers of the same name.
    pub(crate) fn headers(mut self, headers: Vec<(String, String)>) -> Self {
        self.headers = headers;
        self
    }

    /// Sets a JSON body.
    pub(crate) fn json(self, value: &Value) -> Self {
        self.bytes(value.to_string().into_bytes())
    }

    /// Sets a raw body.
    pub(crate) fn bytes(mut self, bytes: Vec<u8>) -> Self {
        self.body = Some(bytes.into());
        self
    }

    /// Describes the request as an element of the body of `POST /v1/preview`.
    pub(crate) fn planned(&self) -> Value {
        let mut planned = json!({ "Method": self.method.as_str(), "Path": self.path_and_query() });
        if let Some(Ok(body)) = self.body.as_deref().map(serde_json::from_slice) {
            planned["Body"] = body;
        }
        planned
    }

    /// Sends the request and returns the response, regardless of its status.
    pub(crate) async fn send(self) -> Result<Response, ClientError> {
        let client = self.client;
        let error_mapper = self.error_mapper();
        let (response, sender) = self.exchange().await?;
        let response = Response::read(response).await.map_err(error_mapper)?;
        client.idle.replace(Some(sender));
        Ok(response)
    }

    /// Sends the request and fails unless the status is 200.
    pub(crate) async fn send_ok(self) -> Result<Response, ClientError> {
        self.send().await?.require_ok()
    }

    /// Sends the request and decodes the JSON body of a 200 response.
    pub(crate) async fn fetch<T: DeserializeOwned>(self) -> Result<T, ClientError> {
        self.send_ok().await?.json()
    }

    /// Sends the request and maps a 404 to `None`. Any other status except 200 is an error.
    pub(crate) async fn send_optional(self) -> Result<Option<Response>, ClientError> {
        self.send().await?.ok_or_not_found()
    }

    /// Sends the request and streams the response line by line.
    pub(crate) async fn send_lines(self) -> Result<LineStream, ClientError> {
        let error_mapper = self.error_mapper();
        let (response, sender) = self.exchange().await?;
        if response.status().as_u16() == 200 {
            return Ok(LineStream::new(response, sender));
        }
        Err(Response::read(response).await.map_err(error_mapper)?.status_error())
    }

    /// Returns a function that wraps a transport failure with the method and URL.
    fn error_mapper(&self) -> impl Fn(String) -> ClientError + use<> {
        let method = go_method_name(&self.method);
        let url = format!("{}{}", self.client.options.address.base_url(), self.path_and_query());
        move |reason| ClientError::Transport { method: method.clone(), url: url.clone(), reason }
    }

    fn path_and_query(&self) -> String {
        let query: Vec<String> = self
            .query
            .iter()
            .flat_map(|(name, values)| values.iter().map(move |value| (name, value)))
            .map(|(name, value)| format!("{name}={}", encode::query(value)))
            .collect();
        let path = encode::path(&self.path);
        if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) }
    }

    async fn exchange(
        mut self,
    ) -> Result<(http::Response<Incoming>, SendRequest<RequestBody>), ClientError> {
        let error_mapper = self.error_mapper();
        let request = self.build()?.map(|bytes| match self.upload.take() {
            Some(upload) => Either::Right(*upload),
            None => Either::Left(bytes),
        });
        let mut sender = match self.client.take_idle_connection().await {
            Some(sender) => sender,
            None => self.client.connect().await.map_err(&error_mapper)?,
        };
        match sender.send_request(request).await {
            Ok(response) => Ok((response, sender)),
            Err(error) => Err(error_mapper(transport_reason(&error))),
        }
    }

    fn build(&self) -> Result<http::Request<Full<Bytes>>, ClientError> {
        let options = &self.client.options;
        let target = format!("{}{}", options.address.prefix, self.path_and_query());
        let mut builder = http::Request::builder()
            .method(self.method.clone())
            .uri(target)
            .header(header::HOST, &options.address.host)
            .header(header::USER_AGENT, concat!("proconsul/", env!("CARGO_PKG_VERSION")));
        if let Some(token) = &options.token {
            builder = builder.header(TOKEN_HEADER, token);
        }
        if let Some(authorization) = &options.authorization {
            builder = builder.header(header::AUTHORIZATION, authorization);
        }
        if self.body.is_some() {
            builder = builder.header(header::CONTENT_TYPE, "application/json");
        }
        let mut request = builder
            .body(Full::new(self.body.clone().unwrap_or_default()))
            .map_err(|_| ClientError::BadAddress(options.address.base_url()))?;
        for (name, value) in &self.headers {
            let invalid_header = || ClientError::BadHeader("request");
            let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid_header())?;
            request
                .headers_mut()
                .insert(name, value.as_bytes().try_into().map_err(|_| invalid_header())?);
        }
        Ok(request)
    }
}

impl Client {
    /// Takes the idle connection, unless the agent has closed it.
    async fn take_idle_connection(&self) -> Option<SendRequest<RequestBody>> {
        let mut sender = self.idle.take()?;
        sender.ready().await.ok()?;
        Some(sender)
    }

    async fn connect(&self) -> Result<SendRequest<RequestBody>, String> {
        let stream = dial(&self.options, self.tls.as_ref()).await?;
        let stream = TokioIo::new(WriteFirstStream::new(stream));
        let (sender, connection) =
            http1::handshake(stream).await.map_err(|error| transport_reason(&error))?;
        // The connection task ends when the sender is dropped. Connection errors are reported by
        // the pending request.
        drop(tokio::spawn(async move { drop(connection.await) }));
        Ok(sender)
    }
}

/// Converts a method name such as `GET` to `Get`, the spelling used in Go's HTTP error messages.
fn go_method_name(method: &Method) -> String {
    let name = method.as_str();
    name.get(..1).map_or_else(String::new, |first| {
        format!("{first}{}", name.get(1..).unwrap_or_default().to_ascii_lowercase())
    })
}
