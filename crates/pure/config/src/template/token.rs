//! Tokenizer for template actions.

use super::TemplateError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// A function name.
    Identifier(String),
    /// A quoted string.
    Text(String),
    Number(i64),
    Pipe,
    OpenParen,
    CloseParen,
    /// The `.` token, which evaluates to all interfaces.
    Dot,
}

/// A tokenized `{{ … }}` action and the input that follows it.
pub(super) struct Action<'t> {
    pub(super) tokens: Vec<Token>,
    pub(super) remaining: &'t str,
    /// `true` if the action opens with `{{- `, which trims the whitespace before the action.
    pub(super) trims_before: bool,
}

/// Tokenizes one action. `text` starts just after its `{{`.
pub(super) fn tokenize_action(text: &str) -> Result<Action<'_>, TemplateError> {
    let after_trim_marker =
        text.strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace));
    let mut rest = after_trim_marker.unwrap_or(text);
    let mut tokens = Vec::new();
    loop {
        rest = rest.trim_start();
        if let Some(remaining) = rest.strip_prefix("}}") {
            return Ok(Action { tokens, remaining, trims_before: after_trim_marker.is_some() });
        }
        if let Some(remaining) = rest.strip_prefix("-}}") {
            let remaining = remaining.trim_start();
            return Ok(Action { tokens, remaining, trims_before: after_trim_marker.is_some() });
        }
        let (token, remaining) = next_token(rest)?;
        tokens.push(token);
        rest = remaining;
    }
}

fn next_token(text: &str) -> Result<(Token, &str), TemplateError> {
    let first = text.chars().next().ok_or_else(|| TemplateError::new("unclosed \"{{\""))?;
    let remaining = &text[first.len_utf8()..];
    let word = |predicate: fn(char) -> bool| {
        let end =
            remaining.find(|c| !predicate(c)).map_or(text.len(), |end| end + first.len_utf8());
        text.split_at(end)
    };
    match first {
        '|' => Ok((Token::Pipe, remaining)),
        '(' => Ok((Token::OpenParen, remaining)),
        ')' => Ok((Token::CloseParen, remaining)),
        '.' => Ok((Token::Dot, remaining)),
        '"' => read_quoted_string(remaining),
        '`' => {
            let (raw, remaining) = remaining.split_once('`').ok_or_else(unterminated_string)?;
            Ok((Token::Text(raw.to_owned()), remaining))
        }
        '0'..='9' | '+' | '-' => {
            let (number, remaining) = word(|c| c.is_ascii_digit());
            let number = number.parse();
            let number = number.map_err(|_| TemplateError::new("a number is out of range"))?;
            Ok((Token::Number(number), remaining))
        }
        _ if first.is_alphabetic() => {
            let (word, remaining) = word(char::is_alphanumeric);
            Ok((Token::Identifier(word.to_owned()), remaining))
        }
        _ => Err(TemplateError::new(format!("unexpected {first:?}"))),
    }
}

/// Reads a string up to its closing quote. Only `\"` and `\\` are unescaped, so regex classes such
/// as `\d` are preserved.
fn read_quoted_string(text: &str) -> Result<(Token, &str), TemplateError> {
    let mut value = String::new();
    let mut characters = text.char_indices();
    while let Some((offset, c)) = characters.next() {
        match c {
            '"' => return Ok((Token::Text(value), &text[offset + 1..])),
            '\\' => match characters.next() {
                Some((_, c @ ('"' | '\\'))) => value.push(c),
                Some((_, c)) => value.extend(['\\', c]),
                None => return Err(unterminated_string()),
            },
            c => value.push(c),
        }
    }
    Err(unterminated_string())
}

fn unterminated_string() -> TemplateError {
    TemplateError::new("unterminated quoted string")
}
