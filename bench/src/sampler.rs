//! Profiles a server with `perf`, if installed, and always records per-thread CPU time.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use product_tests::process::Process;
use product_tests::scratch::Scratch;

use crate::usage;

/// Number of samples per second of CPU time. The frequency is not a round number, so that sampling
/// does not run in lockstep with timers.
const SAMPLE_FREQUENCY_HZ: &str = "299";
/// Value of `perf --call-graph`. It selects DWARF unwinding from 16 KiB stack copies, because
/// release builds have no frame pointers.
const CALL_GRAPH_MODE: &str = "dwarf,16384";
/// Timeout for `perf` to flush its output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

/// A profiler attached to one server.
#[derive(Debug)]
pub struct Sampler {
    perf: Option<Process>,
    threads_path: PathBuf,
}

impl Sampler {
    /// Starts profiling. Output goes to `NODE.perf` and `NODE.threads` in `dir`.
    pub fn start(scratch: &Scratch, dir: &Path, node: &str, pid: u32) -> Result<Self, String> {
        std::fs::create_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        let perf = if has_perf() {
            let mut command = Command::new("perf");
            command
                .args([
                    "record",
                    "-q",
                    "-e",
                    "cpu-clock",
                    "-F",
                    SAMPLE_FREQUENCY_HZ,
                    "--call-graph",
                    CALL_GRAPH_MODE,
                ])
                .args(["-p", &pid.to_string(), "-o"])
                .arg(dir.join(format!("{node}.perf")));
            let name = format!("{node}-perf");
            Some(scratch.spawn(&name, command).map_err(|e| format!("cannot start perf: {e}"))?)
        } else {
            None
        };
        Ok(Self { perf, threads_path: dir.join(format!("{node}.threads")) })
    }

    /// Stops profiling. The server must still be running.
    pub fn finish(mut self, pid: u32) -> Result<(), String> {
        let mut text = String::new();
        for (name, cpu_used) in usage::cpu_time_by_thread(pid)? {
            let _ = writeln!(text, "{:>8} ms  {name}", cpu_used.as_millis());
        }
        std::fs::write(&self.threads_path, text)
            .map_err(|e| format!("{}: {e}", self.threads_path.display()))?;
        if let Some(perf) = &mut self.perf {
            perf.send_signal("INT").map_err(|e| format!("cannot stop perf: {e}"))?;
            perf.wait(FLUSH_TIMEOUT)?;
        }
        Ok(())
    }
}

/// Returns `true` if `perf` is installed.
pub fn has_perf() -> bool {
    let mut version = Command::new("perf");
    version.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    version.status().is_ok_and(|status| status.success())
}
