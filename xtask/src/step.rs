//! Runs one step of a CI check, printing a heading, the step's live output and its duration.

use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::project;

/// Prints the heading of a step.
pub(crate) fn print_heading(title: &str) {
    println!("\n== {title}");
}

/// Runs `work` under a heading and prints the elapsed time, even if it fails.
pub(crate) fn run_timed<T>(
    title: &str,
    work: impl FnOnce() -> Result<T, String>,
) -> Result<T, String> {
    print_heading(title);
    let start = Instant::now();
    let outcome = work();
    println!("-- {title}: {}", format_duration(start.elapsed()));
    outcome
}

/// Formats a duration as `4.2 s` or `3 min 05 s`.
pub(crate) fn format_duration(elapsed: Duration) -> String {
    match elapsed.as_secs() {
        ..60 => format!("{:.1} s", elapsed.as_secs_f64()),
        seconds => format!("{} min {:02} s", seconds / 60, seconds % 60),
    }
}

/// Builds a `cargo` command with `args` that runs in the workspace root.
pub(crate) fn cargo_command(args: &[&str]) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(args).current_dir(project::root());
    cargo
}

/// Runs `cargo` with `args` as a step. The error names the step.
pub(crate) fn cargo(title: &str, args: &[&str], env: &[(&str, &str)]) -> Result<(), String> {
    run_timed(title, || {
        let status = cargo_command(args).envs(env.iter().copied()).status();
        let status = status.map_err(|e| format!("{title}: cannot start cargo: {e}"))?;
        if status.success() { Ok(()) } else { Err(format!("\n{title}: failed ({status})")) }
    })
}

pub(crate) fn execute(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} failed ({status})")) }
}

/// Returns `true` in CI, where every test runs and nothing may be skipped.
pub(crate) fn is_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true")
}

/// Returns `true` if a tool was prepared. A missing tool is an error in CI, and a printed notice
/// elsewhere.
pub(crate) fn check_tool_available<T>(prepared: Result<T, String>) -> Result<bool, String> {
    match prepared {
        Ok(_) => Ok(true),
        Err(missing) if is_ci() => Err(missing),
        Err(missing) => {
            println!("{missing}\nSkipping the checks that need it.");
            Ok(false)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_switch_to_minutes_at_sixty_seconds() {
        assert_eq!(format_duration(Duration::from_millis(4_240)), "4.2 s");
        assert_eq!(format_duration(Duration::from_secs(185)), "3 min 05 s");
    }
}
