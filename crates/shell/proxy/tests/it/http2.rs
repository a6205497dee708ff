//! HTTP/2 and gRPC forwarding.

use bytes::Bytes;
use h2::{Reason, RecvStream, client::SendRequest, server::SendResponse};
use http::{HeaderMap, Request, Response};
use mesh::plan::Protocol;
use tokio::sync::mpsc;

use crate::{
    http_fixture::{HttpProxy, app_cluster, route},
    sidecar::connect,
    wait::with_timeout,
};

type Exchange = (Request<RecvStream>, SendResponse<Bytes>);

async fn client(proxy: &HttpProxy) -> SendRequest<Bytes> {
    let (sender, connection) = h2::client::handshake(connect(proxy.port).await).await.unwrap();
    tokio::spawn(connection);
    sender.ready().await.unwrap()
}

/// Accepts the proxy's next connection, and returns its requests.
async fn server(proxy: &HttpProxy) -> mpsc::Receiver<Exchange> {
    let (stream, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    let mut connection = h2::server::handshake(stream).await.unwrap();
    let (sender, receiver) = mpsc::channel(8);
    tokio::spawn(async move {
        while let Some(Ok(exchange)) = connection.accept().await {
            let _ = sender.try_send(exchange);
        }
    });
    receiver
}

async fn next(requests: &mut mpsc::Receiver<Exchange>) -> Exchange {
    with_timeout("a request", requests.recv()).await.unwrap()
}

async fn data(body: &mut RecvStream) -> Bytes {
    with_timeout("data", body.data()).await.unwrap().unwrap()
}

fn grpc(path: &str) -> Request<()> {
    let request = Request::post(format!("http://db:81{path}")).header("te", "trailers");
    request.header("content-type", "application/grpc").body(()).unwrap()
}

#[tokio::test]
async fn grpc_streams_in_both_directions_even_if_service_declares_http() {
    let proxy = HttpProxy::start(|plan| route(plan).matching.path_prefix = "/db.".into()).await;
    let mut client = client(&proxy).await;
    let (response, mut upload) = client.send_request(grpc("/db.Db/Chat"), false).unwrap();
    let mut requests = server(&proxy).await;
    let (mut request, mut responder) = next(&mut requests).await;
    assert_eq!(request.uri(), "http://db:81/db.Db/Chat");
    assert_eq!(request.headers()["te"], "trailers");
    let mut download = responder.send_response(Response::new(()), false).unwrap();
    let mut response = with_timeout("a response", response).await.unwrap().into_body();
    for message in ["one", "two"] {
        upload.send_data(message.into(), false).unwrap();
        download.send_data(data(request.body_mut()).await, false).unwrap();
        assert_eq!(data(&mut response).await, message);
    }
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    download.send_trailers(trailers.clone()).unwrap();
    assert_eq!(with_timeout("trailers", response.trailers()).await.unwrap(), Some(trailers));

    let (response, mut upload) = client.send_request(grpc("/db.Db/Chat"), false).unwrap();
    let (_request, mut responder) = next(&mut requests).await;
    upload.send_reset(Reason::CANCEL);
    drop(response);
    let reset = std::future::poll_fn(|cx| responder.poll_reset(cx));
    assert_eq!(with_timeout("the cancellation", reset).await.unwrap(), Reason::CANCEL);

    let (response, _) = client.send_request(grpc("/other.Service/Call"), true).unwrap();
    let response = response.await.unwrap();
    assert!(response.status() == 200 && response.body().is_end_stream());
    assert_eq!(response.headers()["grpc-status"], "12");
}

#[tokio::test]
async fn keeps_version_of_client_whatever_service_declares() {
    let mut proxy = HttpProxy::start(|_| {}).await;
    let request = Request::get("http://db/a").header("cookie", "a=1").header("cookie", "b=2");
    let _call = client(&proxy).await.send_request(request.body(()).unwrap(), true).unwrap();
    let (request, _responder) = next(&mut server(&proxy).await).await;
    assert_eq!(request.headers()["cookie"], "a=1; b=2");

    proxy.update(|plan| app_cluster(plan).protocol = Protocol::Grpc).await;
    let mut client = proxy.client().await;
    client.get("/b", "").await;
    assert!(proxy.server().await.head().await.starts_with("GET /b HTTP/1.1\n"));
}

#[tokio::test]
async fn resends_refused_request_with_its_body() {
    let proxy = HttpProxy::start(|_| {}).await;
    let (response, mut upload) = client(&proxy).await.send_request(grpc("/a"), false).unwrap();
    upload.send_data("body".into(), true).unwrap();
    let (mut request, mut responder) = next(&mut server(&proxy).await).await;
    assert_eq!(data(request.body_mut()).await, "body");
    responder.send_reset(Reason::REFUSED_STREAM);
    let (mut request, mut responder) = next(&mut server(&proxy).await).await;
    assert_eq!(data(request.body_mut()).await, "body");
    responder.send_response(Response::new(()), true).unwrap();
    assert_eq!(with_timeout("a response", response).await.unwrap().status(), 200);
}
