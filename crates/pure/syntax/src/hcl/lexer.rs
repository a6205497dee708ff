//! HCL lexer. Skips whitespace and comments.

use super::{
    HclError, HclErrorKind, Position,
    cursor::Cursor,
    heredoc::{self, PaddedMarker},
    number, quoted,
    token::{Kind, Token},
};

/// A token stream with one token of lookahead.
#[derive(Debug)]
pub(super) struct Lexer<'a> {
    cursor: Cursor<'a>,
    padded: PaddedMarker,
    peeked: Option<Token<'a>>,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str, padded: PaddedMarker) -> Self {
        Self { cursor: Cursor::new(text), padded, peeked: None }
    }

    /// Returns the next token without consuming it.
    pub(super) fn peek(&mut self) -> Result<&Token<'a>, HclError> {
        let token = match self.peeked.take() {
            Some(token) => token,
            None => scan(&mut self.cursor, self.padded)?,
        };
        Ok(self.peeked.insert(token))
    }

    /// Consumes the next token. Keeps returning [`Kind::EndOfFile`] at the end of input.
    pub(super) fn next(&mut self) -> Result<Token<'a>, HclError> {
        match self.peeked.take() {
            Some(token) => Ok(token),
            None => scan(&mut self.cursor, self.padded),
        }
    }
}

fn scan<'a>(cursor: &mut Cursor<'a>, padded: PaddedMarker) -> Result<Token<'a>, HclError> {
    skip_whitespace_and_comments(cursor)?;
    let position = cursor.position();
    let start = cursor.rest();
    let kind = match cursor.peek() {
        None => Kind::EndOfFile,
        Some('"') => Kind::String(quoted::parse(cursor)?),
        Some('<') => Kind::Heredoc(heredoc::parse(cursor, padded)?),
        Some(_) if number::starts_with_number(start) => number::scan(cursor)?,
        Some(first) if starts_identifier(first) => scan_identifier(cursor),
        Some(first) => {
            let kind =
                punctuation_kind(first).ok_or_else(|| illegal_char_error(first, position))?;
            cursor.bump();
            kind
        }
    };
    Ok(Token { kind, position, text: cursor.consumed_since(start) })
}

fn skip_whitespace_and_comments(cursor: &mut Cursor<'_>) -> Result<(), HclError> {
    loop {
        match cursor.peek() {
            Some(' ' | '\t' | '\n' | '\r') => {
                cursor.bump();
            }
            Some('#') => skip_line(cursor),
            Some('/') => {
                let start = cursor.position();
                cursor.bump();
                match cursor.bump() {
                    Some('/') => skip_line(cursor),
                    Some('*') => skip_block_comment(cursor)?,
                    _ => {
                        return Err(start
                            .error("expected '/' for comment")
                            .with_kind(HclErrorKind::NotAValue));
                    }
                }
            }
            _ => return Ok(()),
        }
    }
}

fn skip_line(cursor: &mut Cursor<'_>) {
    cursor.take_while(|c| c != '\n');
}

fn skip_block_comment(cursor: &mut Cursor<'_>) -> Result<(), HclError> {
    loop {
        match cursor.bump() {
            Some('*') if cursor.eat('/') => return Ok(()),
            Some(_) => {}
            None => return Err(cursor.error("comment not terminated")),
        }
    }
}

fn scan_identifier(cursor: &mut Cursor<'_>) -> Kind {
    match cursor.take_while(|c| starts_identifier(c) || c.is_numeric() || matches!(c, '-' | '.')) {
        "true" => Kind::Bool(true),
        "false" => Kind::Bool(false),
        _ => Kind::Identifier,
    }
}

fn starts_identifier(c: char) -> bool {
    c == '_' || c.is_alphabetic()
}

/// Returns the error that names an illegal character, with a hint for those that are often pasted.
fn illegal_char_error(c: char, position: Position) -> HclError {
    let message = match c {
        '\0' => return position.error("unexpected null character (0x00)"),
        '\u{a0}' => "illegal char: no-break space; use a regular space",
        '“' => "illegal char: “ is a typographic quote; write \"",
        '”' => "illegal char: ” is a typographic quote; write \"",
        '„' => "illegal char: „ is a typographic quote; write \"",
        '‘' => "illegal char: ‘ is a typographic quote; write \"",
        '’' => "illegal char: ’ is a typographic quote; write \"",
        '`' => "illegal char: ` is a backtick; remove the code fence, or write \"",
        '\u{feff}' => "illegal char: byte order mark; save the file without one",
        _ if c.is_ascii_graphic() => return position.error(format!("illegal char: {c}")),
        // Other characters may be invisible, or change how a terminal shows the message.
        _ => return position.error(format!("illegal char: U+{:04X}", u32::from(c))),
    };
    position.error(message).with_kind(HclErrorKind::LookalikeCharacter)
}

fn punctuation_kind(c: char) -> Option<Kind> {
    Some(match c {
        '{' => Kind::LeftBrace,
        '}' => Kind::RightBrace,
        '[' => Kind::LeftBracket,
        ']' => Kind::RightBracket,
        ',' => Kind::Comma,
        '=' => Kind::Assign,
        '.' => Kind::Period,
        '+' => Kind::Plus,
        '-' => Kind::Minus,
        _ => return None,
    })
}
