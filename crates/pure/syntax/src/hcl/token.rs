//! HCL tokens.

use serde_json::Number;

use super::{HclError, Position};

/// A token with its position and source text.
#[derive(Clone, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    pub(super) position: Position,
    pub(super) text: &'a str,
}

/// The type of a token, with its value for literals.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    EndOfFile,
    Identifier,
    Bool(bool),
    Integer(Number),
    Float(Number),
    String(String),
    Heredoc(String),
    LeftBrace,
    RightBrace,
    LeftBracket,
    RightBracket,
    Comma,
    Assign,
    Period,
    Plus,
    Minus,
}

impl Kind {
    /// Returns the token name used in HCL's error messages.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::EndOfFile => "EOF",
            Self::Identifier => "IDENT",
            Self::Bool(_) => "BOOL",
            Self::Integer(_) => "NUMBER",
            Self::Float(_) => "FLOAT",
            Self::String(_) => "STRING",
            Self::Heredoc(_) => "HEREDOC",
            Self::LeftBrace => "LBRACE",
            Self::RightBrace => "RBRACE",
            Self::LeftBracket => "LBRACK",
            Self::RightBracket => "RBRACK",
            Self::Comma => "COMMA",
            Self::Assign => "ASSIGN",
            Self::Period => "PERIOD",
            Self::Plus => "ADD",
            Self::Minus => "SUB",
        }
    }
}

impl Token<'_> {
    /// Creates an error at this token.
    pub(super) fn error(&self, message: impl Into<String>) -> HclError {
        self.position.error(message)
    }
}
