//! Records the last passing build of each test binary, so that `--quick` can skip unchanged
//! binaries.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A file that records the build with which a job last passed.
#[derive(Debug)]
pub(super) struct PassRecord {
    file: PathBuf,
    /// Identifies the build by the program's path and modification time. `None` if the time cannot
    /// be read.
    build: Option<String>,
}

impl PassRecord {
    pub(super) fn new(file: PathBuf, command: &Command) -> Self {
        let program = Path::new(command.get_program());
        let modified = program.metadata().and_then(|metadata| metadata.modified());
        Self { file, build: modified.ok().map(|time| format!("{} {time:?}", program.display())) }
    }

    /// Returns `true` if the job's most recent run used the current build and passed.
    pub(super) fn is_current(&self) -> bool {
        self.build.is_some() && std::fs::read_to_string(&self.file).ok() == self.build
    }

    pub(super) fn record(&self, passed: bool) -> std::io::Result<()> {
        std::fs::write(&self.file, self.build.as_deref().filter(|_| passed).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use product_tests::scratch::Scratch;

    use super::*;

    #[test]
    fn pass_is_valid_until_binary_changes_or_fails() {
        let scratch = Scratch::new("stamp").unwrap();
        let program = scratch.write("program", "").unwrap();
        let pass_record = || PassRecord::new(scratch.path("stamp"), &Command::new(&program));
        assert!(!pass_record().is_current());
        pass_record().record(true).unwrap();
        assert!(pass_record().is_current());
        pass_record().record(false).unwrap();
        assert!(!pass_record().is_current());

        pass_record().record(true).unwrap();
        std::fs::File::open(&program).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert!(!pass_record().is_current());
    }
}
