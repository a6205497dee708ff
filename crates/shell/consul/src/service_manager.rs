//! Service manager notifications (`sd_notify`). The packaged systemd unit uses `Type=notify`, so
//! systemd kills an agent that never reports readiness.

use std::{
    env,
    ffi::{OsStr, OsString},
    io,
    os::unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};

/// Timeout for sending a notification.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum length of a status. systemd drops a notification of more than 4 KiB.
const MAX_STATUS_CHARS: usize = 1_000;

/// Sends notifications to the service manager, if there is one.
#[derive(Debug)]
pub(crate) struct ServiceManager {
    /// `NOTIFY_SOCKET`: a path, or `@` followed by the name of an abstract socket.
    socket: Option<OsString>,
    /// `true` once `READY=1` has been sent.
    ready_sent: AtomicBool,
}

impl ServiceManager {
    /// Reads the socket address from `NOTIFY_SOCKET`.
    pub(crate) fn from_env() -> Self {
        Self::new(env::var_os("NOTIFY_SOCKET"))
    }

    fn new(socket: Option<OsString>) -> Self {
        let socket = socket.filter(|name| !name.is_empty());
        Self { socket, ready_sent: AtomicBool::new(false) }
    }

    /// Returns `true` if the process runs under a service manager.
    pub(crate) const fn is_present(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports that the agent is ready to serve.
    pub(crate) fn notify_ready(&self) {
        self.ready_sent.store(true, Ordering::Relaxed);
        self.notify("READY=1");
    }

    /// Reports the start of a configuration reload; [`Self::notify_reloaded`] reports its end.
    pub(crate) fn notify_reloading(&self) {
        if self.ready_sent.load(Ordering::Relaxed) {
            let now = clock_gettime(ClockId::Monotonic);
            let micros = now.tv_sec * 1_000_000 + now.tv_nsec / 1_000;
            self.notify(&format!("RELOADING=1\nMONOTONIC_USEC={micros}"));
        }
    }

    /// Reports the end of a reload. Does nothing if the agent has not become ready yet.
    pub(crate) fn notify_reloaded(&self) {
        if self.ready_sent.load(Ordering::Relaxed) {
            self.notify("READY=1");
        }
    }

    /// Reports that the agent is shutting down.
    pub(crate) fn notify_stopping(&self) {
        self.notify("STOPPING=1");
    }

    /// Sets the text that `systemctl status` shows. While systemd waits to restart the agent, that
    /// command omits the log of the failed start.
    pub(crate) fn notify_failure(&self, cause: &str) {
        let words = cause.split_whitespace().flat_map(|word| word.chars().chain([' ']));
        let line: String = words.take(MAX_STATUS_CHARS).collect();
        self.notify(&format!("STATUS={}", line.trim_end()));
    }

    fn notify(&self, state: &str) {
        let Some(socket) = &self.socket else { return };
        if let Err(error) = send(socket, state) {
            tracing::warn!(%error, socket = %socket.display(), "failed to notify the service manager at NOTIFY_SOCKET");
        }
    }
}

/// Sends one notification datagram.
fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(message.as_bytes(), &socket_addr(socket)?).map(drop)
}

fn socket_addr(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_bytes().strip_prefix(b"@") {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `action` and returns the notifications that it sent.
    fn collect_notifications(
        listener: &UnixDatagram,
        socket: &OsStr,
        action: impl Fn(&ServiceManager),
    ) -> Vec<String> {
        action(&ServiceManager::new(Some(socket.to_owned())));
        listener.set_nonblocking(true).unwrap();
        let mut buffer = [0; 200];
        let next = || listener.recv(&mut buffer).ok().map(|size| buffer[..size].to_vec());
        std::iter::from_fn(next).map(|message| String::from_utf8(message).unwrap()).collect()
    }

    #[test]
    fn reports_reload_with_timestamp_only_after_ready() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let listener = UnixDatagram::bind(&path).unwrap();
        let reload = |manager: &ServiceManager| {
            manager.notify_reloading();
            manager.notify_reloaded();
        };
        assert_eq!(collect_notifications(&listener, path.as_os_str(), reload), [""; 0]);
        let messages = collect_notifications(&listener, path.as_os_str(), |manager| {
            manager.notify_ready();
            reload(manager);
            manager.notify_stopping();
        });
        assert_eq!(
            (&*messages[0], &*messages[2], &*messages[3]),
            ("READY=1", "READY=1", "STOPPING=1")
        );
        let micros = messages[1].strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap();
        assert!(micros.parse::<u64>().unwrap() > 0);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn supports_abstract_sockets() {
        let name = format!("proconsul-notify-{}", std::process::id());
        let address =
            <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(&name).unwrap();
        let listener = UnixDatagram::bind_addr(&address).unwrap();
        let socket = OsString::from(format!("@{name}"));
        assert_eq!(
            collect_notifications(&listener, &socket, ServiceManager::notify_ready),
            ["READY=1"]
        );
    }

    #[test]
    fn tolerates_missing_notify_socket() {
        ServiceManager::new(None).notify_ready();
        ServiceManager::new(Some("".into())).notify_stopping();
        assert!(send(OsStr::new("/no/such/socket"), "READY=1").is_err());
    }
}
