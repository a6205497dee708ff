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

use crate::{pprof::Frame, program::ElfObject, stack::ThreadSnapshot};

/// Maximum number of frames to unwind. The outermost frames of a deeper stack are dropped.
const MAX_FRAMES: usize = 256;
/// Number of retries, 1 ms apart, while another process is tracing the thread.
const MAX_ATTACH_RETRIES: usize = 100;

/// A target process with the unwind tables and symbols of its modules.
pub(crate) struct TracedProcess {
    memory: File,
    objects: Vec<ElfObject>,
    unwinder: UnwinderNative<Vec<u8>, MayAllocateDuringUnwind>,
    cache: CacheNative<MayAllocateDuringUnwind>,
}

impl TracedProcess {
    pub(crate) fn open(id: u32) -> io::Result<Self> {
        let memory = File::open(format!("/proc/{id}/mem"))?;
        let mut unwinder = UnwinderNative::new();
        let mut objects = Vec::new();
        for (program, tables) in ElfObject::load_all(id, &memory)? {
            unwinder.add_module(tables);
            objects.push(program);
        }
        Ok(Self { memory, objects, unwinder, cache: CacheNative::new() })
    }

    /// Captures and unwinds a thread's stack, innermost frame first.
    ///
    /// # Errors
    /// See [`ThreadSnapshot::capture`].
    pub(crate) fn capture_stack(&mut self, thread: i32) -> Result<Vec<u64>, Errno> {
        let mut snapshot = ThreadSnapshot::capture(thread, &self.memory);
        // A thread can have only one tracer. Retry on EPERM, because another observer that is
        // tracing the thread will detach soon.
        for _ in 0..MAX_ATTACH_RETRIES {
            if !matches!(snapshot, Err(Errno::EPERM)) {
                break;
            }
            let _ = poll(&mut [], PollTimeout::from(1_u8));
            snapshot = ThreadSnapshot::capture(thread, &self.memory);
        }
        let snapshot = snapshot?;
        let mut read_word = |address| snapshot.read_word(address);
        let mut frames = self.unwinder.iter_frames(
            snapshot.pc,
            snapshot.registers,
            &mut self.cache,
            &mut read_word,
        );
        let mut stack = Vec::new();
        while stack.len() < MAX_FRAMES
            && let Ok(Some(frame)) = frames.next()
        {
            stack.push(frame.address_for_lookup());
        }
        Ok(stack)
    }

    /// Resolves addresses to frames.
    pub(crate) fn symbolize(&self, addresses: BTreeSet<u64>) -> HashMap<u64, Frame> {
        let to_frame = |address: u64| {
            let name = self.objects.iter().find_map(|program| program.function_name(address));
            Frame { address, name: name.unwrap_or_else(|| format!("{address:#x}")) }
        };
        addresses.into_iter().map(|address| (address, to_frame(address))).collect()
    }
}
