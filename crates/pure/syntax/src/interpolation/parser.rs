//! Single-pass parser and evaluator. Every branch is evaluated, even if its result is unused, so
//! that errors surface immediately.

use super::{Names, Problem, Value};

/// Maximum nesting depth of expressions.
const MAX_DEPTH: usize = 32;

/// Binary operators, from lowest to highest precedence.
const LEVELS: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!="], &["<=", ">=", "<", ">"], &["+", "-"], &["*", "/", "%"]];

pub(super) struct Parser<'t, 'n> {
    rest: &'t str,
    names: &'n dyn Names,
    depth: usize,
}

impl<'t, 'n> Parser<'t, 'n> {
    pub(super) const fn new(text: &'t str, names: &'n dyn Names) -> Self {
        Self { rest: text, names, depth: 0 }
    }

    pub(super) fn whole(mut self) -> Result<String, Problem> {
        self.text(false)
    }

    /// Interpolates until the end of input or, if `in_quotes`, the closing quote.
    fn text(&mut self, in_quotes: bool) -> Result<String, Problem> {
        let mut done = String::new();
        loop {
            if let Some(rest) = self.rest.strip_prefix("$${") {
                done.push_str("${");
                self.rest = rest;
            } else if self.takes("${") {
                done.push_str(&self.nested(Self::choice)?.to_string());
                self.expect("}", "\"}\"")?;
            } else if in_quotes && self.takes("\"") {
                return Ok(done);
            } else {
                let Some(letter) = self.letter() else {
                    return if in_quotes { Err(self.unexpected("a quote")) } else { Ok(done) };
                };
                done.push(match letter {
                    '\\' if in_quotes => match self.letter() {
                        Some('n') => '\n',
                        Some('t') => '\t',
                        Some(other) => other,
                        None => return Err(self.unexpected("a quote")),
                    },
                    letter => letter,
                });
            }
        }
    }

    /// Evaluates `condition ? a : b`, or a plain expression.
    fn choice(&mut self) -> Result<Value, Problem> {
        let value = self.operation(0)?;
        if !self.sees("?") {
            return Ok(value);
        }
        let Value::Flag(is_first) = value else {
            return Err(Problem::Calculation("a conditional with a non-boolean condition"));
        };
        let first = self.nested(Self::choice)?;
        self.expect(":", "\":\"")?;
        let second = self.nested(Self::choice)?;
        Ok(if is_first { first } else { second })
    }

    fn operation(&mut self, level: usize) -> Result<Value, Problem> {
        let Some(operators) = LEVELS.get(level) else { return self.signed() };
        let mut left = self.operation(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.sees(operator)) {
            let right = self.operation(level + 1)?;
            left = calculated(operator, &left, &right)?;
        }
        Ok(left)
    }

    fn signed(&mut self) -> Result<Value, Problem> {
        if self.sees("!") {
            return match self.nested(Self::signed)? {
                Value::Flag(flag) => Ok(Value::Flag(!flag)),
                _ => Err(Problem::Calculation("the negation of a non-boolean")),
            };
        }
        if self.sees("-") {
            let value = self.nested(Self::signed)?;
            return calculated("-", &Value::Number(0), &value);
        }
        self.value()
    }

    fn value(&mut self) -> Result<Value, Problem> {
        if self.sees("\"") {
            return Ok(Value::Text(self.nested(|parser| parser.text(true))?));
        }
        if self.sees("(") {
            let value = self.nested(Self::choice)?;
            self.expect(")", "\")\"")?;
            return Ok(value);
        }
        let is_in_word = |letter: char| letter.is_alphanumeric() || "._-".contains(letter);
        let end = match self.rest.starts_with(|letter: char| letter.is_ascii_digit()) {
            true => self.rest.find(|letter: char| !letter.is_ascii_digit()),
            false => self.rest.find(|letter: char| !is_in_word(letter)),
        };
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if word.is_empty() {
            return Err(self.unexpected("a value"));
        }
        self.rest = rest;
        if let Ok(number) = word.parse() {
            return Ok(Value::Number(number));
        }
        if let Ok(flag) = word.parse() {
            return Ok(Value::Flag(flag));
        }
        if self.sees("(") {
            let argument = self.nested(Self::choice)?;
            self.expect(")", "\")\"")?;
            let called = self.names.call(word, &argument);
            return called.map(Value::Text).ok_or_else(|| Problem::Function(word.to_owned()));
        }
        let value = self.names.variable(word);
        value.map(Value::Text).ok_or_else(|| Problem::Variable(word.to_owned()))
    }

    fn nested<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if self.depth == MAX_DEPTH {
            return Err(Problem::Depth);
        }
        self.depth += 1;
        let read = read(self);
        self.depth -= 1;
        read
    }

    fn letter(&mut self) -> Option<char> {
        let mut letters = self.rest.chars();
        let letter = letters.next();
        self.rest = letters.as_str();
        letter
    }

    fn takes(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Like [`Self::takes`], but skips leading whitespace.
    fn sees(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.takes(token)
    }

    fn expect(&mut self, token: &str, expected: &'static str) -> Result<(), Problem> {
        if self.sees(token) { Ok(()) } else { Err(self.unexpected(expected)) }
    }

    fn unexpected(&self, expected: &'static str) -> Problem {
        let next = self.rest.chars().next();
        let found = next.map_or_else(|| "the end".to_owned(), |letter| format!("{letter:?}"));
        Problem::Unexpected { expected, found: found.replace('\'', "\"") }
    }
}

fn calculated(operator: &str, left: &Value, right: &Value) -> Result<Value, Problem> {
    use Value::{Flag, Number};
    let of_numbers = |calculate: fn(i64, i64) -> Option<i64>, noun| {
        match (left, right) {
            (Number(left), Number(right)) => calculate(*left, *right).map(Number),
            _ => None,
        }
        .ok_or(Problem::Calculation(noun))
    };
    match (operator, left, right) {
        ("||", Flag(left), Flag(right)) => Ok(Flag(*left || *right)),
        ("&&", Flag(left), Flag(right)) => Ok(Flag(*left && *right)),
        // Equality compares string forms, so a number equals its decimal string.
        ("==", ..) => Ok(Flag(left.to_string() == right.to_string())),
        ("!=", ..) => Ok(Flag(left.to_string() != right.to_string())),
        ("<", Number(left), Number(right)) => Ok(Flag(left < right)),
        (">", Number(left), Number(right)) => Ok(Flag(left > right)),
        ("<=", Number(left), Number(right)) => Ok(Flag(left <= right)),
        (">=", Number(left), Number(right)) => Ok(Flag(left >= right)),
        ("+", ..) => of_numbers(i64::checked_add, "a sum"),
        ("-", ..) => of_numbers(i64::checked_sub, "a difference"),
        ("*", ..) => of_numbers(i64::checked_mul, "a product"),
        ("/", ..) => of_numbers(i64::checked_div, "a quotient"),
        ("%", ..) => of_numbers(i64::checked_rem, "a remainder"),
        _ => Err(Problem::Calculation("an operation on incompatible types")),
    }
}
