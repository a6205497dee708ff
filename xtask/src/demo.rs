//! `cargo xtask demo`: starts two clusters and runs docs/start/walkthrough.md against them.
//! `--gateways` and `--envoy` run docs/peering/gateways.md instead, and `--cluster` runs the
//! failover scenario on clusters of several servers. `--outbound` runs docs/peering/outbound.md.
//! `--keep` adds steady calls, and runs until it is interrupted.

use std::path::{Path, PathBuf};

use product_tests::binary::{self, Build};
use product_tests::mesh::{Proxy, envoy};
use product_tests::random::Random;
use product_tests::walkthrough::{self, Settings};
use product_tests::{curl, failover, namespace, outbound};

use product_tests::project::root;

use crate::arguments;

const USAGE: &str = "cargo xtask demo [--gateways | --envoy] [--keep] [--seed=N] \
                     [--fail-at=export], or --cluster or --outbound alone";

/// The argument, followed by the path of `consul`, with which `--outbound` reruns this program.
const IN_NAMESPACES: &str = "--outbound-in-namespaces";

/// Environment variable that enables the failpoint that blocks peering exports.
const BLOCK_EXPORT_ENV: (&str, &str) = ("FAILPOINTS", "peering-export=return");

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    keep: bool,
    seed: Option<u64>,
    fail_at_export: bool,
    /// The proxy with which to run the gateway walkthrough, instead of the basic one.
    gateways: Option<Proxy>,
}

impl Options {
    const fn page(&self) -> &'static str {
        match self.gateways {
            Some(_) => "docs/peering/gateways.md",
            None => "docs/start/walkthrough.md",
        }
    }

    /// Returns the Markdown to run: the page, with the fixtures for its clusters and its traffic.
    fn read_page(&self) -> Result<String, String> {
        let (clusters, peering) = ("tests/data/pages/clusters.md", "tests/data/pages/peering.md");
        let pages = match (self.gateways, self.keep) {
            (None, false) => vec![self.page()],
            (None, true) => walkthrough::PAGES_WITH_TRAFFIC.to_vec(),
            (Some(_), false) => vec![clusters, peering, self.page()],
            (Some(_), true) => vec![clusters, peering, self.page(), walkthrough::STEADY_CALLS_PAGE],
        };
        let read = |name: &str| {
            let path = root().join(name);
            std::fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))
        };
        pages.into_iter().map(read).collect()
    }
}

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    if args == ["--cluster"] {
        return run_failover();
    }
    if args == ["--outbound"] {
        return run_outbound();
    }
    if let [flag, consul] = args
        && flag == IN_NAMESPACES
    {
        let outcome = outbound::demonstrate(Path::new(consul), &mut std::io::stdout());
        return outcome.map_err(|error| error.to_string());
    }
    let options = parse(args)?;
    run_walkthrough(options.page(), &prepare(&options)?)
}

fn run_failover() -> Result<(), String> {
    println!("Building consul …");
    failover::run(&binary::path(Build::Plain)?, "", &mut std::io::stdout())?;
    println!("\nBoth clusters lost their leader, with the default timers, and no request failed.");
    Ok(())
}

fn run_outbound() -> Result<(), String> {
    curl::require()?;
    let mut launcher = namespace::unprivileged_launcher()?;
    // A process in a new user namespace may not follow the link that `current_program` returns.
    let xtask = std::env::current_exe().map_err(|e| format!("cannot locate xtask: {e}"))?;
    println!("Building consul …");
    launcher.arg(xtask).args(["demo", IN_NAMESPACES]).arg(binary::path(Build::Plain)?);
    let status = launcher.status().map_err(|error| format!("cannot start unshare: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("a command of {} failed", outbound::PAGE)) }
}

fn run_walkthrough(page: &str, settings: &Settings) -> Result<(), String> {
    println!("{page} with seed {}", settings.seed);
    let outcome = walkthrough::run(settings, &mut std::io::stdout().lock());
    let outcome = outcome.map_err(|stop| format!("\nThe walkthrough {stop}"))?;
    println!("\nAll {} commands of the walkthrough behaved as documented.", outcome.commands);
    let Some(running) = outcome.running else { return Ok(()) };
    println!("The calls continue. Press Ctrl-C to stop everything and remove its files.");
    running.wait(&mut std::io::stdout());
    Err("all processes of the demo have exited".to_owned())
}

fn prepare(options: &Options) -> Result<Settings, String> {
    curl::require()?;
    let page = options.read_page()?;
    let (page, envoy) = match options.gateways {
        Some(Proxy::Envoy) => (envoy::replace_built_in_proxy(&page), Some(envoy::prepare()?)),
        _ => (page, None),
    };
    println!("Building consul …");
    let build = if options.fail_at_export { Build::Failpoints } else { Build::Plain };
    let consul = binary::path(build)?;
    let xtask = current_program()?;
    let env = match build {
        Build::Plain => Vec::new(),
        Build::Failpoints => vec![(BLOCK_EXPORT_ENV.0.to_owned(), BLOCK_EXPORT_ENV.1.to_owned())],
    };
    Ok(Settings {
        page,
        consul,
        serve_http: format!("'{}' serve-http", xtask.display()),
        envoy,
        seed: options.seed.unwrap_or_else(Random::fresh_seed),
        env,
        keep_running: options.keep,
    })
}

/// Returns the path of this program. On Linux, the path stays valid even if the binary is rebuilt
/// while it runs.
pub(crate) fn current_program() -> Result<PathBuf, String> {
    let running = PathBuf::from(format!("/proc/{}/exe", std::process::id()));
    if running.exists() {
        Ok(running)
    } else {
        std::env::current_exe().map_err(|e| format!("cannot locate the xtask executable: {e}"))
    }
}

fn parse(args: &[String]) -> Result<Options, String> {
    let mut options = Options::default();
    for (name, value) in arguments::parse(args, &["--keep", "--gateways", "--envoy"], USAGE)? {
        let unexpected = || arguments::unexpected_argument_error(name, USAGE);
        match (name, value) {
            ("--keep", None) => options.keep = true,
            ("--gateways", None) => options.gateways = options.gateways.or(Some(Proxy::BuiltIn)),
            ("--envoy", None) => options.gateways = Some(Proxy::Envoy),
            ("--fail-at", Some("export")) => options.fail_at_export = true,
            ("--seed", Some(value)) => {
                options.seed = Some(value.parse().map_err(|_| unexpected())?);
            }
            _ => return Err(unexpected()),
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_arguments_and_rejects_unknown_ones() {
        let parse = |line| parse(&arguments::split_args(line));
        let all = Options { keep: true, seed: Some(7), fail_at_export: true, gateways: None };
        assert_eq!(parse("--keep --seed 7 --fail-at=export"), Ok(all));
        assert_eq!(parse("--seed=9").map(|options| options.seed), Ok(Some(9)));
        for (line, proxy) in [("--gateways", Proxy::BuiltIn), ("--envoy --gateways", Proxy::Envoy)]
        {
            assert_eq!(parse(line).map(|options| options.gateways), Ok(Some(proxy)));
        }
        for line in
            ["--loud", "--seed", "--seed x", "--fail-at=list", "--keep=1", "--cluster --keep"]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
