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
const STACK_COPY_BYTES: usize = 128 * 1024;

/// The registers and stack memory needed to unwind a thread.
pub(crate) struct ThreadSnapshot {
    /// Instruction pointer.
    pub(crate) pc: u64,
    pub(crate) registers: UnwindRegsNative,
    sp: u64,
    stack: Vec<u8>,
}

/// Guard that keeps a thread stopped until dropped.
struct StoppedThread {
    thread: Pid,
    /// A signal intercepted while stopping, to be delivered on detach.
    signal: Option<Signal>,
}

impl StoppedThread {
    fn new(thread: Pid) -> Result<Self, Errno> {
        ptrace::seize(thread, Options::empty())?;
        // Create the guard immediately, so that `Drop` detaches from the thread if a later step
        // fails.
        let mut stopped = Self { thread, signal: None };
        ptrace::interrupt(thread)?;
        if let WaitStatus::Stopped(_, signal) = waitpid(thread, Some(WaitPidFlag::__WALL))? {
            stopped.signal = Some(signal);
        }
        Ok(stopped)
    }
}

impl Drop for StoppedThread {
    fn drop(&mut self) {
        // An error means that the thread has exited.
        let _ = ptrace::detach(self.thread, self.signal);
    }
}

impl ThreadSnapshot {
    /// Captures a snapshot of a thread.
    ///
    /// # Errors
    /// `ESRCH` if the thread has exited, `EPERM` if tracing is not permitted.
    pub(crate) fn capture(thread: i32, memory: &File) -> Result<Self, Errno> {
        let stopped = StoppedThread::new(Pid::from_raw(thread))?;
        let (pc, sp, registers) = read_registers(stopped.thread)?;
        let mut stack = vec![0; STACK_COPY_BYTES];
        // The read is short if the stack is smaller than the buffer.
        let length = memory.read_at(&mut stack, sp).unwrap_or_default();
        drop(stopped);
        stack.truncate(length);
        Ok(Self { pc, registers, sp, stack })
    }

    /// Reads a word from the copied stack. Fails if `address` is outside it.
    pub(crate) fn read_word(&self, address: u64) -> Result<u64, ()> {
        let offset = address
            .checked_sub(self.sp)
            .and_then(|offset| usize::try_from(offset).ok())
            .ok_or(())?;
        let bytes = self.stack.get(offset..).and_then(<[u8]>::first_chunk).ok_or(())?;
        Ok(u64::from_ne_bytes(*bytes))
    }
}

/// Returns the instruction pointer, the stack pointer and the registers needed for unwinding.
#[cfg(target_arch = "x86_64")]
fn read_registers(thread: Pid) -> Result<(u64, u64, UnwindRegsNative), Errno> {
    let regs = ptrace::getregs(thread)?;
    Ok((regs.rip, regs.rsp, UnwindRegsNative::new(regs.rip, regs.rsp, regs.rbp)))
}

#[cfg(target_arch = "aarch64")]
fn read_registers(thread: Pid) -> Result<(u64, u64, UnwindRegsNative), Errno> {
    let all = ptrace::getregs(thread)?;
    Ok((all.pc, all.sp, UnwindRegsNative::new(all.regs[30], all.sp, all.regs[29])))
}
