//! Tests that sample a busy child process.

use std::{
    io::Read as _,
    process::{Child, Command, Stdio},
};

use flate2::read::GzDecoder;

use super::*;

struct BusyChild(Child);

impl BusyChild {
    fn start() -> Self {
        let mut child = Command::new("sh");
        child.args(["-c", "echo; while :; do :; done"]).stdout(Stdio::piped());
        let mut child = child.spawn().unwrap();
        // After its first output, the child runs a busy loop.
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        Self(child)
    }
}

impl Drop for BusyChild {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn gunzip(profile: &[u8]) -> String {
    let mut bytes = Vec::new();
    GzDecoder::new(profile).read_to_end(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn samples_and_symbolizes_busy_process() {
    let busy = BusyChild::start();
    let mut process = TracedProcess::open(busy.0.id()).unwrap();
    let thread = i32::try_from(busy.0.id()).unwrap();
    let stack = process.capture_stack(thread).unwrap();
    let functions = process.symbolize(stack.iter().copied().collect());
    assert!(!functions[&stack[0]].name.starts_with("0x"), "{functions:?}");
    // The process resumes after the sample.
    let on_cpu_time = || thread_cpu_time(busy.0.id(), thread).unwrap().on_cpu;
    let before = on_cpu_time();
    while on_cpu_time() == before {
        std::thread::yield_now();
    }
}

#[test]
fn cpu_profile_has_symbols_and_can_be_cancelled() {
    let busy = BusyChild::start();
    let on_cpu_time = || thread_cpu_time(busy.0.id(), busy.0.id().cast_signed()).unwrap().on_cpu;
    let next = || {
        let before = on_cpu_time();
        while on_cpu_time() == before {
            std::thread::yield_now();
        }
        true
    };
    let profile = sample_cpu_profile(busy.0.id(), Duration::from_millis(100), || (), next).unwrap();
    let text = gunzip(&profile);
    assert!(text.contains("nanoseconds") && text.contains("libc"), "{text}");
    let error =
        sample_cpu_profile(busy.0.id(), Duration::from_secs(100), || (), || false).unwrap_err();
    assert_eq!(error, "the profile request was cancelled");
}

/// A second tracer makes every sample fail with EPERM, simulating Yama's behavior while another
/// observer holds the ptrace permission.
#[test]
fn profile_continues_while_another_observer_traces() {
    let busy = BusyChild::start();
    let (id, duration) = (busy.0.id(), Duration::from_millis(50));
    let other = || {
        let pid = nix::unistd::Pid::from_raw(id.cast_signed());
        nix::sys::ptrace::seize(pid, nix::sys::ptrace::Options::empty()).unwrap();
    };
    assert!(
        gunzip(&sample_cpu_profile(id, duration, other, || true).unwrap()).contains("nanoseconds")
    );
    // If ptrace is denied from the start, the profile fails with an explanation.
    assert_eq!(
        sample_cpu_profile(id, duration, || panic!("must not attach"), || true),
        Err(ptrace_denied_message())
    );
}

#[test]
fn groups_identical_stacks_and_appends_tasks() {
    let stack = vec![Frame { address: 16, name: "park".into() }];
    let threads = vec![("w".to_owned(), stack.clone()), ("w".to_owned(), stack)];
    let text = format_stacks(threads.clone(), "tasks;others 3\n");
    assert_eq!(text, "2 threads\n\n2 × w\n    0x10 park\n\ntasks;others 3\n");
    let packed = gunzip(&encode_stacks(threads.into_iter(), "tasks;others 3\n").unwrap());
    for part in ["park", "others", "threads"] {
        assert!(packed.contains(part), "{part}");
    }
}
