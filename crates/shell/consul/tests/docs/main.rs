//! Checks that the generated pages in `docs/reference` match the code.
//!
//! `cargo xtask docs` regenerates them by running the ignored test in this file.

mod compatibility;
mod findings_page;
mod metrics_page;

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the file name and content of each generated page.
fn pages() -> [(&'static str, String); 5] {
    [
        ("cli.md", cli::reference()),
        ("compatibility.md", compatibility::page(&read_page("differences.md"))),
        ("configuration.md", config::reference()),
        ("findings.md", findings_page::page()),
        ("metrics.md", metrics_page::page()),
    ]
}

fn page_path(name: &str) -> PathBuf {
    project::path(Path::new("docs/reference").join(name))
}

fn read_page(name: &str) -> String {
    fs::read_to_string(page_path(name)).unwrap_or_default()
}

#[test]
fn generated_pages_are_up_to_date() {
    let stale: Vec<_> =
        pages().into_iter().filter(|(name, page)| read_page(name) != *page).map(|p| p.0).collect();
    assert!(stale.is_empty(), "{stale:?} are out of date; run `cargo xtask docs`");
}

#[test]
#[ignore = "writes the pages"]
fn write() {
    for (name, page) in pages() {
        fs::write(page_path(name), page).unwrap();
    }
}
