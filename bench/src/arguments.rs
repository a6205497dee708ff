//! Command-line parsing: the binaries to compare and the cases to run.

use std::path::PathBuf;
use std::time::Duration;

use crate::case::Case;
use crate::instructions::{CHILD_COMMAND, CountPlan};

pub const USAGE: &str = "\
usage: cargo xtask bench NAME=PATH [NAME=PATH …] [--cases=kv,dns] [--rounds=5] [--seconds=3] [--size=1]
       cargo xtask bench instructions NAME=PATH [--cases=kv,secure] [--keep=DIR] [--update]
       cargo xtask profile CASE NAME=PATH [--seconds=3]";

/// Reserved name that identifies a binary on the command line as Envoy rather than `consul`. Envoy
/// runs only the `calls`, `gateways`, `reporting` and `removals` cases.
pub const ENVOY_BINARY_NAME: &str = "envoy";

/// Maximum `--seconds`, so that a typo cannot start a run that takes days.
const MAX_SECONDS: f64 = 600.0;

/// Maximum value of `--size`. At this size, a server is preloaded with a million service instances.
const MAX_SIZE: usize = 1_000;

/// A binary to benchmark, and the name of its column in the result table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedBinary {
    pub name: String,
    /// Path of a `consul` binary, or of Envoy if the name is `envoy`.
    pub binary: PathBuf,
}

/// Parameters of a benchmark run.
#[derive(Debug, Clone, PartialEq)]
pub struct BenchPlan {
    /// Binaries to measure. The first binary is compared with each of the remaining binaries.
    pub subjects: Vec<NamedBinary>,
    /// Cases to run, in order.
    pub cases: Vec<Case>,
    pub rounds: u32,
    /// Duration of each load phase.
    pub window: Duration,
    /// Amount of preloaded data, in blocks of 50 services with 20 instances each. The harness
    /// preloads `size - 1` blocks, leaving one block for the benchmark case to register.
    pub size: usize,
}

/// The parsed command line.
#[derive(Debug, Clone, PartialEq)]
pub enum Invocation {
    /// Runs all rounds and prints a table.
    Run(BenchPlan),
    /// Runs one case under a profiler.
    Profile(BenchPlan),
    /// Counts instructions in a child process, which gets these arguments.
    Instructions(Vec<String>),
    /// Runs as that child process.
    Count(CountPlan),
    /// Runs the baseline server with the given HTTP port, UDP port and log directory.
    Serve(u16, u16, PathBuf),
    /// Runs the quick start with the given binary, and prints its duration in seconds.
    QuickStart(PathBuf),
    /// Measures the given binary on a slow link for the given time, and prints the values.
    SlowLink(PathBuf, Duration),
}

impl Invocation {
    /// Parses the arguments after the program name.
    pub fn parse(args: &[String]) -> Result<Self, String> {
        match args.split_first() {
            Some((subcommand, rest)) if subcommand == "serve" => parse_serve(rest),
            Some((subcommand, rest)) if subcommand == "profile" => {
                parse_profile(rest).map(Self::Profile)
            }
            Some((subcommand, rest)) if subcommand == "instructions" => {
                Ok(Self::Instructions(rest.to_vec()))
            }
            Some((subcommand, rest)) if subcommand == CHILD_COMMAND => {
                CountPlan::parse(rest).map(Self::Count)
            }
            Some((subcommand, [consul])) if subcommand == "quick-start" => {
                Ok(Self::QuickStart(consul.into()))
            }
            Some((subcommand, [millis, consul])) if subcommand == "slow-link" => {
                let millis = millis.parse().map_err(|_| USAGE.to_owned())?;
                Ok(Self::SlowLink(consul.into(), Duration::from_millis(millis)))
            }
            _ => parse_plan(args).map(Self::Run),
        }
    }
}

fn parse_serve(args: &[String]) -> Result<Invocation, String> {
    let [http, udp, dir] = args else { return Err(USAGE.to_owned()) };
    let port = |arg: &String| arg.parse().map_err(|_| format!("\"{arg}\" is not a port"));
    Ok(Invocation::Serve(port(http)?, port(udp)?, PathBuf::from(dir)))
}

