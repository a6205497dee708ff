//! The descendants of a process, as `/proc` lists them.

use std::collections::BTreeMap;
use std::fs;

use rustix::process::{Pid, getpid};

/// One process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) id: Pid,
    parent: i32,
    /// The ID of its session; 0 if the leader is outside this PID namespace.
    pub(crate) session: i32,
    pub(crate) is_zombie: bool,
}

impl Process {
    /// This process. `None` if `/proc` is missing or belongs to another PID namespace, where the
    /// same numbers mean other processes.
    pub(crate) fn own() -> Option<Self> {
        Self::parse(&fs::read("/proc/self/stat").ok()?).filter(|own| own.id == getpid())
    }

    /// Reads `PID (NAME) STATE PARENT GROUP SESSION …`. The name may contain any byte.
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

/// All descendants of a process, parents before their children.
pub(crate) fn descendants(root: Pid) -> Vec<Process> {
    let (Some(_), Ok(entries)) = (Process::own(), fs::read_dir("/proc")) else { return Vec::new() };
    let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
    for entry in entries.flatten() {
        let is_process = entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit);
        // A process may end while the list is read.
        if is_process
            && let Ok(stat) = fs::read(entry.path().join("stat"))
            && let Some(process) = Process::parse(&stat)
        {
            children.entry(process.parent).or_default().push(process);
        }
    }
    let mut found = children.remove(&root.as_raw_pid()).unwrap_or_default();
    let mut next = 0;
    while let Some(id) = found.get(next).map(|process| process.id.as_raw_pid()) {
        found.extend(children.remove(&id).unwrap_or_default());
        next += 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn no_process_name_changes_the_fields(name in vec(any::<u8>(), 0..16)) {
            let stat = [b"42 (", &name[..], b") S 7 8 9 0 -1\n"].concat();
            let id = Pid::from_raw(42).unwrap();
            let expected = Process { id, parent: 7, session: 9, is_zombie: false };
            prop_assert_eq!(Process::parse(&stat), Some(expected));
            let _ = Process::parse(&name);
        }
    }
}
