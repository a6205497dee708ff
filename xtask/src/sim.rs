//! `cargo xtask sim`: builds the cluster simulation with optimization, and runs it.

use crate::step::cargo_command;

/// Passes `args` to the simulation, which validates them.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    // Only with `tokio_unstable` can `select!` be seeded. The flag would invalidate all other
    // builds, so this one has a directory of its own.
    let flags = format!("{} --cfg tokio_unstable", std::env::var("RUSTFLAGS").unwrap_or_default());
    let build = ["run", "--package", "sim", "--profile", "sim", "--target-dir", "target/sim", "--"];
    let status = cargo_command(&build).args(args).env("RUSTFLAGS", flags.trim()).status();
    let status = status.map_err(|error| format!("cannot start cargo: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("the simulation failed ({status})")) }
}
