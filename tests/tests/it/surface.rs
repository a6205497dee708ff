//! Backward compatibility tests. The public surface of each earlier release (its commands, flags,
//! settings, routes and response fields) must still exist. `tests/data/surface/README.md` describes
//! the recordings.

mod corpus;
mod declared;
mod facts;

use std::path::{Path, PathBuf};

use product_tests::project;

use crate::consul_binary;
use facts::Surface;

fn data_dir() -> PathBuf {
    project::path("tests/data/surface")
}

/// Collects the public surface of `binary`. `source` locates a file in the sources from which it
/// was built. `GET` requests are retried for a limited time until their responses contain
/// everything in `expected`.
fn collect_surface(binary: &Path, source: impl Fn(&str) -> PathBuf, expected: &Surface) -> Surface {
    let mut surface = Surface::default();
    declared::collect_commands(binary, &[], &mut surface);
    declared::collect_settings(&source("docs/reference/configuration.md"), &mut surface);
    let routes = declared::read_routes(&source("crates/shell/http/src/routes.rs"));
    corpus::run(binary, &routes, expected, &mut surface);
    surface
}

#[test]
fn no_released_surface_is_removed() {
    let mut released = Surface::default();
    let releases = std::fs::read_dir(project::path("tests/data/released")).unwrap();
    for release in releases.map(Result::unwrap).filter(|entry| entry.path().is_dir()) {
        let recording = data_dir().join(release.file_name()).with_extension("tsv");
        released.extend(Surface::read(&recording));
    }
    let withdrawn = Surface::read(&data_dir().join("withdrawn.tsv"));
    let current = collect_surface(
        &consul_binary(),
        |file| project::path(file),
        &released.without(&withdrawn),
    );
    let removed = released.without(&current);
    let (broken, stale) = (removed.without(&withdrawn), withdrawn.without(&removed));
    assert!(
        broken.is_empty(),
        "this build lacks features that an earlier release offered:\n{broken}"
    );
    assert!(stale.is_empty(), "remove these from withdrawn.tsv:\n{stale}");
}

#[test]
#[ignore = "writes the surface of a release"]
fn record() {
    let read_env_var = |name| std::env::var(name).unwrap_or_else(|_| panic!("set {name}"));
    let sources = PathBuf::from(read_env_var("RELEASE_SOURCES"));
    let [first, second] = [(); 2].map(|()| {
        collect_surface(&consul_binary(), |file| sources.join(file), &Surface::default())
    });
    // Keep only the facts observed in both runs, because the others depend on timing.
    let stable = first.without(&first.without(&second));
    let path = data_dir().join(read_env_var("RELEASE_NAME")).with_extension("tsv");
    std::fs::write(path, stable.to_string()).unwrap();
}
