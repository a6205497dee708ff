//! Tests of upstream listeners on Unix sockets.

use std::os::unix::fs::PermissionsExt;

use mesh::BindAddress;
use tokio::net::UnixStream;

use crate::{
    backend::{Backend, round_trip},
    cluster::Cluster,
    sidecar::{Sidecar, add_upstream, allow_all_plan, connect, empty_plan, free_port},
    wait::{poll_until, with_timeout},
};

#[tokio::test]
async fn replaces_stale_socket_but_keeps_other_files() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let _db = Sidecar::start(allow_all_plan("db", &home, public, backend.port), home.leaf("db"));
    drop(connect(public).await);
    let folder = tempfile::tempdir().unwrap();
    let [file, invalid, socket] =
        ["a-file", "b-invalid", "c-socket"].map(|name| folder.path().join(name));
    std::fs::write(&file, "data").unwrap();
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let mut web_plan = empty_plan("web", &home);
    for (path, mode) in [(&file, ""), (&invalid, "rw"), (&socket, "0640")] {
        add_upstream(&mut web_plan, "db", "", 0, &home.uri("db"), &[public]);
        web_plan.listeners.last_mut().unwrap().address =
            BindAddress::Unix { path: path.to_str().unwrap().into(), mode: mode.into() };
    }
    let web = Sidecar::start(web_plan, home.leaf("web"));
    let mut caller =
        poll_until("connecting", || async { UnixStream::connect(&socket).await.ok() }).await;
    assert_eq!(round_trip(&mut caller, "hello").await.unwrap(), "hello");
    assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    assert!(!invalid.exists());
    drop(web.stop);
    with_timeout("proxy shutdown", web.task).await.unwrap();
    assert!(!socket.exists());
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "data");
}
