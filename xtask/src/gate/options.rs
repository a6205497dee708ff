//! The arguments of `cargo xtask test`.

use std::path::PathBuf;

use super::selection::Filter;
use super::tier::Part;
use crate::arguments;

const USAGE: &str = "cargo xtask test [--quick | --promises | --properties \
                     | --full [--update-slow] | --upgrade | --ecosystem \
                     | --release [--part=NAME,…] [--debug | --binary=PATH]] [--failed] [--rerun] \
                     [--jobs=N] [NAME …]";

const SWITCHES: [&str; 11] = [
    "--quick",
    "--promises",
    "--properties",
    "--full",
    "--update-slow",
    "--release",
    "--upgrade",
    "--ecosystem",
    "--debug",
    "--failed",
    "--rerun",
];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) mode: Mode,
    pub(super) filter: Filter,
    /// Set if earlier passes do not count.
    pub(super) rerun: bool,
    /// Set if the run rewrites the list of slow tests.
    pub(super) update_slow: bool,
    /// Number of tests that run at the same time.
    pub(super) jobs: Option<usize>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Quick,
    Default,
    /// The tests that CI adds to the default run.
    Promises,
    /// The property tests, with a new seed.
    Properties,
    Full,
    Release(Release),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Release {
    pub(super) parts: Vec<Part>,
    /// Further parts, which run only if their variables are set. Only `--ecosystem` has these.
    pub(super) optional_parts: Vec<Part>,
    pub(super) subject: Subject,
}

/// The `consul` that the parts of a release test.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Optimized,
    Unoptimized,
    /// A binary, or a `.deb`.
    File(PathBuf),
}

pub(super) fn parse(args: &[String]) -> Result<Options, String> {
    let (flags, names) = split_names(args);
    let filter = Filter { names, only_failed: false };
    let mut options =
        Options { mode: Mode::Default, filter, rerun: false, update_slow: false, jobs: None };
    let (mut mode, mut parts, mut subject) = (None, None, None);
    for (name, value) in arguments::parse(&flags, &SWITCHES, USAGE)? {
        let unexpected = || arguments::unexpected_argument_error(name, USAGE);
        match (name, value) {
            (
                "--quick" | "--promises" | "--properties" | "--full" | "--release" | "--upgrade"
                | "--ecosystem",
                None,
            ) if mode.is_none() => {
                mode = Some(name);
            }
            ("--part", Some(list)) if parts.is_none() => parts = Some(parse_parts(list)?),
            ("--debug", None) if subject.is_none() => subject = Some(Subject::Unoptimized),
            ("--binary", Some(path)) if subject.is_none() => {
                subject = Some(Subject::File(path.into()));
            }
            ("--failed", None) => options.filter.only_failed = true,
            ("--update-slow", None) => options.update_slow = true,
            ("--rerun", None) => options.rerun = true,
            ("--jobs", Some(count)) => {
                options.jobs = Some(arguments::parse_positive(count).ok_or_else(unexpected)?);
            }
            _ => return Err(unexpected()),
        }
    }
    if mode != Some("--release") && (parts.is_some() || subject.is_some()) {
        return Err("--part, --debug and --binary need --release".to_owned());
    }
    if let Some(flag @ ("--quick" | "--promises")) = mode
        && options.filter.is_set()
    {
        return Err(format!("{flag} chooses its own tests; omit it to run named or failed ones"));
    }
    // A test's time depends on the tests that run beside it.
    let is_plain_full =
        mode == Some("--full") && !options.filter.is_set() && options.jobs.is_none();
    if options.update_slow && !is_plain_full {
        return Err("--update-slow needs --full, without names, --failed or --jobs".to_owned());
    }
    let unoptimized = |part, optional_parts| {
        Mode::Release(Release { parts: vec![part], optional_parts, subject: Subject::Unoptimized })
    };
    options.mode = match mode {
        None => Mode::Default,
        Some("--quick") => Mode::Quick,
        Some("--promises") => Mode::Promises,
        Some("--properties") => Mode::Properties,
        Some("--full") => Mode::Full,
        Some("--upgrade") => unoptimized(Part::Upgrade, Vec::new()),
        Some("--ecosystem") => unoptimized(Part::Ecosystem, vec![Part::ConsulVault, Part::Chart]),
        Some(_) => Mode::Release(Release {
            parts: parts.unwrap_or_else(Part::all),
            optional_parts: Vec::new(),
            subject: subject.unwrap_or(Subject::Optimized),
        }),
    };
    Ok(options)
}

/// Separates the flags and their values from the names of tests.
fn split_names(args: &[String]) -> (Vec<String>, Vec<String>) {
    let mut is_value = false;
    args.iter().cloned().partition(|arg| {
        let is_flag = !is_value && arg.starts_with('-');
        let belongs_to_flags = is_value || is_flag;
        is_value = is_flag && !arg.contains('=') && !SWITCHES.contains(&arg.as_str());
        belongs_to_flags
    })
}

/// Returns the parts in the order in which they run, each once.
fn parse_parts(list: &str) -> Result<Vec<Part>, String> {
    let named = list.split(',').map(Part::parse).collect::<Result<Vec<_>, _>>()?;
    Ok(Part::all().into_iter().filter(|part| named.contains(part)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Options, String> {
        parse(&arguments::split_args(line))
    }

    #[test]
    fn tells_names_from_the_values_of_options() {
        let options = parse_line("one --release --part seeds,consul --debug two --jobs=3").unwrap();
        assert_eq!(options.filter.names, ["one", "two"]);
        assert_eq!(options.jobs, Some(3));
        let parts = vec![Part::Consul, Part::Seeds];
        let release = Release { parts, optional_parts: Vec::new(), subject: Subject::Unoptimized };
        assert_eq!(options.mode, Mode::Release(release));
    }

    #[test]
    fn upgrade_is_one_part_on_the_unoptimized_build() {
        assert_eq!(parse_line("--upgrade"), parse_line("--release --part=upgrade --debug"));
    }

    #[test]
    fn rejects_options_that_would_have_no_effect() {
        for line in [
            "--quick --release",
            "--quick name",
            "--promises --failed",
            "--full --quick",
            "--update-slow",
            "--full --update-slow name",
            "--full --update-slow --jobs=1",
            "--debug",
            "--upgrade --part=consul",
            "--release --debug --binary=x",
            "--release --part=",
            "--jobs=0",
            "--jobs",
            "-q",
        ] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }
}
