//! Single-pass parser and evaluator. Every branch is evaluated, even if its result is unused, so
//! that errors surface immediately.

use super::{InterpolationScope, Problem, Value};

/// Maximum nesting depth of expressions.
const MAX_DEPTH: usize = 32;

/// Binary operators, from lowest to highest precedence.
const PRECEDENCE: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!="], &["<=", ">=", "<", ">"], &["+", "-"], &["*", "/", "%"]];

pub(super) struct Parser<'t, 'n> {
    rest: &'t str,
    scope: &'n dyn InterpolationScope,
    depth: usize,
}

impl<'t, 'n> Parser<'t, 'n> {
    pub(super) const fn new(text: &'t str, scope: &'n dyn InterpolationScope) -> Self {
        Self { rest: text, scope, depth: 0 }
    }

    pub(super) fn run(mut self) -> Result<String, Problem> {
        self.interpolate_text(false)
    }

    /// Interpolates text up to the end of input, or up to the closing quote if `in_quotes` is
    /// `true`.
    fn interpolate_text(&mut self, in_quotes: bool) -> Result<String, Problem> {
        let mut output = String::new();
        loop {
            if let Some(rest) = self.rest.strip_prefix("$${") {
                output.push_str("${");
                self.rest = rest;
            } else if self.eat("${") {
                output.push_str(&self.eval_nested(Self::eval_conditional)?.to_string());
                self.expect("}", "\"}\"")?;
            } else if in_quotes && self.eat("\"") {
                return Ok(output);
            } else {
                let Some(ch) = self.next_char() else {
                    return if in_quotes {
                        Err(self.unexpected_input_error("a closing quote"))
                    } else {
                        Ok(output)
                    };
                };
                output.push(match ch {
                    '\\' if in_quotes => match self.next_char() {
                        Some('n') => '\n',
                        Some('t') => '\t',
                        Some(other) => other,
                        None => return Err(self.unexpected_input_error("a closing quote")),
                    },
                    ch => ch,
                });
            }
        }
    }

    /// Evaluates `condition ? a : b`, or a plain expression.
    fn eval_conditional(&mut self) -> Result<Value, Problem> {
        let value = self.eval_binary(0)?;
        if !self.eat_token("?") {
            return Ok(value);
        }
        let Value::Bool(condition) = value else {
            return Err(Problem::InvalidOperation("a conditional with a non-boolean condition"));
        };
        let first = self.eval_nested(Self::eval_conditional)?;
        self.expect(":", "\":\"")?;
        let second = self.eval_nested(Self::eval_conditional)?;
        Ok(if condition { first } else { second })
    }

    fn eval_binary(&mut self, level: usize) -> Result<Value, Problem> {
        let Some(operators) = PRECEDENCE.get(level) else { return self.eval_unary() };
        let mut left = self.eval_binary(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.eat_token(operator)) {
            let right = self.eval_binary(level + 1)?;
            left = apply_operator(operator, &left, &right)?;
        }
        Ok(left)
    }

    fn eval_unary(&mut self) -> Result<Value, Problem> {
        if self.eat_token("!") {
            return match self.eval_nested(Self::eval_unary)? {
                Value::Bool(flag) => Ok(Value::Bool(!flag)),
                _ => Err(Problem::InvalidOperation("the negation of a non-boolean")),
            };
        }
        if self.eat_token("-") {
            let value = self.eval_nested(Self::eval_unary)?;
            return apply_operator("-", &Value::Number(0), &value);
        }
        self.eval_primary()
    }

    fn eval_primary(&mut self) -> Result<Value, Problem> {
        if self.eat_token("\"") {
            return Ok(Value::Text(self.eval_nested(|parser| parser.interpolate_text(true))?));
        }
        if self.eat_token("(") {
            let value = self.eval_nested(Self::eval_conditional)?;
            self.expect(")", "\")\"")?;
            return Ok(value);
        }
        let is_identifier_char = |ch: char| ch.is_alphanumeric() || "._-".contains(ch);
        let end = if self.rest.starts_with(|ch: char| ch.is_ascii_digit()) {
            self.rest.find(|ch: char| !ch.is_ascii_digit())
        } else {
            self.rest.find(|ch: char| !is_identifier_char(ch))
        };
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if word.is_empty() {
            return Err(self.unexpected_input_error("a value"));
        }
        self.rest = rest;
        if let Ok(number) = word.parse() {
            return Ok(Value::Number(number));
        }
        if let Ok(flag) = word.parse() {
            return Ok(Value::Bool(flag));
        }
        if self.eat_token("(") {
            let argument = self.eval_nested(Self::eval_conditional)?;
            self.expect(")", "\")\"")?;
            let result = self.scope.call(word, &argument);
            return result
                .map(Value::Text)
                .ok_or_else(|| Problem::UnknownFunction(word.to_owned()));
        }
        let value = self.scope.variable(word);
        value.map(Value::Text).ok_or_else(|| Problem::UnknownVariable(word.to_owned()))
    }

    fn eval_nested<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if self.depth == MAX_DEPTH {
            return Err(Problem::TooDeep);
        }
        self.depth += 1;
        let read = read(self);
        self.depth -= 1;
        read
    }

    fn next_char(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let ch = chars.next();
        self.rest = chars.as_str();
        ch
    }

    fn eat(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Like [`Self::eat`], but skips leading whitespace.
    fn eat_token(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.eat(token)
    }

    fn expect(&mut self, token: &str, expected: &'static str) -> Result<(), Problem> {
        if self.eat_token(token) { Ok(()) } else { Err(self.unexpected_input_error(expected)) }
    }

    fn unexpected_input_error(&self, expected: &'static str) -> Problem {
        let next = self.rest.chars().next();
        let found = next.map_or_else(|| "end of input".to_owned(), |ch| format!("{ch:?}"));
        Problem::Unexpected { expected, found: found.replace('\'', "\"") }
    }
}

fn apply_operator(operator: &str, left: &Value, right: &Value) -> Result<Value, Problem> {
    use Value::{Bool, Number};
    let arithmetic = |calculate: fn(i64, i64) -> Option<i64>, description| {
        match (left, right) {
            (Number(left), Number(right)) => calculate(*left, *right).map(Number),
            _ => None,
        }
        .ok_or(Problem::InvalidOperation(description))
    };
    match (operator, left, right) {
        ("||", Bool(left), Bool(right)) => Ok(Bool(*left || *right)),
        ("&&", Bool(left), Bool(right)) => Ok(Bool(*left && *right)),
        // Equality compares string forms, so a number equals its decimal string.
        ("==", ..) => Ok(Bool(left.to_string() == right.to_string())),
        ("!=", ..) => Ok(Bool(left.to_string() != right.to_string())),
        ("<", Number(left), Number(right)) => Ok(Bool(left < right)),
        (">", Number(left), Number(right)) => Ok(Bool(left > right)),
        ("<=", Number(left), Number(right)) => Ok(Bool(left <= right)),
        (">=", Number(left), Number(right)) => Ok(Bool(left >= right)),
        ("+", ..) => arithmetic(i64::checked_add, "an addition"),
        ("-", ..) => arithmetic(i64::checked_sub, "a subtraction"),
        ("*", ..) => arithmetic(i64::checked_mul, "a multiplication"),
        ("/", ..) => arithmetic(i64::checked_div, "a division"),
        ("%", ..) => arithmetic(i64::checked_rem, "a modulo operation"),
        _ => Err(Problem::InvalidOperation("an operation on incompatible types")),
    }
}
