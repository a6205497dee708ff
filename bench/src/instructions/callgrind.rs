//! Runs a binary in Valgrind's Callgrind, controls it with `vgdb`, and reads its profiles.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

/// A script that takes the place of `consul`. It stops jemalloc from trimming its caches by time,
/// which would happen far more often for each operation than at native speed.
const WRAPPER: &str = r#"#!/bin/sh
export _RJEM_MALLOC_CONF=tcache_gc_incr_bytes:4194304,dirty_decay_ms:-1,background_thread:false
exec valgrind -q --tool=callgrind --instr-atstart=no --collect-bus=yes --fair-sched=yes \
  --callgrind-out-file="$0.%p" --vgdb-prefix="$0.vgdb" "$0.consul" "$@"
"#;

const ALLOCATORS: &str = "malloc calloc realloc mallocx rallocx posix_memalign";

/// The C library's wrappers for I/O, polling, futexes and memory.
const SYSTEM_CALLS: &str = "read readv pread preadv write writev pwrite pwritev send sendto \
    sendmsg sendmmsg recv recvfrom recvmsg recvmmsg epoll_create1 epoll_ctl epoll_wait epoll_pwait \
    poll syscall fsync fdatasync sched_yield madvise mmap munmap accept accept4 connect socket \
    shutdown getsockopt setsockopt getsockname getpeername ioctl open close splice";

/// Instructions, atomic instructions, allocations and system calls.
pub(super) type Counts = [f64; 4];

pub(super) fn require_valgrind() -> Result<(), String> {
    for program in ["valgrind", "vgdb"] {
        std::process::Command::new(program).arg("--help").output().map_err(|error| {
            format!("cannot start {program}: {error}; on Debian, apt-get install valgrind")
        })?;
    }
    Ok(())
}

#[derive(Debug)]
pub(super) struct Callgrind {
    pub(super) wrapper: PathBuf,
    keep: Option<PathBuf>,
}

impl Callgrind {
    /// Writes the wrapper of `binary` to `dir`. Only the calling thread may start it.
    pub(super) fn prepare(
        dir: &Path,
        binary: &Path,
        keep: Option<PathBuf>,
    ) -> Result<Self, String> {
        deny_auxiliary_vector().map_err(|e| format!("cannot install a seccomp filter: {e}"))?;
        let wrapper = dir.join("callgrind");
        fs::write(&wrapper, WRAPPER)
            .and_then(|()| fs::set_permissions(&wrapper, Permissions::from_mode(0o755)))
            .and_then(|()| symlink(binary, wrapper.with_extension("consul")))
            .map_err(|e| format!("{}: {e}", wrapper.display()))?;
        if let Some(dir) = &keep {
            fs::create_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        }
        Ok(Self { wrapper, keep })
    }

