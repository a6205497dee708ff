//! The observer: a child process of the agent that samples the agent's threads, writes the result
//! to stdout and exits.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ffi::OsString,
    io::{self, Read, Write},
    os::fd::AsFd,
    time::{Duration, Instant, SystemTime},
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};

use crate::{
    pprof::{Frame, Profile},
    process::TracedProcess,
    threads::{thread_cpu_time, thread_ids, thread_name, thread_state},
};

/// The `argv[0]` that makes this executable run as an observer of its parent. Not a user-facing
/// command.
pub const OBSERVER_ARGV0: &str = "consul: profile";
/// Sampling interval, in milliseconds.
const SAMPLE_INTERVAL_MS: u8 = 10;
/// Maximum number of distinct stacks in a profile. Once the limit is reached, further samples
/// record only their innermost frame.
const MAX_STACKS: usize = 20_000;

/// CPU time and sample count of one stack.
type StackTotals = (Duration, i64);

/// Runs the observer command given by the arguments and returns the exit code.
pub fn observer_main(args: impl Iterator<Item = OsString>) -> i32 {
    let args: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let agent = std::os::unix::process::parent_id();
    // The agent writes one byte once it has granted ptrace permission. EOF means that the agent has
    // exited.
    let mut go_ahead = [0; 1];
    if io::stdin().read_exact(&mut go_ahead).is_err() {
        return 1;
    }
    let output = match *args {
        ["cpu", seconds] => {
            let duration = seconds.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
            sample_cpu_profile(
                agent,
                duration.unwrap_or_default(),
                report_attached,
                wait_for_next_sample,
            )
        }
        ["stacks", format] => dump_stacks(agent, format == "text"),
        ["names"] => symbolize(agent),
        _ => Err("unknown observer command".to_owned()),
    };
    let result =
        output.and_then(|output| io::stdout().write_all(&output).map_err(|e| e.to_string()));
    if let Err(error) = &result {
        let _ = writeln!(io::stderr(), "{error}");
    }
    i32::from(result.is_err())
}

fn open_agent_process(agent: u32) -> Result<TracedProcess, String> {
    TracedProcess::open(agent).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => ptrace_denied_message(),
        _ => format!("cannot read the agent's memory: {error}"),
    })
}

fn ptrace_denied_message() -> String {
    "tracing the agent's threads is not permitted: allow ptrace (kernel.yama.ptrace_scope 0 or 1, and no seccomp rule that blocks it), and remove any file capabilities from the executable"
        .to_owned()
}

/// Tells the agent that this observer has attached, so that the agent may start other observers.
fn report_attached() {
    // Ignore a failed write: if the agent has exited, `wait_for_next_sample` detects it.
    let _ = io::stdout().write_all(b"\n").and_then(|()| io::stdout().flush());
}

/// Collects a CPU profile of the process `agent`.
///
/// Calls `on_attached` once ptrace permission is confirmed. `wait_for_sample` blocks until the next
/// sample is due and returns `false` if the profile was cancelled.
fn sample_cpu_profile(
    agent: u32,
    duration: Duration,
    on_attached: impl FnOnce(),
    wait_for_sample: impl Fn() -> bool,
) -> Result<Vec<u8>, String> {
    let mut process = open_agent_process(agent)?;
    let agent_exited = |_| "the agent has exited".to_owned();
    // Check for ptrace permission on one thread. Skip threads in uninterruptible sleep, which
    // cannot be stopped.
    let mut threads = thread_ids(agent).map_err(agent_exited)?.into_iter();
    let probe =
        threads.find(|thread| thread_state(agent, *thread).is_some_and(|state| state != 'D'));
    if probe.is_some_and(|thread| process.capture_stack(thread) == Err(Errno::EPERM)) {
        return Err(ptrace_denied_message());
    }
    on_attached();
    let (from, start) = (SystemTime::now(), Instant::now());
    let on_cpu_time = |thread| thread_cpu_time(agent, thread).map(|time| time.on_cpu);
    // CPU time already attributed to a stack, by thread.
    let mut attributed: HashMap<i32, Duration> = HashMap::new();
    for thread in thread_ids(agent).map_err(agent_exited)? {
        attributed.insert(thread, on_cpu_time(thread).unwrap_or_default());
    }
    let mut stacks: HashMap<(String, Vec<u64>), StackTotals> = HashMap::new();
    while start.elapsed() < duration {
        if !wait_for_sample() {
            return Err("the profile request was cancelled".to_owned());
        }
        for thread in thread_ids(agent).map_err(agent_exited)? {
            if thread_state(agent, thread) != Some('R') {
                continue;
            }
            // Skip the sample on error. EPERM here means that another observer is tracing the
            // thread or currently holds the Yama ptrace permission.
            let Ok(mut stack) = process.capture_stack(thread) else { continue };
            if stacks.len() >= MAX_STACKS {
                stack.truncate(1);
            }
            // Attribute all of the thread's CPU time since its previous sample to this stack, so
            // that the total is correct even if the thread runs in short bursts.
            let now = on_cpu_time(thread);
            let before = now.and_then(|now| attributed.insert(thread, now)).unwrap_or_default();
            let spent = now.map(|now| now.saturating_sub(before));
            let totals = stacks.entry((thread_name(agent, thread), stack)).or_default();
            totals.0 += spent.unwrap_or_else(|| Duration::from_millis(SAMPLE_INTERVAL_MS.into()));
            totals.1 += 1;
        }
    }
    for (thread, before) in attributed {
        let rest = on_cpu_time(thread).unwrap_or_default().saturating_sub(before);
        stacks.entry((thread_name(agent, thread), Vec::new())).or_default().0 += rest;
    }
    let period = Duration::from_millis(SAMPLE_INTERVAL_MS.into());
    let profile = Profile::new(&[("cpu", "nanoseconds"), ("samples", "count")]);
    let mut profile = profile.with_timing(from, start.elapsed(), Some(period));
    let addresses = stacks.keys().flat_map(|(_, stack)| stack.iter().copied()).collect();
    let functions = process.symbolize(addresses);
    for ((thread, stack), (spent, count)) in stacks {
        let mut frames: Vec<Frame> =
            stack.iter().filter_map(|address| functions.get(address).cloned()).collect();
        if frames.is_empty() {
            frames.push(Frame::synthetic("(between samples)"));
        }
        let nanos = i64::try_from(spent.as_nanos()).unwrap_or(i64::MAX);
        if nanos > 0 || count > 0 {
            profile.add_sample(&frames, vec![nanos, count], Some(&thread));
        }
    }
    profile.encode().map_err(|error| error.to_string())
}

