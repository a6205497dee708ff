//! Thread snapshots: stops a thread, copies its registers and the top of its stack, and resumes it.

use std::{fs::File, os::unix::fs::FileExt};

use framehop::UnwindRegsNative;
use nix::{
    errno::Errno,
    sys::{
        ptrace::{self, Options},
        signal::Signal,
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};

/// Number of stack bytes to copy; enough for hundreds of frames.
const DEPTH: usize = 128 * 1024;

/// The registers and stack memory needed to unwind a thread.
pub(crate) struct Look {
    /// Instruction pointer.
    pub(crate) place: u64,
    pub(crate) registers: UnwindRegsNative,
    top: u64,
    stack: Vec<u8>,
}

/// Keeps a thread stopped until dropped.
struct Stopped {
    thread: Pid,
    /// A signal intercepted while stopping, to be delivered on detach.
    signal: Option<Signal>,
}

impl Stopped {
    fn new(thread: Pid) -> Result<Self, Errno> {
        ptrace::seize(thread, Options::empty())?;
        // From here on, `Drop` detaches on every path.
        let mut stopped = Self { thread, signal: None };
        ptrace::interrupt(thread)?;
        if let WaitStatus::Stopped(_, signal) = waitpid(thread, Some(WaitPidFlag::__WALL))? {
            stopped.signal = Some(signal);
        }
        Ok(stopped)
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // An error means that the thread has exited.
        let _ = ptrace::detach(self.thread, self.signal);
    }
}

impl Look {
    /// Captures a snapshot of a thread.
    ///
    /// # Errors
    /// `ESRCH` if the thread has exited, `EPERM` if tracing is not permitted.
    pub(crate) fn at(thread: i32, memory: &File) -> Result<Self, Errno> {
        let stopped = Stopped::new(Pid::from_raw(thread))?;
        let (place, top, registers) = registers(stopped.thread)?;
        let mut stack = vec![0; DEPTH];
        // The read is short if the stack is smaller than the buffer.
        let length = memory.read_at(&mut stack, top).unwrap_or_default();
        drop(stopped);
        stack.truncate(length);
        Ok(Self { place, registers, top, stack })
    }

    /// Reads a word from the copied stack. Fails if `address` is outside it.
    pub(crate) fn word(&self, address: u64) -> Result<u64, ()> {
        let at = address.checked_sub(self.top).and_then(|at| usize::try_from(at).ok()).ok_or(())?;
        let bytes = self.stack.get(at..).and_then(<[u8]>::first_chunk).ok_or(())?;
        Ok(u64::from_ne_bytes(*bytes))
    }
}

/// Returns the instruction pointer, the stack pointer and the registers needed for unwinding.
#[cfg(target_arch = "x86_64")]
fn registers(thread: Pid) -> Result<(u64, u64, UnwindRegsNative), Errno> {
    let all = ptrace::getregs(thread)?;
    Ok((all.rip, all.rsp, UnwindRegsNative::new(all.rip, all.rsp, all.rbp)))
}

#[cfg(target_arch = "aarch64")]
fn registers(thread: Pid) -> Result<(u64, u64, UnwindRegsNative), Errno> {
    let all = ptrace::getregs(thread)?;
    Ok((all.pc, all.sp, UnwindRegsNative::new(all.regs[30], all.sp, all.regs[29])))
}
