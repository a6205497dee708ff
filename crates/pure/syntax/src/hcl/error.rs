//! What is wrong with a configuration text, and where.

/// A syntax error. Printed as the official build prints it: `At 1:26: literal not terminated`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("At {line}:{column}: {message}")]
pub struct HclError {
    /// Line of the offending character or word, from 1.
    pub line: usize,
    /// Its place in the line, in characters, from 1.
    pub column: usize,
    /// What is wrong there.
    pub message: String,
    /// The class of the error, for callers that present some classes differently.
    pub kind: HclErrorKind,
}

/// The errors that callers tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HclErrorKind {
    /// A token where a value was expected, which may be a string without quotes.
    NotAValue,
    /// A character that only looks like HCL, such as a typographic quote. The message has advice.
    LookalikeCharacter,
    /// A second assignment to one key. The message includes its position.
    DuplicateArgument,
    /// Any other error.
    Other,
}

impl HclError {
    pub(super) fn with_kind(self, kind: HclErrorKind) -> Self {
        Self { kind, ..self }
    }
}
