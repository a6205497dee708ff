//! The observer: this program once more, as a child of the agent. It looks at the agent's threads,
//! writes what it has seen to its standard output, and ends.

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
    process::Process,
    threads::{cpu_time_of, state, thread_ids, thread_name},
};

/// The name under which this program is started to observe its parent. It is no command that one
/// types.
pub const OBSERVER: &str = "consul: profile";
/// Time between two looks, in milliseconds.
const PERIOD: u8 = 10;
/// Number of different stacks that are told apart. Of later ones only the innermost place counts.
const MOST: usize = 20_000;

/// The time that a thread spent at one place, and how often it was seen there.
type Spent = (Duration, i64);

/// Does what the agent asks for with `words`, and returns the exit code.
pub fn observe(words: impl Iterator<Item = OsString>) -> i32 {
    let words: Vec<String> = words.map(|word| word.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let agent = std::os::unix::process::parent_id();
    // The agent writes it when this process may look. An agent that is gone writes nothing.
    let mut leave = [0; 1];
    if io::stdin().read_exact(&mut leave).is_err() {
        return 1;
    }
    let seen = match *words {
        ["cpu", seconds] => {
            let span = seconds.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
            cpu_time(agent, span.unwrap_or_default(), report_attached, is_awaited)
        }
        ["stacks", form] => stacks(agent, form == "text"),
        ["names"] => names(agent),
        _ => Err("the agent asked for something else than its observer knows".to_owned()),
    };
    let told = seen.and_then(|seen| io::stdout().write_all(&seen).map_err(|e| e.to_string()));
    if let Err(error) = &told {
        let _ = writeln!(io::stderr(), "{error}");
    }
    i32::from(told.is_err())
}

fn open(agent: u32) -> Result<Process, String> {
    Process::open(agent).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => refused(),
        _ => format!("the agent's memory cannot be read: {error}"),
    })
}

fn refused() -> String {
    "the system does not let a process look at the threads of its parent: allow ptrace (kernel.yama.ptrace_scope 0 or 1, no seccomp rule against it), and give the program no file capabilities"
        .to_owned()
}

/// Tells the agent that it may start other observers.
fn report_attached() {
    // If the agent is gone, `is_awaited` notices.
    let _ = io::stdout().write_all(b"\n").and_then(|()| io::stdout().flush());
}

/// The time that threads spend, by function. `attached` is called once the system has allowed a
/// look. `next` waits until the next look is due, and says whether anybody still wants it.
fn cpu_time(
    agent: u32,
    span: Duration,
    attached: impl FnOnce(),
    next: impl Fn() -> bool,
) -> Result<Vec<u8>, String> {
    let mut process = open(agent)?;
    let ended = |_| "the agent has ended".to_owned();
    // A thread that waits for a disk cannot be stopped.
    let mut threads = thread_ids(agent).map_err(ended)?.into_iter();
    let probe = threads.find(|thread| state(agent, *thread).is_some_and(|state| state != 'D'));
    if probe.is_some_and(|thread| process.stack(thread) == Err(Errno::EPERM)) {
        return Err(refused());
    }
    attached();
    let (from, began) = (SystemTime::now(), Instant::now());
    let ran = |thread| cpu_time_of(agent, thread).map(|time| time.ran);
    // Up to here, the time of each thread has been told.
    let mut told: HashMap<i32, Duration> = HashMap::new();
    for thread in thread_ids(agent).map_err(ended)? {
        told.insert(thread, ran(thread).unwrap_or_default());
    }
    let mut stacks: HashMap<(String, Vec<u64>), Spent> = HashMap::new();
    while began.elapsed() < span {
        if !next() {
            return Err("nobody waits for the profile any more".to_owned());
        }
        for thread in thread_ids(agent).map_err(ended)? {
            if state(agent, thread) != Some('R') {
                continue;
            }
            // EPERM now means that another observer has the thread, or Yama's one permission.
            let Ok(mut stack) = process.stack(thread) else { continue };
            if stacks.len() >= MOST {
                stack.truncate(1);
            }
            // All that it ran since it was last seen, so that the sum is right however short its
            // turns are.
            let now = ran(thread);
            let before = now.and_then(|now| told.insert(thread, now)).unwrap_or_default();
            let spent = now.map(|now| now.saturating_sub(before));
            let place = stacks.entry((thread_name(agent, thread), stack)).or_default();
            place.0 += spent.unwrap_or_else(|| Duration::from_millis(PERIOD.into()));
            place.1 += 1;
        }
    }
    for (thread, before) in told {
        let rest = ran(thread).unwrap_or_default().saturating_sub(before);
        stacks.entry((thread_name(agent, thread), Vec::new())).or_default().0 += rest;
    }
    let every = Duration::from_millis(PERIOD.into());
    let profile = Profile::new(&[("cpu", "nanoseconds"), ("samples", "count")]);
    let mut profile = profile.taken(from, began.elapsed(), Some(every));
    let addresses = stacks.keys().flat_map(|(_, stack)| stack.iter().copied()).collect();
    let functions = process.functions(addresses);
    for ((thread, stack), (spent, count)) in stacks {
        let mut frames: Vec<Frame> =
            stack.iter().filter_map(|address| functions.get(address).cloned()).collect();
        if frames.is_empty() {
            frames.push(Frame::named("(between two looks)"));
        }
        let nanos = i64::try_from(spent.as_nanos()).unwrap_or(i64::MAX);
        if nanos > 0 || count > 0 {
            profile.add(&frames, vec![nanos, count], Some(&thread));
        }
    }
    profile.packed().map_err(|error| error.to_string())
}

