//! Finds Envoy, checks its version, and replaces this process with it.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use xds::Release;

use crate::input::describe_io_error;
use crate::report::Failure;
use crate::subcommand::Invocation;

/// Options that show that the user manages hot restarts. Otherwise hot restart is disabled, so
/// that several instances of Envoy can run on one host.
const HOT_RESTART_OPTIONS: [&str; 4] =
    ["--restart-epoch", "--hot-restart-version", "--drain-time-s", "--parent-shutdown-time-s"];

const DRAIN_OPTION: &str = "--drain-time-s";
/// Default of Envoy's `--drain-time-s`, which is how long a caller that an intention now denies
/// keeps its open connections. Envoy's own default is 600 seconds.
const DEFAULT_DRAIN_SECONDS: &str = "30";

pub(super) struct EnvoyBinary(PathBuf);

impl EnvoyBinary {
    /// Locates the value of `-envoy-binary`, which may be empty, a name or a path. Also returns the
    /// binary's release, if it is checked and known.
    pub(super) fn find(
        flag: &str,
        skip_version_check: bool,
        call: &mut Invocation<'_>,
    ) -> Result<(Self, Option<Release>), Failure> {
        let name = if flag.is_empty() { "envoy" } else { flag };
        let path = if name.contains('/') {
            Some(call.environment.resolve_path(name)).filter(|path| path.is_file())
        } else {
            let dirs = std::env::split_paths(call.environment.variable("PATH").unwrap_or_default());
            dirs.filter(|dir| dir.is_absolute())
                .map(|dir| dir.join(name))
                .find(|path| path.is_file())
        };
        let binary = Self(path.ok_or_else(|| {
            Failure::new(format!(
                "Couldn't find envoy binary {name:?}; install Envoy or set -envoy-binary, or use \
                 the built-in `consul connect proxy`"
            ))
        })?);
        let release = if skip_version_check { None } else { binary.check_version(call)? };
        Ok((binary, release))
    }

    fn check_version(&self, call: &mut Invocation<'_>) -> Result<Option<Release>, Failure> {
        let output = Command::new(&self.0).arg("--version").stdin(Stdio::null()).output();
        let output = output.map_err(|error| self.start_error(&error))?;
        let release = parse_version(&String::from_utf8_lossy(&output.stdout));
        match release {
            Some(release) if release < Release::OLDEST => {
                return Err(Failure::new(format!(
                    "Envoy {release} is too old; install {} or newer, or add \
                     -ignore-envoy-compatibility",
                    Release::OLDEST
                )));
            }
            Some(_) => {}
            None => call.print_stderr(&format!(
                "Warning: `{} --version` printed no version; starting it anyway",
                self.0.display()
            )),
        }
        Ok(release)
    }

    /// Replaces this process with Envoy. Returns only on failure.
    ///
    /// The bootstrap contains the token, so it is neither an argument nor a file with a name. It
    /// is Envoy's standard input, which a wrapper script also passes on.
    pub(super) fn exec(&self, bootstrap: &str, extra: &[String]) -> Failure {
        let error = match memory_file(bootstrap) {
            Ok(file) => Command::new(&self.0).args(arguments(extra)).stdin(file).exec(),
            Err(error) => error,
        };
        self.start_error(&error)
    }

    fn start_error(&self, error: &io::Error) -> Failure {
        Failure::new(format!("Failed to run {}: {}", self.0.display(), describe_io_error(error)))
    }
}

#[cfg(target_os = "linux")]
fn memory_file(contents: &str) -> io::Result<File> {
    use rustix::fs::{MemfdFlags, memfd_create};
    use std::os::unix::fs::FileExt;

    let file = File::from(memfd_create("envoy-bootstrap", MemfdFlags::CLOEXEC)?);
    file.write_all_at(contents.as_bytes(), 0)?;
    Ok(file)
}

#[cfg(not(target_os = "linux"))]
fn memory_file(_: &str) -> io::Result<File> {
    Err(io::Error::other("this needs Linux; give Envoy the output of -bootstrap instead"))
}

fn arguments(extra: &[String]) -> Vec<&str> {
    let names = || extra.iter().filter_map(|argument| argument.split(['=', ' ']).next());
    let mut arguments = vec!["--config-path", "/dev/fd/0"];
    // Envoy rejects an option that is given twice.
    if !names().any(|name| HOT_RESTART_OPTIONS.contains(&name) || name == "--disable-hot-restart") {
        arguments.push("--disable-hot-restart");
    }
    if !names().any(|name| name == DRAIN_OPTION) {
        arguments.extend([DRAIN_OPTION, DEFAULT_DRAIN_SECONDS]);
    }
    arguments.extend(extra.iter().map(String::as_str));
    arguments
}

/// Returns the `--drain-time-s` in Envoy's `extra` arguments. Without one, returns the default if
/// this command `runs_envoy`, and otherwise `None`.
pub(super) fn drain_seconds(extra: &[String], runs_envoy: bool) -> Option<u32> {
    let words = extra.iter().flat_map(|argument| argument.split(['=', ' ']));
    let given = words.skip_while(|word| *word != DRAIN_OPTION).nth(1);
    given.or_else(|| runs_envoy.then_some(DEFAULT_DRAIN_SECONDS))?.parse().ok()
}

/// Extracts the major and minor number from `envoy  version: COMMIT/1.35.2/Clean/RELEASE/…`.
fn parse_version(output: &str) -> Option<Release> {
    let (_, build) = output.split_once("version:")?;
    build.split(['/', ' ']).find_map(Release::parse)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_version_after_the_program_path() {
        let output = "\n/opt/3.11/envoy  version: 0123abc/1.35.2-dev/Clean/RELEASE/BoringSSL\n";
        assert_eq!(parse_version(output), Some(Release(1, 35)));
        assert_eq!(parse_version("envoy version: unknown"), None);
    }

    #[test]
    fn drains_in_30_seconds_unless_the_user_gives_a_time() {
        assert_eq!(arguments(&[])[2..], ["--disable-hot-restart", "--drain-time-s", "30"]);
        assert_eq!([true, false].map(|runs| drain_seconds(&[], runs)), [Some(30), None]);
        for given in [&["--drain-time-s", "5"][..], &["--drain-time-s=5"], &["--drain-time-s 5"]] {
            let extra: Vec<String> = given.iter().map(|word| (*word).to_owned()).collect();
            assert_eq!(arguments(&extra)[2..], *given);
            assert_eq!(drain_seconds(&extra, true), Some(5));
        }
    }

    #[test]
    fn disables_hot_restart_unless_an_option_uses_it() {
        for (extra, count) in [
            ("--log-level debug", 1),
            ("--disable-hot-restart", 1),
            ("--drain-time-s 5", 0),
            ("--restart-epoch=1", 0),
            ("--restart-epochs", 1),
        ] {
            let extra: Vec<String> = extra.split(' ').map(str::to_owned).collect();
            let found = arguments(&extra).into_iter().filter(|a| *a == "--disable-hot-restart");
            assert_eq!(found.count(), count, "{extra:?}");
        }
    }
}
