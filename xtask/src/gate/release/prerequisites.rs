//! The needs of each part of a release: variables that the caller sets, and programs to install.

use std::path::{Path, PathBuf};
use std::time::Duration;

use product_tests::binary::{
    self, BINARY_ENV, FAILPOINTS_BINARY_ENV, LAST_RELEASE_ENV, ORACLE_ENV,
};
use product_tests::ecosystem::{self, CHART_VARIABLES, DATAPLANE_ENV, PACKAGE_ENV};
use product_tests::{browser, clients, containers, dig, link, mesh, namespace, openssl};

use super::Candidate;
use crate::gate::options::Options;
use crate::gate::runner::{Runner, Settings};
use crate::gate::tier::Part;
use crate::gate::{properties, upgrade};
use crate::package;

/// Long enough for `cargo install` on one busy core.
const TEST_TIMEOUT: Duration = Duration::from_hours(1);

const fn required_variables(part: Part) -> &'static [&'static str] {
    match part {
        Part::Consul | Part::Fleet | Part::ConsulVault => &[ORACLE_ENV],
        Part::Pairwise => &[ORACLE_ENV, DATAPLANE_ENV],
        Part::Chart => &CHART_VARIABLES,
        _ => &[],
    }
}

/// Returns the maximum number of concurrent tests, if the part needs fewer than the gate.
const fn max_jobs(part: Part) -> Option<usize> {
    match part {
        // Each scenario runs a Kubernetes control plane and several clusters.
        Part::Chart => Some(1),
        // Each test runs eight or more agents and proxies, or Vault with short leases.
        Part::Upgrade | Part::Paths | Part::Ecosystem | Part::Pairwise => Some(3),
        _ => None,
    }
}

/// Returns `true` if all of the part's variables are set, whether or not their files exist.
pub(super) fn is_configured(part: Part) -> bool {
    required_variables(part).iter().all(|variable| std::env::var_os(variable).is_some())
}

/// Names every missing variable at once, before anything is built.
pub(super) fn check(parts: &[Part]) -> Result<(), String> {
    let mut problems = Vec::new();
    for part in parts {
        for variable in required_variables(*part) {
            let unset = || Err(format!("{variable} is not set"));
            let problem = binary::path_from_env(variable).unwrap_or_else(unset).err();
            problems.extend(problem.map(|problem| format!("part {part} needs a path: {problem}")));
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("{}; see \"Release\" in docs/internals/testing.md", problems.join("\n")))
}

/// Installs or builds what the part needs, and returns the settings of its tests.
pub(super) fn prepare(
    part: Part,
    candidate: &Candidate,
    runner: &Runner,
    options: &Options,
) -> Result<Settings, String> {
    let mut settings = Settings { may_skip: false, ..Settings::new(options) };
    dig::prepare()?;
    openssl::require()?;
    if !matches!(
        part,
        Part::Upgrade
            | Part::Links
            | Part::Paths
            | Part::Seeds
            | Part::Instructions
            | Part::Install
    ) {
        namespace::prepare()?;
        mesh::envoy::prepare()?;
    }
    settings.variables.insert(FAILPOINTS_BINARY_ENV, runner.consul.clone().into());
    if part == Part::Gate {
        // The gate needs failpoints, so it keeps the unoptimized build, and its own passes.
        settings.variables.insert(BINARY_ENV, runner.consul.clone().into());
        browser::prepare()?;
        clients::prepare()?;
        return Ok(settings);
    }
    settings.timeout = TEST_TIMEOUT;
    settings.jobs = options.jobs.or_else(|| max_jobs(part)).unwrap_or(settings.jobs);
    let variables = &mut settings.variables;
    variables.insert(BINARY_ENV, candidate.consul.clone().into());
    for variable in required_variables(part) {
        variables.insert(variable, binary::required_path(variable).into());
    }
    match part {
        Part::Upgrade => {
            variables.insert(LAST_RELEASE_ENV, upgrade::last_release()?.into());
        }
        Part::Ecosystem | Part::ConsulVault | Part::Chart => {
            ecosystem::prepare_image_root()?;
            variables.insert("PATH", ecosystem::prepare_programs()?);
        }
        Part::Pairwise => {
            variables.insert(LAST_RELEASE_ENV, upgrade::last_release()?.into());
            variables.insert("PATH", ecosystem::prepare_programs()?);
        }
        Part::Links => {
            namespace::prepare()?;
            link::prepare()?;
        }
        Part::Seeds => settings.set_seed(properties::choose_seed()?),
        Part::Paths | Part::Instructions => namespace::prepare()?,
        Part::Package => {
            ecosystem::prepare_host_root()?;
            let package = match &candidate.package {
                Some(package) => package.clone(),
                // Not in `target/package`, where an unoptimized build could be taken for a release.
                None => package::write_archives(&candidate.consul, &runner.run_dir)?,
            };
            variables.insert(PACKAGE_ENV, package.into());
        }
        Part::Containers => {
            containers::prepare_compose()?;
            containers::prepare_base()?;
            let archive = write_tarball(&candidate.consul, &runner.run_dir.join("image"))?;
            variables.insert(containers::ARCHIVE_ENV, archive.into());
        }
        _ => {}
    }
    Ok(settings)
}

/// Packages `consul` in `folder`, and returns the path of the `.tar.gz`.
fn write_tarball(consul: &Path, folder: &Path) -> Result<PathBuf, String> {
    package::write_archives(consul, folder)?;
    let entries = folder.read_dir().map_err(|e| format!("{}: {e}", folder.display()))?;
    let mut paths = entries.flatten().map(|entry| entry.path());
    let tarball = paths.find(|path| path.extension().is_some_and(|it| it == "gz"));
    tarball.ok_or_else(|| format!("{} has no .tar.gz", folder.display()))
}
