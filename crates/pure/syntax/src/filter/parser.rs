//! Filter expression parser. From lowest to highest precedence: `or`, `and`, `not`, parentheses.

use super::{
    MAX_DEPTH, MAX_LENGTH, Problem,
    expression::{Expression, Match, Operator, OperatorKind},
    scanner::Scanner,
};

/// Keyword operators that appear between a selector and a value.
const KEYWORD_OPERATORS: [(&[&str], Operator); 4] = [
    (&["contains"], Operator { kind: OperatorKind::In, negated: false }),
    (&["not", "contains"], Operator { kind: OperatorKind::In, negated: true }),
    (&["matches"], Operator { kind: OperatorKind::Matches, negated: false }),
    (&["not", "matches"], Operator { kind: OperatorKind::Matches, negated: true }),
];

pub(super) fn parse(text: &str) -> Result<Expression, Problem> {
    if text.len() > MAX_LENGTH {
        return Err(Problem::TooLong);
    }
    let mut parser = Parser { scanner: Scanner::new(text), depth: 0 };
    parser.scanner.skip_whitespace();
    let expression = parser.parse_or()?;
    parser.scanner.skip_whitespace();
    let rest = parser.scanner.rest();
    if rest.is_empty() {
        return Ok(expression);
    }
    let word = rest.split_whitespace().next().unwrap_or_default();
    Err(parser.scanner.error(format!(
        "unexpected {word:?}: quote values that are not a single word or number, and combine conditions with \"and\" or \"or\""
    )))
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    depth: usize,
}

impl Parser<'_> {
    fn parse_or(&mut self) -> Result<Expression, Problem> {
        self.parse_joined("or", Self::parse_and, Expression::Any)
    }

    fn parse_and(&mut self) -> Result<Expression, Problem> {
        self.parse_joined("and", Self::parse_not, Expression::All)
    }

    /// Parses one or more operands separated by `keyword`.
    fn parse_joined(
        &mut self,
        keyword: &str,
        operand: fn(&mut Self) -> Result<Expression, Problem>,
        join: fn(Vec<Expression>) -> Expression,
    ) -> Result<Expression, Problem> {
        let first = operand(self)?;
        if !self.scanner.eat_keywords_and_whitespace(&[keyword]) {
            return Ok(first);
        }
        let mut operands = vec![first, operand(self)?];
        while self.scanner.eat_keywords_and_whitespace(&[keyword]) {
            operands.push(operand(self)?);
        }
        Ok(join(operands))
    }

    /// Parses `not` and its operand. `not` may also be a field name or a value, as in `not in
    /// Tags`.
    fn parse_not(&mut self) -> Result<Expression, Problem> {
        let start = self.scanner;
        if !(self.scanner.eat("not") && self.scanner.skip_whitespace()) {
            self.scanner = start;
            return self.parse_group();
        }
        let problem = match self.parse_nested(Self::parse_not) {
            Ok(operand) => return Ok(Expression::Not(Box::new(operand))),
            Err(Problem::TooDeep) => return Err(Problem::TooDeep),
            Err(problem) => problem,
        };
        self.scanner = start;
        self.comparison().map_err(|_| problem)
    }

    fn parse_group(&mut self) -> Result<Expression, Problem> {
        if !self.scanner.eat("(") {
            return self.comparison();
        }
        self.scanner.skip_whitespace();
        let expression = self.parse_nested(Self::parse_or)?;
        self.scanner.skip_whitespace();
        if !self.scanner.eat(")") {
            return Err(self.scanner.error("expected a closing parenthesis"));
        }
        Ok(expression)
    }

    /// Parses a comparison, in either `selector op value` or `value in selector` form.
    fn comparison(&mut self) -> Result<Expression, Problem> {
        let start = self.scanner;
        if let Some(selector) = self.selector()? {
            if let Some(operator) = self.eat_binary_operator() {
                let value = Some(self.value()?);
                return Ok(Expression::Match(Match { selector, operator, value }));
            }
            if let Some(operator) = self.eat_is_empty_operator() {
                return Ok(Expression::Match(Match { selector, operator, value: None }));
            }
        }
        self.scanner = start;
        let value = Some(self.value()?);
        let negated = self.scanner.eat_keywords_and_whitespace(&["not", "in"]);
        if !negated && !self.scanner.eat_keywords_and_whitespace(&["in"]) {
            return Err(self.scanner.error(
                "expected an operator: ==, !=, in, contains, matches, is empty, or a negated \
                 form",
            ));
        }
        let operator = Operator { kind: OperatorKind::In, negated };
        match self.selector()? {
            Some(selector) => Ok(Expression::Match(Match { selector, operator, value })),
            None => Err(self.scanner.error("expected a field name")),
        }
    }

    fn eat_binary_operator(&mut self) -> Option<Operator> {
        let mut lookahead = self.scanner;
        lookahead.skip_whitespace();
        for (sign, negated) in [("==", false), ("!=", true)] {
            if lookahead.eat(sign) {
                lookahead.skip_whitespace();
                self.scanner = lookahead;
                return Some(Operator { kind: OperatorKind::Equal, negated });
            }
        }
        let found = KEYWORD_OPERATORS
            .iter()
            .find(|(words, _)| self.scanner.eat_keywords_and_whitespace(words))?;
        Some(found.1)
    }

    fn eat_is_empty_operator(&mut self) -> Option<Operator> {
        let negated = self.scanner.eat_keywords(&["is", "not", "empty"]);
        (negated || self.scanner.eat_keywords(&["is", "empty"]))
            .then_some(Operator { kind: OperatorKind::IsEmpty, negated })
    }

    /// Parses a bare word (which may look like a selector), a number or a string.
    fn value(&mut self) -> Result<String, Problem> {
        if let Some(words) = self.selector()? {
            return Ok(words.join("."));
        }
        if let Some(number) = self.scanner.number()? {
            return Ok(number.to_owned());
        }
        let string = self.scanner.string()?;
        string.ok_or_else(|| self.scanner.error("expected a field name or a value"))
    }

    /// Parses a selector such as `Name.name["any key"]` into its path segments. Returns `None` if
    /// the input does not continue with an identifier.
    fn selector(&mut self) -> Result<Option<Vec<String>>, Problem> {
        let Some(first) = self.scanner.identifier() else {
            return Ok(None);
        };
        let mut names = vec![first.to_owned()];
        loop {
            let mut lookahead = self.scanner;
            if lookahead.eat(".") {
                let Some(name) = lookahead.identifier() else {
                    return Ok(Some(names));
                };
                names.push(name.to_owned());
            } else if lookahead.eat("[") {
                lookahead.skip_whitespace();
                let key = lookahead.string()?;
                names.push(key.ok_or_else(|| lookahead.error("expected a quoted map key"))?);
                lookahead.skip_whitespace();
                if !lookahead.eat("]") {
                    return Err(lookahead.error("expected a closing bracket"));
                }
            } else {
                return Ok(Some(names));
            }
            self.scanner = lookahead;
        }
    }

    /// Runs `read` one nesting level deeper, enforcing the depth limit.
    fn parse_nested(
        &mut self,
        read: fn(&mut Self) -> Result<Expression, Problem>,
    ) -> Result<Expression, Problem> {
        if self.depth >= MAX_DEPTH {
            return Err(Problem::TooDeep);
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }
}
