//! Stack unwinding and symbolization of a traced process.

use std::{
    collections::{BTreeSet, HashMap},
    fs::File,
    io,
};

use framehop::{CacheNative, MayAllocateDuringUnwind, Unwinder, UnwinderNative};
use nix::{
    errno::Errno,
    poll::{PollTimeout, poll},
};

use crate::{pprof::Frame, program::Program, stack::Look};

/// Maximum number of frames to unwind. Outer frames beyond it are dropped.
const LONGEST: usize = 256;
/// Number of retries, 1 ms apart, while another process is tracing the thread.
const TRIES: usize = 100;

/// A target process with the unwind tables and symbols of its modules.
pub(crate) struct Process {
    memory: File,
    programs: Vec<Program>,
    unwinder: UnwinderNative<Vec<u8>, MayAllocateDuringUnwind>,
    cache: CacheNative<MayAllocateDuringUnwind>,
}

impl Process {
    pub(crate) fn open(id: u32) -> io::Result<Self> {
        let memory = File::open(format!("/proc/{id}/mem"))?;
        let mut unwinder = UnwinderNative::new();
        let mut programs = Vec::new();
        for (program, tables) in Program::all(id, &memory)? {
            unwinder.add_module(tables);
            programs.push(program);
        }
        Ok(Self { memory, programs, unwinder, cache: CacheNative::new() })
    }

    /// Captures and unwinds a thread's stack, innermost frame first.
    ///
    /// # Errors
    /// See [`Look::at`].
    pub(crate) fn stack(&mut self, thread: i32) -> Result<Vec<u64>, Errno> {
        let mut look = Look::at(thread, &self.memory);
        // A thread can have only one tracer, and another observer will detach soon.
        for _ in 0..TRIES {
            if !matches!(look, Err(Errno::EPERM)) {
                break;
            }
            let _ = poll(&mut [], PollTimeout::from(1_u8));
            look = Look::at(thread, &self.memory);
        }
        let look = look?;
        let mut word = |address| look.word(address);
        let mut calls =
            self.unwinder.iter_frames(look.place, look.registers, &mut self.cache, &mut word);
        let mut stack = Vec::new();
        while stack.len() < LONGEST
            && let Ok(Some(frame)) = calls.next()
        {
            stack.push(frame.address_for_lookup());
        }
        Ok(stack)
    }

    /// Resolves addresses to frames.
    pub(crate) fn functions(&self, addresses: BTreeSet<u64>) -> HashMap<u64, Frame> {
        let named = |address: u64| {
            let name = self.programs.iter().find_map(|program| program.function(address));
            Frame { address, name: name.unwrap_or_else(|| format!("{address:#x}")) }
        };
        addresses.into_iter().map(|address| (address, named(address))).collect()
    }
}
