//! Tokenizer for template actions.

use super::TemplateError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// A function name.
    Word(String),
    /// A quoted string.
    Text(String),
    Number(i64),
    /// `|`
    Pipe,
    /// `(`
    Open,
    /// `)`
    Close,
    /// `.`: all interfaces.
    Dot,
}

/// A tokenized `{{ … }}` action and the input that follows it.
pub(super) struct Action<'t> {
    pub(super) tokens: Vec<Token>,
    pub(super) behind: &'t str,
    /// Set by `{{- `, which trims whitespace before the action.
    pub(super) trims_before: bool,
}

/// Tokenizes one action. `text` starts just after its `{{`.
pub(super) fn action(text: &str) -> Result<Action<'_>, TemplateError> {
    let spaced = text.strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace));
    let mut rest = spaced.unwrap_or(text);
    let mut tokens = Vec::new();
    loop {
        rest = rest.trim_start();
        if let Some(behind) = rest.strip_prefix("}}") {
            return Ok(Action { tokens, behind, trims_before: spaced.is_some() });
        }
        if let Some(behind) = rest.strip_prefix("-}}") {
            let behind = behind.trim_start();
            return Ok(Action { tokens, behind, trims_before: spaced.is_some() });
        }
        let (token, behind) = next(rest)?;
        tokens.push(token);
        rest = behind;
    }
}

fn next(text: &str) -> Result<(Token, &str), TemplateError> {
    let first = text.chars().next().ok_or_else(|| TemplateError::new("unclosed \"{{\""))?;
    let behind = &text[first.len_utf8()..];
    let word = |fits: fn(char) -> bool| {
        let end = behind.find(|c| !fits(c)).map_or(text.len(), |end| end + first.len_utf8());
        text.split_at(end)
    };
    match first {
        '|' => Ok((Token::Pipe, behind)),
        '(' => Ok((Token::Open, behind)),
        ')' => Ok((Token::Close, behind)),
        '.' => Ok((Token::Dot, behind)),
        '"' => quoted(behind),
        '`' => {
            let (raw, behind) = behind.split_once('`').ok_or_else(open_quote)?;
            Ok((Token::Text(raw.to_owned()), behind))
        }
        '0'..='9' | '+' | '-' => {
            let (number, behind) = word(|c| c.is_ascii_digit());
            let number = number.parse();
            let number = number.map_err(|_| TemplateError::new("a number is out of range"))?;
            Ok((Token::Number(number), behind))
        }
        _ if first.is_alphabetic() => {
            let (word, behind) = word(char::is_alphanumeric);
            Ok((Token::Word(word.to_owned()), behind))
        }
        _ => Err(TemplateError::new(format!("unexpected {first:?}"))),
    }
}

/// Reads a string up to its closing quote. Only `\"` and `\\` are unescaped, so regex classes such
/// as `\d` are preserved.
fn quoted(text: &str) -> Result<(Token, &str), TemplateError> {
    let mut read = String::new();
    let mut characters = text.char_indices();
    while let Some((at, c)) = characters.next() {
        match c {
            '"' => return Ok((Token::Text(read), &text[at + 1..])),
            '\\' => match characters.next() {
                Some((_, c @ ('"' | '\\'))) => read.push(c),
                Some((_, c)) => read.extend(['\\', c]),
                None => return Err(open_quote()),
            },
            c => read.push(c),
        }
    }
    Err(open_quote())
}

fn open_quote() -> TemplateError {
    TemplateError::new("unterminated quoted string")
}
