//! Tests that large request bodies are authorized before they are read, and that their memory use
//! is bounded.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::FutureExt;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame, SizeHint};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::{acl::AclCluster, cluster::Cluster};

const TOKEN: &str = "5e11f00d-0000-4000-8000-00000000c0de";

/// A request body that declares its size, signals when it is first polled, and then waits for the
/// test to supply its content.
struct DeferredBody {
    size: u64,
    on_read: Option<oneshot::Sender<()>>,
    content: Option<oneshot::Receiver<Bytes>>,
}

fn deferred_body(size: u64) -> (DeferredBody, oneshot::Receiver<()>, oneshot::Sender<Bytes>) {
    let ((on_read, read), (send, content)) = (oneshot::channel(), oneshot::channel());
    (DeferredBody { size, on_read: Some(on_read), content: Some(content) }, read, send)
}

impl Body for DeferredBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(on_read) = self.on_read.take() {
            let _ = on_read.send(());
        }
        let Some(content) = &mut self.content else { return Poll::Ready(None) };
        let bytes = std::task::ready!(content.poll_unpin(context));
        self.content = None;
        Poll::Ready(bytes.ok().map(|bytes| Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.size)
    }
}

fn put_request<B>(path: &str, token: &str, body: B) -> Request<B> {
    Request::put(path).header("x-consul-token", token).body(body).unwrap()
}

/// Sends a request whose body declares `size` bytes. Returns the response status and whether the
/// server polled the body.
async fn send_deferred_body(cluster: &Cluster, path: &str, token: &str, size: u64) -> (u16, bool) {
    let (body, read, send) = deferred_body(size);
    drop(send);
    let status = cluster.api.respond(put_request(path, token, body)).await.status();
    (status.as_u16(), read.await.is_ok())
}

/// Starts a default-deny agent that accepts values of 32 MiB.
async fn acl_cluster() -> Cluster {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("agent.json");
    let config = json!({
        "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": TOKEN}},
        "limits": {"kv_max_value_size": 32 << 20},
    });
    std::fs::write(&file, config.to_string()).unwrap();
    let cluster = Cluster::from_file(&file).await;
    let self_path = format!("/v1/acl/token/self?token={TOKEN}");
    cluster.poll_until(&self_path, |response| response.status == 200).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn does_not_read_snapshot_or_value_without_permission() {
    let cluster = acl_cluster().await;
    assert_eq!(send_deferred_body(&cluster, "/v1/snapshot", "", 100 << 20).await, (403, false));
    assert_eq!(send_deferred_body(&cluster, "/v1/kv/a", "", 32 << 20).await, (403, false));
    assert_eq!(send_deferred_body(&cluster, "/v1/kv/a", TOKEN, 32 << 20).await, (200, true));
    let too_large = state::MAX_ARCHIVE_BYTES + 1;
    assert_eq!(send_deferred_body(&cluster, "/v1/snapshot", TOKEN, too_large).await, (413, false));
    assert_eq!(send_deferred_body(&cluster, "/v1/snapshot", TOKEN, 1 << 30).await, (500, true));
    let denied = |size| cluster.send(put_request("/v1/kv/a", "", Full::from(vec![0; size])));
    let (small, large) = (denied(1).await, denied(1 << 20).await);
    assert_eq!(large.status_and_body(), small.status_and_body());
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_large_bodies_per_client() {
    let cluster = acl_cluster().await;
    let mut stalled = Vec::new();
    for _ in 0..8 {
        let (body, read, send) = deferred_body(32 << 20);
        let request = tokio::spawn(cluster.api.respond(put_request("/v1/txn", "", body)));
        read.await.unwrap();
        stalled.push((request, send));
    }
    assert_eq!(send_deferred_body(&cluster, "/v1/txn", "", 32 << 20).await, (429, false));
    assert_eq!(send_deferred_body(&cluster, "/v1/catalog/register", "", 1 << 20).await.0, 429);
    assert_eq!(send_deferred_body(&cluster, "/v1/kv/small", "", 10).await.0, 403);
    assert_eq!(send_deferred_body(&cluster, "/v1/kv/large", TOKEN, 32 << 20).await.0, 200);
    let (request, send) = stalled.pop().unwrap();
    drop(send);
    request.await.unwrap();
    assert!(
        send_deferred_body(&cluster, "/v1/txn", "", 32 << 20).await.1,
        "the budget is released"
    );
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_restore_if_token_is_deleted_during_upload() {
    let acl_cluster = AclCluster::start().await;
    let policies = json!({"Policies": [{"Name": "global-management"}]});
    let token = acl_cluster.put("/v1/acl/token", policies).await;
    let [accessor, secret] = ["AccessorID", "SecretID"].map(|id| token[id].as_str().unwrap());
    let api = &acl_cluster.cluster.api;
    let save = Request::get("/v1/snapshot").header("x-consul-token", secret);
    let saved = api.respond(save.body(Full::default()).unwrap()).await;
    let archive = saved.into_body().collect().await.unwrap().to_bytes();

    let (body, read, send) = deferred_body(archive.len() as u64);
    let restore = tokio::spawn(api.respond(put_request("/v1/snapshot", secret, body)));
    read.await.unwrap();
    let path = format!("/v1/acl/token/{accessor}");
    assert_eq!(acl_cluster.call("DELETE", &path, Value::Null).await.status, 200);
    send.send(archive).unwrap();
    assert_eq!(restore.await.unwrap().status(), 403);
    assert_ne!(acl_cluster.get(&path).await.status, 200);
    acl_cluster.cluster.agent.shutdown().await;
}
