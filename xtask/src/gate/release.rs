//! `cargo xtask test --release`: every check that a release needs, in named parts.

mod prerequisites;
mod report;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use product_tests::{binary, project};

use super::build::Scope;
use super::options::{Options, Release, Subject};
use super::runner::Runner;
use super::summary::Summary;
use super::tier::{Part, Tier};
use super::{digest, properties, selection};
use crate::{lint, step, tidy};
use report::{Checkout, Row};

/// The build under test.
#[derive(Debug)]
struct Candidate {
    consul: PathBuf,
    /// The `.deb` that the caller gave, from which `consul` was extracted.
    package: Option<PathBuf>,
    description: String,
}

pub(super) fn run(release: &Release, options: &Options) -> Result<(), String> {
    let (optional, left_out): (Vec<Part>, Vec<Part>) =
        release.optional_parts.iter().partition(|part| prerequisites::is_configured(**part));
    let parts = [release.parts.clone(), optional].concat();
    // With a filter, only the catalog tells which parts are needed.
    if !options.filter.is_set() {
        prerequisites::check(&parts)?;
    }
    if let Subject::File(path) = &release.subject {
        path.metadata().map_err(|error| format!("--binary={}: {error}", path.display()))?;
    }
    let checkout = Checkout::read();
    let (runner, catalog) = Runner::build(Scope::Workspace)?;
    let sources = tidy::files::read_all(&project::root())?;
    let of_tier = |tier| selection::select(&catalog, tier, &options.filter, &runner);
    let select = |part: Part| {
        let mut tests = part.tier().map(of_tier).unwrap_or_default();
        if part == Part::Seeds {
            tests.extend(properties::narrow(of_tier(Tier::Gate), &sources));
        }
        (part, tests)
    };
    let mut plan: Vec<_> = parts.into_iter().map(select).collect();
    plan.retain(|(_, tests)| !options.filter.is_set() || !tests.is_empty());
    let selected: Vec<_> = plan.iter().flat_map(|(_, tests)| tests.iter().copied()).collect();
    options.filter.require_matches(&selected, &catalog)?;
    prerequisites::check(&plan.iter().map(|(part, _)| *part).collect::<Vec<_>>())?;
    let candidate = find_candidate(&release.subject, &runner)?;

    let mut rows = Vec::new();
    for (part, tests) in plan {
        let (start, mut summary) = (Instant::now(), Summary::default());
        let outcome = step::run_timed(&part.to_string(), || match part {
            Part::Linters => lint::verify_without_skips(),
            _ if tests.is_empty() => Err("this part has no tests".to_owned()),
            _ => {
                let settings = prerequisites::prepare(part, &candidate, &runner, options)?;
                runner.run(tests, &settings, &mut summary)
            }
        });
        let error = outcome.inspect_err(|error| println!("{error}")).err();
        rows.push(Row { part, summary, error, elapsed: start.elapsed() });
    }

    for part in left_out {
        println!("Not run: {}.", prerequisites::check(&[part]).err().unwrap_or_default());
    }
    println!("\n{}", report::table(&rows));
    let is_complete = !options.filter.is_set() && rows.len() == Part::all().len();
    let built_from = digest::read_commit(&candidate.consul).map(|(revision, _)| revision);
    let checkout = checkout.and_then(|checkout| checkout.confirm(built_from.as_deref()));
    let names = std::env::vars_os().map(|(name, _)| name.display().to_string());
    let checkout = report::require_default_inputs(names).and(checkout);
    println!("{}", report::verdict(&rows, is_complete, checkout, &candidate.description)?);
    Ok(())
}

fn find_candidate(subject: &Subject, runner: &Runner) -> Result<Candidate, String> {
    let (consul, package, description) = match subject {
        Subject::Unoptimized => match binary::path_from_env(binary::BINARY_ENV).transpose()? {
            Some(path) => (path.clone(), None, path.display().to_string()),
            None => (runner.consul.clone(), None, "an unoptimized build".to_owned()),
        },
        Subject::Optimized => {
            let consul = step::run_timed("optimized build", binary::build_optimized)?;
            (stage(&consul, false, &runner.run_dir)?, None, "the optimized build".to_owned())
        }
        Subject::File(path) => {
            let file = path.canonicalize().map_err(|e| format!("{}: {e}", path.display()))?;
            let package = file.extension().is_some_and(|it| it == "deb").then(|| file.clone());
            let description =
                format!("{}, assuming that it was built from a clean checkout", path.display());
            (stage(&file, package.is_some(), &runner.run_dir)?, package, description)
        }
    };
    Ok(Candidate { consul, package, description })
}

/// Copies or extracts the binary to a file named `consul`, whose directory tests can put on `PATH`,
/// and which no concurrent build replaces.
pub(crate) fn stage(file: &Path, is_package: bool, run_dir: &Path) -> Result<PathBuf, String> {
    let dir = run_dir.join("candidate");
    let consul = dir.join("usr/bin/consul");
    let mut command = Command::new(if is_package { "dpkg-deb" } else { "install" });
    if is_package {
        command.arg("--extract").arg(file).arg(&dir);
    } else {
        command.arg("-D").arg(file).arg(&consul);
    }
    step::execute(&mut command)?;
    // A package's files have a fixed time, so the cached digest of another one could match.
    step::execute(Command::new("touch").arg(&consul))?;
    let is_consul = Command::new(&consul).arg("version").output().is_ok_and(|o| o.status.success());
    if is_consul {
        Ok(consul)
    } else {
        Err(format!("{} has no consul that runs here", file.display()))
    }
}
