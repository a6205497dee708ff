//! Lists a process's descendants from `/proc`.

use std::collections::BTreeMap;
use std::fs;

use rustix::process::{Pid, getpid};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) id: Pid,
    parent: i32,
    /// Session ID; 0 if the session leader is outside this PID namespace.
    pub(crate) session: i32,
    pub(crate) is_zombie: bool,
}

impl Process {
    /// Returns the current process. Returns `None` if `/proc` is missing or belongs to another PID
    /// namespace, because its PIDs would then refer to other processes.
    pub(crate) fn current() -> Option<Self> {
        Self::parse(&fs::read("/proc/self/stat").ok()?).filter(|current| current.id == getpid())
    }

    /// Parses `PID (NAME) STATE PARENT GROUP SESSION …`. The name may contain any byte.
    fn parse(stat: &[u8]) -> Option<Self> {
        let stat = String::from_utf8_lossy(stat);
        let id = stat.split_once(' ')?.0.parse().ok().filter(|id| *id > 0)?;
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        Some(Self {
            id: Pid::from_raw(id)?,
            is_zombie: fields.next()? == "Z",
            parent: fields.next()?.parse().ok()?,
            session: fields.nth(1)?.parse().ok()?,
        })
    }
}

/// Returns all descendants of a process, parents before their children.
pub(crate) fn descendants(root: Pid) -> Vec<Process> {
    let (Some(_), Ok(entries)) = (Process::current(), fs::read_dir("/proc")) else {
        return Vec::new();
    };
    let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
    for entry in entries.flatten() {
        let is_process = entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit);
        // A process may exit during the scan.
        if is_process
            && let Ok(stat) = fs::read(entry.path().join("stat"))
            && let Some(process) = Process::parse(&stat)
        {
            children.entry(process.parent).or_default().push(process);
        }
    }
    let mut found = children.remove(&root.as_raw_pid()).unwrap_or_default();
    let mut index = 0;
    while let Some(id) = found.get(index).map(|process| process.id.as_raw_pid()) {
        found.extend(children.remove(&id).unwrap_or_default());
        index += 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn parses_stat_with_any_process_name(name in vec(any::<u8>(), 0..16)) {
            let stat = [b"42 (", &name[..], b") S 7 8 9 0 -1\n"].concat();
            let id = Pid::from_raw(42).unwrap();
            let expected = Process { id, parent: 7, session: 9, is_zombie: false };
            prop_assert_eq!(Process::parse(&stat), Some(expected));
            let _ = Process::parse(&name);
        }
    }
}