/// Waits one sampling interval. Returns `false` if the agent closed stdin, which means that the
/// HTTP client disconnected or the agent exited.
fn wait_for_next_sample() -> bool {
    let stdin = io::stdin();
    let mut watched = [PollFd::new(stdin.as_fd(), PollFlags::empty())];
    !matches!(poll(&mut watched, PollTimeout::from(SAMPLE_INTERVAL_MS)), Ok(1..))
}

/// Dumps all thread stacks, plus the task counts that the agent sends on stdin. The task counts use
/// the folded stack format, outermost frame first, such as `tasks;HTTP connections 12`.
fn dump_stacks(agent: u32, as_text: bool) -> Result<Vec<u8>, String> {
    let mut tasks = String::new();
    io::stdin().read_to_string(&mut tasks).map_err(|error| error.to_string())?;
    let mut process = open_agent_process(agent)?;
    let mut threads = Vec::new();
    for thread in thread_ids(agent).map_err(|error| error.to_string())? {
        let name = thread_name(agent, thread);
        let stack = match thread_state(agent, thread) {
            // A thread in uninterruptible sleep cannot be stopped.
            Some('D') => Ok(Vec::new()),
            Some(_) => process.capture_stack(thread),
            None => continue,
        };
        match stack {
            Ok(stack) => threads.push((name, stack)),
            Err(Errno::EPERM) => return Err(ptrace_denied_message()),
            Err(_) => {}
        }
    }
    let addresses: BTreeSet<u64> = threads.iter().flat_map(|(_, stack)| stack.clone()).collect();
    let functions = process.symbolize(addresses);
    let threads = threads.into_iter().map(|(name, stack)| {
        let frames = stack.iter().filter_map(|address| functions.get(address).cloned());
        let frames: Vec<Frame> = frames.collect();
        let is_waiting = frames.is_empty();
        (name, if is_waiting { vec![Frame::synthetic("(uninterruptible sleep)")] } else { frames })
    });
    if as_text {
        Ok(format_stacks(threads.collect(), &tasks).into_bytes())
    } else {
        encode_stacks(threads, &tasks)
    }
}

fn encode_stacks(
    threads: impl Iterator<Item = (String, Vec<Frame>)>,
    tasks: &str,
) -> Result<Vec<u8>, String> {
    let profile = Profile::new(&[("threads", "count"), ("tasks", "count")]);
    let mut profile = profile.with_timing(SystemTime::now(), Duration::ZERO, None);
    for (name, frames) in threads {
        profile.add_sample(&frames, vec![1, 0], Some(&name));
    }
    for (names, count) in tasks.lines().filter_map(|line| line.rsplit_once(' ')) {
        let frames: Vec<Frame> = names.split(';').rev().map(Frame::synthetic).collect();
        profile.add_sample(&frames, vec![0, count.parse().unwrap_or_default()], None);
    }
    profile.encode().map_err(|error| error.to_string())
}

/// Formats a stack dump as text, grouping threads with the same name and stack.
fn format_stacks(threads: Vec<(String, Vec<Frame>)>, tasks: &str) -> String {
    let mut text = format!("{} threads\n", threads.len());
    let mut printed = HashSet::new();
    for (name, frames) in &threads {
        if !printed.insert((name, frames)) {
            continue;
        }
        let count = threads.iter().filter(|other| (&other.0, &other.1) == (name, frames)).count();
        text.push_str(&format!("\n{count} × {name}\n"));
        for frame in frames {
            text.push_str(&format!("    {:#x} {}\n", frame.address, frame.name));
        }
    }
    text.push('\n');
    text + tasks
}

/// Resolves addresses read from stdin to function names. The addresses are separated by `+`, as in
/// `0x12+0x34`.
fn symbolize(agent: u32) -> Result<Vec<u8>, String> {
    let mut input = String::new();
    io::stdin().read_to_string(&mut input).map_err(|error| error.to_string())?;
    let address = |text: &str| u64::from_str_radix(text.trim().trim_start_matches("0x"), 16).ok();
    let functions =
        open_agent_process(agent)?.symbolize(input.split('+').filter_map(address).collect());
    let mut lines: Vec<_> = functions.into_values().collect();
    lines.sort();
    let lines = lines.iter().map(|frame| format!("{:#x} {}\n", frame.address, frame.name));
    Ok(lines.collect::<String>().into_bytes())
}

#[cfg(test)]
mod tests;
