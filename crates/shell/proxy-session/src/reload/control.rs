//! The socket on which a supervisor takes requests for a reload.
//!
//! It is an abstract socket, because a sandboxed proxy can write no file. Any user can bind or dial
//! such a name, so it has a random part, and both ends check the other's credentials. The request
//! is one byte, and the response is a JSON `Result`.

use std::io;
use std::time::Duration;

use rustix::process::geteuid;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

const PREFIX: &str = "consul-proxy-reload";
/// A connection alone requests nothing: a client may reach another container's process of that ID.
const RELOAD: u8 = b'R';
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 64 << 10;
/// Below the 90 s after which systemd ends a reload without a message.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(80);
/// Time that a proxy that has just been started gets to listen.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Control(UnixListener);

#[derive(Debug)]
pub(super) struct Request(UnixStream);

impl Control {
    pub(super) fn listen() -> io::Result<Self> {
        let name = format!("\0{PREFIX}/{}/{:016x}", std::process::id(), rand::random::<u64>());
        UnixListener::bind(name).map(Self)
    }

    /// Waits for a request from root or from the proxy's own user.
    pub(super) async fn next(&self) -> Request {
        loop {
            let Ok((mut stream, _)) = self.0.accept().await else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            if stream.peer_cred().is_ok_and(|peer| [0, geteuid().as_raw()].contains(&peer.uid())) {
                if let Ok(Ok(RELOAD)) = timeout(REQUEST_TIMEOUT, stream.read_u8()).await {
                    return Request(stream);
                }
                continue;
            }
            let denial = "only root and the proxy's own user may reload it; use sudo";
            Request(stream).respond(Err(denial.to_owned())).await;
        }
    }
}

impl Request {
    pub(super) async fn respond(mut self, result: Result<u32, String>) {
        // The response fits the socket's buffer. Writing fails only if the client has left.
        let _ = self.0.write_all(&serde_json::to_vec(&result).unwrap_or_default()).await;
    }
}

/// Reloads the proxy whose first process is `pid`, and returns the ID of its new process. Sends no
/// signal, which could end a process that cannot reload.
pub async fn request_reload(pid: i32) -> Result<u32, String> {
    let Ok(stream) = timeout(SEARCH_TIMEOUT, connect(pid)).await else {
        return Err(format!(
            "process {pid} takes no reloads, and was left as it is. A proxy of release 0.6.0 or \
             earlier needs one restart, as with `systemctl restart`. Otherwise, name the proxy's \
             first process, and run this command in its container"
        ));
    };
    let stream = stream.map_err(|error| format!("cannot read /proc/net/unix: {error}"))?;
    let mut response = Vec::new();
    let mut stream = stream.take(MAX_RESPONSE_BYTES);
    if timeout(RESPONSE_TIMEOUT, stream.read_to_end(&mut response)).await.is_err() {
        return Err(format!("process {pid} does not respond; read its log, or restart it"));
    }
    serde_json::from_slice(&response)
        .map_err(|_| "the proxy has stopped; read its log, and start it again")?
}

async fn connect(pid: i32) -> io::Result<UnixStream> {
    let prefix = format!("{PREFIX}/{pid}/");
    loop {
        let table = std::fs::read("/proc/net/unix")?;
        let table = String::from_utf8_lossy(&table);
        let names = table.lines().filter_map(|line| Some(line.split_once(" @")?.1));
        for name in names.filter(|name| name.starts_with(&prefix)) {
            if let Ok(mut stream) = UnixStream::connect(format!("\0{name}")).await
                && stream.peer_cred().is_ok_and(|peer| peer.pid() == Some(pid))
            {
                // A denied client may find the socket closed, and can still read the reason.
                let _ = stream.write_u8(RELOAD).await;
                return Ok(stream);
            }
        }
        sleep(RETRY_DELAY).await;
    }
}
