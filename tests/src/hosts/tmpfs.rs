//! A file system whose free space does not depend on the machine's disk.

use std::path::Path;
use std::process::Command;

use crate::programs;

/// The size is a limit: only the files take memory.
const OPTIONS: &str = "size=4g,mode=755";

/// A mounted tmpfs. Dropping it unmounts it, so that its directory can be removed.
#[derive(Debug)]
pub(super) struct Tmpfs<'d>(&'d Path);

impl<'d> Tmpfs<'d> {
    /// The caller must be in a mount namespace of its own.
    pub(super) fn mount(dir: &'d Path) -> Self {
        let arguments = ["-t", "tmpfs", "-o", OPTIONS, "hosts"];
        programs::run(Command::new("mount").args(arguments).arg(dir)).unwrap();
        Self(dir)
    }
}

impl Drop for Tmpfs<'_> {
    fn drop(&mut self) {
        // Lazy, because killed processes may still have files open.
        if let Err(error) = programs::run(Command::new("umount").arg("--lazy").arg(self.0)) {
            crate::print_notice(&error);
        }
    }
}
