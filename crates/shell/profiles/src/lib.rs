//! CPU, thread and memory profiles of a running agent, in pprof and Chrome trace formats.
//!
//! Stacks are sampled by the *observer*, a child process that runs this same executable. It stops a
//! thread with `ptrace` for a few microseconds, copies its registers and stack, and unwinds and
//! symbolizes them out of process. The agent therefore needs no signal handler, reserves no memory
//! for profiling, and survives an observer crash.
//!
//! The `request` module is the agent's side, which spawns observers and grants them `ptrace`
//! permission; `observer` is the child's side. Memory profiles and scheduling traces need no
//! observer: they are read from `/proc`.

mod pprof;

mod threads;

mod program;
mod stack;

mod process;

mod observer;
mod request;

mod memory;
mod trace;

pub use memory::resident_memory;
pub use observer::{OBSERVER_ARGV0, observer_main};
pub use pprof::{Frame, Profile};
pub use request::{ProfileError, StackFormat, capture_cpu_profile, capture_stacks, symbolize};
pub use threads::{CpuTime, thread_cpu_time, thread_ids, thread_name};
pub use trace::ThreadSampler;
