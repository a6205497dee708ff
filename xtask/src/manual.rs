//! `cargo xtask manual`: generates the `consul(1)` man page from the binary.

use std::process::Command;

use product_tests::binary::{self, Build};

const USAGE: &str = "cargo xtask manual [FILE]";

/// Prints the man page, or writes it to a file.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    if args.len() > 1 {
        return Err(format!("usage: {USAGE}"));
    }
    let binary = binary::path(Build::Plain)?;
    let output = Command::new(&binary)
        .arg("-manual")
        .env_remove("COMP_LINE")
        .output()
        .map_err(|error| format!("{}: {error}", binary.display()))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    match args.first() {
        Some(file) => std::fs::write(file, output.stdout).map_err(|e| format!("{file}: {e}")),
        None => {
            print!("{}", String::from_utf8_lossy(&output.stdout));
            Ok(())
        }
    }
}
