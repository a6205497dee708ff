//! A character cursor that tracks line and column.

use super::{HclError, HclErrorKind, Position};

impl Position {
    /// Creates an error at this position. Control characters are escaped to keep the message on one
    /// line.
    pub(super) fn error(self, message: impl Into<String>) -> HclError {
        let mut message = message.into();
        if message.contains(char::is_control) {
            let escape =
                |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
            message = message.chars().map(escape).collect();
        }
        HclError { line: self.line, column: self.column, message, kind: HclErrorKind::Other }
    }
}

/// A cursor over the input that tracks the current line and column.
#[derive(Clone, Debug)]
pub(super) struct Cursor<'a> {
    rest: &'a str,
    position: Position,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text, position: Position { line: 1, column: 1 } }
    }

    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    /// Returns the position of the next character, or of the end of input.
    pub(super) fn position(&self) -> Position {
        self.position
    }

    /// Returns the next character without consuming it.
    pub(super) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Consumes and returns the next character.
    pub(super) fn bump(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let next = characters.next()?;
        self.rest = characters.as_str();
        if next == '\n' {
            self.position = Position { line: self.position.line + 1, column: 1 };
        } else {
            self.position.column += 1;
        }
        Some(next)
    }

    /// Advances to the start of `part`, which must be a slice of the remaining input.
    pub(super) fn advance_to(&mut self, part: &str) {
        while self.rest.as_ptr() < part.as_ptr() && self.bump().is_some() {}
    }

    /// Consumes the given character if it is next.
    pub(super) fn eat(&mut self, expected: char) -> bool {
        let found = self.peek() == Some(expected);
        if found {
            self.bump();
        }
        found
    }

    /// Consumes and returns the longest prefix that satisfies the predicate.
    pub(super) fn take_while(&mut self, predicate: impl Fn(char) -> bool) -> &'a str {
        let start = self.rest;
        while self.peek().is_some_and(&predicate) {
            self.bump();
        }
        self.consumed_since(start)
    }

    /// Returns the input consumed since `start`, an earlier value of [`Self::rest`].
    pub(super) fn consumed_since(&self, start: &'a str) -> &'a str {
        start.get(..start.len().saturating_sub(self.rest.len())).unwrap_or_default()
    }

    /// Creates an error at the current position.
    pub(super) fn error(&self, message: impl Into<String>) -> HclError {
        self.position.error(message)
    }
}
