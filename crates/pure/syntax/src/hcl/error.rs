//! HCL syntax errors.

/// A syntax error, formatted as in Consul: `At 1:26: literal not terminated`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("At {line}:{column}: {message}")]
pub struct HclError {
    /// One-based line number.
    pub line: usize,
    /// One-based column, in characters.
    pub column: usize,
    pub message: String,
    /// Error kind, which lets callers handle specific errors.
    pub kind: HclErrorKind,
}

/// The kinds of syntax error that callers need to distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HclErrorKind {
    /// The parser expected a value but found another token, possibly a string that lacks its
    /// quotes.
    NotAValue,
    /// A character that resembles valid syntax, such as a typographic quote. The message suggests
    /// the replacement.
    LookalikeCharacter,
    /// A key is assigned twice. The message includes the position of the second assignment.
    DuplicateArgument,
    /// Any other error.
    Other,
}

impl HclError {
    pub(super) fn with_kind(self, kind: HclErrorKind) -> Self {
        Self { kind, ..self }
    }
}
