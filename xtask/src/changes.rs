//! `cargo xtask changes`: compares the trace with real calls after random changes to a mesh.

use crate::{arguments, gate, step};

const USAGE: &str = "cargo xtask changes [--seed=1] [--seeds=8] [--changes=25]";
const TEST: &str = "generated::trace_agrees_with_calls_within_ten_seconds";

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let variables = parse(args)?;
    let mut test = gate::build_end_to_end("mesh")?;
    test.args(["--ignored", "--exact", TEST]).envs(variables);
    step::run_timed("random changes", || step::execute(&mut test))
}

/// Returns the test's environment variables.
fn parse(args: &[String]) -> Result<Vec<(&'static str, &str)>, String> {
    let mut variables = Vec::new();
    for (name, value) in arguments::parse(args, &[], USAGE)? {
        let number = value.filter(|value| arguments::parse_positive::<u32>(value).is_some());
        variables.push(match (name, number) {
            ("--seed", Some(number)) => ("GENERATED_SEED", number),
            ("--seeds", Some(number)) => ("GENERATED_SEEDS", number),
            ("--changes", Some(number)) => ("GENERATED_CHANGES", number),
            _ => return Err(arguments::unexpected_argument_error(name, USAGE)),
        });
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_known_options_with_positive_numbers() {
        assert_eq!(parse(&arguments::split_args("--seed 9")), Ok(vec![("GENERATED_SEED", "9")]));
        for line in ["--seeds=0", "--changes=many", "--rounds=1"] {
            assert!(parse(&arguments::split_args(line)).is_err(), "{line}");
        }
    }

    /// The harness also succeeds if no test has the name.
    #[test]
    fn names_an_existing_test() {
        let source = product_tests::project::path("tests/tests/mesh/generated.rs");
        let function = TEST.replace("generated::", "fn ") + "()";
        assert!(std::fs::read_to_string(source).unwrap().contains(&function));
    }
}