/// Waits until the next look is due. False when the agent has closed the other end of standard
/// input: its client has gone, or it has itself.
fn is_awaited() -> bool {
    let stdin = io::stdin();
    let mut watched = [PollFd::new(stdin.as_fd(), PollFlags::empty())];
    !matches!(poll(&mut watched, PollTimeout::from(PERIOD)), Ok(1..))
}

/// Where each thread is, and what the agent says of its tasks on standard input: lines such as
/// `tasks;HTTP connections 12`, the outermost first.
fn stacks(agent: u32, as_text: bool) -> Result<Vec<u8>, String> {
    let mut tasks = String::new();
    io::stdin().read_to_string(&mut tasks).map_err(|error| error.to_string())?;
    let mut process = open(agent)?;
    let mut threads = Vec::new();
    for thread in thread_ids(agent).map_err(|error| error.to_string())? {
        let name = thread_name(agent, thread);
        let stack = match state(agent, thread) {
            // Whoever waits for a disk cannot be stopped.
            Some('D') => Ok(Vec::new()),
            Some(_) => process.stack(thread),
            None => continue,
        };
        match stack {
            Ok(stack) => threads.push((name, stack)),
            Err(Errno::EPERM) => return Err(refused()),
            Err(_) => {}
        }
    }
    let addresses: BTreeSet<u64> = threads.iter().flat_map(|(_, stack)| stack.clone()).collect();
    let functions = process.functions(addresses);
    let threads = threads.into_iter().map(|(name, stack)| {
        let frames = stack.iter().filter_map(|address| functions.get(address).cloned());
        let frames: Vec<Frame> = frames.collect();
        let is_waiting = frames.is_empty();
        (name, if is_waiting { vec![Frame::named("(waits for a disk)")] } else { frames })
    });
    if as_text { Ok(text(threads.collect(), &tasks).into_bytes()) } else { packed(threads, &tasks) }
}

fn packed(
    threads: impl Iterator<Item = (String, Vec<Frame>)>,
    tasks: &str,
) -> Result<Vec<u8>, String> {
    let profile = Profile::new(&[("threads", "count"), ("tasks", "count")]);
    let mut profile = profile.taken(SystemTime::now(), Duration::ZERO, None);
    for (name, frames) in threads {
        profile.add(&frames, vec![1, 0], Some(&name));
    }
    for (names, count) in tasks.lines().filter_map(|line| line.rsplit_once(' ')) {
        let frames: Vec<Frame> = names.split(';').rev().map(Frame::named).collect();
        profile.add(&frames, vec![0, count.parse().unwrap_or_default()], None);
    }
    profile.packed().map_err(|error| error.to_string())
}

/// The same for people. Threads that are at the same place stand together.
fn text(threads: Vec<(String, Vec<Frame>)>, tasks: &str) -> String {
    let mut text = format!("{} threads\n", threads.len());
    let mut told = HashSet::new();
    for (name, frames) in &threads {
        if !told.insert((name, frames)) {
            continue;
        }
        let alike = threads.iter().filter(|other| (&other.0, &other.1) == (name, frames)).count();
        text.push_str(&format!("\n{alike} × {name}\n"));
        for frame in frames {
            text.push_str(&format!("    {:#x} {}\n", frame.address, frame.name));
        }
    }
    text.push('\n');
    text + tasks
}

/// The functions at addresses that come on standard input as `0x12+0x34`.
fn names(agent: u32) -> Result<Vec<u8>, String> {
    let mut typed = String::new();
    io::stdin().read_to_string(&mut typed).map_err(|error| error.to_string())?;
    let address = |text: &str| u64::from_str_radix(text.trim().trim_start_matches("0x"), 16).ok();
    let functions = open(agent)?.functions(typed.split('+').filter_map(address).collect());
    let mut lines: Vec<_> = functions.into_values().collect();
    lines.sort();
    let lines = lines.iter().map(|frame| format!("{:#x} {}\n", frame.address, frame.name));
    Ok(lines.collect::<String>().into_bytes())
}

#[cfg(test)]
mod tests;
