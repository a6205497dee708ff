//! Parses JSON as leniently as HashiCorp's HCL version 1 parser does.
//!
//! Trailing commas and missing closing braces are accepted. After a member, any token other than a
//! comma ends the object. Text after the outermost object is ignored. Strings use Go's escape
//! sequences.

use super::{Document, Item, MAX_KEYS, Node, too_deep_error, too_many_keys_error};
use crate::{
    escape::{self, Escaped},
    hcl::{HclError, MAX_DEPTH, Position, cursor::Cursor},
};

pub(super) fn parse(text: &str) -> Result<Document, HclError> {
    let cursor = Cursor::new(text);
    let mut parser = Parser { position: cursor.position(), cursor, document: Document::default() };
    // Skip the opening brace, which the caller has already checked for.
    parser.next_token()?;
    let items = flatten_items(parser.parse_object(1)?);
    parser.skip_whitespace();
    if parser.cursor.peek().is_some() {
        parser.record_skipped("text after the end of the outermost object is ignored");
    }
    Ok(Document { items, ..parser.document })
}

enum Token {
    End,
    String(String),
    Number(Node),
    Bool,
    Null,
    Punctuation(char),
}

struct Parser<'a> {
    cursor: Cursor<'a>,
    /// Start position of the last token.
    position: Position,
    document: Document,
}