fn parse_profile(args: &[String]) -> Result<BenchPlan, String> {
    let (case, rest) = args.split_first().ok_or_else(|| USAGE.to_owned())?;
    let case = Case::from_name(case)?;
    let plan = BenchPlan { cases: vec![case], rounds: 1, ..parse_plan(rest)? };
    match plan.subjects.len() {
        1 => Ok(plan),
        _ => Err(format!("profile takes exactly one binary\n{USAGE}")),
    }
}

fn parse_plan(args: &[String]) -> Result<BenchPlan, String> {
    let mut plan = BenchPlan {
        subjects: Vec::new(),
        // One round of these takes minutes, so they run only on request.
        cases: Case::ALL
            .into_iter()
            .filter(|case| {
                ![
                    Case::SlowSync,
                    Case::Group,
                    Case::DoctorPeers,
                    Case::Preview,
                    Case::SmallWrites,
                    Case::Reports,
                    Case::Churn,
                    Case::ConsulChurn,
                    Case::ConsulClients,
                ]
                .contains(case)
            })
            .collect(),
        rounds: 5,
        window: Duration::from_secs(3),
        size: 1,
    };
    for arg in args {
        let unexpected = || format!("unexpected \"{arg}\"\n{USAGE}");
        let (name, value) = arg.split_once('=').ok_or_else(unexpected)?;
        match name {
            "--cases" => {
                let mut cases: Vec<Case> =
                    value.split(',').map(Case::from_name).collect::<Result<_, _>>()?;
                cases.sort_unstable();
                cases.dedup();
                plan.cases = cases;
            }
            "--rounds" => {
                let rounds = value.parse().ok().filter(|rounds| *rounds > 0);
                plan.rounds = rounds.ok_or_else(unexpected)?;
            }
            "--seconds" => {
                let seconds = value.parse().ok().filter(|s| *s > 0.0 && *s <= MAX_SECONDS);
                plan.window = seconds.map(Duration::from_secs_f64).ok_or_else(unexpected)?;
            }
            "--size" => {
                let size = value.parse().ok().filter(|size| (1..=MAX_SIZE).contains(size));
                plan.size = size.ok_or_else(unexpected)?;
            }
            _ if is_valid_name(name) && !plan.subjects.iter().any(|s| s.name == name) => {
                plan.subjects.push(NamedBinary { name: name.to_owned(), binary: value.into() });
            }
            _ => return Err(unexpected()),
        }
    }
    if plan.subjects.is_empty() { Err(USAGE.to_owned()) } else { Ok(plan) }
}

/// Returns `true` if `name` is usable in node and file names. The name "limit" is rejected because
/// it is the heading of the baseline server's column.
fn is_valid_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-';
    !name.is_empty() && name != "limit" && !name.starts_with('-') && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Invocation, String> {
        Invocation::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn parses_binaries_and_options() {
        let Ok(Invocation::Run(plan)) =
            parse("ours=a/consul --cases=dns,kv other=b --rounds=2 --seconds=0.5 --size=10")
        else {
            panic!("expected a run")
        };
        let names: Vec<&str> = plan.subjects.iter().map(|s| s.name.as_str()).collect();
        assert_eq!(names, ["ours", "other"]);
        assert_eq!(plan.cases, [Case::Kv, Case::Dns]);
        assert_eq!((plan.rounds, plan.window), (2, Duration::from_millis(500)));
        assert_eq!(plan.size, 10);
    }

    #[test]
    fn profile_takes_one_case_and_one_binary() {
        assert!(
            matches!(parse("profile kv ours=a"), Ok(Invocation::Profile(plan)) if plan.cases == [Case::Kv])
        );
        assert!(parse("profile kv ours=a other=b").is_err());
        assert!(parse("profile ours=a").is_err());
    }

    #[test]
    fn rejects_invalid_arguments() {
        for line in [
            "",
            "ours",
            "ours=a ours=b",
            "limit=a",
            "../x=a",
            "ours=a --rounds=0",
            "ours=a --seconds=0",
            "ours=a --seconds=NaN",
            "ours=a --size=0",
            "ours=a --cases=tls",
            "ours=a --loud=1",
            "serve 1 2",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
