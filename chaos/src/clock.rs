//! A wall clock for each host, which can jump while its processes run.
//!
//! Time namespaces shift only the monotonic clocks, so the processes preload a small library that
//! reads the host's offset from a shared mapping of a file.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::node::Node;

const SOURCE: &str = include_str!("clock_offset.c");
const LIBRARY: &str = "offset.so";

#[derive(Debug)]
pub(crate) struct Clocks {
    dir: PathBuf,
}

impl Clocks {
    /// Compiles the library in the new directory `dir`.
    pub(crate) fn create(dir: &Path) -> Result<Self, String> {
        let failed = |error: std::io::Error| format!("{}: {error}", dir.display());
        std::fs::create_dir(dir).map_err(failed)?;
        std::fs::write(dir.join("offset.c"), SOURCE).map_err(failed)?;
        let mut compiler = Command::new("cc");
        compiler.args(["-O2", "-shared", "-fPIC", "-o", LIBRARY, "offset.c", "-ldl"]);
        // A newer compiler's warning should fail a test, but not a long run.
        if cfg!(test) {
            compiler.args(["-Wall", "-Wextra", "-Werror"]);
        }
        let output = compiler.current_dir(dir).output();
        let output = output.map_err(|e| format!("clock jumps need the C compiler `cc`: {e}"))?;
        if !output.status.success() {
            return Err(format!("cc failed: {}", String::from_utf8_lossy(&output.stderr)));
        }
        let clocks = Self { dir: dir.to_owned() };
        Node::all().try_for_each(|node| clocks.set(node, 0))?;
        Ok(clocks)
    }

    /// Returns the arguments of `env` that give a process the clock of `node`.
    pub(crate) fn variables(&self, node: Node) -> String {
        let library = self.dir.join(LIBRARY);
        let file = self.file(node);
        format!("LD_PRELOAD='{}' CHAOS_CLOCK_FILE='{}'", library.display(), file.display())
    }

    /// Sets the difference from the machine's clock.
    pub(crate) fn set(&self, node: Node, seconds: i64) -> Result<(), String> {
        // Truncating the file would kill the processes that have mapped it, with SIGBUS.
        let file = File::options().create(true).write(true).truncate(false).open(self.file(node));
        file.and_then(|file| file.write_all_at(&seconds.to_ne_bytes(), 0))
            .map_err(|error| format!("cannot set the clock of {node}: {error}"))
    }

    fn file(&self, node: Node) -> PathBuf {
        self.dir.join(node.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use product_tests::namespace;
    use product_tests::scratch::Scratch;

    use super::*;
    use crate::node::Cluster;

    #[test]
    fn offset_moves_the_wall_clock_of_one_host() {
        const DAY: i64 = 86_400;
        let scratch = Scratch::new("clocks").unwrap();
        let clocks = Clocks::create(&scratch.path("clocks")).unwrap();
        let days_ahead = |node| {
            let printed = namespace::shell(&format!("env {} date +%s", clocks.variables(node)));
            let now = UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
            (printed.trim().parse::<i64>().unwrap() - now + DAY / 2).div_euclid(DAY)
        };
        let [moved, other] = Cluster::PAIR.map(Cluster::client);
        for days in [3, -2] {
            clocks.set(moved, days * DAY).unwrap();
            assert_eq!([moved, other].map(days_ahead), [days, 0]);
        }
    }
}
