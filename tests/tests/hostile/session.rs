//! One end of a peer stream, driven by a test.

use std::time::{Duration, Instant};

use product_tests::poll::WAIT_TIMEOUT;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};
use tonic::{Code, Status, Streaming};
use wire::peerstream::replication_message::{Heartbeat, Payload, Request, Response};
use wire::peerstream::{Operation, ReplicationMessage};
use wire::{Any, Message};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

pub(crate) type Frame = Result<ReplicationMessage, Status>;

/// A peer stream driven manually by a test. It sends no ACKs on its own, and sends heartbeats only
/// along with upserts, or with [`Self::keep_alive`].
#[derive(Debug)]
pub(crate) struct PeerStreamSession {
    pub(crate) outbound: mpsc::Sender<Frame>,
    pub(crate) inbound: Streaming<ReplicationMessage>,
}

impl PeerStreamSession {
    pub(crate) async fn send(&self, payload: Payload) {
        send_frame(&self.outbound, payload).await;
    }

    pub(crate) async fn subscribe(&self, url: &str) {
        let request = Request { resource_url: url.into(), ..Request::default() };
        self.send(Payload::Request(request)).await;
    }

    pub(crate) async fn acknowledge(&self, url: &str, nonce: &str) {
        let (resource_url, response_nonce) = (url.to_owned(), nonce.to_owned());
        let request = Request { resource_url, response_nonce, ..Request::default() };
        self.send(Payload::Request(request)).await;
    }

    pub(crate) async fn upsert(&self, url: &str, nonce: &str, id: &str, payload: &impl Message) {
        self.upsert_raw(url, nonce, id, payload.encode_to_vec()).await;
    }

    /// Sends a heartbeat. The server closes a stream after two minutes without a heartbeat, and a
    /// test on a slow machine can take that long.
    pub(crate) async fn send_heartbeat(&self) {
        self.send(Payload::Heartbeat(Heartbeat::default())).await;
    }

    /// Sends periodic heartbeats until the result is dropped. The server reports a silent peer as
    /// failing after 45 s, and a large import can take that long on a slow machine.
    pub(crate) fn keep_alive(&self) -> JoinSet<()> {
        let outbound = self.outbound.clone();
        let heartbeat =
            ReplicationMessage { payload: Some(Payload::Heartbeat(Heartbeat::default())) };
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut ticks = interval(HEARTBEAT_INTERVAL);
            while outbound.send(Ok(heartbeat.clone())).await.is_ok() {
                ticks.tick().await;
            }
        });
        tasks
    }

    /// Sends a heartbeat followed by an upsert with a raw payload.
    pub(crate) async fn upsert_raw(&self, url: &str, nonce: &str, id: &str, value: Vec<u8>) {
        self.send_heartbeat().await;
        let resource = Any { type_url: url.into(), value };
        self.send(upsert_payload(url, nonce, id, resource)).await;
    }

    /// Sends `count` upserts with sequential nonces as fast as the peer accepts them, with periodic
    /// heartbeats. Returns the NACKs.
    pub(crate) async fn upsert_all<M: Message>(
        &mut self,
        url: &str,
        count: usize,
        make_resource: impl Fn(usize) -> (String, M),
    ) -> Vec<wire::status::Status> {
        let Self { outbound, inbound } = self;
        let sending = async {
            let mut last_heartbeat = Instant::now();
            for number in 0..count {
                if last_heartbeat.elapsed() > HEARTBEAT_INTERVAL {
                    send_frame(outbound, Payload::Heartbeat(Heartbeat::default())).await;
                    last_heartbeat = Instant::now();
                }
                let (id, payload) = make_resource(number);
                let resource = Any { type_url: url.into(), value: payload.encode_to_vec() };
                send_frame(outbound, upsert_payload(url, &number.to_string(), &id, resource)).await;
            }
        };
        let reading = async {
            let (mut rejections, mut acks) = (Vec::new(), 0);
            while acks < count {
                match recv_frame(inbound).await.expect("the stream should stay open") {
                    Payload::Request(request) if !request.response_nonce.is_empty() => {
                        assert_eq!(
                            request.response_nonce,
                            acks.to_string(),
                            "ACKs must arrive in order"
                        );
                        acks += 1;
                        rejections.extend(request.error);
                    }
                    _ => {}
                }
            }
            rejections
        };
        tokio::join!(sending, reading).1
    }

    /// Returns the next frame, or the status if the stream has ended.
    pub(crate) async fn next_frame(&mut self) -> Result<Payload, Status> {
        recv_frame(&mut self.inbound).await
    }

    /// Reads frames until the reply to `nonce` arrives. Returns `None` for an ACK and the error for
    /// a NACK.
    pub(crate) async fn wait_for_ack(&mut self, nonce: &str) -> Option<wire::status::Status> {
        loop {
            if let Payload::Request(request) =
                self.next_frame().await.expect("the stream should stay open")
                && request.response_nonce == nonce
            {
                return request.error;
            }
        }
    }

    /// Reads frames until the peer sends a resource, and returns that resource.
    pub(crate) async fn next_resource(&mut self) -> Response {
        loop {
            if let Payload::Response(response) =
                self.next_frame().await.expect("the stream should stay open")
            {
                return response;
            }
        }
    }

    /// Drains the stream and returns its final status.
    pub(crate) async fn wait_for_close(&mut self) -> Status {
        loop {
            if let Err(status) = self.next_frame().await {
                return status;
            }
        }
    }
}

async fn send_frame(outbound: &mpsc::Sender<Frame>, payload: Payload) {
    let message = ReplicationMessage { payload: Some(payload) };
    let sent = timeout(WAIT_TIMEOUT, outbound.send(Ok(message))).await;
    sent.expect("timed out sending a frame").expect("the stream is closed");
}

async fn recv_frame(inbound: &mut Streaming<ReplicationMessage>) -> Result<Payload, Status> {
    let frame =
        timeout(WAIT_TIMEOUT, inbound.message()).await.expect("timed out waiting for a frame")?;
    frame.and_then(|frame| frame.payload).ok_or_else(|| Status::ok("ended"))
}

fn upsert_payload(url: &str, nonce: &str, id: &str, resource: Any) -> Payload {
    Payload::Response(Response {
        nonce: nonce.into(),
        resource_url: url.into(),
        resource_id: id.into(),
        resource: Some(resource),
        operation: Operation::Upsert as i32,
        unchanged: None,
        delta: None,
    })
}

/// Asserts the status code and a substring of the message.
pub(crate) fn assert_status(status: &Status, code: Code, expected: &str) {
    assert_eq!(status.code(), code, "{status:?}");
    assert!(status.message().contains(expected), "{status:?}");
}
