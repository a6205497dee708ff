//! A helper shell that kills child processes and removes temporary files after the test process
//! exits.
//!
//! The shell reads commands from a pipe and cleans up when the pipe closes. Cleanup therefore also
//! happens if the test process ends with Ctrl-C or SIGKILL.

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
  esac
done
for group in $groups; do kill -9 "-$group"; done
[ -z "$folder" ] || rm -rf "$folder" || rm -rf "$folder"
"#;

/// Handle to the reaper shell. Dropping it triggers the cleanup.
#[derive(Debug)]
pub struct Reaper {
    shell: Child,
    stdin: Option<ChildStdin>,
}

impl Reaper {
    /// Starts a reaper that removes `dir`, if given, on cleanup.
    pub fn start(dir: Option<&Path>) -> io::Result<Self> {
        let mut shell = Command::new("sh")
            .args(["-c", SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let stdin = shell.stdin.take();
        let mut reaper = Self { shell, stdin };
        if let Some(dir) = dir {
            reaper.send_command("folder", &dir.display().to_string())?;
        }
        Ok(reaper)
    }

    /// Registers a process group to be killed on cleanup.
    pub fn add_group(&mut self, group: u32) -> io::Result<()> {
        self.send_command("add", &group.to_string())
    }

    /// Unregisters a process group that has exited. The group must not be killed on cleanup,
    /// because the system may reuse its ID.
    pub fn remove_group(&mut self, group: u32) -> io::Result<()> {
        self.send_command("drop", &group.to_string())
    }

    /// Preserves the directory on cleanup.
    pub fn keep_dir(&mut self) -> io::Result<()> {
        self.send_command("folder", "")
    }

    fn send_command(&mut self, verb: &str, argument: &str) -> io::Result<()> {
        let Some(stdin) = &mut self.stdin else { return Ok(()) };
        writeln!(stdin, "{verb} {argument}")?;
        stdin.flush()
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        self.stdin = None;
        // The shell exits at EOF; wait for it to finish cleaning up.
        drop(self.shell.wait());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_groups_and_removes_dir_on_drop() {
        let dir = std::env::temp_dir().join(format!("keeper-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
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
        let mut reaper = Reaper::start(Some(&dir)).unwrap();
        for sleeper in &sleepers {
            reaper.add_group(sleeper.id()).unwrap();
        }
        reaper.remove_group(sleepers[1].id()).unwrap();
        drop(reaper);
        assert!(!dir.exists());
        assert!(!sleepers[0].wait().unwrap().success());
        assert!(!sleepers[2].wait().unwrap().success());
        drop(sleepers[1].stdin.take());
        assert!(sleepers[1].wait().unwrap().success(), "an unregistered group must not be killed");
    }

    #[test]
    fn keeps_dir_when_requested() {
        let dir = std::env::temp_dir().join(format!("keeper-stay-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let mut reaper = Reaper::start(Some(&dir)).unwrap();
        reaper.keep_dir().unwrap();
        drop(reaper);
        assert!(dir.exists());
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
