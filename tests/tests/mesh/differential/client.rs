//! The client of a generated call.

use std::io::{BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};

use hyper::Request;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use product_tests::poll::WAIT_TIMEOUT;
use tokio::{runtime::Runtime, task::JoinHandle, time::timeout};

use super::generate::Call;
use super::message::{Http2Body, Message, http2_body, http2_headers, to_http1};

/// A call in progress. Dropping it cancels the call.
pub(super) enum Client {
    Http1(TcpStream),
    Http2(JoinHandle<Option<Message>>),
}

/// Returns `None` if the port is closed.
pub(super) fn start(runtime: &Runtime, port: u16, call: &Call, id: usize) -> Option<Client> {
    let Call { method, host, target, .. } = call;
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_nodelay(true).unwrap();
    if call.is_http2 {
        let request = Request::builder().method(*method).uri(format!("http://{host}{target}"));
        let mut request = request.body(http2_body(&call.request, false)).unwrap();
        *request.headers_mut() = http2_headers(id, &call.request);
        return Some(Client::Http2(runtime.spawn(send_http2(stream, request))));
    }
    let start = format!("{method} {target} HTTP/1.1\r\nHost: {host}");
    let bytes = to_http1(&start, id, &call.request).concat();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut writer = stream.try_clone().unwrap();
    // The response may arrive, and the connection close, before the request is sent.
    std::thread::spawn(move || writer.write_all(&bytes).is_ok());
    Some(Client::Http1(stream))
}

async fn send_http2(stream: TcpStream, request: Request<Http2Body>) -> Option<Message> {
    stream.set_nonblocking(true).unwrap();
    let io = TokioIo::new(tokio::net::TcpStream::from_std(stream).unwrap());
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.ok()?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await.ok()?.into_parts();
    Message::from_http2_head(head.status.as_str().to_owned(), &head.headers)
        .read_http2_body(body)
        .await
}

impl Client {
    /// Returns `None` unless a complete response arrives.
    pub(super) fn response(mut self, runtime: &Runtime, call: &Call) -> Option<Message> {
        match &mut self {
            Self::Http2(task) => {
                runtime.block_on(async { timeout(WAIT_TIMEOUT, task).await.unwrap().unwrap() })
            }
            Self::Http1(stream) => {
                let mut reader = BufReader::new(stream);
                let head = std::iter::from_fn(|| Message::read_http1_head(&mut reader))
                    .find(|head| head.start != "100")?;
                if call.method == "HEAD" { Some(head) } else { head.read_http1_body(&mut reader) }
            }
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        match self {
            Self::Http1(stream) => drop(stream.shutdown(Shutdown::Both)),
            Self::Http2(task) => task.abort(),
        }
    }
}
