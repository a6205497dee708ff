//! `docs/reference/configuration.md` is what the key table says.
#![allow(clippy::disallowed_methods, reason = "the page is a file")]

use std::{fs, path::Path, path::PathBuf};

fn page() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/configuration.md")
}

#[test]
fn the_page_is_up_to_date() {
    let written = fs::read_to_string(page()).unwrap_or_default();
    assert!(
        written == config::reference(),
        "write it again: cargo test -p config --test reference -- --ignored"
    );
}

#[test]
#[ignore = "writes the page"]
fn write() {
    fs::write(page(), config::reference()).unwrap();
}
