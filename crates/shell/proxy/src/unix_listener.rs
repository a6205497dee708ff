//! A Unix socket listener that removes its socket file on drop.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{FileTypeExt, PermissionsExt},
    path::PathBuf,
    sync::Arc,
};

use tokio::net::{UnixListener, UnixSocket, UnixStream};

use crate::handover::Handover;

/// A Unix listener that removes its socket file on drop, unless another process owns it.
#[derive(Debug)]
pub(crate) struct UnixSocketListener {
    pub(crate) listener: Arc<UnixListener>,
    handover: Arc<Handover>,
    path: PathBuf,
}

impl UnixSocketListener {
    /// Takes over the inherited socket `name`, or else calls [`Self::bind`].
    pub(crate) async fn open(
        handover: &Arc<Handover>,
        name: String,
        path: &str,
        mode: &str,
        backlog: u32,
    ) -> io::Result<Self> {
        let listener = match handover.claim(&name) {
            Some(socket) => UnixListener::from_std(socket.into())?,
            None => Self::bind(path, mode, backlog).await?,
        };
        let listener = handover.register(name, listener);
        Ok(Self { listener, handover: Arc::clone(handover), path: path.into() })
    }

    /// Listens on a Unix socket at `path`. `mode` gives the file permissions in octal. If it is
    /// empty, the umask applies.
    ///
    /// A stale socket left behind by a killed process is replaced. Any other existing file causes
    /// an error.
    async fn bind(path: &str, mode: &str, backlog: u32) -> io::Result<UnixListener> {
        let mode = (!mode.is_empty()).then(|| parse_mode(mode)).transpose()?;
        let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
        let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if is_socket && UnixStream::connect(path).await.is_err_and(is_refused) {
            fs::remove_file(path)?;
        }
        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        // Set the mode before listening, so that no client can connect while the default
        // permissions still apply.
        if let Some(mode) = mode {
            fs::set_permissions(path, mode)?;
        }
        socket.listen(backlog)
    }
}

impl Drop for UnixSocketListener {
    fn drop(&mut self) {
        if self.handover.stage().is_owner() {
            // If removal fails, the next `bind` replaces the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn parse_mode(mode: &str) -> io::Result<Permissions> {
    let bits = u32::from_str_radix(mode, 8).ok().filter(|bits| *bits <= 0o777);
    bits.map(Permissions::from_mode).ok_or_else(|| {
        io::Error::other(format!(
            "local_bind_socket_mode {mode:?} is not an octal mode such as 0600"
        ))
    })
}
