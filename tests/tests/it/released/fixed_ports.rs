//! Runs agents on the sample data of earlier releases, using the original ports because each
//! cluster has stored its peer's address.

use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use product_tests::agent::{AgentSpec, Role};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::ports::RELEASE_DATA_PORTS;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

/// Identifies one of the two clusters in the sample data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    A,
    B,
}

impl Side {
    pub(super) fn name(self) -> &'static str {
        if self == Self::A { "a" } else { "b" }
    }

    /// Returns this cluster's name for its peer.
    pub(super) fn peer_name(self) -> &'static str {
        if self == Self::A { "cluster-02" } else { "cluster-01" }
    }

    /// Returns the cluster's HTTP port. All other ports of the cluster are at fixed offsets from
    /// the HTTP port.
    fn http_port(self) -> u16 {
        let Range { start, .. } = RELEASE_DATA_PORTS;
        if self == Self::A { start } else { start + 100 }
    }
}

/// A machine-wide lock on the fixed ports.
#[derive(Debug)]
pub(super) struct PortLock {
    _lock: File,
}

impl PortLock {
    /// Waits for and acquires the lock. The lock is a file lock on the system's temporary
    /// directory, which all checkouts share. The OS releases it when the process exits.
    pub(super) fn acquire() -> Self {
        let dir = File::open(std::env::temp_dir()).unwrap();
        poll::until(WAIT_TIMEOUT, || dir.try_lock())
            .expect("another test run holds the fixed ports");
        Self { _lock: dir }
    }

    pub(super) fn agent_spec(&self, binary: &Path, side: Side) -> AgentSpec {
        let http_port = side.http_port();
        AgentSpec {
            binary: binary.to_path_buf(),
            node: format!("{}-node", side.name()),
            datacenter: if side == Side::A { "dc1" } else { "dc2" }.to_owned(),
            http_port,
            grpc_tls_port: http_port + 3,
            grpc_port: None,
            serf_lan_port: http_port + 5,
            server_port: http_port + 7,
            dns_port: Some(http_port + 4),
            extra_hcl: format!("ports {{ grpc = {} serf_wan = {} }}", http_port + 2, http_port + 6),
            env: Vec::new(),
            role: Role::Bootstrap,
            join_ports: Vec::new(),
        }
    }

    /// Unpacks a copy of the release's data into the agent's data directory.
    pub(super) fn unpack(&self, scratch: &Scratch, release: &Path, side: Side) {
        let archive = release.join(format!("{}.tar.gz", side.name()));
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(&archive).arg("-C").arg(scratch.dir());
        assert!(tar.status().unwrap().success(), "{}", archive.display());
        let data = scratch.path(&format!("{}-node-data", side.name()));
        std::fs::rename(scratch.path(side.name()), &data).unwrap();
        for file in json_files(&data.join("checks")) {
            edit_json_file(&file, |check| redirect_tcp_check(check, side.http_port()));
        }
        for file in json_files(&data.join("checks/state")) {
            edit_json_file(&file, extend_ttl);
        }
    }
}

/// Redirects a TCP check to the agent's HTTP port, so that it contacts no other process. A loopback
/// host is preserved, so a check against an address on which the agent does not listen still fails,
/// as in the recording.
fn redirect_tcp_check(check: &mut Value, port: u16) {
    if let Some(address) = check["ChkType"].get_mut("TCP") {
        let host = address.as_str().and_then(|address| address.split(':').next());
        let host = host.filter(|host| host.starts_with("127.")).unwrap_or("127.0.0.1");
        *address = json!(format!("{host}:{port}"));
    }
}

/// Moves the expiry time of a persisted TTL check status to tomorrow. The stored status may have
/// expired since the sample was recorded.
fn extend_ttl(state: &mut Value) {
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    let since_epoch = tomorrow.duration_since(SystemTime::UNIX_EPOCH).unwrap();
    state["Expires"] = json!(since_epoch.as_secs());
}

fn json_files(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "json")).collect()
}

fn edit_json_file(path: &Path, change: impl FnOnce(&mut Value)) {
    let mut value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    change(&mut value);
    std::fs::write(path, value.to_string()).unwrap();
}