impl Parser<'_> {
    /// Parses an object's members, after its opening brace.
    fn parse_object(&mut self, depth: usize) -> Result<Vec<Item>, HclError> {
        if depth > MAX_DEPTH {
            return Err(too_deep_error(self.position));
        }
        let mut items = Vec::new();
        while let Some(item) = self.parse_member(depth)? {
            items.push(item);
            match self.next_token()? {
                Token::Punctuation(',') => continue,
                Token::Punctuation('}') => {}
                _ => self
                    .record_skipped("missing comma or '}'; the object is treated as ending here"),
            }
            break;
        }
        Ok(items)
    }

    /// Parses one `"key": value` member. Returns `None` if the object or the input ends before the
    /// member is complete.
    fn parse_member(&mut self, depth: usize) -> Result<Option<Item>, HclError> {
        const INCOMPLETE_MEMBER_MESSAGE: &str =
            "unexpected end of object; the incomplete member is ignored";
        let mut keys = Vec::new();
        let mut position = self.position;
        loop {
            match self.next_token()? {
                Token::String(_) if keys.len() == MAX_KEYS => {
                    return Err(too_many_keys_error(position));
                }
                Token::String(key) => {
                    if keys.is_empty() {
                        position = self.position;
                    }
                    keys.push(key.into());
                }
                Token::Punctuation(':') if !keys.is_empty() => break,
                Token::Punctuation('}') if keys.is_empty() => return Ok(None),
                Token::Punctuation('}') | Token::End => {
                    self.record_skipped(INCOMPLETE_MEMBER_MESSAGE);
                    return Ok(None);
                }
                _ => return Err(self.position.error("expected a key in quotes")),
            }
        }
        let value = match self.next_token()? {
            Token::String(text) => Some(Node::Text(text)),
            Token::Null => Some(Node::Text(String::new())),
            Token::Number(number) => Some(number),
            Token::Bool => Some(Node::Other),
            Token::Punctuation('{') => Some(Node::Block(self.parse_object(depth + 1)?)),
            Token::Punctuation('[') => self.parse_list(depth)?,
            Token::Punctuation('}') | Token::End => None,
            Token::Punctuation(_) => return Err(self.position.error("expected a value")),
        };
        if value.is_none() {
            self.record_skipped(INCOMPLETE_MEMBER_MESSAGE);
        }
        Ok(value.map(|value| Item { keys, value, position }))
    }

    /// Parses a list, after its opening bracket. Returns `None` if a brace closes the enclosing
    /// object.
    fn parse_list(&mut self, depth: usize) -> Result<Option<Node>, HclError> {
        let mut list = Vec::new();
        loop {
            match self.next_token()? {
                Token::String(text) => list.push(Node::Text(text)),
                Token::Number(number) => list.push(number),
                Token::Punctuation('{') => list.push(Node::Block(self.parse_object(depth + 1)?)),
                // HashiCorp's parser drops booleans in lists and ignores a nested `[`, so the first
                // `]` ends the outermost list.
                Token::Bool | Token::Punctuation(',' | '[') => {}
                Token::Null => {
                    self.document.record_defect(self.position, "null in a list: remove it")
                }
                Token::Punctuation(']') => return Ok(Some(Node::List(list))),
                Token::Punctuation('}') => return Ok(None),
                Token::Punctuation(_) | Token::End => {
                    return Err(self.position.error("expected a value or ']'"));
                }
            }
        }
    }

    fn record_skipped(&mut self, message: &str) {
        let position = self.position;
        self.document.skipped.get_or_insert_with(|| position.error(message));
    }

    fn skip_whitespace(&mut self) {
        self.cursor.take_while(|c| matches!(c, ' ' | '\t' | '\n' | '\r'));
        self.position = self.cursor.position();
    }

    fn next_token(&mut self) -> Result<Token, HclError> {
        self.skip_whitespace();
        let Some(first) = self.cursor.peek() else { return Ok(Token::End) };
        if crate::hcl::number::starts_with_number(self.cursor.rest()) {
            return self.scan_number().map(Token::Number);
        }
        if first == '"' {
            return self.scan_string().map(Token::String);
        }
        if "{}[],:.".contains(first) {
            self.cursor.bump();
            return Ok(Token::Punctuation(first));
        }
        match self.cursor.take_while(|c| c.is_alphanumeric() || matches!(c, '_' | '-')) {
            "true" | "false" => Ok(Token::Bool),
            "null" => Ok(Token::Null),
            _ => Err(self.position.error("illegal char: JSON has no comments or unquoted words")),
        }
    }

    fn scan_number(&mut self) -> Result<Node, HclError> {
        let text = self.cursor.take_while(|c| c.is_ascii_digit() || ".eE+-".contains(c));
        let digits = text.strip_prefix('-').unwrap_or(text);
        let is_integer = digits.bytes().all(|byte| byte.is_ascii_digit());
        let is_valid = if is_integer {
            !digits.starts_with('0') || (digits == "0" && self.cursor.peek().is_some())
        } else {
            let has_leading_dot_and_exponent = text.starts_with('.') && text.contains(['e', 'E']);
            !has_leading_dot_and_exponent && text.parse::<f64>().is_ok()
        };
        match (is_valid, is_integer) {
            (false, _) => Err(self.position.error("illegal number")),
            (true, true) => Ok(Node::Text(text.to_owned())),
            (true, false) => Ok(Node::Other),
        }
    }

    fn scan_string(&mut self) -> Result<String, HclError> {
        self.cursor.bump();
        let mut bytes = Vec::new();
        loop {
            let position = self.cursor.position();
            match self.cursor.bump() {
                None | Some('\n' | '\0') => return Err(position.error("literal not terminated")),
                Some('"') => break,
                Some('\\') => self.unescape(position, &mut bytes)?,
                Some(other) => escape::push_utf8(&mut bytes, other),
            }
        }
        String::from_utf8(bytes)
            .map_err(|_| self.position.error("the escapes in this string do not form valid UTF-8"))
    }

    /// Decodes the escape after a backslash and appends it to `bytes`. `\/` and surrogate pairs are
    /// valid in JSON but not in Go, so they are accepted and recorded as extensions.
    fn unescape(&mut self, position: Position, bytes: &mut Vec<u8>) -> Result<(), HclError> {
        const UNSUPPORTED_ESCAPE_MESSAGE: &str = "use the literal character instead of this escape";
        if self.cursor.eat('/') {
            self.document.record_extension(position, UNSUPPORTED_ESCAPE_MESSAGE);
            bytes.push(b'/');
            return Ok(());
        }
        let character = match self.scan_escape() {
            Some(Escaped::Byte(byte)) => {
                bytes.push(byte);
                return Ok(());
            }
            Some(Escaped::CodePoint(high @ 0xD800..0xDC00)) if self.cursor.eat('\\') => {
                self.document.record_extension(position, UNSUPPORTED_ESCAPE_MESSAGE);
                match self.scan_escape() {
                    Some(Escaped::CodePoint(low @ 0xDC00..0xE000)) => {
                        char::from_u32(0x1_0000 + ((high - 0xD800) << 10) + (low - 0xDC00))
                    }
                    _ => None,
                }
            }
            Some(Escaped::CodePoint(code)) => char::from_u32(code),
            None => None,
        };
        escape::push_utf8(bytes, character.ok_or_else(|| position.error("illegal char escape"))?);
        Ok(())
    }

    fn scan_escape(&mut self) -> Option<Escaped> {
        let (escaped, length) = escape::decode_escape(self.cursor.rest()).ok()?;
        (0..length).for_each(|_| _ = self.cursor.bump());
        Some(escaped)
    }
}

/// Flattens JSON into HCL's block structure. The keys of an object that contains only objects
/// become labels, and a list of objects becomes one item per object.
fn flatten_items(items: Vec<Item>) -> Vec<Item> {
    let mut flat = Vec::with_capacity(items.len());
    items.into_iter().for_each(|item| flatten_item(item, &mut flat));
    flat
}

fn flatten_item(Item { keys, value, position }: Item, flat: &mut Vec<Item>) {
    let are_labels = |inner: &[Item]| {
        keys.len() < MAX_KEYS && !inner.is_empty() && inner.iter().all(|item| item.value.is_block())
    };
    match value {
        Node::Block(inner) if are_labels(&inner) => {
            for item in inner {
                flatten_item(Item { keys: [&keys[..], &item.keys[..]].concat(), ..item }, flat);
            }
        }
        Node::Block(inner) => {
            flat.push(Item { keys, value: Node::Block(flatten_items(inner)), position });
        }
        Node::List(list) if !list.is_empty() && list.iter().all(Node::is_block) => {
            for value in list {
                flatten_item(Item { keys: keys.clone(), value, position }, flat);
            }
        }
        value => flat.push(Item { keys, value, position }),
    }
}
