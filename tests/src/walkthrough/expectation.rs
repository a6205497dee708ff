//! Expectations for a walkthrough command: its output, exit code and further conditions.
//!
//! Each line of an `expect` comment is one of:
//!
//! ```text
//! within 20s             retry the command until all conditions hold
//! exit CODE              the exit code (default 0)
//! contains TEXT          stdout contains TEXT
//! lacks TEXT             stdout does not contain TEXT
//! is TEXT                trimmed stdout equals TEXT
//! empty                  stdout is blank
//! row WORD WORD *        a line starts with these columns; * matches any
//! stderr TEXT            stderr contains TEXT
//! json PATH is JSON      a value at PATH equals JSON
//! json PATH count N      the array or map at PATH has N entries
//! json PATH absent       there is no value at PATH
//! ```

use std::time::Duration;

use serde_json::Value;

use super::json_path::select;
use super::output_pattern;
use super::shell::Output;

/// All expectations for one command.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Expectation {
    /// Maximum time to retry the command until it meets the expectations, or `None` to run it only
    /// once.
    pub(super) retry_timeout: Option<Duration>,
    exit_code: i32,
    conditions: Vec<Condition>,
}

#[derive(Debug, Clone, PartialEq)]
enum Condition {
    /// The output must match the output shown in the walkthrough document. It is read from stdout,
    /// or from stderr if stdout is blank.
    DocumentedOutput(String),
    Contains(String),
    Lacks(String),
    Equals(String),
    Empty,
    Row(Vec<String>),
    Stderr(String),
    JsonEquals(String, String),
    JsonCount(String, usize),
    JsonAbsent(String),
}

impl Expectation {
    /// Sets the expected output shown in the walkthrough document. Fails if the command already has
    /// an output block.
    pub(super) fn set_documented_output(&mut self, text: &str) -> Result<(), String> {
        if self
            .conditions
            .iter()
            .any(|condition| matches!(condition, Condition::DocumentedOutput(_)))
        {
            return Err("the preceding command already has an output block".to_owned());
        }
        self.conditions.push(Condition::DocumentedOutput(text.to_owned()));
        Ok(())
    }

    /// Parses and adds the lines of an `expect` comment.
    pub(super) fn add_conditions(&mut self, body: &str) -> Result<(), String> {
        for line in body.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
            let rest = rest.trim();
            match verb {
                "within" => self.retry_timeout = Some(parse_seconds(rest)?),
                "exit" => {
                    self.exit_code =
                        rest.parse().map_err(|_| format!("`{line}`: invalid exit code"))?
                }
                _ => self.conditions.push(
                    parse_condition(verb, rest)
                        .ok_or_else(|| format!("`{line}` is not a valid condition"))?,
                ),
            }
        }
        Ok(())
    }

    /// Checks `output` and returns the first unmet expectation as an error. `replace` substitutes
    /// this run's randomized names into the expected text.
    pub(super) fn check(
        &self,
        output: &Output,
        replace: impl Fn(&str) -> String,
    ) -> Result<(), String> {
        if output.code != Some(self.exit_code) {
            let code = output.code.map_or_else(|| "a signal".to_owned(), |code| code.to_string());
            return Err(format!("expected exit code {}, got {code}", self.exit_code));
        }
        self.conditions.iter().try_for_each(|condition| condition.check(output, &replace))
    }
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    let number = text.strip_suffix('s').and_then(|number| number.parse().ok());
    number
        .map(Duration::from_secs)
        .ok_or_else(|| format!("`within {text}` is not a number of seconds such as 20s"))
}

fn parse_condition(verb: &str, rest: &str) -> Option<Condition> {
    let text = (!rest.is_empty()).then(|| rest.to_owned());
    Some(match verb {
        "contains" => Condition::Contains(text?),
        "lacks" => Condition::Lacks(text?),
        "is" => Condition::Equals(text?),
        "stderr" => Condition::Stderr(text?),
        "empty" => Condition::Empty,
        "row" => Condition::Row(rest.split_whitespace().map(str::to_owned).collect()),
        "json" => {
            let (path, rest) = rest.split_once(' ')?;
            let (operator, operand) = rest.split_once(' ').unwrap_or((rest, ""));
            match operator {
                "is" => Condition::JsonEquals(path.to_owned(), operand.to_owned()),
                "count" => Condition::JsonCount(path.to_owned(), operand.parse().ok()?),
                "absent" => Condition::JsonAbsent(path.to_owned()),
                _ => return None,
            }
        }
        _ => return None,
    })
}