    /// Sends a monitor command, such as `zero`.
    pub(super) async fn control(&self, pid: u32, command: &str) -> Result<(), String> {
        let mut vgdb = tokio::process::Command::new("vgdb");
        vgdb.arg(format!("--vgdb-prefix={}.vgdb", self.wrapper.display()));
        vgdb.arg(format!("--pid={pid}")).args(command.split(' ')).kill_on_drop(true);
        let output = vgdb.output().await.map_err(|e| format!("cannot start vgdb: {e}"))?;
        if output.status.success() {
            return Ok(());
        }
        Err(format!("vgdb {command}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }

    /// Reads and deletes the profile of a `dump` command. A process numbers them from 1.
    pub(super) fn take_profile(&self, pid: u32, number: u32) -> Result<String, String> {
        let path = self.wrapper.with_extension(format!("{pid}.{number}"));
        let text = fs::read_to_string(&path).and_then(|it| fs::remove_file(&path).map(|()| it));
        text.map_err(|e| format!("{}: {e}", path.display()))
    }

    /// Saves a profile if `--keep` was given.
    pub(super) fn keep(&self, name: &str, profile: &str) -> Result<(), String> {
        let Some(dir) = &self.keep else { return Ok(()) };
        let path = dir.join(name.replace([',', ':'], "").replace(' ', "-") + ".out");
        fs::write(&path, profile).map_err(|e| format!("{}: {e}", path.display()))
    }
}

/// Makes `prctl(PR_GET_AUXV)` fail in this thread and its children, as it does before Linux 6.4.
///
/// Otherwise rustix finds the vDSO, which Valgrind has unmapped, and a server crashes at startup.
/// It falls back to `/proc/self/auxv`, which Valgrind emulates.
fn deny_auxiliary_vector() -> Result<(), seccompiler::Error> {
    const PR_GET_AUXV: u64 = 0x4155_5856;
    let option = SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, PR_GET_AUXV)?;
    let filter = SeccompFilter::new(
        [(libc::SYS_prctl, vec![SeccompRule::new(vec![option])?])].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EINVAL.unsigned_abs()),
        std::env::consts::ARCH.try_into()?,
    )?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Function {
    Allocator,
    SystemCall,
    Other,
}

impl Function {
    fn classify(symbol: &str) -> Self {
        // The suffixes are the depth of a recursion and the version of a symbol.
        let name = symbol.split(['\'', '@']).next().unwrap_or_default();
        let name = name.trim_start_matches("_rjem_").trim_end_matches("64");
        let is_in = |list: &str| !name.contains(':') && list.split(' ').any(|it| it == name);
        if is_in(ALLOCATORS) {
            Self::Allocator
        } else if is_in(SYSTEM_CALLS) {
            Self::SystemCall
        } else {
            Self::Other
        }
    }
}

/// Returns the totals of a profile, or `None` if it is incomplete or malformed.
pub(super) fn parse_profile(profile: &str) -> Option<Counts> {
    // Only the first mention of a function has its name after its ID.
    let mut functions = BTreeMap::new();
    let mut caller = Function::Other;
    let mut callee = Function::Other;
    let mut allocations = 0.0;
    let mut system_calls = 0.0;
    for line in profile.lines().filter(|line| line.starts_with(['c', 'f', 't'])) {
        let (head, rest) = line.split_once(' ').unwrap_or((line, ""));
        let mut resolve = |id| *functions.entry(id).or_insert_with(|| Function::classify(rest));
        match head.split_once('=') {
            Some(("fn", id)) => caller = resolve(id),
            Some(("cfn", id)) => callee = resolve(id),
            // A call such as that of `malloc` by `realloc` is not a second allocation.
            Some(("calls", count)) if callee != caller => match callee {
                Function::Allocator => allocations += count.parse::<f64>().ok()?,
                Function::SystemCall => system_calls += count.parse::<f64>().ok()?,
                Function::Other => {}
            },
            None if head == "totals:" => {
                let (instructions, atomics) = rest.split_once(' ').unwrap_or((rest, "0"));
                let instructions = instructions.parse().ok()?;
                return Some([instructions, atomics.parse().ok()?, allocations, system_calls]);
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_outermost_calls_of_complete_profiles() {
        let calls = "events: Ir Ge\nfn=(1) kv::write\n0 50 2\n\
            cfn=(2) _rjem_realloc'2\ncalls=3 0\n0 30\n\
            cfn=(3) pwrite64@@GLIBC_2.2.5\ncalls=5 0\n0 20\n\
            fn=(2)\ncfn=(4) _rjem_malloc\ncalls=100 0\n0 9\n\
            fn=(5) main\ncfn=(4)\ncalls=1 0\n0 3\ncfn=(1)\ncalls=100 0\n0 100 2\n";
        assert_eq!(parse_profile(&format!("{calls}totals: 103 2\n")), Some([103.0, 2.0, 4.0, 5.0]));
        assert_eq!(parse_profile("totals: 7\n"), Some([7.0, 0.0, 0.0, 0.0]));
        assert_eq!(parse_profile(calls), None);
    }
}
