//! Scanner for the whitespace, keywords and literals of a filter expression.

use super::{Problem, literal};

/// A cursor into the text of an expression. The parser backtracks by restoring an earlier copy of
/// the cursor.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, rest: text }
    }

    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    /// Creates a syntax error at the current position.
    pub(super) fn error(&self, message: impl Into<String>) -> Problem {
        let consumed = self.text.len().saturating_sub(self.rest.len());
        let before = self.text.get(..consumed).unwrap_or_default();
        Problem::Syntax { column: before.chars().count() + 1, message: message.into() }
    }

    /// Skips whitespace and returns `true` if there was any.
    pub(super) fn skip_whitespace(&mut self) -> bool {
        let after = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
        let found = after.len() < self.rest.len();
        self.rest = after;
        found
    }

    /// Consumes `text` and returns `true` if the remaining input starts with it.
    pub(super) fn eat(&mut self, text: &str) -> bool {
        match self.rest.strip_prefix(text) {
            Some(after) => {
                self.rest = after;
                true
            }
            None => false,
        }
    }

    /// Consumes a sequence of keywords, each preceded by whitespace. Returns `false` and consumes
    /// nothing if any keyword is missing.
    pub(super) fn eat_keywords(&mut self, keywords: &[&str]) -> bool {
        let mut lookahead = *self;
        let found =
            keywords.iter().all(|keyword| lookahead.skip_whitespace() && lookahead.eat(keyword));
        if found {
            *self = lookahead;
        }
        found
    }

    /// Like [`Self::eat_keywords`], but also requires and consumes trailing whitespace.
    pub(super) fn eat_keywords_and_whitespace(&mut self, keywords: &[&str]) -> bool {
        let mut lookahead = *self;
        let found = lookahead.eat_keywords(keywords) && lookahead.skip_whitespace();
        if found {
            *self = lookahead;
        }
        found
    }

    /// Consumes an identifier: a letter followed by letters, digits and underscores.
    pub(super) fn identifier(&mut self) -> Option<&'a str> {
        if !self.rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
            return None;
        }
        let is_ident_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let end = self.rest.find(|c| !is_ident_char(c)).unwrap_or(self.rest.len());
        let (name, after) = self.rest.split_at(end);
        self.rest = after;
        Some(name)
    }

    /// Consumes a number, which must be followed by whitespace, `)` or the end of input.
    pub(super) fn number(&mut self) -> Result<Option<&'a str>, Problem> {
        let magnitude = self.rest.strip_prefix('-').unwrap_or(self.rest);
        if !magnitude.starts_with(|c: char| c.is_ascii_digit()) {
            return Ok(None);
        }
        let end = self.rest.find([' ', '\t', '\r', '\n', ')']).unwrap_or(self.rest.len());
        let (number, after) = self.rest.split_at(end);
        if !literal::is_number(number) {
            return Err(
                self.error(format!("invalid number {number}: put it in quotes if it is text"))
            );
        }
        self.rest = after;
        Ok(Some(number))
    }

    /// Consumes a double-quoted string with Go escapes, or a raw string in backticks.
    pub(super) fn string(&mut self) -> Result<Option<String>, Problem> {
        let Some(quote) = self.rest.chars().next().filter(|c| matches!(c, '"' | '`')) else {
            return Ok(None);
        };
        let contents = self.rest.get(1..).unwrap_or_default();
        let Some((contents, after)) = contents.split_once(quote) else {
            return Err(self.error("unterminated string"));
        };
        let text = if quote == '"' {
            let message = "invalid string: it contains a newline or an unknown escape; use backticks for \
                 a raw string";
            literal::unquote(contents).ok_or_else(|| self.error(message))?
        } else {
            contents.replace('\r', "")
        };
        self.rest = after;
        Ok(Some(text))
    }
}
