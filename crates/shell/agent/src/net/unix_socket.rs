//! Binds the API's Unix sockets with the owner, group and mode from `unix_sockets`.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, PermissionsExt, chown},
    path::Path,
};

use config::UnixSockets;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixListener;

use crate::system::directory;

const BACKLOG: i32 = 1_024;

/// Binds a Unix socket, replacing a stale socket file left by a crash.
pub(super) fn listen(path: &Path, settings: &UnixSockets) -> io::Result<UnixListener> {
    let is_socket =
        fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        fs::remove_file(path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?).map_err(|error| directory::explain_missing(path, error))?;
    // The permissions are set before `listen`, so that no client can connect without them.
    if let Err(error) = set_permissions(path, settings) {
        // The original error is the one to report.
        let _ = fs::remove_file(path);
        return Err(error);
    }
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    UnixListener::from_std(std::os::fd::OwnedFd::from(socket).into())
}

fn set_permissions(path: &Path, settings: &UnixSockets) -> io::Result<()> {
    let failed = |key: &'static str| {
        move |cause: io::Error| {
            io::Error::other(format!("cannot apply unix_sockets.{key}: {cause}"))
        }
    };
    if let Some(user) = &settings.user {
        let id = resolve_id(user, "/etc/passwd");
        id.and_then(|id| chown(path, Some(id), None)).map_err(failed("user"))?;
    }
    if let Some(group) = &settings.group {
        let id = resolve_id(group, "/etc/group");
        id.and_then(|id| chown(path, None, Some(id))).map_err(failed("group"))?;
    }
    if let Some(mode) = settings.mode {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(failed("mode"))?;
    }
    Ok(())
}

/// Resolves a numeric ID, or a name in `database`, whose third column is the ID.
fn resolve_id(name: &str, database: &str) -> io::Result<u32> {
    if let Ok(id) = name.parse() {
        return Ok(id);
    }
    let entries = fs::read_to_string(database)?;
    let id = entries.lines().find_map(|line| {
        let mut columns = line.split(':');
        columns.next().filter(|first| *first == name).and_then(|_| columns.nth(1)?.parse().ok())
    });
    id.ok_or_else(|| io::Error::other(format!("{name:?} is not in {database}; use a numeric ID")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_ids_and_whole_names() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "consul-ui:x:7:\nconsul:x:8:9\nbroken\n").unwrap();
        let resolve = |name| resolve_id(name, file.path().to_str().unwrap()).ok();
        assert_eq!(["consul", "12", "con", "broken"].map(resolve), [Some(8), Some(12), None, None]);
    }
}
