//! Tests the lines that requests and connections leave in the access log.

use std::path::Path;

use mesh::plan::Plan;
use model::catalog::AccessLogs;

use crate::{
    backend::Backend,
    cluster::Cluster,
    http_fixture::{HttpProxy, app_cluster, deny_admin, require_intention, static_cluster},
    sidecar::{Sidecar, allow_all_plan, free_port, intentions, send_hello},
    wait::poll_until,
};

fn log_to(plan: &mut Plan, path: &Path, format: &str) {
    plan.access_logs = AccessLogs {
        enabled: true,
        sink: "file".into(),
        path: path.to_str().unwrap().into(),
        text_format: format.into(),
        ..AccessLogs::default()
    };
}

/// Waits for the next lines, and moves the file away as a rotation would.
async fn take_lines(path: &Path) -> String {
    let read = move || async move {
        std::fs::read_to_string(path).ok().filter(|text| text.ends_with('\n'))
    };
    let text = poll_until("a line in the access log", read).await;
    std::fs::remove_file(path).unwrap();
    text
}

#[tokio::test]
async fn logs_each_request_with_its_outcome() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("access.log");
    let format = "%REQ(:METHOD)% %REQ(:PATH)% %RESPONSE_CODE% %RESPONSE_FLAGS% \
                  %RESPONSE_CODE_DETAILS% %BYTES_RECEIVED% %BYTES_SENT% %UPSTREAM_HOST%";
    let mut proxy = HttpProxy::start(|plan| {
        require_intention(plan, true);
        deny_admin(plan, "web");
        log_to(plan, &path, format);
    })
    .await;
    let app = proxy.app.local_addr().unwrap();
    let mut client = proxy.web().await;
    client.send("POST /a?b HTTP/1.1\nhost: db\ntransfer-encoding: chunked\n\n3\none\n0\n\n").await;
    let mut server = proxy.server().await;
    server.read_until("one\n0\n\n").await;
    server.respond(201, "hello").await;
    assert_eq!(client.response().await, "201 hello");
    assert_eq!(take_lines(&path).await, format!("POST /a?b 201 - via_upstream 3 5 {app}\n"));

    client.get("//admin", "").await;
    client.response().await;
    assert_eq!(take_lines(&path).await, "GET //admin 403 - rbac_access_denied 0 19 -\n");

    client.get("/slow", "").await;
    server.head().await;
    drop(client);
    let expected = format!("GET /slow 0 DC downstream_remote_disconnect 0 0 {app}\n");
    assert_eq!(take_lines(&path).await, expected);

    // The last line is written although the proxy stops at once.
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&[])).await;
    let mut client = proxy.web().await;
    client.get("/", "").await;
    client.response().await;
    drop(client);
    proxy.stop = None;
    (&mut proxy.task).await.unwrap();
    let last = std::fs::read_to_string(&path).unwrap();
    assert_eq!(last, "GET / 503 UH no_healthy_upstream 0 19 -\n");
}

#[tokio::test]
async fn logs_each_connection_with_its_caller() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("access.log");
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, port, backend.port), home.leaf("db"));
    let format = "%DOWNSTREAM_PEER_URI_SAN% %DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT% \
                  %BYTES_RECEIVED% %BYTES_SENT% %CONNECTION_TERMINATION_DETAILS%";
    db.update_plan(|plan| log_to(plan, &path, format)).await;
    let web = home.identity("web");
    let caller = format!("{} 127.0.0.1", home.uri("web"));
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
    let line = take_lines(&path).await;
    assert!(line.starts_with(&format!("{caller} 5 5 ")), "{line}");

    db.update_plan(|plan| intentions(plan).default = mesh::DefaultPolicy::Explicit(false)).await;
    send_hello(port, &web, &home).await.unwrap_err();
    assert_eq!(take_lines(&path).await, format!("{caller} 0 0 rbac_access_denied\n"));
}