impl Condition {
    fn check(&self, output: &Output, replace: impl Fn(&str) -> String) -> Result<(), String> {
        let stdout = output.stdout.as_str();
        let (satisfied, message) = match self {
            Self::DocumentedOutput(text) => {
                let text = replace(text);
                let printed = if stdout.trim().is_empty() { &output.stderr } else { stdout };
                (
                    output_pattern::output_matches(&text, printed),
                    format!("the page shows different output:\n{text}"),
                )
            }
            Self::Contains(text) => {
                let text = replace(text);
                (stdout.contains(&text), format!("expected the output to contain: {text}"))
            }
            Self::Lacks(text) => {
                let text = replace(text);
                (!stdout.contains(&text), format!("expected the output not to contain: {text}"))
            }
            Self::Equals(text) => {
                let text = replace(text);
                (stdout.trim() == text, format!("expected the output to be: {text}"))
            }
            Self::Empty => (stdout.trim().is_empty(), "expected no output".to_owned()),
            Self::Stderr(text) => {
                let text = replace(text);
                (
                    output.stderr.contains(&text),
                    format!("expected standard error to contain: {text}"),
                )
            }
            Self::Row(columns) => {
                let columns: Vec<String> = columns.iter().map(|column| replace(column)).collect();
                let satisfied = stdout.lines().any(|line| row_matches(line, &columns));
                (satisfied, format!("expected a row: {}", columns.join(" ")))
            }
            Self::JsonEquals(..) | Self::JsonCount(..) | Self::JsonAbsent(..) => {
                let value = serde_json::from_str(stdout)
                    .map_err(|e| format!("the output is not valid JSON: {e}"))?;
                self.check_json(&value, replace)?
            }
        };
        if satisfied { Ok(()) } else { Err(message) }
    }

    fn check_json(
        &self,
        value: &Value,
        replace: impl Fn(&str) -> String,
    ) -> Result<(bool, String), String> {
        Ok(match self {
            Self::JsonEquals(path, expected) => {
                let (path, expected) = (replace(path), replace(expected));
                let expected_value: Value = serde_json::from_str(&expected)
                    .map_err(|e| format!("invalid JSON {expected} in the page: {e}"))?;
                (
                    select(value, &path).contains(&&expected_value),
                    format!("expected {path} to be {expected}"),
                )
            }
            Self::JsonCount(path, count) => {
                let path = replace(path);
                let length = |value: &&Value| match value {
                    Value::Array(items) => Some(items.len()),
                    Value::Object(fields) => Some(fields.len()),
                    _ => None,
                };
                let satisfied =
                    select(value, &path).iter().any(|value| length(value) == Some(*count));
                let subject = if path == "." { "the response" } else { &path };
                (satisfied, format!("expected {subject} to have {count} entries"))
            }
            Self::JsonAbsent(path) => {
                let path = replace(path);
                (select(value, &path).is_empty(), format!("expected nothing at {path}"))
            }
            _ => (false, "expected a condition on JSON".to_owned()),
        })
    }
}

fn row_matches(line: &str, columns: &[String]) -> bool {
    let cells: Vec<&str> = line.split_whitespace().collect();
    cells.len() >= columns.len()
        && columns.iter().zip(cells).all(|(column, cell)| column == "*" || column == cell)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: &str) -> Result<Expectation, String> {
        let mut expectation = Expectation::default();
        expectation.add_conditions(body).map(|()| expectation)
    }

    fn check(body: &str, code: i32, stdout: &str, stderr: &str) -> Result<(), String> {
        let output =
            Output { code: Some(code), stdout: stdout.to_owned(), stderr: stderr.to_owned() };
        parse(body).unwrap().check(&output, |text| text.replace("$A", "amber"))
    }

    #[test]
    fn each_condition_passes_and_fails() {
        let json = r#"[{"Name": "amber", "N": 1}]"#;
        for (body, matching, mismatching) in [
            ("contains $A", "an amber lamp", "a lamp"),
            ("lacks $A", "a lamp", "an amber lamp"),
            ("is $A", "\namber \n", "amber lamp"),
            ("empty", " \n", "x"),
            ("row $A * 2", "Name S N\namber  ACTIVE  2  more", "amber  ACTIVE  20"),
            ("json 0.Name is \"$A\"", json, "[]"),
            ("json *.N is 1", json, r#"[{"N": "1"}]"#),
            ("json . count 1", json, "[]"),
            ("json 1.Name absent", json, r#"[{}, {"Name": "x"}]"#),
            ("json . count 0", "{}", "no json"),
        ] {
            assert_eq!(check(body, 0, matching, ""), Ok(()), "{body}");
            assert!(check(body, 0, mismatching, "").is_err(), "{body}");
        }
        assert_eq!(check("stderr $A", 0, "", "see amber"), Ok(()));
        assert!(check("stderr $A", 0, "amber", "").is_err());
    }

    #[test]
    fn shown_output_matches_stdout_or_else_stderr() {
        let mut expectation = Expectation::default();
        expectation.set_documented_output("x is …\n").unwrap();
        assert!(expectation.set_documented_output("y").is_err());
        let check = |stdout: &str, stderr: &str| {
            let (stdout, stderr) = (stdout.to_owned(), stderr.to_owned());
            let output = Output { code: Some(0), stdout, stderr };
            expectation.check(&output, |text| text.replace('x', "amber")).is_ok()
        };
        assert!(check("amber is good\n", "a remark"));
        assert!(check("", "amber is bad\n"));
        assert!(!check("cedar\n", "amber is bad\n"));
    }

    #[test]
    fn checks_exit_code() {
        assert!(check("empty", 1, "", "").is_err());
        assert_eq!(check("exit 1\nempty", 1, "", ""), Ok(()));
        assert!(check("exit 1", 0, "", "").is_err());
    }

    #[test]
    fn parses_timeout_and_rejects_invalid_lines() {
        assert_eq!(
            parse(" within 20s\nempty").unwrap().retry_timeout,
            Some(Duration::from_secs(20))
        );
        for body in ["within soon", "exit well", "contains", "json x", "json x like y", "frobs"] {
            assert!(parse(body).is_err(), "{body}");
        }
    }
}
