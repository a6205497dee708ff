//! String interpolation compatible with HashiCorp's HIL: `web-${match(1)}`.

mod parser;

use std::fmt;

/// The result of an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Number(i64),
    Bool(bool),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Number(number) => number.fmt(f),
            Self::Bool(value) => value.fmt(f),
        }
    }
}

/// The variables and functions available to expressions.
pub trait InterpolationScope {
    /// Returns the value of a variable such as `name.full`.
    fn variable(&self, name: &str) -> Option<String>;

    /// Calls a one-argument function. Returns `None` if it is not defined.
    fn call(&self, function: &str, argument: &Value) -> Option<String>;
}

/// An interpolation error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("unknown variable accessed: {0}")]
    UnknownVariable(String),
    #[error("unknown function called: {0}")]
    UnknownFunction(String),
    #[error("expected {expected}, found {found}")]
    Unexpected { expected: &'static str, found: String },
    #[error("cannot evaluate {0}")]
    InvalidOperation(&'static str),
    #[error("expressions are nested too deeply")]
    TooDeep,
}

/// Replaces each `${…}` expression with its value. `$${` is a literal `${`.
pub fn interpolate(text: &str, scope: &dyn InterpolationScope) -> Result<String, Problem> {
    parser::Parser::new(text, scope).run()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    struct TestScope;

    impl InterpolationScope for TestScope {
        fn variable(&self, name: &str) -> Option<String> {
            (name == "name.full").then(|| "geo-web".to_owned())
        }

        fn call(&self, function: &str, argument: &Value) -> Option<String> {
            (function == "match").then(|| match argument {
                Value::Number(1) => "web".to_owned(),
                _ => String::new(),
            })
        }
    }

    fn render(text: &str) -> String {
        interpolate(text, &TestScope).unwrap_or_else(|problem| format!("error: {problem}"))
    }

    #[test]
    fn substitutes_expressions() {
        assert_eq!(render("a-${name.full}-${ match( 1 ) }"), "a-geo-web-web");
        assert_eq!(render("plain $ {text} \\"), "plain $ {text} \\");
        assert_eq!(render("$${name.full}"), "${name.full}");
        assert_eq!(render(r#"${"a ${match(1)} \"b\""}"#), "a web \"b\"");
    }

    #[test]
    fn evaluates_conditionals_comparisons_and_arithmetic() {
        assert_eq!(render(r#"${match(2) == "" ? "none" : match(2)}"#), "none");
        assert_eq!(render(r#"${match(1) != "" && !false ? match(1) : "none"}"#), "web");
        assert_eq!(render("${1 + 2 * 3 - (4 - 1) / 3 % 2}"), "6");
        assert_eq!(render("${-2 < 1 || 1 >= 2}"), "true");
    }

    #[test]
    fn reports_errors() {
        for (text, problem) in [
            ("${name.nope}", "unknown variable accessed: name.nope"),
            ("${nope(1)}", "unknown function called: nope"),
            ("${name.full", "expected \"}\", found end of input"),
            ("${}", "expected a value, found \"}\""),
            ("${1 / 0}", "cannot evaluate a division"),
            ("${\"a\" + 1}", "cannot evaluate an addition"),
        ] {
            assert_eq!(render(text), format!("error: {problem}"), "{text}");
        }
        let deep = format!("${{{}", "(".repeat(100_000));
        assert_eq!(render(&deep), "error: expressions are nested too deeply");
    }

    proptest! {
        #[test]
        fn arbitrary_input_never_panics(text in r#"([$]?[$]\{|[}"()a-c.?:+*/%!<=>&|0-9 -]){0,40}"#) {
            let _ = interpolate(&text, &TestScope);
        }
    }
}
