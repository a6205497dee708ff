//! A helper shell that kills child processes and removes temporary files after this process exits.
//!
//! It reads commands from a pipe and cleans up at EOF, so it also works after Ctrl-C or SIGKILL.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

/// The reaper's script. It kills whole process groups so that grandchildren are included.
const SCRIPT: &str = r#"
trap '' INT TERM HUP
groups=' '
folder=''
while read -r verb what; do
  case "$verb" in
    add) groups="$groups$what " ;;
    drop) groups="${groups%% $what *} ${groups#* $what }" ;;
    folder) folder=$what ;;
    keep) exit 0 ;;
  esac
done
for group in $groups; do kill -9 "-$group"; done
[ -z "$folder" ] || rm -rf "$folder" || rm -rf "$folder"
"#;

/// Handle to the reaper shell. Dropping it triggers the cleanup.
#[derive(Debug)]
pub struct Keeper {
    shell: Child,
    orders: Option<ChildStdin>,
}

impl Keeper {
    /// Starts a reaper that removes `folder`, if given, on cleanup.
    pub fn start(folder: Option<&Path>) -> io::Result<Self> {
        let mut shell = Command::new("sh")
            .args(["-c", SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let orders = shell.stdin.take();
        let mut keeper = Self { shell, orders };
        if let Some(folder) = folder {
            keeper.order("folder", &folder.display().to_string())?;
        }
        Ok(keeper)
    }

    /// Registers a process group to be killed on cleanup.
    pub fn add(&mut self, group: u32) -> io::Result<()> {
        self.order("add", &group.to_string())
    }

    /// Unregisters a process group that has exited, since its ID may be reused.
    pub fn drop_group(&mut self, group: u32) -> io::Result<()> {
        self.order("drop", &group.to_string())
    }

    /// Preserves the directory on cleanup.
    pub fn leave_folder(&mut self) -> io::Result<()> {
        self.order("folder", "")
    }

    /// Cancels the cleanup, preserving both the processes and the directory.
    pub fn leave_all(&mut self) -> io::Result<()> {
        self.order("keep", "")
    }

    fn order(&mut self, verb: &str, what: &str) -> io::Result<()> {
        let Some(orders) = &mut self.orders else { return Ok(()) };
        writeln!(orders, "{verb} {what}")?;
        orders.flush()
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.orders = None;
        // The shell exits at EOF; wait for it to finish cleaning up.
        drop(self.shell.wait());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_groups_and_removes_dir_on_drop() {
        let folder = std::env::temp_dir().join(format!("keeper-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let mut sleepers: Vec<Child> = (0..3)
            .map(|_| {
                Command::new("sh")
                    .args(["-c", "cat; true"])
                    .stdin(Stdio::piped())
                    .process_group(0)
                    .spawn()
            })
            .collect::<io::Result<_>>()
            .unwrap();
        let mut keeper = Keeper::start(Some(&folder)).unwrap();
        for sleeper in &sleepers {
            keeper.add(sleeper.id()).unwrap();
        }
        keeper.drop_group(sleepers[1].id()).unwrap();
        drop(keeper);
        assert!(!folder.exists());
        assert!(!sleepers[0].wait().unwrap().success());
        assert!(!sleepers[2].wait().unwrap().success());
        drop(sleepers[1].stdin.take());
        assert!(sleepers[1].wait().unwrap().success(), "an unregistered group must not be killed");
    }

    #[test]
    fn keeps_dir_when_requested() {
        let folder = std::env::temp_dir().join(format!("keeper-stay-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let mut keeper = Keeper::start(Some(&folder)).unwrap();
        keeper.leave_folder().unwrap();
        drop(keeper);
        assert!(folder.exists());
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
