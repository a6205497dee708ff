//! Output to the local syslog daemon. The `syslog` crate is not used, because its writes block
//! without limit and it does not reconnect.

use std::{io, path::PathBuf, time::Duration};

use socket2::{Domain, SockAddr, Socket, Type};
use tracing::Level;

/// Time for which a full socket may delay one line. Later lines are dropped until it drains.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);
/// The default message size limit of rsyslog.
const MAX_LINE_BYTES: usize = 8 << 10;

/// A connection to syslog, which is reopened after the daemon restarts.
#[derive(Debug)]
pub struct Syslog {
    paths: Vec<PathBuf>,
    facility: u8,
    socket: Option<Socket>,
    is_stalled: bool,
}

impl Syslog {
    /// Creates an output to the first of `paths` that accepts a connection.
    pub const fn new(paths: Vec<PathBuf>, facility: u8) -> Self {
        Self { paths, facility, socket: None, is_stalled: false }
    }

    /// Connects if necessary. Returns `false` if no daemon listens.
    pub fn connect(&mut self) -> bool {
        let open = |path: &PathBuf, kind| -> io::Result<Socket> {
            let socket = Socket::new(Domain::UNIX, kind, None)?;
            socket.set_nonblocking(true)?;
            socket.set_write_timeout(Some(SEND_TIMEOUT))?;
            socket.connect(&SockAddr::unix(path)?)?;
            Ok(socket)
        };
        if self.socket.is_none() {
            self.socket = self.paths.iter().find_map(|path| {
                open(path, Type::DGRAM).or_else(|_| open(path, Type::STREAM)).ok()
            });
        }
        self.socket.is_some()
    }

    pub(crate) fn send(&mut self, level: Level, line: &str) {
        // Consul's severities: INFO is `notice`, and DEBUG is `info`.
        let severity = match level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 5,
            Level::DEBUG => 6,
            Level::TRACE => 7,
        };
        let priority = u32::from(self.facility) * 8 + severity;
        // Replace line breaks, because on a stream socket each would start a new syslog message
        // with a priority of its own.
        let line = line.trim_end().replace(['\n', '\0'], " ");
        let mut message =
            format!("<{priority}>consul[{}]: {line}", std::process::id()).into_bytes();
        message.truncate(MAX_LINE_BYTES - 1);
        message.push(b'\n');
        // Try twice: if the daemon has restarted, the first send fails and the second reconnects.
        for _ in 0..2 {
            self.connect();
            let Some(socket) = &self.socket else { return };
            let sent = socket.set_nonblocking(self.is_stalled).and_then(|()| socket.send(&message));
            self.is_stalled = sent.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock);
            if self.is_stalled || sent.is_ok_and(|length| length == message.len()) {
                return;
            }
            self.socket = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read,
        os::unix::net::{UnixDatagram, UnixListener},
    };

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;
    use crate::OutputLayer;

    #[test]
    fn follows_a_daemon_that_starts_late_stalls_and_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let mut syslog = Syslog::new(vec![path.clone()], 16);
        assert!(!syslog.connect());

        let daemon = UnixDatagram::bind(&path).unwrap();
        (0..5_000).for_each(|_| syslog.send(Level::WARN, "a\nb\n"));
        assert!(syslog.is_stalled);
        let mut buffer = [0; 100];
        let length = daemon.recv(&mut buffer).unwrap();
        let expected = format!("<132>consul[{}]: a b\n", std::process::id());
        assert_eq!(&buffer[..length], expected.as_bytes());

        drop(daemon);
        std::fs::remove_file(&path).unwrap();
        let daemon = UnixListener::bind(&path).unwrap();
        daemon.set_nonblocking(true).unwrap();
        let layer = OutputLayer::new(false, Vec::new()).with_syslog(Some(syslog));
        let subscriber = tracing_subscriber::registry().with(layer);
        tracing::subscriber::with_default(subscriber, || tracing::info!("again"));
        let mut text = String::new();
        daemon.accept().unwrap().0.read_to_string(&mut text).unwrap();
        assert!(text.starts_with("<133>consul[") && text.ends_with("again\n"), "{text}");
    }
}
