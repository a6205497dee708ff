//! Empty hosts on a private network, for tests of the commands that set up a cluster.
//!
//! A [`Host`] is a set of network, UTS and mount namespaces with a home directory. Commands are
//! shell lines, with the binary under test in `PATH` and nothing else from the caller's
//! environment. The machine's systemd and its packaged directories are hidden.

mod host;
mod job;
mod tmpfs;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use crate::binary::{self, Build};
use crate::scratch::Scratch;
use crate::{log, namespace};
use tmpfs::Tmpfs;

pub use host::Host;
pub use job::{Job, Output};

/// Timeout of a command, and of a wait for its output.
pub const TIMEOUT: Duration = job::TIMEOUT;

/// Runs the calling test in namespaces of its own. Skips it if the machine cannot create them.
pub fn test(body: impl FnOnce(&Network)) {
    let consul = binary::path(Build::Plain).unwrap_or_else(|error| panic!("{error}"));
    namespace::isolate_unprivileged(|| {
        let scratch = Scratch::new("hosts").unwrap();
        // On a machine with little free space, `doctor` would warn and backups would be refused.
        let _disk = Tmpfs::mount(scratch.dir());
        body(&Network::new(scratch.clone(), &consul));
    });
}

/// The network 10.0.0.0/24, which has no route to any other. If the test panics, prints the end
/// of every command's output.
#[derive(Debug)]
pub struct Network {
    scratch: Scratch,
    next_host: AtomicU8,
}

impl Network {
    /// Creates the network in a process that `namespace` has isolated. `scratch` must be empty.
    pub fn new(scratch: Scratch, consul: &Path) -> Self {
        assert!(namespace::is_isolated(), "hosts need a network namespace of their own");
        std::fs::create_dir(scratch.path("bin")).unwrap();
        std::os::unix::fs::symlink(consul, scratch.path("bin/consul")).unwrap();
        namespace::shell("ip link add name lan type bridge; ip link set dev lan up");
        Self { scratch, next_host: AtomicU8::new(1) }
    }

    /// Adds a host with this host name. Addresses start at 10.0.0.1, and names may repeat.
    pub fn host(&self, name: &str) -> Host {
        let number = self.next_host.fetch_add(1, Ordering::Relaxed);
        Host::create(&self.scratch, name, Ipv4Addr::new(10, 0, 0, number))
    }

    pub fn hosts<const N: usize>(&self, names: [&str; N]) -> [Host; N] {
        names.map(|name| self.host(name))
    }

    pub fn scratch(&self) -> &Scratch {
        &self.scratch
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let files = std::fs::read_dir(self.scratch.dir()).into_iter().flatten().flatten();
        let mut paths: Vec<_> =
            files.flat_map(|file| host::log_files(&file.path()).chain([file.path()])).collect();
        paths.sort();
        for path in paths {
            let tail = log::tail(&log::read(&path), 15);
            if !tail.is_empty() {
                crate::print_notice(&format!("--- {}\n{tail}", path.display()));
            }
        }
    }
}
