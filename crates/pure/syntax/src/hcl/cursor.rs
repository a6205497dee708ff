//! Walks a text character by character and knows the line and column.

use super::{HclError, HclErrorKind, Position};

impl Position {
    /// An error at this place, in one line whatever the message repeats of the text.
    pub(super) fn error(self, message: impl Into<String>) -> HclError {
        let mut message = message.into();
        if message.contains(char::is_control) {
            let shown =
                |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
            message = message.chars().map(shown).collect();
        }
        HclError { line: self.line, column: self.column, message, kind: HclErrorKind::Other }
    }
}

/// The unread rest of a text, and the place of its first character.
#[derive(Clone, Debug)]
pub(super) struct Cursor<'a> {
    rest: &'a str,
    position: Position,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text, position: Position { line: 1, column: 1 } }
    }

    /// What is still unread.
    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    /// The place of the next character, or the one after the last.
    pub(super) fn position(&self) -> Position {
        self.position
    }

    /// The next character, which stays unread.
    pub(super) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// The next character, read.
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

    /// Reads up to `part`, which is a slice of the unread text.
    pub(super) fn advance_to(&mut self, part: &str) {
        while self.rest.as_ptr() < part.as_ptr() && self.bump().is_some() {}
    }

    /// Reads that character if it is next.
    pub(super) fn eat(&mut self, wanted: char) -> bool {
        let found = self.peek() == Some(wanted);
        if found {
            self.bump();
        }
        found
    }

    /// Reads while the characters belong together, and gives what was read.
    pub(super) fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let start = self.rest;
        while self.peek().is_some_and(&belongs) {
            self.bump();
        }
        self.since(start)
    }

    /// What was read since `start`, an earlier [`Self::rest`] of this cursor.
    pub(super) fn since(&self, start: &'a str) -> &'a str {
        start.get(..start.len().saturating_sub(self.rest.len())).unwrap_or_default()
    }

    /// An error at the next character.
    pub(super) fn error(&self, message: impl Into<String>) -> HclError {
        self.position.error(message)
    }
}
